//! Daemon processes: starting one detached from the caller, finding it again, signalling it, and waiting for it to change state.

use std::ffi::CString;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::error::DevclusterError;
use crate::layout::{Daemon, Layout};

/// Environment variable that marks every process started for a cluster, and what these start themselves.
pub(super) const MARK: &str = "MUSTER_DEVCLUSTER";
/// How often a state that is waited for is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// And how often when it has taken long. Some tests follow what happens meanwhile, and would miss it.
const LOOK_EVERY_LATER: Duration = Duration::from_millis(50);
/// A signal must have worked within this; a process in the middle of a disk write takes longest.
pub(super) const SIGNAL_LIMIT: Duration = Duration::from_secs(10);
/// How much of a log an error shows.
const TAIL_LINES: usize = 15;
/// A process that replaces its program has arguments again within this time.
const EXEC_LIMIT: Duration = Duration::from_secs(1);

/// Looks again and again whether something has come true, up to a limit.
pub fn wait_until(limit: Duration, mut true_now: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    loop {
        let asked = Instant::now();
        if true_now() {
            return true;
        }
        if began.elapsed() >= limit {
            return false;
        }
        std::thread::sleep(pause(began, asked));
    }
}

/// How long to wait until the next look. What takes a whole command to find out is not asked all the time, and what has taken long
/// may take an eighth longer.
pub(super) fn pause(began: Instant, asked: Instant) -> Duration {
    let eighth = (began.elapsed() / 8).min(LOOK_EVERY_LATER);
    LOOK_EVERY.max(asked.elapsed() * 4).max(eighth)
}

/// A program that stands beside this one.
pub(super) fn program(name: &str) -> Result<PathBuf, DevclusterError> {
    let own = std::env::current_exe().map_err(DevclusterError::file("find", "the running program"))?;
    let dir = own.parent().expect("a program's path has a directory");
    let path = dir.join(name);
    match fs::metadata(&path) {
        Ok(_) => Ok(path),
        Err(source) => Err(DevclusterError::File { what: "find", path, source }),
    }
}

/// Makes a command's process independent of its caller: own session, no descriptor but the three given.
pub(super) fn detach(command: &mut Command) -> &mut Command {
    let prepare = || {
        rustix::process::setsid()?;
        // SAFETY: the call only marks descriptors of the new process; no memory is involved.
        let marked = unsafe { libc::close_range(3, libc::c_uint::MAX, CLOSE_RANGE_CLOEXEC) };
        if marked == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    };
    // SAFETY: the closure runs between fork and exec and makes two system calls, which allocate nothing and take no lock.
    unsafe { command.pre_exec(prepare) }
}

/// Gives a command's process, and what it starts, a host name of their own.
fn isolate(command: &mut Command, host_name: CString) -> &mut Command {
    let prepare = move || {
        // SAFETY: both calls only change the namespace of the new process; the name is valid for the second.
        let changed = unsafe {
            libc::unshare(libc::CLONE_NEWUTS) == 0
                && libc::sethostname(host_name.as_ptr(), host_name.count_bytes()) == 0
        };
        if changed { Ok(()) } else { Err(io::Error::last_os_error()) }
    };
    // SAFETY: the closure runs between fork and exec and makes two system calls, which allocate nothing and take no lock.
    unsafe { command.pre_exec(prepare) }
}

/// Has a command run in the network of a node's host, where that has one of its own.
pub(super) fn enter_network(
    layout: &Layout,
    number: u32,
    command: &mut Command,
) -> Result<(), DevclusterError> {
    let path = layout.network_namespace(number);
    if !path.exists() {
        return Ok(());
    }
    let namespace = File::open(&path).map_err(DevclusterError::file("open", path))?;
    let prepare = move || {
        // SAFETY: the call only changes the namespace of the new process; the descriptor is open as long as the command.
        let entered = unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) };
        if entered == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    };
    // SAFETY: the closure runs between fork and exec and makes one system call, which allocates nothing and takes no lock.
    unsafe { command.pre_exec(prepare) };
    Ok(())
}

/// `CLOSE_RANGE_CLOEXEC` of linux/close_range.h, in the type that the call takes.
const CLOSE_RANGE_CLOEXEC: libc::c_int = 1 << 2;

