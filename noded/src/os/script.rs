//! Runs a script of an OS definition, and keeps the output of the last one that failed.
//!
//! The output of a script that gets private or secret parameters goes to a deleted file in `run_dir`, which is in memory.
//! Only a redacted copy reaches a disk, even if the daemon crashes.

use std::{fs::File, path::Path, time::Duration};

use muster_core::{names::OsName, text::output_suffix};
use muster_host::{
    Command, End, Exit, FileError, Leftovers, Limits, MODE_PRIVATE, end_writing_scripts, error_chain, failed,
    make_private_dir, remove_dir, remove_file, write_atomic,
};

use super::{OsError, Oses, interface::Scripts, secrets::Secrets};
use crate::{cancel::Cancel, system::program_log};

/// A script that writes more than this is taken to be in a loop.
const LOG_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Holds the output of the last script that failed.
const FAILED_LOG: &str = "failed.log";
/// The part of that output that is kept.
const FAILED_LOG_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A run of a script.
pub(super) struct Run<'a> {
    /// The name of the directory for its output. An earlier run with the same key is ended first.
    pub(super) key: String,
    pub(super) name: &'a OsName,
    pub(super) scripts: &'a Scripts,
    /// `verify`, `create`, `import` or `rename`.
    pub(super) script: &'static str,
    pub(super) arguments: &'a [String],
    pub(super) env: &'a [(String, String)],
    pub(super) stdin: Option<&'a File>,
    pub(super) secrets: Secrets,
    /// `None` for an installation, which may take any time and ends when its call is canceled.
    pub(super) time_max: Option<Duration>,
}

impl Oses {
    /// Runs a script. Blocks until it has ended, with all processes that it started.
    pub(super) fn run(&self, run: &Run<'_>, cancel: &Cancel) -> Result<(), OsError> {
        let folders = [&self.work, &self.secret_work].map(|work| work.join(&run.key));
        // An attempt that was interrupted must not write to the disks any more.
        for folder in folders.iter().filter(|folder| folder.exists()) {
            end_writing_scripts(folder).map_err(|source| survived(run, source))?;
        }
        let folder = &folders[usize::from(!run.secrets.is_empty())];
        let log = create_log(folder, run)?;
        let done = match self.supervise(run, &log, cancel) {
            Ok(None) => Ok(()),
            Ok(Some(ended)) => {
                let said = self.keep_failed(&log, &run.secrets);
                Err(OsError::Script { script: run.script, name: run.name.clone(), ended, said })
            }
            // The directory stays, so that the next attempt looks for the survivors.
            Err(error @ OsError::SurvivedKill { .. }) => return Err(error),
            Err(error) => Err(error),
        };
        remove_dir(folder)?;
        done
    }

    /// Starts a script and waits for it. Returns how it ended if it failed.
    fn supervise(&self, run: &Run<'_>, log: &File, cancel: &Cancel) -> Result<Option<String>, OsError> {
        let (program, directory) = (run.scripts.folder.join(run.script), &run.scripts.folder);
        let command = Command { program: &program, arguments: run.arguments, env: run.env, directory, log };
        let mut process = match run.stdin.map_or_else(|| command.spawn(), |file| command.spawn_reading(file))
        {
            Ok(process) => process,
            Err(error) => return Ok(Some(format!("cannot be executed: {error}"))),
        };
        let limits = Limits {
            time: run.time_max,
            output: &[log],
            output_bytes_max: LOG_BYTES_MAX,
            // A background process would keep loop devices and mounts busy.
            leftovers: Leftovers::End,
        };
        Ok(Some(match self.runtime.block_on(process.finish_script(&limits, cancel.told())) {
            Ok((_, Some(source))) => return Err(survived(run, source)),
            Ok((End::Cancelled, None)) => return Err(OsError::Cancelled),
            Ok((End::Exit(Exit::Code(0)), None)) => return Ok(None),
            Ok((End::Exit(Exit::Code(code)), None)) => format!("failed with exit status {code}"),
            Ok((End::Exit(Exit::Signal(signal)), None)) => format!("was killed by signal {signal}"),
            Ok((End::TimedOut, None)) => {
                format!("was killed after {} s", run.time_max.unwrap_or_default().as_secs())
            }
            Ok((End::TooMuchOutput, None)) => {
                format!("was killed: it wrote more than {} MiB of output", LOG_BYTES_MAX / (1024 * 1024))
            }
            Err(error) => format!("cannot be monitored: {error}"),
        }))
    }

    /// Stores the redacted output of a failed script, and returns its last lines as the end of an error message.
    fn keep_failed(&self, log: &File, secrets: &Secrets) -> String {
        let (output, is_cut) = program_log::read_end(log, FAILED_LOG_BYTES_MAX).unwrap_or_default();
        // A line that was cut could start with the rest of a value.
        let whole = match is_cut && !secrets.is_empty() {
            true => output.split_once('\n').map_or("", |(_, lines)| lines),
            false => &output,
        };
        let output = secrets.redact(whole);
        let kept = self.work.join(FAILED_LOG);
        let _alone = muster_host::lock(&self.failed_log);
        match write_atomic(&kept, output.as_bytes(), MODE_PRIVATE) {
            Ok(()) => tracing::warn!(log = %kept.display(), "a script of an OS definition failed"),
            Err(error) => {
                tracing::warn!(error = error_chain(&error), "could not store the output of a failed script");
            }
        }
        output_suffix(program_log::last_lines_of(&output))
    }
}

fn create_log(folder: &Path, run: &Run<'_>) -> Result<File, FileError> {
    make_private_dir(folder)?;
    let path = folder.join(run.script);
    remove_file(&path)?;
    let log = File::options().read(true).append(true).create_new(true).open(&path);
    let log = log.map_err(failed("create", &path))?;
    if !run.secrets.is_empty() {
        remove_file(&path)?;
    }
    Ok(log)
}

fn survived(run: &Run<'_>, source: muster_host::SurvivedKill) -> OsError {
    OsError::SurvivedKill { script: run.script, name: run.name.clone(), source }
}
