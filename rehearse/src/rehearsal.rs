//! The client of the worker process: starts it and requests script runs.

use std::{
    ffi::{CString, OsString},
    fs::File,
    io,
    os::{
        fd::OwnedFd,
        unix::{ffi::OsStrExt, net::UnixStream},
    },
    path::{Path, PathBuf},
};

use muster_core::rehearse::{Content, Entry, Run, Scratch, ScriptId, State};
use muster_host::{Process, Program, spawn};

use crate::{
    failure::Failure,
    protocol::{READ_BYTES_MAX, Reply, Request, Script, ScriptRun, Setup, WantedRun, receive, send},
    worker,
};

/// The reason why a rehearsal could not continue.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RehearsalError {
    #[error("could not start a process for the rehearsal")]
    Start(#[source] io::Error),
    /// The machine lacks something, or forbids it.
    #[error("cannot rehearse scripts on this machine")]
    Machine(#[source] Failure),
    #[error("cannot rehearse {}", path.display())]
    Script {
        script: ScriptId,
        path: PathBuf,
        #[source]
        source: Failure,
    },
    #[error("the rehearsal was terminated, or its process has exited")]
    Ended(#[source] io::Error),
}

/// The command line of the worker process: a program that calls [`crate::rehearsal_main`].
#[derive(Debug, Clone)]
pub struct WorkerProgram {
    pub path: PathBuf,
    pub arguments: Vec<OsString>,
}

impl WorkerProgram {
    pub fn new(path: PathBuf) -> Self {
        WorkerProgram { path, arguments: vec![worker::ARGUMENT.into()] }
    }

    /// The program of this process, also where an upgrade has replaced its file.
    pub(crate) fn own(argument: &str) -> Self {
        WorkerProgram { path: "/proc/self/exe".into(), arguments: vec![argument.into()] }
    }

    pub(crate) fn spawn(&self, socket: OwnedFd) -> io::Result<Process> {
        let string = |text: &std::ffi::OsStr| CString::new(text.as_bytes()).map_err(io::Error::other);
        let arguments: io::Result<Vec<CString>> = self.arguments.iter().map(|text| string(text)).collect();
        let nowhere = File::options().write(true).open("/dev/null")?;
        spawn(&Program {
            path: &string(self.path.as_os_str())?,
            arguments: &arguments?,
            env: &[],
            directory: c"/",
            stdin: Some(&File::from(socket)),
            stdout: &nowhere,
            stderr: &nowhere,
            files: &[],
        })
    }
}

/// A worker process that runs scripts in sandboxes. Dropping it terminates all of its processes.
#[derive(Debug)]
pub struct ScratchMachine {
    socket: UnixStream,
    /// Reaped when it has ended.
    _process: Process,
    paths: Vec<PathBuf>,
    missing: Vec<String>,
}

impl ScratchMachine {
    /// Begins a rehearsal of some scripts; [`ScriptId`] is the place in this list. The machine's files count as they are now.
    /// Blocks, as all of this type does.
    ///
    /// # Errors
    /// When the machine lacks something for it; the cause says what.
    pub fn begin(
        program: &WorkerProgram,
        setup: Setup,
        scripts: Vec<Script>,
    ) -> Result<Self, RehearsalError> {
        let (socket, other) = UnixStream::pair().map_err(RehearsalError::Start)?;
        let process = program.spawn(other.into()).map_err(RehearsalError::Start)?;
        let paths = scripts.iter().map(|script| script.path.clone()).collect();
        send(&socket, &Request::Begin { setup, scripts }).map_err(RehearsalError::Ended)?;
        match receive(&socket).map_err(RehearsalError::Ended)? {
            Reply::Begun(Ok(missing)) => Ok(ScratchMachine { socket, _process: process, paths, missing }),
            Reply::Begun(Err(failure)) => Err(RehearsalError::Machine(failure)),
            Reply::Ground(_) | Reply::Bytes(_) | Reply::Ended(..) => Err(unexpected()),
        }
    }

    /// What the copies lack of the machine, in words: without root, what only root may read.
    pub fn missing(&self) -> &[String] {
        &self.missing
    }

    /// Runs each script once, from the ground with these changes, several at a time. `ended` hears of each run when it is over,
    /// by its place in `wanted`.
    ///
    /// # Errors
    /// When the rehearsal is over. What is the matter with one script goes to `ended`.
    pub fn run_each(
        &mut self,
        wanted: &[(ScriptId, State)],
        ended: impl FnMut(usize, Result<ScriptRun, RehearsalError>),
    ) -> Result<(), RehearsalError> {
        self.run_wanted(
            wanted.iter().map(|(script, state)| WantedRun::new(*script, state, None)).collect(),
            ended,
        )
    }

    fn run_wanted(
        &mut self,
        wanted: Vec<WantedRun>,
        mut ended: impl FnMut(usize, Result<ScriptRun, RehearsalError>),
    ) -> Result<(), RehearsalError> {
        let scripts: Vec<ScriptId> = wanted.iter().map(|run| ScriptId(run.script)).collect();
        send(&self.socket, &Request::Run(wanted)).map_err(RehearsalError::Ended)?;
        for _ in &scripts {
            let Reply::Ended(place, report) = receive(&self.socket).map_err(RehearsalError::Ended)? else {
                return Err(unexpected());
            };
            let script = scripts.get(place).ok_or_else(unexpected)?;
            let path = || self.paths.get(script.0).cloned().unwrap_or_default();
            let run = report.map(ScriptRun::from);
            ended(
                place,
                run.map_err(|source| RehearsalError::Script { script: *script, path: path(), source }),
            );
        }
        Ok(())
    }

    /// Runs each script once from the ground, several at a time, and passes each result to `ended` with the script's index.
    ///
    /// The results have no paths and no changes. Scripts share a sandbox until one of them may have changed it, so their
    /// extra files must be data, not programs. A script that keeps timing out fails with [`Failure::GivenUp`].
    ///
    /// # Errors
    /// When the rehearsal is over.
    pub fn run_in_series(
        &mut self,
        scripts: Vec<Script>,
        mut ended: impl FnMut(usize, Result<ScriptRun, Failure>),
    ) -> Result<(), RehearsalError> {
        let count = scripts.len();
        send(&self.socket, &Request::Series(scripts)).map_err(RehearsalError::Ended)?;
        for _ in 0..count {
            let Reply::Ended(index, report) = receive(&self.socket).map_err(RehearsalError::Ended)? else {
                return Err(unexpected());
            };
            ended(index, report.map(ScriptRun::from));
        }
        Ok(())
    }

    /// The bytes with a number, of long ones the first mebibyte.
    ///
    /// # Errors
    /// When the rehearsal is over, or never gave that number.
    pub fn read(&mut self, content: Content) -> Result<Vec<u8>, RehearsalError> {
        match self.ask(&Request::Read(content))? {
            Reply::Bytes(bytes) => Ok(bytes),
            Reply::Begun(_) | Reply::Ground(_) | Reply::Ended(..) => Err(unexpected()),
        }
    }

    /// Waits for all of them; one that can't be run is an error.
    fn run_all(&mut self, wanted: Vec<WantedRun>) -> Result<Vec<Run>, RehearsalError> {
        let mut runs: Vec<Option<Run>> = wanted.iter().map(|_| None).collect();
        let mut failure = None;
        self.run_wanted(wanted, |place, ended| match ended {
            Ok(ended) => runs[place] = Some(ended.run),
            Err(error) => drop(failure.get_or_insert(error)),
        })?;
        match (failure, runs.into_iter().collect()) {
            (None, Some(runs)) => Ok(runs),
            (None, None) => Err(unexpected()),
            (Some(failure), _) => Err(failure),
        }
    }

    /// The lines of a file, sorted; none where it is too long to be read.
    fn lines(&mut self, parts: &[Content]) -> Option<Vec<Vec<u8>>> {
        let mut bytes = Vec::new();
        for part in parts {
            let read = self.read(*part).ok()?;
            if read.len() >= READ_BYTES_MAX {
                return None;
            }
            bytes.extend(read);
        }
        let mut lines: Vec<Vec<u8>> = bytes.split(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect();
        lines.sort_unstable();
        Some(lines)
    }

    fn ask(&self, request: &Request) -> Result<Reply, RehearsalError> {
        send(&self.socket, request).and_then(|()| receive(&self.socket)).map_err(RehearsalError::Ended)
    }
}

fn unexpected() -> RehearsalError {
    RehearsalError::Ended(io::Error::other("it sent an unexpected reply"))
}

impl Scratch for ScratchMachine {
    type Error = RehearsalError;

    fn ground(&mut self, path: &Path) -> Entry {
        match self.ask(&Request::Ground(path.to_owned())) {
            Ok(Reply::Ground(entry)) => entry,
            // The next run says that the rehearsal is over.
            Ok(Reply::Begun(_) | Reply::Bytes(_) | Reply::Ended(..)) | Err(_) => Entry::Nothing,
        }
    }

    fn run(&mut self, wanted: &[(ScriptId, State)]) -> Result<Vec<Run>, RehearsalError> {
        self.run_all(wanted.iter().map(|(script, state)| WantedRun::new(*script, state, None)).collect())
    }

    fn run_killed(&mut self, wanted: &[(ScriptId, State, u32)]) -> Result<Vec<Run>, RehearsalError> {
        let run = |(script, state, write): &(_, _, _)| WantedRun::new(*script, state, Some(*write));
        self.run_all(wanted.iter().map(run).collect())
    }

    fn same_lines(&mut self, one: &[Content], other: &[Content]) -> bool {
        let one = self.lines(one);
        one.is_some() && one == self.lines(other)
    }
}
