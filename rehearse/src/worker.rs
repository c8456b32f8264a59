//! The single-threaded worker process: serves requests and starts a process for each run. It exits when its client disconnects.

use std::{
    collections::{BTreeMap, VecDeque},
    fs,
    io::{self, Read},
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use muster_core::{
    hooks::Env,
    rehearse::{Content, Entry, State},
};
use muster_host::{Fork, GRACE, fork};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{
        Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, getpid, getppid, kill_process, pidfd_open,
        set_parent_process_death_signal, waitid,
    },
};
use serde::de::DeserializeOwned;

use crate::{
    contents::{ContentNumbers, Contents},
    failure::{ErrorContext, Failure},
    paths::{CONTENTS, RESULTS},
    prepare::{CommonSetup, prepare, without_links},
    protocol::{READ_BYTES_MAX, Reply, Report, Request, Script, WantedRun, receive, send},
    run::run,
    series::{SERIES_TIME_MAX, run_series},
    series_queue::SeriesQueue,
};

/// The argument that makes a program the process of a rehearsal.
pub(crate) const ARGUMENT: &str = "rehearsal";
/// What a run may need beside the script's own time: to put the copy together, and to look through it.
const RUN_TIME_MORE: Duration = Duration::from_secs(60);
/// Runs at the same time: each may fill its part of the memory.
const RUNS_MAX: usize = 4;
/// A killed process takes a moment to end.
const KILL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn serve() -> io::Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let Request::Begin { setup, scripts } = receive(&socket)? else {
        return Err(io::Error::other("the first request must list the scripts"));
    };
    let begun = prepare(&setup).and_then(|prepared| {
        let mut worker = Worker::new(prepared, scripts, &socket)?;
        worker.self_test()?;
        Ok(worker)
    });
    match begun {
        Ok(mut worker) => {
            send(&socket, &Reply::Begun(Ok(std::mem::take(&mut worker.prepared.missing))))?;
            worker.work()
        }
        Err(failure) => send(&socket, &Reply::Begun(Err(failure))),
    }
}

/// A run that goes on.
struct RunInProgress {
    pid: Pid,
    process: OwnedFd,
    until: Instant,
}

struct Worker<'a> {
    prepared: CommonSetup,
    /// Each with its own files.
    scripts: Vec<(Script, State)>,
    contents: Contents,
    socket: &'a UnixStream,
    /// By their place in the request.
    waiting: VecDeque<(usize, WantedRun)>,
    series: SeriesQueue,
    /// A series has the place of its first script.
    running: BTreeMap<usize, RunInProgress>,
    running_max: usize,
}

impl<'a> Worker<'a> {
    fn new(prepared: CommonSetup, scripts: Vec<Script>, socket: &'a UnixStream) -> Result<Self, Failure> {
        let mut contents = Contents::new(Path::new(CONTENTS));
        let with_files = |mut script: Script| {
            let files =
                own_files(&prepared, &mut script, &mut contents).doing("store the files of a script")?;
            Ok((script, files))
        };
        Ok(Worker {
            scripts: scripts.into_iter().map(with_files).collect::<Result<_, _>>()?,
            contents,
            prepared,
            socket,
            waiting: VecDeque::new(),
            series: SeriesQueue::default(),
            running: BTreeMap::new(),
            running_max: std::thread::available_parallelism().map_or(1, std::num::NonZero::get).min(RUNS_MAX),
        })
    }

    /// Runs a program that does nothing, so that what the machine refuses is known before the first script.
    fn self_test(&mut self) -> Result<(), Failure> {
        let script = Script {
            path: "/bin/true".into(),
            env: Env::new(),
            host_name: "localhost".to_owned(),
            time_max: RUN_TIME_MORE,
            files: Vec::new(),
        };
        let run = self.start(0, &script, &State::default(), None).doing("start a process")?;
        waitid(WaitId::Pid(run.pid), WaitIdOptions::EXITED).doing("wait for a process")?;
        self.report(0).map(drop)
    }

