//! The ptrace loop: follows the script's processes from stop to stop, and kills them at their limits.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, Read, Write},
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use muster_core::rehearse::{Answer, Outside};
use muster_host::{GRACE, why_not_executable};
use rustix::{
    io::Errno,
    process::{Pid, Signal, WaitOptions, WaitStatus, kill_process, wait},
};
use serde::{Deserialize, Serialize};

use super::{
    access::{AccessLog, Lookup},
    calls::{Call, LASTING, LastLink, Name, OTHERS, OtherCall, Purpose, WITH_SOME_ARGUMENTS, named},
    filter::FOREIGN,
    outside::{Address, address, socket},
    process::{number_at, opened_path, path_at, working_directory},
    script::ScriptProcess,
};
use crate::{
    failure::{ErrorContext, Failure, PATHS_MAX, PROCESSES_MAX},
    system::{
        SystemCall, await_child, event_number, hold_child_signal, leave_stopped, read_memory, resume,
        system_call, watch as seize,
    },
};

/// What a script leaves behind is most often the last command of a pipe, about to end. A daemon is not heard of for longer.
const QUIET_MAX: Duration = Duration::from_millis(100);
/// How often limits are looked at.
const LIMITS_INTERVAL: Duration = Duration::from_millis(100);
/// Programs read this to tell the time of day in words. The time itself is read without a call.
const TIME_ZONE: &str = "/etc/localtime";
/// These do so for people, whatever they are used for.
const TIME_PRINTERS: [&str; 5] = ["logger", "ls", "tar", "find", "stat"];
/// Longest address of a socket.
const ADDRESS_BYTES_MAX: usize = 128;

/// The trace of a finished script.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WatchReport {
    pub(crate) answer: Answer,
    /// Why it could not be executed.
    pub(crate) reason: Option<String>,
    pub(crate) asked: AccessLog,
    /// See [`muster_core::rehearse::Run::writes`].
    pub(crate) writes: u32,
    /// Whether all its processes have ended, and it has made no call that could change the sandbox.
    pub(crate) is_traceless: bool,
}

/// The limits at which a script is killed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) time: Duration,
    /// When it is about to make this one of the calls that can change a file.
    pub(crate) write: Option<u32>,
}

/// Lets a script run, to its end or its limits. `begin` is called when it is watched, and `is_full` now and then: whether it
/// has no more room to write. What it leaves behind ends with this process.
///
/// # Errors
/// When it can't be watched, or goes beyond a limit.
pub(crate) fn watch(
    path: &Path,
    mut script: ScriptProcess,
    limits: Limits,
    begin: impl FnOnce() -> Result<(), Failure>,
    is_full: impl Fn() -> Result<(), Failure>,
) -> Result<WatchReport, Failure> {
    hold_child_signal();
    seize(script.pid).doing("trace a process (kernel.yama.ptrace_scope may forbid it)")?;
    begin()?;
    script.channel.write_all(&[0]).doing("start the script")?;
    let mut tracer = Tracer {
        main: script.pid,
        living: BTreeSet::from([script.pid.as_raw_pid()]),
        unannounced: BTreeSet::new(),
        seen: BTreeSet::from([script.pid.as_raw_pid()]),
        asked: AccessLog::default(),
        writes: 0,
        write_max: limits.write,
        has_lasting_call: false,
        phase: Phase::Running { until: Instant::now() + limits.time },
    };
    let mut limits_at = Instant::now() + LIMITS_INTERVAL;
    let mut has_children = true;
    while has_children && tracer.is_going_on() {
        let now = Instant::now();
        if now >= limits_at {
            limits_at = now + LIMITS_INTERVAL;
            is_full()?;
        }
        match wait(any_child()) {
            Ok(Some((pid, status))) => tracer.handle(pid, status)?,
            Ok(None) => await_child(LIMITS_INTERVAL),
            Err(Errno::CHILD) => has_children = false,
            Err(error) => Err(error).doing("wait for the script")?,
        }
    }
    is_full()?;
    let answer = match tracer.phase {
        Phase::Ended { answer, .. } => answer,
        Phase::Running { .. } | Phase::Ending { .. } => Answer::TimeLimit,
    };
    // Whoever was stopped on the way to the script still has the other end.
    script.channel.set_nonblocking(true).doing("check whether the script started")?;
    let mut number = [0; 4];
    let error = script.channel.read_exact(&mut number).ok().map(|()| i32::from_ne_bytes(number));
    let reason = error.map(|error| why_not_executable(path, &io::Error::from_raw_os_error(error)));
    let answer = if reason.is_some() { Answer::NotExecuted } else { answer };
    // `/dev/shm` and the network's settings count as outside.
    let stayed_inside = tracer.asked.outside.iter().all(|outside| *outside == Outside::Clock);
    let is_traceless = !has_children && !tracer.has_lasting_call && tracer.writes == 0 && stayed_inside;
    Ok(WatchReport { answer, reason, asked: tracer.asked, writes: tracer.writes, is_traceless })
}

