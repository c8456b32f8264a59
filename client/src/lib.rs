//! The client library: connects to a master, submits operations, and follows their jobs over restarts of the master.
//!
//! [`Master::connect`] finds the master as `gnt` does: by what is given, by the environment, or by what the node knows.
//! [`submit`] and [`follow`] try again when the connection is lost, without doing anything twice.

mod callback;
mod connection;
mod error;
pub mod filter;
mod follow;
mod line;
pub mod words;

pub use callback::parent_job;
pub use connection::{Connection, Master, answer, master_by_facts, take_warning};
pub use error::Error;
pub use follow::{Update, ask, follow, submit};
pub use line::Line;
