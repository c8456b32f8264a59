//! Reads the state of a stopped process.

use std::{ffi::OsStr, fs, os::unix::ffi::OsStrExt, path::PathBuf};

use rustix::process::Pid;

use crate::system::read_memory;

/// Longest path, as in the kernel.
const PATH_BYTES_MAX: usize = 4096;
const PAGE_BYTES: u64 = 4096;

/// Where its relative names begin.
pub(super) fn working_directory(pid: Pid) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{}/cwd", pid.as_raw_pid())).ok()
}

/// The path of an open file; `None` for pipes, sockets and the like.
pub(super) fn opened_path(pid: Pid, descriptor: i32) -> Option<PathBuf> {
    let path = fs::read_link(format!("/proc/{}/fd/{descriptor}", pid.as_raw_pid())).ok()?;
    let is_removed = path.to_str()?.ends_with(" (deleted)") && !path.exists();
    (path.is_absolute() && !is_removed).then_some(path)
}

/// A path in the memory of a process.
pub(super) fn path_at(pid: Pid, mut address: u64) -> Option<PathBuf> {
    let mut path = Vec::new();
    while path.len() < PATH_BYTES_MAX {
        // What lies beyond the page may not be readable.
        let in_page = PAGE_BYTES - address % PAGE_BYTES;
        let mut part = vec![0; usize::try_from(in_page).ok()?];
        let count = read_memory(pid, address, &mut part).ok()?;
        if let Some(end) = part[..count].iter().position(|byte| *byte == 0) {
            path.extend(&part[..end]);
            return Some(PathBuf::from(OsStr::from_bytes(&path)));
        }
        path.extend(&part[..count]);
        address += in_page;
    }
    None
}

/// A number in the memory of a process.
pub(super) fn number_at(pid: Pid, address: u64) -> Option<u64> {
    let mut bytes = [0; 8];
    read_memory(pid, address, &mut bytes).ok()?;
    Some(u64::from_ne_bytes(bytes))
}
