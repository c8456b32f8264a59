//! Processes that outlive this daemon, found again by the pid file that their command lines name.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::File,
    io::{self, Read},
    os::{fd::OwnedFd, unix::ffi::OsStrExt},
    path::{Path, PathBuf},
    sync::{LazyLock, Mutex},
};

use muster_host::{Process, ProcessId, lock};
use rustix::{
    io::Errno,
    process::{Pid, PidfdFlags, Signal},
};

/// How QEMU's programs are told of their pid file: the machine, and the storage daemon.
const OPTIONS: [&[u8]; 2] = [b"-pidfile", b"--pidfile"];
const PID_BYTES_MAX: u64 = 16;

/// The last known process of each pid file. It starts with the only scan of `/proc`, which finds those of an earlier
/// daemon that have not written their pid files.
static KNOWN: LazyLock<Mutex<BTreeMap<PathBuf, i32>>> = LazyLock::new(|| {
    let entries = std::fs::read_dir("/proc").into_iter().flatten();
    let numbers = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    Mutex::new(numbers.filter_map(|number| Some((pid_file_of(number)?, number))).collect())
});

fn pid_file_of(number: i32) -> Option<PathBuf> {
    let line = std::fs::read(format!("/proc/{number}/cmdline")).ok()?;
    let mut arguments = line.split(|byte| *byte == 0).skip_while(|argument| !OPTIONS.contains(argument));
    arguments.nth(1).map(|path| OsStr::from_bytes(path).into())
}

/// Reads a pid file, which belongs to the guest's user.
fn written(pid_file: &Path) -> Option<i32> {
    let mut text = String::new();
    File::open(pid_file).ok()?.take(PID_BYTES_MAX).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

/// Notes a process that has just been started, and will write this pid file.
pub(crate) fn spawned(pid_file: &Path, process: &Process) {
    lock(&KNOWN).insert(pid_file.to_owned(), process.pid().as_raw_nonzero().get());
}

/// Finds the process whose command line names this pid file, so a number that is used again is never taken for it. The
/// cost does not depend on the number of processes.
pub(crate) fn find(pid_file: &Path) -> Option<ProcessId> {
    let known = lock(&KNOWN).get(pid_file).copied();
    let mut candidates = written(pid_file).into_iter().chain(known);
    let found = candidates.find(|number| pid_file_of(*number).is_some_and(|named| named == pid_file));
    let mut all = lock(&KNOWN);
    if all.get(pid_file).copied() == known {
        // Between two programs a process has no command line, so only one that is gone is forgotten.
        match found.or(known.filter(|number| Path::new(&format!("/proc/{number}")).exists())) {
            Some(number) => all.insert(pid_file.to_owned(), number),
            None => all.remove(pid_file),
        };
    }
    drop(all);
    ProcessId::of(found?)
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