/// Also threads, and children that send no signal at their end.
fn any_child() -> WaitOptions {
    WaitOptions::NOHANG | WaitOptions::from_bits_retain(libc::__WALL.cast_unsigned())
}

enum Phase {
    Running {
        until: Instant,
    },
    /// Its time is over, and it was asked to end.
    Ending {
        until: Instant,
    },
    /// What it left behind may finish, as long as it is heard of now and then.
    Ended {
        answer: Answer,
        quiet_at: Instant,
        until: Instant,
    },
}

struct Tracer {
    main: Pid,
    living: BTreeSet<i32>,
    /// Those that were heard of before their parents told of them.
    unannounced: BTreeSet<i32>,
    /// All numbers that the script's processes had.
    seen: BTreeSet<i32>,
    asked: AccessLog,
    writes: u32,
    write_max: Option<u32>,
    /// Whether it has made one of the calls in [`LASTING`].
    has_lasting_call: bool,
    phase: Phase,
}

impl Tracer {
    /// Whether there is something to wait for; asks the processes to end when their time is over.
    fn is_going_on(&mut self) -> bool {
        match self.phase {
            Phase::Running { until } if Instant::now() >= until => {
                self.phase = Phase::Ending { until: Instant::now() + GRACE };
                for pid in self.living.iter().filter_map(|pid| Pid::from_raw(*pid)) {
                    let _may_be_gone = kill_process(pid, Signal::TERM);
                }
                true
            }
            Phase::Running { .. } => true,
            Phase::Ending { until } => Instant::now() < until,
            Phase::Ended { quiet_at, until, .. } => Instant::now() < until.min(quiet_at),
        }
    }

    fn handle(&mut self, pid: Pid, status: WaitStatus) -> Result<(), Failure> {
        if let Phase::Ended { quiet_at, .. } = &mut self.phase {
            *quiet_at = Instant::now() + QUIET_MAX;
        }
        if !status.stopped() {
            self.living.remove(&pid.as_raw_pid());
            if pid == self.main && matches!(self.phase, Phase::Running { .. }) {
                let answer = answer(status);
                let now = Instant::now();
                self.phase = Phase::Ended { answer, quiet_at: now + QUIET_MAX, until: now + GRACE };
            }
            return Ok(());
        }
        if self.living.insert(pid.as_raw_pid()) {
            self.unannounced.insert(pid.as_raw_pid());
        }
        self.seen.insert(pid.as_raw_pid());
        let signal = status.stopping_signal().unwrap_or(0);
        let is_stopped_by_signal =
            [libc::SIGSTOP, libc::SIGTSTP, libc::SIGTTIN, libc::SIGTTOU].contains(&signal);
        // A process may be killed at any moment; then there is nothing to go on with.
        let _may_be_gone = match status.as_raw() >> 16 {
            0 => resume(pid, signal),
            libc::PTRACE_EVENT_STOP if is_stopped_by_signal => leave_stopped(pid),
            libc::PTRACE_EVENT_SECCOMP => {
                if let Ok(call) = system_call(pid) {
                    self.record_call(pid, &call)?;
                }
                if self.write_max.is_some_and(|max| self.writes >= max) {
                    // It stays where it is until all processes end with this one.
                    let now = Instant::now();
                    let answer = Answer::Signal(libc::SIGKILL);
                    self.phase = Phase::Ended { answer, quiet_at: now, until: now };
                    return Ok(());
                }
                resume(pid, 0)
            }
            libc::PTRACE_EVENT_FORK | libc::PTRACE_EVENT_VFORK | libc::PTRACE_EVENT_CLONE => {
                self.announce(event_number(pid).ok());
                resume(pid, 0)
            }
            _ => resume(pid, 0),
        };
        if self.living.len() > PROCESSES_MAX { Err(Failure::TooManyProcesses) } else { Ok(()) }
    }

