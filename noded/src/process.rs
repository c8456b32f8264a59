//! Processes that outlive this daemon, found again by the pid file that their command lines name.

use std::{io, os::fd::OwnedFd, path::Path};

use muster_host::ProcessId;
use rustix::{
    io::Errno,
    process::{Pid, PidfdFlags, Signal},
};

/// How QEMU's programs are told of their pid file: the machine, and the storage daemon.
const OPTIONS: [&[u8]; 2] = [b"-pidfile", b"--pidfile"];

/// The process whose command line names this pid file. Found so, it is known whatever was recorded of it, and a number
/// that is used again is never taken for it.
pub(crate) fn find(pid_file: &Path) -> Option<ProcessId> {
    let wanted = pid_file.as_os_str().as_encoded_bytes();
    let entries = std::fs::read_dir("/proc").ok()?;
    let numbers = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok());
    numbers.into_iter().find_map(|number| {
        let line = std::fs::read(format!("/proc/{number}/cmdline")).ok()?;
        let mut arguments = line.split(|byte| *byte == 0);
        let named = arguments.any(|argument| OPTIONS.contains(&argument)) && arguments.next() == Some(wanted);
        if named { ProcessId::of(number) } else { None }
    })
}

/// Returns the command line of the process that names this pid file.
pub(crate) fn arguments(pid_file: &Path) -> Option<Vec<String>> {
    let line = std::fs::read(format!("/proc/{}/cmdline", find(pid_file)?.pid)).ok()?;
    Some(String::from_utf8_lossy(&line).split_terminator('\0').map(str::to_owned).collect())
}

/// Whether it is the program itself that runs. What prepares its start has the same arguments, and between one program and the
/// next a process has none for a moment: until then it may not be found.
pub(crate) fn has_begun(pid_file: &Path) -> bool {
    let is_qemu = |program: &String| program.rsplit('/').next().is_some_and(|name| name.starts_with("qemu-"));
    arguments(pid_file).is_some_and(|arguments| arguments.first().is_some_and(is_qemu))
}

/// Whether it has been stopped by a signal.
pub(crate) fn is_stopped(pid_file: &Path) -> bool {
    let status =
        find(pid_file).and_then(|it| std::fs::read_to_string(format!("/proc/{}/status", it.pid)).ok());
    status.is_some_and(|status| status.contains("\nState:\tT"))
}

/// Returns its number and a pidfd, if it is there.
pub(crate) fn open(pid_file: &Path) -> io::Result<Option<(i32, OwnedFd)>> {
    let Some(found) = find(pid_file) else { return Ok(None) };
    let Some(pid) = Pid::from_raw(found.pid) else { return Ok(None) };
    let handle = match rustix::process::pidfd_open(pid, PidfdFlags::empty()) {
        Ok(handle) => handle,
        Err(Errno::SRCH) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    // The number may have become another's between the search and the opening; what the handle means stays the same.
    Ok(find(pid_file).filter(|again| *again == found).map(|_| (found.pid, handle)))
}

/// Kills it, if it is there.
pub(crate) fn kill(pid_file: &Path) -> io::Result<()> {
    signal(pid_file, Signal::KILL)
}

/// Sends it a signal, if it is there.
pub(crate) fn signal(pid_file: &Path, signal: Signal) -> io::Result<()> {
    let Some((_, handle)) = open(pid_file)? else { return Ok(()) };
    match rustix::process::pidfd_send_signal(&handle, signal) {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