    /// Until nobody listens any more. Then the runs end with this process.
    fn work(&mut self) -> io::Result<()> {
        loop {
            while self.running.len() < self.running_max
                && let Some((place, mut wanted)) = self.waiting.pop_front()
            {
                let (script, files) = self.scripts.get(wanted.script).ok_or(io::ErrorKind::InvalidInput)?;
                // The state says what has become of them.
                for (path, file) in &files.0 {
                    wanted.state.0.entry(path.clone()).or_insert_with(|| file.clone());
                }
                match self.start(place, script, &wanted.state, wanted.write_max).doing("start a process") {
                    Ok(run) => drop(self.running.insert(place, run)),
                    Err(failure) => send(self.socket, &Reply::Ended(place, Err(failure)))?,
                }
            }
            self.start_series()?;
            if self.wait()? {
                self.answer(receive(self.socket)?)?;
            }
            self.collect()?;
        }
    }

    /// Starts as many series as there is room for.
    fn start_series(&mut self) -> io::Result<()> {
        for place in self.series.take_given_up() {
            send(self.socket, &Reply::Ended(place, Err(Failure::GivenUp)))?;
        }
        while self.running.len() < self.running_max
            && let Some(place) = self.series.begin_next(self.running_max)
        {
            let scripts = self.series.scripts_of(place);
            let longest = scripts.iter().map(|script| script.time_max).max().unwrap_or_default();
            let run = || run_series(&self.prepared.ground, &scripts);
            let started = start_process(place, SERIES_TIME_MAX + longest, run).doing("start a process");
            match started {
                Ok(run) => drop(self.running.insert(place, run)),
                Err(failure) => self.end_series(place, Err(failure))?,
            }
        }
        Ok(())
    }

    /// Sends the reports of a series. The failure of a whole series counts as that of its first script.
    fn end_series(
        &mut self,
        first: usize,
        result: Result<Vec<Result<Report, Failure>>, Failure>,
    ) -> io::Result<()> {
        let reports = result.unwrap_or_else(|failure| vec![Err(failure)]);
        for (place, report) in self.series.end(first, reports) {
            send(self.socket, &Reply::Ended(place, report.map(Box::new)))?;
        }
        Ok(())
    }

    /// Waits until there is something to do; whether it is a request.
    fn wait(&self) -> io::Result<bool> {
        let mut polled =
            vec![PollFd::new(self.socket, PollFlags::IN), PollFd::new(&self.prepared.log, PollFlags::IN)];
        polled.extend(self.running.values().map(|run| PollFd::new(&run.process, PollFlags::IN)));
        let until = self.running.values().map(|run| run.until).min();
        let limit = until.map(|until| until.saturating_duration_since(Instant::now()));
        let limit = limit.map(Timespec::try_from).transpose().map_err(io::Error::other)?;
        poll(&mut polled, limit.as_ref())?;
        let is_asked = !polled[0].revents().is_empty();
        while self.prepared.log.recv(&mut [0]).is_ok() {}
        Ok(is_asked)
    }

    fn answer(&mut self, request: Request) -> io::Result<()> {
        match request {
            Request::Begin { .. } => Err(io::Error::other("the rehearsal has already started")),
            Request::Ground(path) => {
                send(self.socket, &Reply::Ground(self.prepared.ground.entry(&path, &mut self.contents)))
            }
            Request::Read(content) => send(self.socket, &Reply::Bytes(self.read(content)?)),
            Request::Run(runs) => {
                self.waiting.extend(runs.into_iter().enumerate());
                Ok(())
            }
            Request::Series(scripts) => {
                self.series.fill(scripts);
                Ok(())
            }
        }
    }

