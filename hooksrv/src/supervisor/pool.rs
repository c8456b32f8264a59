//! The daemon's supervisor processes. One that has finished a run waits for the next, which saves a process start.
//!
//! A supervisor's standard input and output are one socket. The daemon writes a request as one line. The supervisor writes
//! [`NEWS`] when its report has grown, and [`READY`] when it can take another run. It exits when the socket is closed.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::sync::Mutex;
use std::time::Duration;

use muster_host::{Process, lock};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::command_line::PLACE_FOR_DIRECTORY;
use super::request::SupervisorProgram;

pub(super) const NEWS: u8 = b'\n';
pub(super) const READY: u8 = b'r';
/// The most supervisors that wait for a run. Each has about 1 MiB of private memory.
const IDLE_MAX: usize = 4;
/// The time in which a supervisor reads a request that is larger than the socket's buffer.
const SEND_LIMIT: Duration = Duration::from_secs(10);

/// A supervisor that this daemon started.
#[derive(Debug)]
pub(super) struct Worker {
    socket: UnixStream,
    is_ready: bool,
    /// After the socket: a dropped process is reaped in the background, when it has seen the socket close.
    pub(super) process: Process,
}

impl Worker {
    /// Waits until the supervisor signals something. Returns false when it has closed the socket.
    pub(super) async fn signaled(&mut self) -> bool {
        let mut bytes = [0; 64];
        let count = self.socket.read(&mut bytes).await.unwrap_or(0);
        self.is_ready |= bytes[..count].contains(&READY);
        count > 0
    }

    /// Waits until the supervisor can take another run. Returns false if it exits instead.
    pub(super) async fn ready(&mut self) -> bool {
        while !self.is_ready && self.signaled().await {}
        self.is_ready
    }

    async fn send(&mut self, request: &[u8]) -> io::Result<()> {
        self.is_ready = false;
        timeout(SEND_LIMIT, self.socket.write_all(request)).await?
    }
}

/// The supervisors that wait for a run.
#[derive(Debug)]
pub(super) struct Pool {
    pub(super) program: SupervisorProgram,
    idle: Mutex<Vec<Worker>>,
}

impl Pool {
    pub(super) fn new(program: SupervisorProgram) -> Self {
        Pool { program, idle: Mutex::default() }
    }

    /// Hands a request to a waiting supervisor, or to a new one.
    ///
    /// # Errors
    /// When no supervisor has received the whole request. Nothing runs then.
    pub(super) async fn start(&self, request: &[u8]) -> io::Result<Worker> {
        // One that was killed while it waited has closed its socket.
        while let Some(mut worker) = self.take() {
            if worker.send(request).await.is_ok() {
                return Ok(worker);
            }
        }
        let mut worker = self.launch().await?;
        worker.send(request).await?;
        Ok(worker)
    }

    fn take(&self) -> Option<Worker> {
        lock(&self.idle).pop()
    }

    /// Keeps a supervisor that is ready for another run, or lets it exit.
    pub(super) fn put(&self, worker: Worker) {
        let mut idle = lock(&self.idle);
        if idle.len() < IDLE_MAX {
            idle.push(worker);
        }
    }

    async fn launch(&self) -> io::Result<Worker> {
        let (own, other) = StdUnixStream::pair()?;
        own.set_nonblocking(true)?;
        let socket = UnixStream::from_std(own)?;
        let (program, other) = (self.program.clone(), File::from(OwnedFd::from(other)));
        let process =
            spawn_blocking(move || program.spawn(PLACE_FOR_DIRECTORY.as_ref(), &other, &other)).await??;
        Ok(Worker { socket, is_ready: true, process })
    }
}
