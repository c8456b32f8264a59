//! The supervisor process: runs one plan, writes its report, and exits.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, PoisonError};

use muster_core::hooks::{HookResult, ScriptResult};
use muster_host::{
    LogFormat, PreparedProcess, Process, ProcessId, adopt_orphans, error_chain, init_logging, lock,
};
use rustix::process::{Signal, getppid, set_parent_process_death_signal};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::{
    follow::END_RUN,
    fork_server::{PLACE_FOR_DIRECTORY, serve},
    report::{Record, ReportWriter},
    request::{ARGUMENT, SupervisorRequest, VERSION},
    run_dir::{RunDir, SupervisorError},
};
use crate::{
    run::{HookRunner, RunPart},
    script::RunWatch,
};

/// The name in process listings, which would otherwise be that of the link that started the process. It keeps the old name
/// "keeper" to match the argument, which a running older daemon uses.
const PROCESS_NAME: &str = "hook-keeper";

/// Runs a supervisor, or the process that forks them, where the arguments (without the program's own name) ask for one.
pub fn supervisor_main(
    process: PreparedProcess,
    arguments: impl IntoIterator<Item = OsString>,
) -> Option<ExitCode> {
    let mut arguments = arguments.into_iter();
    if arguments.next()? != ARGUMENT {
        return None;
    }
    let (Some(dir), None) = (arguments.next(), arguments.next()) else {
        return None;
    };
    // Standard error is the daemon's, and so is the log. Supervisors that are forked have it from the process that forks them.
    let _without_log = init_logging(LogFormat::default(), None);
    if dir == PLACE_FOR_DIRECTORY {
        return Some(serve(process));
    }
    Some(run_supervisor(process, Path::new(&dir)))
}

/// Runs the supervisor of a directory to its end.
pub(super) fn run_supervisor(process: PreparedProcess, dir: &Path) -> ExitCode {
    let _only_a_name = std::fs::write("/proc/self/comm", PROCESS_NAME);
    match keep(process, &RunDir::new(dir.to_owned())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let why = error_chain(&*error);
            let _nobody_reads = writeln!(io::stderr(), "the supervisor of {}: {why}", dir.display());
            ExitCode::FAILURE
        }
    }
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

fn keep(process: PreparedProcess, run_dir: &RunDir) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let _entered = runtime.enter();
    // First: from now on a signal ends the process in an orderly way.
    let orders = Orders::listen()?;
    let mut request = SupervisorRequest::read()?;
    let report = if request.is_rest {
        die_with_parent()?;
        File::options().append(true).open(run_dir.report_path())?
    } else {
        run_dir
            .take()?
            .ok_or("another supervisor owns this run, or the run was abandoned before it started")?
            .0
    };
    adopt_orphans()?;
    request.plan.hold_set()?;
    let wake = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    // The lock of the report ends with this process.
    runtime.block_on(run(process, run_dir, request, ReportWriter::new(run_dir, report, wake)?, orders))
}

/// The supervisor before this one has the lock of the run and hears the orders: without it nobody knows of this process.
fn die_with_parent() -> Result<(), Failure> {
    let parent = getppid();
    set_parent_process_death_signal(Some(Signal::TERM))?;
    if getppid() == parent { Ok(()) } else { Err("the previous supervisor has exited".into()) }
}

