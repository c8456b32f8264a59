//! Monitors a supervisor from the daemon: reads its report as it grows, requests termination, and detects its exit.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use muster_core::hooks::{HookResult, ScriptResult};
use muster_host::{ProcessId, exited};
use rustix::process::Signal;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::pool::Worker;
use super::report::{Record, ReportReader};
use super::run_dir::{RunDir, SupervisorError};

/// The signal that asks a supervisor to end its run and to report that.
pub(super) const END_RUN: Signal = Signal::USR1;
/// A supervisor that was told to end its run has reported that after 2 s of grace and 5 s of KILL at most.
const END_RUN_MAX: Duration = Duration::from_millis(7_500);
/// Only a process stuck in the kernel outlives KILL so long.
const KILL_MAX: Duration = Duration::from_secs(5);
/// A supervisor that reported the end of its run has nothing to do any more.
const EXIT_MAX: Duration = Duration::from_secs(30);
/// How often the report of an earlier daemon's supervisor is read, which wakes nobody.
const READ_INTERVAL: Duration = Duration::from_millis(50);

/// A run's supervisor.
#[derive(Debug)]
pub(super) enum Supervisor {
    /// This daemon started it, and is woken when the report grows.
    Own(Worker),
    /// A pidfd of an earlier daemon's supervisor, which exits after its run.
    Inherited(OwnedFd),
}

impl Supervisor {
    fn pidfd(&self) -> BorrowedFd<'_> {
        match self {
            Supervisor::Own(worker) => worker.process.pidfd(),
            Supervisor::Inherited(pidfd) => pidfd.as_fd(),
        }
    }

    pub(super) async fn exited(&self) -> io::Result<()> {
        exited(self.pidfd()).await
    }

    fn signal(&self, signal: Signal) {
        // An error says that it has ended.
        let _may_be_gone = rustix::process::pidfd_send_signal(self.pidfd(), signal);
    }

    /// Waits until a supervisor whose run has ended is ready for another, or has exited. One that was signaled is not used
    /// again: the signal may still be on its way, and would end the next run.
    pub(super) async fn release(mut self, was_signaled: bool) -> Option<Worker> {
        let settled = async {
            if let Supervisor::Own(worker) = &mut self
                && worker.ready().await
            {
                return Ok(true);
            }
            self.exited().await.map(|()| false)
        };
        match (tokio::time::timeout(EXIT_MAX, settled).await, self) {
            (Ok(Ok(true)), Supervisor::Own(worker)) => (!was_signaled).then_some(worker),
            (Ok(Ok(_)), _) => None,
            (Ok(Err(_)) | Err(_), supervisor) => {
                supervisor.kill().await;
                None
            }
        }
    }

    /// Kills the supervisor and waits for its end; false if it outlives that.
    pub(super) async fn kill(&self) -> bool {
        self.signal(Signal::KILL);
        matches!(tokio::time::timeout(KILL_MAX, self.exited()).await, Ok(Ok(())))
    }

    /// Asks the supervisor to end its run, and kills it if it does not; false if it outlives that.
    pub(super) async fn end(&self) -> bool {
        self.signal(END_RUN);
        match tokio::time::timeout(END_RUN_MAX, self.exited()).await {
            Ok(Ok(())) => true,
            Ok(Err(_)) | Err(_) => self.kill().await,
        }
    }
}

/// The content of a report so far.
#[derive(Debug, Default)]
pub(super) struct RunReport {
    /// A script may have been started.
    pub(super) begun: bool,
    /// The script that was started last and did not end.
    pub(super) process: Option<ProcessId>,
    scripts: Vec<ScriptResult>,
    done: Option<HookResult>,
}

impl RunReport {
    /// Reads all of a report, by the handle that holds its lock.
    pub(super) fn read(run_dir: &RunDir, report: &File) -> Result<Self, SupervisorError> {
        let mut told = RunReport::default();
        told.add(ReportReader::of(run_dir, report).read()?, &mut |_| {});
        Ok(told)
    }

    fn add(&mut self, records: Vec<Record>, tell: &mut impl FnMut(&ScriptResult)) {
        for record in records {
            match record {
                Record::Begun { .. } => self.begun = true,
                Record::Started(process) => self.process = Some(process),
                Record::Ended(script) => {
                    self.process = None;
                    tell(&script);
                    self.scripts.push(*script);
                }
                Record::Done { skipped, failure, global_post_absent } => {
                    let scripts = Vec::new();
                    self.done = Some(HookResult { scripts, skipped, failure, global_post_absent });
                }
            }
        }
    }

    /// The whole result, if the run has ended.
    pub(super) fn into_result(self) -> Result<HookResult, Box<RunReport>> {
        match self.done {
            Some(done) => Ok(HookResult { scripts: self.scripts, ..done }),
            None => Err(Box::new(self)),
        }
    }
}

/// How far the end of a run was brought about.
enum Stage {
    Runs,
    /// The supervisor was told; it is killed at this time.
    Told(Instant),
    /// It was killed; it is given up at this time.
    Killed(Instant),
}

/// Follows a run to the supervisor's last record or its death; `told` is what it told until then.
///
/// # Errors
/// When the report can't be read, which says nothing of the supervisor's life.
pub(super) async fn follow(
    run_dir: &RunDir,
    supervisor: &mut Supervisor,
    cancel: &CancellationToken,
    told: &mut RunReport,
    mut tell: impl FnMut(&ScriptResult),
) -> Result<(), SupervisorError> {
    let mut reader = ReportReader::open(run_dir)?;
    let mut stage = Stage::Runs;
    let mut is_gone = false;
    loop {
        // A few lines that were written a moment ago.
        told.add(reader.read()?, &mut tell);
        if told.done.is_some() || is_gone {
            return Ok(());
        }
        let deadline = match stage {
            Stage::Runs => None,
            Stage::Told(at) | Stage::Killed(at) => Some(at),
        };
        tokio::select! {
            // What it wrote before its end is read once more.
            () = news(supervisor, &mut is_gone) => {}
            () = cancel.cancelled(), if deadline.is_none() => {
                supervisor.signal(END_RUN);
                stage = Stage::Told(Instant::now() + END_RUN_MAX);
            }
            () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                if matches!(stage, Stage::Killed(_)) {
                    is_gone = true;
                } else {
                    tracing::error!(directory = %run_dir.dir().display(), "killing a supervisor that did not terminate its run");
                    supervisor.signal(Signal::KILL);
                    stage = Stage::Killed(Instant::now() + KILL_MAX);
                }
            }
        }
    }
}

/// Waits until there may be something new in the report, or the supervisor is gone.
async fn news(supervisor: &mut Supervisor, is_gone: &mut bool) {
    match supervisor {
        Supervisor::Inherited(_) => {
            *is_gone = tokio::time::timeout(READ_INTERVAL, supervisor.exited()).await.is_ok()
        }
        Supervisor::Own(worker) => {
            // The socket closes when the supervisor exits, and with it the one that runs the rest of its run.
            if !worker.signaled().await {
                *is_gone = supervisor.exited().await.is_ok();
            }
        }
    }
}
