//! Runs Ganeti's `gnt-instance` on its master node. Each action starts from the instance's present state, so it can be repeated.

use std::time::Duration;

use muster_core::{
    calls::GanetiRecord,
    ganeti::{AdminState, SourceInstance},
};
use muster_host::ganeti::GanetiHost;

use super::Done;
use crate::{cancel::Cancel, storage::Tool};

/// The time for a job to get its locks and run the site's hooks.
const JOB_LIMIT: Duration = Duration::from_secs(600);
/// Enough for 10 TB at DRBD's default rate in Ganeti.
const RESYNC_LIMIT: Duration = Duration::from_secs(48 * 3600);

/// The commands for one instance.
pub(super) struct Commands<'a> {
    pub(super) host: &'a GanetiHost,
    pub(super) record: &'a GanetiRecord,
    pub(super) cancel: &'a Cancel,
}

impl Commands<'_> {
    fn find(&self) -> Done<Option<SourceInstance>> {
        Ok(self.host.config()?.instance(self.record.uuid))
    }

    fn current(&self) -> Done<SourceInstance> {
        Ok(self.find()?.ok_or("Ganeti no longer has it")?)
    }

    fn run(&self, words: &[&str], more: Duration) -> Done {
        let (program, name) = (self.host.command()?, self.current()?.record.name);
        let mut tool = Tool::unlocked(
            JOB_LIMIT,
            &format!("Ganeti's gnt-instance {}", words[0]),
            &[&program.to_string_lossy()],
        );
        tool = tool.args(words).args(&["--reason=muster", name.as_str()]).long(more, self.cancel);
        Ok(tool.run().map(drop)?)
    }

    /// Runs a command that brings the instance into a state. It may fail because the job of an interrupted call got there first.
    fn reach(&self, is_reached: fn(&SourceInstance) -> bool, words: &[&str], more: Duration) -> Done {
        if is_reached(&self.current()?) {
            return Ok(());
        }
        self.run(words, more).or_else(|error| if is_reached(&self.current()?) { Ok(()) } else { Err(error) })
    }

    /// Waits for Ganeti's running jobs on the instance, by a job that takes its lock, has no hooks and does nothing.
    fn await_jobs(&self) -> Done {
        self.run(&["deactivate-disks", "--dry-run"], Duration::ZERO)
    }

    pub(super) fn verify(&self, asks_hooks: bool) -> Done {
        if asks_hooks {
            self.run(&["shutdown", "--dry-run"], Duration::ZERO)?;
        } else {
            self.await_jobs()?;
        }
        if self.current()?.record != *self.record {
            return Err("its name, nodes, disks or NICs have been changed in Ganeti".into());
        }
        Ok(())
    }

    pub(super) fn retire(&self, timeout_s: u64) -> Done {
        let Some(before) = self.find()? else { return Ok(()) };
        let timeout = format!("--timeout={timeout_s}");
        let stop: &[&str] =
            if before.state == AdminState::Offline { &["deactivate-disks"] } else { &["shutdown", &timeout] };
        self.reach(
            |it| it.state != AdminState::Up && !it.disks_active,
            stop,
            Duration::from_secs(timeout_s),
        )?;
        // Ganeti refuses this while the guest's process exists.
        self.reach(|it| it.state == AdminState::Offline, &["modify", "--offline"], Duration::ZERO)
    }

    pub(super) fn restore(&self, start: bool) -> Done {
        // The job of a canceled call may still be running.
        self.await_jobs()?;
        self.reach(|it| it.state != AdminState::Offline, &["modify", "--online"], Duration::ZERO)?;
        if start { self.run(&["startup"], Duration::ZERO) } else { Ok(()) }
    }

    pub(super) fn resync(&self) -> Done {
        self.run(&["replace-disks", "--on-secondary"], RESYNC_LIMIT)
    }
}