async fn run(
    process: PreparedProcess,
    run_dir: &RunDir,
    mut request: SupervisorRequest,
    mut report: ReportWriter,
    orders: Orders,
) -> Result<(), Failure> {
    let runner = HookRunner::new(process, request.config.clone())?;
    if !request.is_rest {
        report.write(&Record::Begun { version: VERSION })?;
    }
    let Orders { cancel, broken_off } = &orders;
    let watch = Reporter::new(report, cancel.clone());
    let plan = std::mem::take(&mut request.plan);
    let part = runner.run(plan, &request.call, &request.request, &watch, cancel).await;
    if broken_off.is_cancelled() {
        return Err("the run was aborted by a signal to its supervisor".into());
    }
    let (mut writer, failure) = watch.into_parts();
    let result = match part {
        RunPart::Whole(result) => result,
        RunPart::LeftBehind(_) if failure.is_some() => HookResult::default(),
        RunPart::LeftBehind(rest) => {
            request.plan = rest;
            request.is_rest = true;
            let next = request.start(run_dir, writer.wake())?;
            return Ok(wait_for(next, &orders).await?);
        }
    };
    let HookResult { scripts: _, skipped, failure: of_run, global_post_absent } = result;
    writer.write(&Record::Done { skipped, failure: failure.or(of_run), global_post_absent })?;
    Ok(())
}

/// Waits for the supervisor of the rest of the run, and tells it what this one is told.
async fn wait_for(next: Process, orders: &Orders) -> io::Result<()> {
    tokio::select! {
        exited = next.exited() => return exited,
        () = orders.cancel.cancelled() => {}
    }
    let order = if orders.broken_off.is_cancelled() { Signal::TERM } else { END_RUN };
    let _may_be_gone = rustix::process::pidfd_send_signal(next.pidfd(), order);
    next.exited().await
}

/// What signals tell a supervisor.
struct Orders {
    /// To end the run.
    cancel: CancellationToken,
    /// Not to answer either.
    broken_off: CancellationToken,
}

impl Orders {
    fn listen() -> io::Result<Self> {
        let orders = Orders { cancel: CancellationToken::new(), broken_off: CancellationToken::new() };
        let (cancel, broken_off) = (orders.cancel.clone(), orders.broken_off.clone());
        let mut asked = signal(SignalKind::user_defined1())?;
        let mut terminated = signal(SignalKind::terminate())?;
        let mut interrupted = signal(SignalKind::interrupt())?;
        let mut hung_up = signal(SignalKind::hangup())?;
        tokio::spawn(async move {
            tokio::select! {
                _ = asked.recv() => {}
                _ = terminated.recv() => broken_off.cancel(),
                _ = interrupted.recv() => broken_off.cancel(),
                _ = hung_up.recv() => broken_off.cancel(),
            }
            cancel.cancel();
        });
        Ok(orders)
    }
}

/// An observer that reports a run's progress, and terminates the run if it cannot, since the result would be lost.
pub(super) struct Reporter {
    report: Mutex<Reporting>,
    cancel: CancellationToken,
}

struct Reporting {
    writer: ReportWriter,
    failure: Option<String>,
}

impl Reporter {
    pub(super) fn new(writer: ReportWriter, cancel: CancellationToken) -> Self {
        Reporter { report: Mutex::new(Reporting { writer, failure: None }), cancel }
    }

    /// The report, and why it is not whole if it is not.
    pub(super) fn into_parts(self) -> (ReportWriter, Option<String>) {
        let Reporting { writer, failure } = self.report.into_inner().unwrap_or_else(PoisonError::into_inner);
        (writer, failure)
    }

    fn tell(&self, record: &Record) {
        let mut report = self.lock();
        if let Err(error) = report.writer.write(record) {
            self.give_up(&mut report, &error);
        }
    }

    fn give_up(&self, report: &mut Reporting, error: &SupervisorError) {
        let why =
            format!("the run was terminated because its results could not be stored: {}", error_chain(error));
        tracing::error!("{why}");
        report.failure.get_or_insert(why);
        self.cancel.cancel();
    }

    fn lock(&self) -> MutexGuard<'_, Reporting> {
        lock(&self.report)
    }
}

impl RunWatch for Reporter {
    async fn started(&self, process: &ProcessId) {
        self.tell(&Record::Started(process.clone()));
    }

    fn ended(&self, result: &ScriptResult) {
        self.tell(&Record::Ended(result.clone()));
    }
}
