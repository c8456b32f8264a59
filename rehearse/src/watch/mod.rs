//! Traces a running script and records every path that it accesses.
//!
//! A seccomp filter stops the script before each system call that takes a path. The results of the calls are not inspected: the
//! sandbox's layers show the effects afterwards.

mod access;
mod calls;
mod filter;
mod outside;
mod process;
mod script;
mod tracer;

pub(crate) use access::AccessLog;
pub(crate) use script::{Start, start};
pub(crate) use tracer::{Limits, WatchReport, watch};
