//! `muster-devcluster`: starts, stops and disrupts a cluster whose daemons are processes on this host.
//!
//! A cluster's entire state is in one directory, so each run of the program reads the directory, performs one action and exits. The
//! reservation of its addresses must last as long as the cluster, so a small separate process, `holder`, keeps it.

mod address;
mod args;
mod down;
mod env_file;
mod error;
mod form;
mod holder;
mod layout;
mod leftovers;
mod process;
pub mod rpc;
mod start;
mod up;
mod verbs;

pub use args::main;
pub use error::DevclusterError;
pub use layout::{Daemon, Layout};
pub use process::{is_alive, wait_until};
