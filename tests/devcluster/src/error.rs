//! The errors of `muster-devcluster`.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use crate::layout::Daemon;

/// The failure of a `muster-devcluster` subcommand.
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
        "directory path {dir} is too long: the socket path {socket} would be {len} bytes, but a Unix socket path \
         must be shorter than {limit}"
    )]
    PathTooLong {
        dir: PathBuf,
        /// The longest path in it.
        socket: PathBuf,
        len: usize,
        limit: usize,
    },
    /// The directory holds no cluster.
    #[error("no cluster in {0}: create one with `muster-devcluster up --dir {0}`")]
    NoCluster(PathBuf),
    /// The directory holds a cluster that runs.
    #[error("the cluster in {0} is already up: stop it with `muster-devcluster down --dir {0}`")]
    AlreadyUp(PathBuf),
    /// `up` would replace files that belong to no cluster.
    #[error("cannot replace {0}, which does not belong to a cluster: choose another --dir")]
    InUse(PathBuf),
    /// The record of the cluster can't be read.
    #[error("the cluster record {path} is damaged")]
    Record {
        path: PathBuf,
        #[source]
        source: serde_json::Error,
    },
    /// No free addresses.
    #[error("cannot find a free loopback network (127.A.B.0/24): tried {0}")]
    NoAddresses(usize),
    /// Something that only root may do.
    #[error("{0} requires root")]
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
    #[error("{0} is not running")]
    NotRunning(Daemon),
    #[error("{0} is already running")]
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
    #[error("{daemon} exited ({status}); last lines of {log}:\n{tail}")]
    Ended {
        daemon: Daemon,
        status: String,
        log: PathBuf,
        /// The log's last lines.
        tail: String,
    },
    /// The daemon does not serve.
    #[error("{daemon} is not ready after {limit:?}; last lines of {log}:\n{tail}")]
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
    #[error("`{command}` failed ({status}):\n{output}")]
    Command { command: String, status: String, output: String },
}

impl DevclusterError {
    /// For `map_err` on what is done with a file.
    pub(super) fn file(what: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| DevclusterError::File { what, path, source }
    }
}
