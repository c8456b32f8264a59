//! The requests and replies of the worker process: length-prefixed messages over a socket.

use std::{
    io::{self, Read, Write},
    path::PathBuf,
    time::Duration,
};

use muster_core::{
    hooks::{Captured, Env},
    rehearse::{Content, Entry, Run, ScriptId, State},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::failure::Failure;

/// Most bytes of a content that are given out.
pub(crate) const READ_BYTES_MAX: usize = 1 << 20;
/// Longest message: a state of 100,000 paths has less than half of it.
const MESSAGE_BYTES_MAX: u32 = 64 << 20;

/// A script with all that its run depends on.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Script {
    /// Where it is in the copy of the machine; also its first argument (hook rule X1).
    pub path: PathBuf,
    pub env: Env,
    pub host_name: String,
    pub time_max: Duration,
    /// Files that it finds beside those of the machine, or instead of them.
    pub files: Vec<ExtraFile>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ExtraFile {
    pub at: PathBuf,
    pub mode: u32,
    pub bytes: Vec<u8>,
}

/// The files that a sandbox has in addition to the machine's own.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Setup {
    pub overlays: Vec<Overlay>,
    pub files: Vec<ExtraFile>,
}

/// A file or directory of this machine that is laid over another place in its copy; it belongs to root there.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Overlay {
    pub from: PathBuf,
    pub at: PathBuf,
}

/// A run of a script, with its output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScriptRun {
    pub run: Run,
    /// Why it could not be executed.
    pub reason: Option<String>,
    pub stdout: Captured,
    pub stderr: Captured,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Comes first, and once.
    Begin {
        setup: Setup,
        scripts: Vec<Script>,
    },
    /// What was at a path at the beginning.
    Ground(PathBuf),
    /// The bytes with a number.
    Read(Content),
    Run(Vec<WantedRun>),
    /// Runs each of these once, from the ground, and collects no changes.
    Series(Vec<Script>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WantedRun {
    /// The script's place in the list.
    pub(crate) script: usize,
    /// From the ground with these changes.
    pub(crate) state: State,
    /// It is killed when it is about to make this one of its calls that can change a file.
    pub(crate) write_max: Option<u32>,
}

impl WantedRun {
    pub(crate) fn new(script: ScriptId, state: &State, write_max: Option<u32>) -> Self {
        WantedRun { script: script.0, state: state.clone(), write_max }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// What the copy lacks, in words.
    Begun(Result<Vec<String>, Failure>),
    Ground(Entry),
    Bytes(Vec<u8>),
    /// One for each run that was asked for, by its place there, in the order in which they end.
    Ended(usize, Result<Box<Report>, Failure>),
}

/// A run as its process reports it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) run: Run,
    pub(crate) reason: Option<String>,
    pub(crate) stdout: Output,
    pub(crate) stderr: Output,
}

/// The first and the last part of what a script wrote.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Output {
    pub(crate) head: Vec<u8>,
    pub(crate) tail: Vec<u8>,
    pub(crate) total_bytes: u64,
}

impl From<Output> for Captured {
    fn from(output: Output) -> Self {
        let Output { head, tail, total_bytes } = output;
        Captured { head, tail, total_bytes, path: String::new() }
    }
}

impl From<Box<Report>> for ScriptRun {
    fn from(report: Box<Report>) -> Self {
        let Report { run, reason, stdout, stderr } = *report;
        ScriptRun { run, reason, stdout: stdout.into(), stderr: stderr.into() }
    }
}

/// Sends a message.
///
/// # Errors
/// When it is too long, or nobody is there.
pub(crate) fn send(mut socket: impl Write, message: &impl Serialize) -> io::Result<()> {
    let bytes = postcard::to_vec(message).map_err(io::Error::other)?;
    let length = u32::try_from(bytes.len()).ok().filter(|length| *length <= MESSAGE_BYTES_MAX);
    let length = length.ok_or_else(|| io::Error::other("a rehearsal message is too long"))?;
    socket.write_all(&length.to_le_bytes())?;
    socket.write_all(&bytes)
}

/// Waits for a message.
///
/// # Errors
/// When the other side is gone, or does not speak this language.
pub(crate) fn receive<T: DeserializeOwned>(mut socket: impl Read) -> io::Result<T> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length);
    if length > MESSAGE_BYTES_MAX {
        return Err(io::Error::other("a rehearsal message is too long"));
    }
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    socket.read_exact(&mut bytes)?;
    postcard::from_bytes(&bytes)
        .map_err(|error| io::Error::other(format!("a rehearsal message is damaged: {error:?}")))
}
