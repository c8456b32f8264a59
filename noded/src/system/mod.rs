//! The host's files, page cache and long-running processes.

pub(crate) mod host_files;
pub(crate) mod page_cache;
pub(crate) mod process;
pub(crate) mod program_log;