    /// Counts a new process when its parent tells of it: it may be long until it is heard of itself, and thousands could be started
    /// before. One that was heard of earlier is counted already, and may have ended.
    fn announce(&mut self, child: Option<i32>) {
        let Some(child) = child else { return };
        if !self.unannounced.remove(&child) {
            self.living.insert(child);
        }
        self.seen.insert(child);
    }

    fn record_call(&mut self, pid: Pid, call: &SystemCall) -> Result<(), Failure> {
        if call.filter_data & FOREIGN != 0 {
            return Err(Failure::ForeignProgram);
        }
        let Ok(number) = libc::c_long::try_from(call.number) else { return Ok(()) };
        self.has_lasting_call |= LASTING.contains(&number);
        if let Some(row) = named().find(|row| row.number == number) {
            for (index, name) in row.names.iter().enumerate() {
                self.record_name(pid, call, row, name, index);
            }
        } else {
            let mut others = OTHERS.iter().chain(WITH_SOME_ARGUMENTS);
            if let Some((_, other)) = others.find(|(other, _)| *other == number) {
                self.record_other(pid, call, *other);
            }
        }
        if self.asked.count() > PATHS_MAX { Err(Failure::TooManyPaths) } else { Ok(()) }
    }

    fn record_name(&mut self, pid: Pid, call: &SystemCall, row: &Call, name: &Name, index: usize) {
        let Some(path) = path_at(pid, call.arguments[name.path]).filter(|path| !path.as_os_str().is_empty())
        else {
            return;
        };
        let directory = if path.is_absolute() { Some("/".into()) } else { directory(pid, call, name) };
        let Some(directory) = directory else { return };
        let access = match row.purpose {
            Purpose::Open(flags) => Access::of(call.arguments[flags]),
            Purpose::OpenHow(how) => Access::of(number_at(pid, call.arguments[how]).unwrap_or(0)),
            Purpose::Ask | Purpose::Change | Purpose::Execute => Access::Ask,
            Purpose::Replace | Purpose::RemoveDirectory | Purpose::Remove(_) | Purpose::Rename => {
                Access::Replace
            }
        };
        let lookup = Lookup { follows_last: follows(call, name), appends: access == Access::Append };
        let seen = &self.seen;
        let is_own = |process: i32| seen.contains(&process);
        let Some(found) = self.asked.name(&directory, &path, lookup, &is_own) else { return };
        self.writes += u32::from(index == 0 && can_change(pid, call, row.purpose));
        if path == Path::new(TIME_ZONE) && !only_prints_time(pid) {
            self.asked.outside.insert(Outside::Clock);
        }
        match row.purpose {
            Purpose::Execute => self.asked.interpreters(&found, &is_own),
            Purpose::RemoveDirectory => {
                self.asked.listed.insert(found.clone());
            }
            Purpose::Remove(flags) if has(call.arguments[flags], libc::AT_REMOVEDIR) => {
                self.asked.listed.insert(found.clone());
            }
            Purpose::Rename if index == 1 && found.is_dir() => {
                self.asked.listed.insert(found.clone());
            }
            Purpose::Ask
            | Purpose::Change
            | Purpose::Replace
            | Purpose::Open(_)
            | Purpose::OpenHow(_)
            | Purpose::Remove(_)
            | Purpose::Rename => {}
        }
        match access {
            Access::Ask => {}
            Access::Append => drop(self.asked.appended.insert(found)),
            Access::Replace => drop(self.asked.replaced.insert(found)),
        }
    }

    fn record_other(&mut self, pid: Pid, call: &SystemCall, other: OtherCall) {
        let [first, second, third, ..] = call.arguments;
        match other {
            OtherCall::List => self.list(pid, first),
            OtherCall::Lock => self.lock(pid, first),
            OtherCall::Address(at, length) => {
                self.record_address(pid, call.arguments[at], call.arguments[length]);
            }
            OtherCall::Socket => self.asked.outside.extend(socket(first, second, third)),
            OtherCall::Signal => {
                let receiver = signed(first).saturating_abs();
                if receiver != 0 && !self.seen.contains(&receiver) {
                    self.asked.outside.insert(Outside::Processes);
                }
            }
            OtherCall::SetClock => drop(self.asked.outside.insert(Outside::Clock)),
        }
    }

