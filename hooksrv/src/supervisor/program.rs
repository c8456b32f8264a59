//! The supervisor process: runs plans and writes their reports.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, PoisonError};

use muster_core::hooks::{HookResult, ScriptResult};
use muster_host::{
    LogFormat, PreparedProcess, Process, ProcessId, adopt_orphans, error_chain, has_living_children,
    init_logging, lock,
};
use rustix::process::{Signal, getppid, set_parent_process_death_signal};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::UnixStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::{
    command_line::{CommandLine, PLACE_FOR_DIRECTORY},
    follow::END_RUN,
    pool::READY,
    report::{Record, ReportWriter},
    request::{ARGUMENT, SupervisorRequest, VERSION},
    run_dir::{RunDir, SupervisorError},
};
use crate::{
    run::{HookRunner, RunPart},
    script::RunWatch,
};

/// Runs a supervisor, if the arguments (without the program's own name) ask for one.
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
    // Standard error is the daemon's, and so is the log.
    let _without_log = init_logging(LogFormat::default(), None);
    Some(run_supervisor(process, Path::new(&dir)))
}

/// Runs the supervisor of one run's directory, or with [`PLACE_FOR_DIRECTORY`] one that serves the daemon's socket.
pub(super) fn run_supervisor(process: PreparedProcess, dir: &Path) -> ExitCode {
    // Process listings would otherwise show the name of the link that started it.
    let _only_a_name = std::fs::write("/proc/self/comm", ARGUMENT);
    let supervise = async {
        // First: from now on a signal ends the process in an orderly way.
        let orders = Orders::listen()?;
        adopt_orphans()?;
        let wake = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        if dir.as_os_str() == PLACE_FOR_DIRECTORY {
            return serve(process, &wake, &orders).await;
        }
        supervise(process, SupervisorRequest::read()?, &wake, &orders).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.map_err(Failure::from).and_then(|runtime| runtime.block_on(supervise)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _nobody_reads = writeln!(io::stderr(), "{ARGUMENT}: {}", error_chain(&*error));
            ExitCode::FAILURE
        }
    }
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Takes one run after another from the daemon.
async fn serve(process: PreparedProcess, mut wake: &File, orders: &Orders) -> Result<(), Failure> {
    let socket = StdUnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    // Standard output is the same socket, so waking a daemon that does not read never blocks.
    socket.set_nonblocking(true)?;
    let mut requests = BufReader::new(UnixStream::from_std(socket)?);
    let command_line = CommandLine::find().ok();
    let show = |dir: Option<&Path>| command_line.iter().for_each(|line| line.show(dir));
    loop {
        let mut line = Vec::new();
        tokio::select! {
            biased;
            () = orders.cancel.cancelled() => return Ok(()),
            read = requests.read_until(b'\n', &mut line) => if read.is_err() || line.last() != Some(&b'\n') {
                return Ok(());
            }
        }
        let request: SupervisorRequest = serde_json::from_slice(&line)?;
        show(Some(request.run_dir().dir()));
        supervise(process, request, wake, orders).await?;
        show(None);
        if orders.cancel.is_cancelled() || has_living_children() || wake.write_all(&[READY]).is_err() {
            return Ok(());
        }
    }
}

/// Carries out one request, while it holds the lock on the run's report.
async fn supervise(
    process: PreparedProcess,
    mut request: SupervisorRequest,
    wake: &File,
    orders: &Orders,
) -> Result<(), Failure> {
    let run_dir = request.run_dir();
    let supervised = async {
        let report = if request.is_rest {
            die_with_parent()?;
            File::options().append(true).open(run_dir.report_path())?
        } else {
            run_dir.take()?.ok_or("another supervisor owns the run, or it was abandoned before it started")?.0
        };
        request.plan.hold_set()?;
        run(process, &run_dir, request, ReportWriter::new(&run_dir, report, wake.try_clone()?)?, orders).await
    };
    supervised.await.map_err(|error| format!("{}: {}", run_dir.dir().display(), error_chain(&*error)).into())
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
    orders: &Orders,
) -> Result<(), Failure> {
    let runner = HookRunner::new(process, request.config.clone())?;
    if !request.is_rest {
        report.write(&Record::Begun { version: VERSION })?;
    }
    let Orders { cancel, broken_off } = orders;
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
            writer.signal();
            let next = request.start(run_dir, writer.wake())?;
            return Ok(wait_for(next, orders).await?);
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
        self.tell(&Record::Ended(Box::new(result.clone())));
    }
}
