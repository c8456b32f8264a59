//! Supervises one run of restic, whose duration has no limit as long as it makes progress.

use std::{
    fs::File,
    io::{self, Read},
    os::fd::OwnedFd,
    path::PathBuf,
    time::{Duration, Instant},
};

use muster_core::offsite::Secrets;
use muster_host::{Exit, Process};
use procfs_core::{FromRead, process::Io};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Signal, kill_process, kill_process_group},
};

use crate::{
    backup::{BackupError, Result},
    restic::Messages,
};

const POLL_PERIOD: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };
/// Reading so much, from anywhere, counts as progress.
const PROGRESS_BYTES: u64 = 256 * 1024;
const STALL_LIMIT: Duration = Duration::from_secs(30 * 60);
/// Repeated requests that are further apart belong to different outages.
const OUTAGE_GAP: Duration = Duration::from_secs(120);
/// The time to remove its lock after an interruption.
const QUIT_LIMIT: Duration = Duration::from_secs(5);
const SSH_LOG_BYTES_MAX: u64 = 16 * 1024;

/// A function that is called several times a second, and fails to interrupt restic.
pub(in crate::backup) type Tick<'a> = &'a dyn Fn() -> Result<()>;

pub(super) fn pipe() -> io::Result<(File, File)> {
    io::pipe().map(|(reader, writer)| (OwnedFd::from(reader).into(), OwnedFd::from(writer).into()))
}

/// A running restic, and a reader of its standard output.
pub(super) struct Run<'a> {
    process: Process,
    exit: Option<Exit>,
    /// Standard output and standard error, until they end.
    pipes: [Option<File>; 2],
    messages: Messages,
    ssh_log: PathBuf,
    secrets: &'a Secrets,
    tick: Tick<'a>,
    /// For how long it may repeat failed requests. By itself, release 0.18 goes on for 15 minutes.
    patience: Duration,
    /// The first and the last repetition in the present outage.
    outage: Option<(Instant, Instant)>,
    progress: (u64, Instant),
}

impl<'a> Run<'a> {
    pub(super) fn new(
        process: Process,
        pipes: [File; 2],
        ssh_log: PathBuf,
        secrets: &'a Secrets,
        patience: Duration,
        tick: Tick<'a>,
    ) -> Self {
        let (pipes, messages, progress) = (pipes.map(Some), Messages::default(), (0, Instant::now()));
        Run { process, exit: None, pipes, messages, ssh_log, secrets, tick, patience, outage: None, progress }
    }

    pub(super) fn error(&self, fallback: &str) -> BackupError {
        let mut logged = Vec::new();
        let _it_only_adds_detail =
            File::open(&self.ssh_log).and_then(|log| log.take(SSH_LOG_BYTES_MAX).read_to_end(&mut logged));
        let mut messages = self.messages.clone();
        messages.add(&logged, |text| self.secrets.redact(text));
        let (cause, message) = messages.explain(fallback);
        BackupError::Restic { cause, message }
    }

    fn bytes_read(&self) -> Option<u64> {
        let path = format!("/proc/{}/io", self.process.pid().as_raw_pid());
        Some(Io::from_file(path).ok()?.rchar)
    }

    fn supervise(&mut self) -> Result<()> {
        (self.tick)()?;
        let now = Instant::now();
        if std::mem::take(&mut self.messages.retries) > 0 {
            let first = self.outage.filter(|(_, last)| now - *last < OUTAGE_GAP).map_or(now, |it| it.0);
            self.outage = Some((first, now));
            if now - first > self.patience {
                return Err(self.error("the remote keeps failing"));
            }
        }
        if now - self.progress.1 > STALL_LIMIT {
            let read = self.bytes_read().filter(|read| *read > self.progress.0 + PROGRESS_BYTES);
            self.progress =
                (read.ok_or_else(|| self.error("restic has made no progress for 30 minutes"))?, now);
        }
        Ok(())
    }

    /// Waits for output or the exit, and returns the number of bytes from standard output.
    fn pump(&mut self, buffer: &mut [u8], limit: &Timespec) -> io::Result<usize> {
        let mut fds = Vec::from_iter(self.pipes.iter().flatten().map(|it| PollFd::new(it, PollFlags::IN)));
        fds.push(PollFd::from_borrowed_fd(self.process.pidfd(), PollFlags::IN));
        rustix::io::retry_on_intr(|| poll(&mut fds, Some(limit)))?;
        let mut ready = Vec::from_iter(fds.iter().map(|it| !it.revents().is_empty())).into_iter();
        let (mut errors, mut counts) = ([0; 4096], [0; 2]);
        for ((pipe, buffer), count) in self.pipes.iter_mut().zip([buffer, &mut errors]).zip(&mut counts) {
            let Some(file) = pipe else { continue };
            let is_ready = ready.next() == Some(true);
            *count = if is_ready { file.read(buffer)? } else { 0 };
            if *count == 0 && (is_ready || self.exit.is_some()) {
                *pipe = None;
            }
        }
        self.messages.add(&errors[..counts[1]], |text| self.secrets.redact(text));
        if self.exit.is_none() && ready.next() == Some(true) {
            self.exit = self.process.reap()?;
        }
        Ok(counts[0])
    }

    /// Waits for its end, and returns its exit status if that is one of these.
    pub(super) fn finish(mut self, accepted: &[u8]) -> Result<u8> {
        io::copy(&mut self, &mut io::sink()).map_err(read_error)?;
        match self.exit {
            Some(Exit::Code(code)) if accepted.contains(&code) => Ok(code),
            Some(Exit::Code(code)) => Err(self.error(&format!("restic failed with exit status {code}"))),
            Some(Exit::Signal(_)) | None => Err(self.error("restic was killed")),
        }
    }

    /// Supervises it once without waiting, and discards its output.
    pub(super) fn is_alive(&mut self) -> Result<bool> {
        self.supervise()?;
        self.pump(&mut [0; 4096], &Timespec::default()).map_err(read_error)?;
        Ok(!self.has_ended())
    }

    pub(super) fn has_ended(&self) -> bool {
        self.exit.is_some() && self.pipes.iter().all(Option::is_none)
    }
}

/// Recovers the error with which reading from a [`Run`] has failed.
pub(super) fn read_error(error: io::Error) -> BackupError {
    error
        .downcast()
        .unwrap_or_else(|error| BackupError::Refused(format!("cannot read restic's output: {error}")))
}

impl Read for Run<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.has_ended() && !buffer.is_empty() {
            self.supervise().map_err(io::Error::other)?;
            if let count @ 1.. = self.pump(buffer, &POLL_PERIOD)? {
                return Ok(count);
            }
        }
        Ok(0)
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        let (pid, begun) = (self.process.pid(), Instant::now());
        if self.exit.is_none() && kill_process(pid, Signal::INT).is_ok() {
            while self.exit.is_none()
                && begun.elapsed() < QUIT_LIMIT
                && self.pump(&mut [0; 4096], &POLL_PERIOD).is_ok()
            {}
        }
        if self.exit.is_none() {
            let _may_just_have_ended = kill_process_group(pid, Signal::KILL);
        }
    }
}
