//! Why a verb of `muster-devcluster` failed.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use crate::layout::Daemon;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DevclusterError {
    /// Something could not be done with a file.
    #[error("could not {what} {path}")]
    File {
        what: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The directory's name makes socket paths too long.
    #[error(
        "directory {dir} is too long: the socket path {socket} would have {len} bytes, and a unix socket's path must stay under {limit}"
    )]
    PathTooLong {
        dir: PathBuf,
        /// The longest path in it.
        socket: PathBuf,
        len: usize,
        limit: usize,
    },
    /// The directory holds no cluster.
    #[error("{0} holds no cluster: `muster-devcluster up --dir` makes one")]
    NoCluster(PathBuf),
    /// The directory holds a cluster that runs.
    #[error("the cluster in {0} is up already: `muster-devcluster down --dir {0}` ends it")]
    AlreadyUp(PathBuf),
    /// `up` would replace files that belong to no cluster.
    #[error("{0} would be replaced, and belongs to no cluster: name another --dir")]
    InUse(PathBuf),
    /// The record of the cluster can't be read.
    #[error("the cluster's record {path} is damaged")]
    Record {
        path: PathBuf,
        #[source]
        source: serde_json::Error,
    },
    /// No free addresses.
    #[error("no free 127.A.B.0/24 was found: {0} were tried")]
    NoAddresses(usize),
    /// Something that only root may do.
    #[error("{0} is for root only")]
    NotRoot(&'static str),
    /// A number out of its range.
    #[error("{what} must be {from} to {to}, not {got}")]
    Number {
        what: &'static str,
        /// Smallest.
        from: u32,
        /// Largest.
        to: u32,
        got: u32,
    },
    /// No such daemon in this cluster.
    #[error("this cluster has no daemon {0}")]
    NoDaemon(Daemon),
    /// The daemon does not run.
    #[error("{0} does not run")]
    NotRunning(Daemon),
    #[error("{0} runs already")]
    Running(Daemon),
    /// A program could not be started.
    #[error("could not start {program}")]
    Spawn {
        program: PathBuf,
        #[source]
        source: io::Error,
    },
    /// A signal could not be sent.
    #[error("could not signal {daemon}")]
    Signal {
        daemon: Daemon,
        #[source]
        source: io::Error,
    },
    /// The daemon ended while it was waited for.
    #[error("{daemon} ended with {status}; the end of its log {log}:\n{tail}")]
    Ended {
        daemon: Daemon,
        status: String,
        log: PathBuf,
        /// The log's last lines.
        tail: String,
    },
    /// The daemon does not serve.
    #[error("{daemon} does not serve after {limit:?}; the end of its log {log}:\n{tail}")]
    NotServing {
        daemon: Daemon,
        /// How long it was waited for.
        limit: Duration,
        log: PathBuf,
        /// The log's last lines.
        tail: String,
    },
    /// Something is still there after the limit.
    #[error("{what} after {limit:?}")]
    SurvivedKill {
        what: String,
        /// How long it was waited for.
        limit: Duration,
    },
    /// A command that builds the cluster failed.
    #[error("`{command}` ended with {status}:\n{output}")]
    Command { command: String, status: String, output: String },
}

impl DevclusterError {
    /// For `map_err` on what is done with a file.
    pub(super) fn file(what: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| DevclusterError::File { what, path, source }
    }
}
