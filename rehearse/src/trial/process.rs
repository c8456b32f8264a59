//! Runs a trial in a separate process, which has the lowest priority and a memory limit, and exits when its caller disconnects.
//!
//! Both sides write lines of JSON: the caller one with the trial, the process one for each report.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    os::{fd::AsFd, unix::net::UnixStream},
    process, thread,
};

use muster_core::rehearse::Report;
use muster_host::{Process, error_chain};
use serde::{Deserialize, Serialize};
use tokio::{io::AsyncBufReadExt, task::spawn_blocking};

use super::{Trial, TrialError};
use crate::{rehearsal::WorkerProgram, system::lower_priority};

/// The argument that makes a program the process of a trial.
pub(crate) const ARGUMENT: &str = "rehearsal-trial";

#[derive(Debug, Serialize, Deserialize)]
enum Line {
    Report(Report),
    /// The last one.
    End(Result<(), TrialError>),
}

/// A running trial. Dropping it terminates it and leaves nothing behind.
#[derive(Debug)]
pub struct RunningTrial {
    lines: tokio::io::Lines<tokio::io::BufReader<tokio::net::UnixStream>>,
    /// Reaped when it has ended.
    _process: Process,
}

impl Trial {
    /// Tries the scripts. The program of this process must call [`crate::rehearsal_main`] before anything else.
    ///
    /// # Errors
    /// When there is no room for another process.
    pub async fn start(self) -> Result<RunningTrial, TrialError> {
        let starting = spawn_blocking(move || {
            let (mut socket, other) = UnixStream::pair()?;
            let process = WorkerProgram::own(ARGUMENT).spawn(other.into())?;
            write_line(&mut socket, &self)?;
            socket.set_nonblocking(true)?;
            Ok::<_, io::Error>((socket, process))
        });
        let started = async {
            let (socket, process) = starting.await.map_err(io::Error::other)??;
            let socket = tokio::io::BufReader::new(tokio::net::UnixStream::from_std(socket)?);
            Ok::<_, io::Error>(RunningTrial { lines: socket.lines(), _process: process })
        };
        let failed = |error| format!("could not start a process for the rehearsal: {}", error_chain(&error));
        started.await.map_err(|error| TrialError::Impossible(failed(error)))
    }
}

impl RunningTrial {
    /// What is found next; `None` at the end. May be given up and called again.
    ///
    /// # Errors
    /// When there is nothing to be tried, or the machine does not do what is needed.
    pub async fn next(&mut self) -> Result<Option<Report>, TrialError> {
        let line = self.lines.next_line().await.ok().flatten();
        match line.and_then(|line| serde_json::from_str(&line).ok()) {
            Some(Line::Report(report)) => Ok(Some(report)),
            Some(Line::End(end)) => end.map(|()| None),
            None => Err(TrialError::Killed),
        }
    }
}

/// The process: hears what is to be tried, and tells what it finds.
pub(crate) fn serve() -> io::Result<()> {
    lower_priority();
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut input = BufReader::new(socket.try_clone()?);
    let mut line = String::new();
    input.read_line(&mut line)?;
    let trial: Trial = serde_json::from_str(&line)?;
    drop(line);
    thread::spawn(move || {
        let _nothing_more_comes = input.read(&mut [0]);
        // What it has started hears of that in the same way.
        process::exit(0);
    });
    let mut tell = |line: &Line| {
        if write_line(&mut socket, line).is_err() {
            process::exit(0);
        }
    };
    let end = trial.run(|report| tell(&Line::Report(report)));
    tell(&Line::End(end));
    Ok(())
}

fn write_line(to: &mut impl Write, line: &impl Serialize) -> io::Result<()> {
    let mut bytes = serde_json::to_vec(line)?;
    bytes.push(b'\n');
    to.write_all(&bytes)
}