    fn list(&mut self, pid: Pid, descriptor: u64) {
        let Some(path) = opened_path(pid, signed(descriptor)) else { return };
        if path == Path::new("/proc") {
            self.asked.outside.insert(Outside::Processes);
        } else if path == Path::new("/dev") || path.starts_with("/sys") {
            self.asked.outside.insert(Outside::Device(path));
        } else if !path.starts_with("/proc") && !path.starts_with("/dev") {
            self.asked.listed.insert(path);
        }
    }

    fn lock(&mut self, pid: Pid, descriptor: u64) {
        let path = opened_path(pid, signed(descriptor));
        self.asked.locked.extend(path.filter(|path| !path.starts_with("/proc") && !path.starts_with("/dev")));
    }

    fn record_address(&mut self, pid: Pid, at: u64, length: u64) {
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(0).min(ADDRESS_BYTES_MAX)];
        if read_memory(pid, at, &mut bytes).is_err() {
            return;
        }
        match address(&bytes) {
            Some(Address::Outside(outside)) => drop(self.asked.outside.insert(outside)),
            Some(Address::File(path)) => {
                let directory = working_directory(pid).unwrap_or_else(|| "/".into());
                let found = self.asked.name(&directory, &path, Lookup::TARGET, &|_| true);
                let is_socket = |path: &PathBuf| {
                    fs::symlink_metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket())
                };
                // Where there is none, there is none in earnest either.
                self.asked.outside.extend(found.filter(is_socket).map(Outside::Socket));
            }
            None => {}
        }
    }
}

/// What a call does with the file that it names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    /// It reads it, or writes to it: the file shows afterwards what has changed.
    Ask,
    /// It only adds something at its end.
    Append,
    /// Nothing is left of what was there.
    Replace,
}

impl Access {
    fn of(flags: u64) -> Self {
        if has(flags, libc::O_TRUNC) {
            Access::Replace
        } else if has(flags, libc::O_WRONLY) && has(flags, libc::O_APPEND) && !has(flags, libc::O_EXCL) {
            Access::Append
        } else {
            Access::Ask
        }
    }
}

/// Whether a file may be another one after the call.
fn can_change(pid: Pid, call: &SystemCall, purpose: Purpose) -> bool {
    let opens_to_write = |flags| has(flags, libc::O_WRONLY | libc::O_RDWR | libc::O_CREAT | libc::O_TRUNC);
    match purpose {
        Purpose::Ask | Purpose::Execute => false,
        Purpose::Change
        | Purpose::Replace
        | Purpose::RemoveDirectory
        | Purpose::Remove(_)
        | Purpose::Rename => true,
        Purpose::Open(flags) => opens_to_write(call.arguments[flags]),
        Purpose::OpenHow(how) => opens_to_write(number_at(pid, call.arguments[how]).unwrap_or(0)),
    }
}

fn answer(status: WaitStatus) -> Answer {
    match (status.exit_status(), status.terminating_signal()) {
        (Some(code), _) => Answer::Exit(u8::try_from(code).expect("an exit status has 8 bits")),
        (None, signal) => Answer::Signal(signal.unwrap_or(libc::SIGKILL)),
    }
}

fn has(flags: u64, flag: i32) -> bool {
    flags & u64::from(flag.unsigned_abs()) != 0
}

fn follows(call: &SystemCall, name: &Name) -> bool {
    match name.last {
        LastLink::Target => true,
        LastLink::Itself => false,
        LastLink::TargetWithout(argument, flag) => !has(call.arguments[argument], flag),
        LastLink::ItselfWithout(argument, flag) => has(call.arguments[argument], flag),
    }
}

/// An argument that is an `int`: its lower half counts.
fn signed(argument: u64) -> i32 {
    u32::try_from(argument & u64::from(u32::MAX)).unwrap_or(0).cast_signed()
}

/// Where a relative name begins.
fn directory(pid: Pid, call: &SystemCall, name: &Name) -> Option<PathBuf> {
    match name.directory.map(|directory| signed(call.arguments[directory])) {
        None | Some(libc::AT_FDCWD) => working_directory(pid),
        Some(descriptor) => opened_path(pid, descriptor),
    }
}

fn only_prints_time(pid: Pid) -> bool {
    let program = fs::read_to_string(format!("/proc/{}/comm", pid.as_raw_pid())).unwrap_or_default();
    TIME_PRINTERS.contains(&program.trim_end())
}
