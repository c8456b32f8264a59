//! A supervisor's request, and how a supervisor is started with it.

use std::ffi::{CString, OsStr, OsString};
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use muster_host::{JsonFormat, Process, Program, spawn};
use muster_node::CallId;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use super::run_dir::{RunDir, SupervisorError};
use crate::run::{HookRequest, Plan, RunnerConfig};

/// Format of the request and the report.
pub(super) const VERSION: u32 = 1;
/// The argument that makes a daemon's program a supervisor. Operators know the processes by it.
pub(super) const ARGUMENT: &str = "hook-keeper";
/// The program of this process, also where an upgrade has replaced its file.
const OWN_PROGRAM: &str = "/proc/self/exe";

/// The command that starts a supervisor: a program, and the arguments before the directory.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SupervisorProgram {
    pub path: PathBuf,
    /// What makes it a supervisor.
    pub arguments: Vec<OsString>,
}

impl SupervisorProgram {
    /// A program that calls [`super::supervisor_main`].
    pub fn new(path: PathBuf) -> Self {
        SupervisorProgram { path, arguments: vec![ARGUMENT.into()] }
    }

    /// The program of this process.
    pub fn own() -> Self {
        Self::new(OWN_PROGRAM.into())
    }

    /// Starts it with one more argument. Its log is this process's.
    pub(super) fn spawn(&self, argument: &OsStr, stdin: &File, stdout: &File) -> io::Result<Process> {
        let string = |bytes: &[u8]| CString::new(bytes).map_err(io::Error::other);
        let arguments = self.arguments.iter().map(OsString::as_os_str).chain([argument]);
        let arguments = arguments.map(|argument| string(argument.as_bytes()));
        let env = std::env::vars_os()
            .map(|(name, value)| string(&[name.as_bytes(), b"=", value.as_bytes()].concat()));
        spawn(&Program {
            path: &string(self.path.as_os_str().as_bytes())?,
            arguments: &arguments.collect::<io::Result<Vec<_>>>()?,
            env: &env.collect::<io::Result<Vec<_>>>()?,
            directory: c"/",
            stdin: Some(stdin),
            stdout,
            stderr: &File::from(io::stderr().as_fd().try_clone_to_owned()?),
            files: &[],
        })
    }
}

/// The request that a supervisor reads from its standard input. It holds the scripts' environment and so is never in a
/// file of the disk.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SupervisorRequest {
    pub(super) version: u32,
    pub(super) call: CallId,
    pub(super) plan: Plan,
    pub(super) request: HookRequest,
    pub(super) config: RunnerConfig,
    /// By which a supervisor starts another one for the rest of its run.
    pub(super) program: SupervisorProgram,
    /// It has the rest of a run whose supervisor has the lock and waits.
    pub(super) is_rest: bool,
}

impl SupervisorRequest {
    /// Reads the request of a supervisor that was started for one run.
    pub(super) fn read() -> io::Result<Self> {
        let mut text = Vec::new();
        io::stdin().lock().read_to_end(&mut text)?;
        let format = JsonFormat { version: VERSION };
        format.check("the hook supervisor's request", &text).map_err(io::Error::other)?;
        Ok(serde_json::from_slice(&text)?)
    }

    /// Encodes the request as one line.
    pub(super) fn line(&self) -> io::Result<Vec<u8>> {
        let mut line = serde_json::to_vec(self)?;
        line.push(b'\n');
        Ok(line)
    }

    pub(super) fn run_dir(&self) -> RunDir {
        RunDir::new(self.config.output_dir.join(self.call.file_name()))
    }

    /// The request as a file in memory.
    fn file(&self) -> io::Result<File> {
        let mut file = File::from(memfd_create("hook-request", MemfdFlags::CLOEXEC)?);
        file.write_all(&self.line()?)?;
        file.rewind()?;
        Ok(file)
    }

    /// Starts a supervisor with this request as a new program; what wakes the daemon is its standard output.
    pub(super) fn start(&self, run_dir: &RunDir, wake: &File) -> Result<Process, SupervisorError> {
        let started = self.file().and_then(|file| self.program.spawn(run_dir.dir().as_os_str(), &file, wake));
        started.map_err(|source| SupervisorError::Start { program: self.program.path.clone(), source })
    }
}
