//! Runs a script of an OS definition. There is no timeout, because an installation may take any time; the script is
//! killed when its call is canceled.

use std::{fs, fs::File, path::Path};

use muster_core::names::OsName;
use muster_host::{Command, End, Exit, Leftovers, Limits, end_writers, failed, remove_dir};
use uuid::Uuid;

use super::{OsError, Oses, definition::Scripts};
use crate::{cancel::Cancel, program_log::tail};

/// How much a script may say; one that says more is taken to be in a loop.
const LOG_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Holds what the last script said that failed.
const FAILED_LOG: &str = "failed.log";

/// A run of a script.
pub(super) struct Run<'a> {
    pub(super) instance: Uuid,
    pub(super) name: &'a OsName,
    pub(super) scripts: &'a Scripts,
    /// `verify`, `create` or `rename`.
    pub(super) script: &'static str,
    pub(super) arguments: &'a [String],
    pub(super) env: &'a [(String, String)],
}

impl Oses {
    /// Runs a script. Blocks until it has ended, with all that it started where that is left behind.
    pub(super) fn run(&self, run: &Run<'_>, cancel: &Cancel) -> Result<(), OsError> {
        let folder = self.work.join(run.instance.to_string());
        let still_there =
            |source| OsError::SurvivedKill { script: run.script, name: run.name.clone(), source };
        // An attempt that was broken off must not write to the disks any more.
        end_writers(&folder).map_err(still_there)?;
        fs::create_dir_all(&folder).map_err(failed("create", &folder))?;
        let path = folder.join(run.script);
        let log = File::create(&path).map_err(failed("write", &path))?;
        let (program, directory) = (run.scripts.folder.join(run.script), &run.scripts.folder);
        let tool =
            Command { program: &program, arguments: run.arguments, env: run.env, directory, log: &log };
        let ended = |ended: String| {
            let said = tail(&path);
            self.keep_failed(&path);
            OsError::Script { script: run.script, name: run.name.clone(), ended, said }
        };
        let spawned = tool.spawn().map_err(|error| ended(format!("cannot be executed: {error}")));
        let forget = || remove_dir(&folder).map_err(OsError::from);
        let mut process = match spawned {
            Ok(process) => process,
            Err(error) => return forget().and(Err(error)),
        };
        let limits = Limits {
            time: None,
            output: &[&log],
            output_bytes_max: LOG_BYTES_MAX,
            // What it left in the background would hold the disks: loop devices and mounts are busy as long as it runs.
            leftovers: Leftovers::End,
        };
        let done = match self.runtime.block_on(process.finish(&limits, cancel.told())) {
            Ok((_, Some(source))) => return Err(still_there(source)),
            Ok((End::Exit(Exit::Code(0)), None)) => Ok(()),
            Ok((End::Exit(Exit::Code(code)), None)) => Err(ended(format!("failed with exit status {code}"))),
            Ok((End::Exit(Exit::Signal(signal)), None)) => {
                Err(ended(format!("was killed by signal {signal}")))
            }
            Ok((End::Cancelled | End::TimedOut, None)) => Err(OsError::Cancelled),
            Ok((End::TooMuchOutput, None)) => Err(ended(format!(
                "was killed: it wrote more than {} MiB of output",
                LOG_BYTES_MAX / (1024 * 1024)
            ))),
            Err(error) => Err(ended(format!("cannot be monitored: {error}"))),
        };
        forget().and(done)
    }

    /// Keeps all that a script said which failed, in place of that of the last such: an error holds but its end.
    fn keep_failed(&self, log: &Path) {
        let kept = self.work.join(FAILED_LOG);
        match fs::rename(log, &kept) {
            Ok(()) => tracing::warn!(log = %kept.display(), "a script of an OS definition failed"),
            Err(error) => tracing::warn!(%error, "could not store the output of a failed script"),
        }
    }
}
