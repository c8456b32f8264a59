//! The reasons why a script cannot be rehearsed, serializable so that they can cross processes.

use std::{fmt::Display, io};

use muster_core::rehearse::TIMEOUTS_MAX;
use muster_host::error_chain;
use serde::{Deserialize, Serialize};

/// Most processes of one script at a time.
pub(crate) const PROCESSES_MAX: usize = 500;
/// Most paths that a script may ask for, and most that it may change.
pub(crate) const PATHS_MAX: usize = 100_000;

/// The reason why a script cannot be rehearsed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    #[error("it writes more than {mib} MiB, which is the limit for a rehearsal")]
    WritesTooMuch { mib: u64 },
    #[error("it runs more than {PROCESSES_MAX} processes at a time")]
    TooManyProcesses,
    #[error("it accesses or changes more than {PATHS_MAX} paths")]
    TooManyPaths,
    #[error("it runs a program for another CPU architecture (32-bit?), which cannot be traced")]
    ForeignProgram,
    #[error("it creates a file whose name is not valid UTF-8: {name}")]
    FileName { name: String },
    #[error("a process of its rehearsal was killed externally or ran out of memory")]
    Killed,
    #[error("it has timed out {TIMEOUTS_MAX} times, and is no longer tried")]
    GivenUp,
    /// The machine does not do what is needed.
    #[error("{0}")]
    Machine(String),
}

/// An extension of `Result` that names the action that failed.
pub(crate) trait ErrorContext<T> {
    /// # Errors
    /// The same as before, in words.
    fn doing(self, what: impl Display) -> Result<T, Failure>;
}

impl<T, E: Into<io::Error>> ErrorContext<T> for Result<T, E> {
    fn doing(self, what: impl Display) -> Result<T, Failure> {
        self.map_err(|error| Failure::Machine(format!("could not {what}: {}", error_chain(&error.into()))))
    }
}