    fn read(&self, content: Content) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let limit = u64::try_from(READ_BYTES_MAX).unwrap_or(u64::MAX);
        self.contents.open(content)?.take(limit).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn start(
        &self,
        place: usize,
        script: &Script,
        state: &State,
        write_max: Option<u32>,
    ) -> io::Result<RunInProgress> {
        let run = || run(&self.prepared.ground, &self.contents, script, state, write_max);
        start_process(place, script.time_max, run)
    }

    /// Answers for the runs that have ended, and ends those that take too long.
    fn collect(&mut self) -> io::Result<()> {
        let mut ended = Vec::new();
        for (place, run) in &mut self.running {
            if Instant::now() >= run.until {
                let _may_be_gone = kill_process(run.pid, Signal::KILL);
                run.until += KILL_INTERVAL;
            }
            if waitid(WaitId::Pid(run.pid), WaitIdOptions::EXITED | WaitIdOptions::NOHANG)?.is_some() {
                ended.push(*place);
            }
        }
        for place in ended {
            self.running.remove(&place);
            if self.series.is_running(place) {
                self.end_series(place, take_result(place))?;
                continue;
            }
            let report = self.report(place).map(Box::new);
            send(self.socket, &Reply::Ended(place, report))?;
        }
        Ok(())
    }

    fn report(&mut self, place: usize) -> Result<Report, Failure> {
        let (mut report, numbers): (Report, ContentNumbers) = take_result(place)?;
        self.contents.translate(&mut report.run, &numbers).ok_or(Failure::Killed)?;
        Ok(report)
    }
}

/// Calls a function in a new process, which leaves the result for [`take_result`].
fn start_process<T: serde::Serialize>(
    place: usize,
    time_max: Duration,
    run: impl FnOnce() -> Result<T, Failure>,
) -> io::Result<RunInProgress> {
    let parent = getpid();
    match fork()? {
        Fork::Child => {
            let _no_result = run_alone(parent, place, run);
            std::process::exit(0)
        }
        Fork::Parent(pid) => {
            let process = pidfd_open(pid, PidfdFlags::empty())?;
            let until = Instant::now() + time_max + GRACE + RUN_TIME_MORE;
            Ok(RunInProgress { pid, process, until })
        }
    }
}

fn take_result<T: DeserializeOwned>(place: usize) -> Result<T, Failure> {
    let file = result_file(place);
    // Without a result its process was killed.
    let bytes = fs::read(&file).map_err(|_| Failure::Killed)?;
    fs::remove_file(&file).doing("remove a result file")?;
    postcard::from_bytes(&bytes).unwrap_or(Err(Failure::Killed))
}

fn result_file(place: usize) -> PathBuf {
    Path::new(RESULTS).join(place.to_string())
}

/// The process of a run: leaves the result as a file.
fn run_alone<T: serde::Serialize>(
    parent: Pid,
    place: usize,
    run: impl FnOnce() -> Result<T, Failure>,
) -> io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // A parent that had ended before would not be noticed otherwise.
    if getppid() != Some(parent) {
        return Ok(());
    }
    let result = postcard::to_vec(&run()).map_err(io::Error::other)?;
    // Whole or not at all.
    let new = Path::new(RESULTS).join(format!("{place}.new"));
    fs::write(&new, result)?;
    fs::rename(new, result_file(place))
}

/// What a script's own files make of the ground, with the directories that they need.
fn own_files(prepared: &CommonSetup, script: &mut Script, contents: &mut Contents) -> io::Result<State> {
    let mut state = State::default();
    for file in std::mem::take(&mut script.files) {
        let at = without_links(&file.at)?;
        for dir in at.ancestors().skip(1) {
            if prepared.ground.attributes(dir).is_none() {
                state.0.entry(dir.to_owned()).or_insert(Entry::Directory { mode: 0o755, owner: (0, 0) });
            }
        }
        let content = contents.keep(&file.bytes)?;
        state.0.insert(at, Entry::File { mode: file.mode, owner: (0, 0), content, appended: Vec::new() });
    }
    Ok(state)
}
