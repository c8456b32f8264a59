//! Shell completion. The shell calls `gnt` on every completion request, so the candidates always match the installed program.

use muster_client::Master;
use std::{ffi::OsString, future::Future, time::Duration};

use clap::Command;
use clap_complete::{
    CompleteEnv,
    engine::{ArgValueCandidates, CompletionCandidate},
    env::{Bash, Fish, Shells, Zsh},
};
use muster_proto::v1::{ListInstancesRequest, ListNodesRequest, ListProjectsRequest};

use crate::{
    args::{self, ConnectionFlags, ShellValue},
    exit::Failure,
};

/// By this variable a shell says that it asks for completions.
const VARIABLE: &str = "MUSTER_COMPLETE";
const SHELLS: Shells<'static> = Shells(&[&Bash, &Fish, &Zsh]);
/// How long somebody who pressed the key waits for names; without them flags and verbs are completed.
const NAMES_LIMIT: Duration = Duration::from_secs(1);

/// Answers a shell that asks for completions; false where this is a command like others.
pub(crate) fn answer(argv: &[OsString]) -> Result<bool, clap::Error> {
    let program = || with_names(args::program(argv));
    let directory = std::env::current_dir().ok();
    CompleteEnv::with_factory(program)
        .var(VARIABLE)
        .shells(SHELLS)
        .try_complete(argv.iter().cloned(), directory.as_deref())
}

/// The script that makes a shell ask, for `gnt` and all its links, or for `only` one of them.
pub(crate) fn script(shell: ShellValue, only: Option<&str>) -> Result<String, Failure> {
    let shell = SHELLS.completer(shell.word()).expect("each value is a shell that is known");
    let mut script = Vec::new();
    for program in args::programs().filter(|program| only.is_none_or(|only| only == program.get_name())) {
        let name = program.get_name();
        shell
            .write_registration(VARIABLE, name, name, name, &mut script)
            .map_err(|error| Failure::Refused(error.to_string()))?;
    }
    if let Some(unknown) = only.filter(|_| script.is_empty()) {
        return Err(Failure::Usage(format!(
            "unknown command {unknown:?}; expected gnt or one of the gnt-* commands"
        )));
    }
    Ok(String::from_utf8_lossy(&script).into_owned())
}

/// Adds what values may be, where clap does not know it: names, which the master is asked for, and single words.
fn with_names(command: Command) -> Command {
    let command = command.mut_args(|argument| {
        match argument.get_value_names().and_then(|names| names.first()).map_or("", |name| name.as_str()) {
            "INSTANCE" => argument.add(ArgValueCandidates::new(instances)),
            "PROJECT" => argument.add(ArgValueCandidates::new(projects)),
            "NODE" | "NODE[:NODE]" => argument.add(ArgValueCandidates::new(nodes)),
            // Such as yes|no.
            words if words.contains('|') => {
                let words: Vec<String> =
                    words.split('|').filter(|word| !word.contains(':')).map(str::to_owned).collect();
                argument.add(ArgValueCandidates::new(move || {
                    words.iter().map(CompletionCandidate::new).collect()
                }))
            }
            _ => argument,
        }
    });
    command.mut_subcommands(with_names)
}

fn instances() -> Vec<CompletionCandidate> {
    names(async |master: Master| {
        let answer = master.queries().list_instances(ListInstancesRequest::default()).await.ok()?;
        Some(answer.into_inner().instances.into_iter().map(|instance| instance.name).collect())
    })
}

fn projects() -> Vec<CompletionCandidate> {
    names(async |master: Master| {
        let answer = master.access().list_projects(ListProjectsRequest::default()).await.ok()?;
        Some(answer.into_inner().projects.into_iter().map(|project| project.name).collect())
    })
}

fn nodes() -> Vec<CompletionCandidate> {
    names(async |master: Master| {
        let answer = master.queries().list_nodes(ListNodesRequest::default()).await.ok()?;
        Some(answer.into_inner().nodes.into_iter().map(|node| node.name).collect())
    })
}

/// Names that the master has, or none if there is no master that answers soon.
fn names<F: Future<Output = Option<Vec<String>>>>(ask: impl FnOnce(Master) -> F) -> Vec<CompletionCandidate> {
    let names = async { ask(Master::connect(&ConnectionFlags::default()).await.ok()?).await };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let known = runtime.ok().and_then(|runtime| {
        runtime.block_on(async { tokio::time::timeout(NAMES_LIMIT, names).await.ok().flatten() })
    });
    known.unwrap_or_default().into_iter().map(CompletionCandidate::new).collect()
}
