//! Runs one script to completion and classifies its outcome (hook rules X1 to X9).

use std::ffi::{CString, OsString};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::Duration;

use muster_core::hooks::{Env, SCRIPT_PATH, ScriptLimits, ScriptOutcome, ScriptResult};
use muster_core::text;
use muster_host::{
    End, Exit, FileError, Leftovers, Limits, Process, ProcessId, Program, Status, adopts_orphans,
    left_behind, spawn, why_not_executable,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::extras::Budget;
use crate::output::OutputFile;

/// Most names of left-over processes in a note.
const LEFT_BEHIND_SHOWN_MAX: usize = 5;

/// A failure of the node, not of the script, that prevented a script from running (R3).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum ScriptError {
    /// Its output has nowhere to go.
    #[error(transparent)]
    Output(#[from] FileError),
    /// The system has no room for a process.
    #[error("could not start a process for {name}")]
    Spawn { name: String, source: io::Error },
    /// The process was started and could not be watched.
    #[error("could not wait for {name} to exit")]
    Wait { name: String, source: io::Error },
    /// A value can't stand in an environment.
    #[error("cannot pass the environment to scripts")]
    Environment(#[from] muster_core::hooks::EnvError),
}

/// One script and the inputs for running it.
pub(crate) struct ScriptRun<'a, W> {
    pub(crate) name: &'a str,
    /// Absolute path of the directory entry.
    pub(crate) path: PathBuf,
    pub(crate) env: &'a Env,
    pub(crate) limits: ScriptLimits,
    pub(crate) budget: Option<Budget>,
    pub(crate) output_bytes_max: u64,
    pub(crate) cancel: &'a CancellationToken,
    pub(crate) watch: &'a W,
}

/// A script's two output files.
struct Outputs {
    stdout: OutputFile,
    stderr: OutputFile,
}

/// An observer of a run in progress.
pub trait RunWatch: Sync {
    /// A script's process was started; told before the script is waited for. To be recorded, so that after a crash
    /// of this process what is left of the script can be ended.
    fn started(&self, process: &ProcessId) -> impl Future<Output = ()> + Send;
    fn ended(&self, result: &ScriptResult);
}

/// A script that has run.
pub(crate) struct FinishedScript {
    pub(crate) result: ScriptResult,
    /// It left processes behind that this process has adopted.
    pub(crate) has_left_orphans: bool,
}

/// Runs a script; `files` are empty and its own. Blocks where the system does.
///
/// # Errors
/// When the node is the trouble and not the script. Nothing of the script runs on then.
pub(crate) async fn run_script<W: RunWatch>(
    run: ScriptRun<'_, W>,
    files: (OutputFile, OutputFile),
) -> Result<FinishedScript, ScriptError> {
    let outputs = Outputs { stdout: files.0, stderr: files.1 };
    let mut notes = run.limits.notes.clone();
    let begin = Instant::now();
    let mut left = Vec::new();
    let outcome = match start(&run, &outputs)? {
        Ok(child) => supervise(&run, child, &outputs, &mut notes, &mut left).await?,
        Err(error) => ScriptOutcome::NotExecutable { reason: why_not_executable(&run.path, &error) },
    };
    notes.extend(left_behind_note(&left));
    let duration = begin.elapsed();
    if duration > Duration::from_millis(run.limits.warn_ms) {
        let limit = text::duration(run.limits.warn_ms);
        notes.push(format!("took {:.1} s, longer than its warning limit of {limit}", duration.as_secs_f64()));
    }
    let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let (stdout, stderr) = (outputs.stdout.captured()?, outputs.stderr.captured()?);
    let result = ScriptResult {
        name: run.name.to_owned(),
        outcome,
        duration_ms,
        stdout,
        stderr,
        notes,
        same_as: None,
        origin: None,
    };
    Ok(FinishedScript { result, has_left_orphans: !left.is_empty() && adopts_orphans() })
}

/// Starts the script; the inner error is the script's own (X9).
fn start<W: RunWatch>(run: &ScriptRun<'_, W>, outputs: &Outputs) -> Result<io::Result<Process>, ScriptError> {
    run.env.validate()?;
    let started = spawn(&Program {
        path: &c_string(run.path.clone().into_os_string().into_vec()),
        arguments: &[],
        env: &environment(run.env, run.limits.kill_ms),
        directory: c"/",
        stdin: None,
        stdout: outputs.stdout.writer(),
        stderr: outputs.stderr.writer(),
        files: &[],
    });
    match started {
        Err(source) if is_exhaustion(&source) => {
            Err(ScriptError::Spawn { name: run.name.to_owned(), source })
        }
        started => Ok(started),
    }
}

/// The node has no room for a process, whatever the script.
fn is_exhaustion(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::ENOMEM | libc::EMFILE | libc::ENFILE))
}

