//! A small client of QEMU's machine protocol (QMP), for guests and for storage daemons.
//!
//! There is one connection per socket, because QEMU serves one client at a time. Commands carry an id and may be
//! answered in any order; out-of-band commands overtake queued ones. Unknown fields are ignored, so that every QEMU
//! version works.

mod client;
pub(crate) mod command;
#[cfg(test)]
pub(crate) mod mock;
pub(crate) mod objects;
pub(crate) mod reply;
#[cfg(test)]
mod tests;
mod wire;

use std::{path::PathBuf, time::Duration};

pub use client::Qmp;
pub use wire::Event;

/// How long a connection may take, greeting and capabilities included. A QEMU that serves another client accepts, and
/// greets nobody.
pub const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// How long an ordinary command may take: QEMU answers within milliseconds, unless its main loop hangs.
pub const COMMAND_LIMIT: Duration = Duration::from_secs(10);
/// How long a command may take that waits for a flush. QEMU reports no progress of that, and answers nothing else
/// meanwhile. A spinning disk writes 90,000 scattered pages in this time.
pub(crate) const FLUSH_LIMIT: Duration = Duration::from_secs(if cfg!(test) { 12 } else { 600 });
/// How long an urgent command waits for the main loop before it is sent out of band.
const URGENT_LIMIT: Duration = Duration::from_millis(500);

/// An error of a QMP connection or command.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum QmpError {
    /// The socket can't be reached.
    #[error("could not connect to {}", .path.display())]
    Connect {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// No answer in time.
    #[error("no answer to {what} within {} s", .limit.as_secs())]
    Silent {
        /// The command, or the greeting.
        what: String,
        limit: Duration,
    },
    /// The other side ended the connection, or it was never made.
    #[error("the connection closed before {what} was answered")]
    Ended {
        /// The command, or the greeting.
        what: String,
    },
    /// What came is not QMP.
    #[error("invalid QMP message: {0}")]
    Protocol(String),
    /// QEMU refused the command.
    #[error("{command} was refused: {description}")]
    Refused {
        command: String,
        /// QEMU's class, for example `GenericError` or `DeviceNotFound`.
        class: String,
        description: String,
    },
}