/// Starts a daemon in its own session, logging to its log file, and writes its pid file.
pub(super) fn spawn(layout: &Layout, daemon: Daemon) -> Result<Child, DevclusterError> {
    let record = layout.record()?;
    let program = program(match daemon {
        Daemon::Node(_) => record.node_program(),
        Daemon::Master(_) => "muster-masterd",
    })?;
    let log_path = layout.log(daemon);
    let open = || OpenOptions::new().create(true).append(true).open(&log_path);
    let out = open().map_err(DevclusterError::file("open", &log_path))?;
    let err = open().map_err(DevclusterError::file("open", &log_path))?;
    let mut command = Command::new(&program);
    command.arg("--config").arg(layout.config(daemon)).env(MARK, layout.dir()).current_dir("/");
    // All nodes share one machine, whose load is not theirs.
    command.env("MUSTER_IGNORE_STARVATION", "1");
    command.stdin(Stdio::null()).stdout(out).stderr(err);
    let (Daemon::Node(number) | Daemon::Master(number)) = daemon;
    enter_network(layout, number, &mut command)?;
    if record.isolate {
        isolate(&mut command, CString::new(format!("node{number}")).expect("a number holds no NUL"));
    }
    let child = detach(&mut command).spawn().map_err(|source| DevclusterError::Spawn { program, source })?;
    let pid_file = layout.pid_file(daemon);
    fs::write(&pid_file, format!("{}\n", child.id())).map_err(DevclusterError::file("write", pid_file))?;
    Ok(child)
}

/// The process that a pid file names, if it runs and one of its arguments is `argument` (a pid alone may have been used again).
pub(super) fn find(pid_file: &Path, argument: &Path) -> Option<Pid> {
    let raw: i32 = fs::read_to_string(pid_file).ok()?.trim().parse().ok()?;
    let line = arguments(raw)?;
    let wanted = argument.as_os_str().as_encoded_bytes();
    line.split(|byte| *byte == 0).any(|part| part == wanted).then(|| Pid::from_raw(raw)).flatten()
}

/// The arguments of a process, each with a zero byte behind it. A master daemon that begins anew has none for a moment.
fn arguments(pid: i32) -> Option<Vec<u8>> {
    let mut line = Vec::new();
    wait_until(EXEC_LIMIT, || {
        line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        !line.is_empty() || !Pid::from_raw(pid).is_some_and(is_alive)
    });
    (!line.is_empty()).then_some(line)
}

/// The daemon's process, if it runs.
pub(super) fn running(layout: &Layout, daemon: Daemon) -> Option<Pid> {
    find(&layout.pid_file(daemon), &layout.config(daemon))
}

/// The state letter that the kernel gives for a process.
fn state(pid: Pid) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    stat.rsplit_once(')')?.1.trim_start().chars().next()
}

/// Whether a process is stopped by a signal.
pub(super) fn stopped(pid: Pid) -> bool {
    state(pid) == Some('T')
}

/// Whether a process exists and is no zombie, in which at most a thread on its way out still runs.
pub fn is_alive(pid: Pid) -> bool {
    state(pid).is_some_and(|state| state != 'Z' && state != 'X')
}

/// Whether a process has ended (one that nobody has waited for yet has ended too). The last thread to go closes the files, and with
/// them their locks: until then a successor would be told that another process has them.
pub(super) fn ended(pid: Pid) -> bool {
    let threads = || fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero())).map_or(0, Iterator::count);
    !is_alive(pid) && threads() <= 1
}

/// The daemon's process, if it died and some of its threads are still to go.
pub(super) fn dying(layout: &Layout, daemon: Daemon) -> Option<Pid> {
    let raw: i32 = fs::read_to_string(layout.pid_file(daemon)).ok()?.trim().parse().ok()?;
    Pid::from_raw(raw).filter(|pid| !is_alive(*pid) && !ended(*pid))
}

/// Sends a signal to a daemon that runs.
pub(super) fn signal(layout: &Layout, daemon: Daemon, signal: Signal) -> Result<Pid, DevclusterError> {
    let pid = running(layout, daemon).ok_or(DevclusterError::NotRunning(daemon))?;
    kill_process(pid, signal).map_err(|error| DevclusterError::Signal { daemon, source: error.into() })?;
    Ok(pid)
}

/// The last lines of a daemon's log.
pub(super) fn log_tail(layout: &Layout, daemon: Daemon) -> String {
    let bytes = fs::read(layout.log(daemon)).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}
