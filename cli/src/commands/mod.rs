//! Implementations of the verbs: one module for each command group, and the code that operations share.

mod backup;
mod backup_store;
mod client_cert;
mod cluster;
mod confirm;
mod console;
mod group;
mod hook_cases;
mod hook_points;
mod hook_policy;
mod hook_runs;
mod hooks;
mod hooks_host;
mod hooks_init;
mod hooks_lint;
mod hooks_sync;
mod instance;
mod job;
mod master_failover;
mod network;
mod node;
mod node_command;
mod operation;
mod os;
mod rehearse;
mod tag_files;
mod tags;
mod verify;

use crate::{
    args::{CommandLine, ConnectionFlags, Group, ProgramVerb},
    completions,
    exit::Failure,
    manual,
    output::print,
};
use muster_client::master_by_facts;

/// Carries out a command line.
pub(crate) async fn run(line: CommandLine) -> Result<(), Failure> {
    let CommandLine { connection, mut group } = line;
    tag_files::read(&mut group)?;
    let done = match group {
        Group::Cluster(verb) => cluster::run(&connection, verb).await,
        Group::Node(verb) => node::run(&connection, verb).await,
        Group::Instance(verb) => instance::run(&connection, verb).await,
        Group::Backup(verb) => backup::run(&connection, verb).await,
        Group::Job(verb) => job::run(&connection, verb).await,
        Group::Group(verb) => group::run(&connection, verb).await,
        Group::Network(verb) => network::run(&connection, verb).await,
        Group::Os(verb) => os::run(&connection, verb).await,
        Group::Hooks(verb) => hooks::run(&connection, verb).await,
        Group::Program(ProgramVerb::Completions { shell }) => print(&completions::script(shell)?),
        Group::Program(ProgramVerb::Man { dir }) => manual::write(&dir),
    };
    done.map_err(|failure| naming_the_master(failure, &connection))
}

/// Names and the like as messages have them.
fn texts<T: Into<String>>(names: impl IntoIterator<Item = T>) -> Vec<String> {
    names.into_iter().map(Into::into).collect()
}

/// A failure to reach the master on this host also names the master, where the node's facts do: it may be elsewhere.
fn naming_the_master(failure: Failure, flags: &ConnectionFlags) -> Failure {
    let Failure::Unreachable(why) = failure else { return failure };
    match master_by_facts(flags).filter(|master| !why.contains(master.as_str())) {
        Some(master) => Failure::Unreachable(format!(
            "{why}; according to this host's node daemon, the master is {master}"
        )),
        None => Failure::Unreachable(why),
    }
}
