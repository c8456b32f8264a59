//! The state of a machine's files after scripts have run, and the record of one run.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

/// A script with its environment, by its index in the list that is rehearsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScriptId(pub usize);

/// The id of some bytes. The sandbox stores them and gives equal ones the same number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Content(pub u32);

/// The file system entry at a path.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Entry {
    Nothing,
    Directory {
        mode: u32,
        owner: (u32, u32),
    },
    Link {
        target: Content,
    },
    File {
        mode: u32,
        owner: (u32, u32),
        content: Content,
        /// What was appended since, by writers that only append; sorted, since their order says nothing.
        appended: Vec<Content>,
    },
    /// A socket, a pipe or a device: its kind as the system numbers it.
    Special {
        kind: u32,
    },
}

/// The entries that differ from the baseline. A path that is as it was there is left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct State(pub BTreeMap<PathBuf, Entry>);

/// A run's change to a path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// This is there now, whatever was there before.
    Put(Entry),
    /// The file was there, and only got more at its end.
    Append(Content),
}

/// The exit status of a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Answer {
    Exit(u8),
    Signal(i32),
    /// It was ended at its time limit.
    TimeLimit,
    /// It could not be executed.
    NotExecuted,
}

/// A resource that the sandbox lacks. A script that uses it may have another outcome in a real run.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Outside {
    /// A socket of a daemon on this machine.
    Socket(PathBuf),
    /// An address in a network.
    Network(String),
    /// Other processes, by way of `/proc`.
    Processes,
    /// A device, or a setting of the kernel.
    Device(PathBuf),
    /// The time of day.
    Clock,
}

/// The record of one run of a script.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub answer: Answer,
    /// Every path that it named, whether something is there or not, with each directory and link on the way. What it only
    /// appended to is not among them.
    pub asked: BTreeSet<PathBuf>,
    /// Directories of which it wanted the names; also those that had to be empty.
    pub listed: BTreeSet<PathBuf>,
    /// What is otherwise than before. With a directory that is gone, everything that was below it is named too.
    pub changes: BTreeMap<PathBuf, Change>,
    /// Files that it locked.
    pub locked: BTreeSet<PathBuf>,
    pub outside: BTreeSet<Outside>,
    /// How many of its calls could change a file: opened one for writing, made, renamed or removed something, and so on.
    pub writes: u32,
}

/// A sandbox that runs scripts in private copies of the machine.
pub trait Scratch {
    /// Why a script could not be run there.
    type Error;

    /// What was at a path at the beginning.
    fn ground(&mut self, path: &Path) -> Entry;

    /// Runs each script once, from the ground with these changes, in copies of their own. The runs come back in the same order;
    /// several may go on at a time.
    ///
    /// # Errors
    /// When one could not be run at all.
    fn run(&mut self, wanted: &[(ScriptId, State)]) -> Result<Vec<Run>, Self::Error>;

    /// Runs each script as `run` does, but kills it, with all that it started, when it is about to make its n-th call of those
    /// that [`Run::writes`] counts. The first is number 1. One that makes fewer calls this time runs to its end.
    ///
    /// # Errors
    /// When one could not be run at all.
    fn run_killed(&mut self, wanted: &[(ScriptId, State, u32)]) -> Result<Vec<Run>, Self::Error>;

    /// Whether two files hold the same lines, in whatever order. Each is given as its parts, one after the other.
    fn same_lines(&mut self, one: &[Content], other: &[Content]) -> bool;
}
