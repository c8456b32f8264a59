//! The client library: connects to a master, submits operations, and follows their jobs over restarts of the master.
//!
//! [`Master::connect`] finds the master as `gnt` does: from its argument, the environment, or the node's facts.
//! [`submit`] and [`follow`] retry when the connection is lost, and never submit an operation twice.

pub mod backup_files;
pub mod backups;
pub mod balance;
mod callback;
mod connection;
pub mod digest_check;
mod error;
mod events;
pub mod fields;
mod follow;
pub mod job_filters;
mod line;
pub mod lists;
pub mod request;
pub mod spreadsheet;
pub mod suggestions;
pub mod sums;
mod token;
pub mod vnc;
pub mod words;

pub use callback::parent_job;
pub use connection::{Connection, Master, answer, master_by_facts, take_warning};
pub use error::Error;
pub use events::watch_events;
pub use follow::{Update, ask, follow, submit};
pub use line::Line;
pub use muster_core::filter;