/// The whole environment of a script (X5): the caller's variables and the script's own kill limit, rounded up.
fn environment(env: &Env, kill_ms: u64) -> Vec<CString> {
    let env = env.clone().for_script(kill_ms);
    let variables = env.iter().map(|(name, value)| c_string(format!("GANETI_{name}={value}").into_bytes()));
    std::iter::once(c_string(format!("PATH={SCRIPT_PATH}").into_bytes())).chain(variables).collect()
}

fn c_string(bytes: Vec<u8>) -> CString {
    CString::new(bytes).expect("paths hold no NUL and the environment was validated")
}

/// Waits for the script's end, or brings it about.
async fn supervise<W: RunWatch>(
    run: &ScriptRun<'_, W>,
    mut process: Process,
    outputs: &Outputs,
    notes: &mut Vec<String>,
    left: &mut Vec<Status>,
) -> Result<ScriptOutcome, ScriptError> {
    let leader = process.pid();
    if let Some(process) = ProcessId::of(leader.as_raw_pid()) {
        run.watch.started(&process).await;
    }
    let kill = Duration::from_millis(run.limits.kill_ms);
    // Where the phase's budget ends before the script's own limit.
    let budget =
        run.budget.map(|budget| (budget, budget.ends_at().saturating_duration_since(Instant::now())));
    let budget = budget.filter(|(_, left)| *left < kill);
    let limits = Limits {
        time: Some(budget.map_or(kill, |(_, left)| left)),
        output: &[outputs.stdout.reader(), outputs.stderr.reader()],
        output_bytes_max: run.output_bytes_max,
        leftovers: Leftovers::Stay,
    };
    let finished = process.finish(&limits, run.cancel.cancelled()).await;
    let (end, still_there) =
        finished.map_err(|source| ScriptError::Wait { name: run.name.to_owned(), source })?;
    notes.extend(still_there.map(|error| error.to_string()));
    let exit = match end {
        End::Exit(exit) => exit,
        End::TimedOut => {
            let limit = ScriptOutcome::TimedOut { limit_ms: run.limits.kill_ms };
            return Ok(budget.map_or(limit, |(budget, _)| budget.over()));
        }
        End::TooMuchOutput => return Ok(ScriptOutcome::OutputTooLarge { limit_bytes: run.output_bytes_max }),
        End::Cancelled => return Ok(ScriptOutcome::Ended),
    };
    *left = left_behind(leader);
    Ok(match exit {
        Exit::Code(0) => ScriptOutcome::Passed,
        Exit::Code(code) => ScriptOutcome::Failed { code },
        Exit::Signal(signal) => ScriptOutcome::Killed { signal },
    })
}

/// A remark on processes that a script left behind (X7).
fn left_behind_note(left: &[Status]) -> Option<String> {
    let shown: Vec<String> = left
        .iter()
        .take(LEFT_BEHIND_SHOWN_MAX)
        .map(|process| format!("{} (process {})", process.name, process.pid))
        .collect();
    let more = left.len().saturating_sub(LEFT_BEHIND_SHOWN_MAX);
    match (left.is_empty(), more) {
        (true, _) => None,
        (false, 0) => Some(format!("left running: {}", shown.join(", "))),
        (false, more) => Some(format!("left running: {} and {more} more", shown.join(", "))),
    }
}

/// An absolute form of a path, so that the script's directory `/` does not matter.
pub(crate) fn absolute(path: PathBuf) -> io::Result<PathBuf> {
    std::path::absolute(OsString::from(path))
}
