//! Finds and kills all processes that a program has started, in any session (hook rules X7, X8).
//!
//! They are found by session and by parent. An orphan is reparented to the nearest subreaper above it (see
//! [`adopt_orphans`]), so a subreaper that runs one program at a time knows which program each orphan belongs to.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use procfs_core::{FromRead, process::Stat};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, getpid};
use serde::{Deserialize, Serialize};

/// Between TERM and KILL (hook rule X8).
pub const GRACE: Duration = Duration::from_secs(2);
/// Between TERM and KILL for a script that has to unmount file systems and detach loop devices. A node waits 10 s for a
/// canceled call.
const CLEANUP_GRACE: Duration = Duration::from_secs(8);
/// Longest wait for the end after KILL: only a process stuck in the kernel takes longer than an instant.
const KILL_WAIT_MAX: Duration = Duration::from_secs(5);
/// How often `/proc` is read while an end is awaited; short against the grace, long against the reading.
const POLL: Duration = Duration::from_millis(20);
/// KILL is sent again this often, for a member that moved to another group at the wrong moment.
const KILL_AGAIN: Duration = Duration::from_millis(200);

/// The identity of a session leader, which distinguishes it from a later process with the same PID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessId {
    /// Number of the process, its group and its session.
    pub pid: i32,
    /// Start in clock ticks since the machine's start.
    pub start_ticks: u64,
    /// Which start of the machine.
    pub boot_id: String,
}

impl ProcessId {
    /// Describes a process that exists; `None` if it does not.
    pub fn of(pid: i32) -> Option<Self> {
        let start_ticks = Status::read(pid)?.start_ticks;
        Some(ProcessId { pid, start_ticks, boot_id: boot_id()? })
    }
}

/// Returns the kernel's ID of the current boot.
pub fn boot_id() -> Option<String> {
    static BOOT_ID: LazyLock<Option<String>> =
        LazyLock::new(|| Some(fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.trim().to_owned()));
    BOOT_ID.clone()
}

/// The error when some processes are still running after SIGKILL.
#[derive(Debug, thiserror::Error)]
#[error("{count} processes of session {session} are still running 5 s after SIGKILL")]
pub struct SurvivedKill {
    session: i32,
    count: usize,
}

/// The contents of `/proc/PID/stat`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// Its number.
    pub pid: i32,
    /// What its program is called.
    pub name: String,
    alive: bool,
    is_stopped: bool,
    parent: i32,
    group: i32,
    session: i32,
    start_ticks: u64,
}

impl Status {
    fn read(pid: i32) -> Option<Self> {
        Self::parse(&fs::read(format!("/proc/{pid}/stat")).ok()?)
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let stat = Stat::from_read(text).ok()?;
        Some(Status {
            pid: stat.pid,
            name: stat.comm.as_bytes().escape_ascii().to_string(),
            alive: !matches!(stat.state, 'Z' | 'X' | 'x'),
            is_stopped: stat.state == 'T',
            parent: stat.ppid,
            group: stat.pgrp,
            session: stat.session,
            start_ticks: stat.starttime,
        })
    }
}

/// All processes; one that ends meanwhile is left out.
fn all() -> Vec<Status> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter_map(Status::read)
        .collect()
}

/// From now on this process is the parent of every process below it whose own parent ends.
///
/// # Errors
/// When the system does not know that.
pub fn adopt_orphans() -> io::Result<()> {
    Ok(rustix::process::set_child_subreaper(Some(getpid()))?)
}

/// Whether it is.
pub fn adopts_orphans() -> bool {
    matches!(rustix::process::child_subreaper(), Ok(Some(_)))
}

/// The processes of a program, found anew each time and remembered: one whose parent ends meanwhile still belongs to them.
struct Family {
    /// The program's main process, which leads its session and group.
    leader: i32,
    /// This process, where all that is below it belongs to the program.
    adopter: Option<i32>,
    /// Numbers and starts of those that were seen.
    seen: BTreeMap<i32, u64>,
}

impl Family {
    fn of(leader: Pid) -> Self {
        let adopter = adopts_orphans().then(|| getpid().as_raw_pid());
        Family { leader: leader.as_raw_pid(), adopter, seen: BTreeMap::new() }
    }

    /// The living ones. Zombies don't count: their parent may never fetch them.
    fn living(&mut self) -> Vec<Status> {
        let mut others = all();
        let mut found: Vec<Status> = Vec::new();
        loop {
            let belongs = |process: &mut Status| {
                process.session == self.leader
                    || process.group == self.leader
                    || self.seen.get(&process.pid) == Some(&process.start_ticks)
                    || self.seen.contains_key(&process.parent)
                    || self.adopter == Some(process.parent)
            };
            let more: Vec<Status> = others.extract_if(.., belongs).collect();
            if more.is_empty() {
                break;
            }
            self.seen.extend(more.iter().map(|process| (process.pid, process.start_ticks)));
            found.extend(more);
        }
        let found_now: BTreeSet<i32> = found.iter().map(|process| process.pid).collect();
        // A number that is free may be another's soon.
        self.seen.retain(|pid, _| found_now.contains(pid));
        found.retain(|process| process.alive);
        found
    }
}

/// Living processes of a program.
#[cfg(test)]
pub(crate) fn members(leader: Pid) -> Vec<Status> {
    Family::of(leader).living()
}

/// Living processes that are left after a program's normal end; cheap where there are none. Its main process must have been
/// reaped.
pub fn left_behind(leader: Pid) -> Vec<Status> {
    let is_any_left = if adopts_orphans() {
        has_living_children()
    } else {
        rustix::process::test_kill_process_group(leader) != Err(Errno::SRCH)
    };
    if is_any_left { Family::of(leader).living() } else { Vec::new() }
}

/// Fetches the children that have ended; whether there are others.
pub fn has_living_children() -> bool {
    loop {
        match rustix::process::waitid(WaitId::All, WaitIdOptions::EXITED | WaitIdOptions::NOHANG) {
            Ok(Some(_)) => {}
            Ok(None) => return true,
            Err(error) => return error != Errno::CHILD,
        }
    }
}

/// Ends all processes of a program: TERM, grace, KILL, until none of them is alive.
///
/// Blocks up to [`GRACE`] and [`KILL_WAIT_MAX`]: to be called where that is allowed. The leader should not have been
/// reaped, so that its number can't be another's.
///
/// # Errors
/// When some process outlives KILL.
pub fn end_session(leader: Pid) -> Result<(), SurvivedKill> {
    let mut family = Family::of(leader);
    if ended_by(&mut family, Signal::TERM, GRACE) {
        return Ok(());
    }
    kill(&mut family)
}

/// Ends all processes of a script so that its traps can release what it holds. Blocks up to [`CLEANUP_GRACE`] and
/// [`KILL_WAIT_MAX`].
///
/// The script is paused until its children have exited, for at most [`GRACE`]. A shell runs its exit trap at once, and
/// could not unmount a file system that a child still uses.
///
/// # Errors
/// When some process outlives KILL.
pub(crate) fn end_script_session(leader: Pid) -> Result<(), SurvivedKill> {
    let (mut family, begun) = (Family::of(leader), Instant::now());
    if family.living().is_empty() {
        return Ok(());
    }
    let _may_be_gone = rustix::process::kill_process(leader, Signal::STOP);
    // A pending TERM would be delivered before a pending STOP.
    let is_running = || Status::read(leader.as_raw_pid()).is_some_and(|it| it.alive && !it.is_stopped);
    wait_until(KILL_AGAIN, || !is_running());
    signal_all(&mut family, Signal::TERM);
    wait_until(GRACE, || family.living().iter().all(|process| process.pid == leader.as_raw_pid()));
    let _may_be_gone = rustix::process::kill_process(leader, Signal::CONT);
    if wait_until(CLEANUP_GRACE.saturating_sub(begun.elapsed()), || family.living().is_empty()) {
        return Ok(());
    }
    kill(&mut family)
}

fn kill(family: &mut Family) -> Result<(), SurvivedKill> {
    let deadline = Instant::now() + KILL_WAIT_MAX;
    while Instant::now() < deadline {
        if ended_by(family, Signal::KILL, KILL_AGAIN) {
            return Ok(());
        }
    }
    Err(SurvivedKill { session: family.leader, count: family.living().len() })
}

/// Sends a signal to every group of a program's processes and waits for all to be gone; false if some are not.
fn ended_by(family: &mut Family, signal: Signal, limit: Duration) -> bool {
    signal_all(family, signal);
    wait_until(limit, || family.living().is_empty())
}

fn signal_all(family: &mut Family, signal: Signal) {
    let groups: BTreeSet<i32> = family.living().iter().map(|process| process.group).collect();
    for group in groups.into_iter().filter_map(Pid::from_raw) {
        let _may_be_gone = rustix::process::kill_process_group(group, signal);
    }
}

/// Polls a condition; false if it does not hold within the limit.
fn wait_until(limit: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    loop {
        if holds() {
            return true;
        }
        if Instant::now() >= deadline {
            return false;
        }
        std::thread::sleep(POLL);
    }
}

/// Waits until no process is left that was started with this argument, 5 s at most. A process that is about to become a
/// script has its parent's command line still: so long it can't be found by where it writes.
pub fn await_without_argument(argument: &OsStr) -> bool {
    wait_until(KILL_WAIT_MAX, || {
        !all().iter().any(|process| process.alive && has_argument(process.pid, argument))
    })
}

fn has_argument(pid: i32, argument: &OsStr) -> bool {
    fs::read(format!("/proc/{pid}/cmdline"))
        .is_ok_and(|line| line.split(|byte| *byte == 0).any(|part| part == argument.as_bytes()))
}

/// Ends what is left of a call that an earlier daemon process began: the session it recorded, and every session
/// with a process whose standard output or error is a file in the call's output directory (a daemon may have died
/// between the start of a script and the recording of it).
///
/// # Errors
/// When some process outlives KILL.
pub fn end_remains(recorded: Option<&ProcessId>, output_dir: Option<&Path>) -> Result<(), SurvivedKill> {
    let mut sessions: BTreeSet<i32> =
        recorded.filter(|process| is_current(process)).map(|p| p.pid).into_iter().collect();
    sessions.extend(output_dir.map(writers).unwrap_or_default());
    for leader in sessions.into_iter().filter_map(Pid::from_raw) {
        end_session(leader)?;
    }
    Ok(())
}

/// Whether the number still means the recorded session. A number stays taken while a process of its session lives,
/// so members without a leader are those of the session recorded.
fn is_current(recorded: &ProcessId) -> bool {
    boot_id().as_ref() == Some(&recorded.boot_id)
        && Status::read(recorded.pid).is_none_or(|status| status.start_ticks == recorded.start_ticks)
}

/// The other sessions with a living process whose descriptor 1 or 2 is a file in the directory, even a deleted one.
pub(crate) fn writers(dir: &Path) -> BTreeSet<i32> {
    let own = Status::read(getpid().as_raw_pid()).map(|status| status.session);
    let is_within = |process: &Status| {
        [1, 2].iter().any(|descriptor| {
            fs::read_link(format!("/proc/{}/fd/{descriptor}", process.pid))
                .is_ok_and(|file| Path::new(OsStr::from_bytes(file.as_os_str().as_bytes())).starts_with(dir))
        })
    };
    all()
        .into_iter()
        .filter(|process| process.alive && Some(process.session) != own && is_within(process))
        .map(|process| process.session)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_name_may_hold_parentheses_and_blanks() {
        let parse = |start: &str| Status::parse(format!("{start}{}\n", " 0".repeat(30)).as_bytes());
        let line = "42 (a) (b c) S 1 40 39 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 777";
        let expected = Status {
            pid: 42,
            name: "a) (b c".to_owned(),
            alive: true,
            is_stopped: false,
            parent: 1,
            group: 40,
            session: 39,
            start_ticks: 777,
        };
        assert_eq!(parse(line), Some(expected));
        assert!(!parse("1 (x) Z 0 -1 -1 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 5").expect("whole").alive);
        assert_eq!(Status::parse(b"1 (x"), None);
    }

    #[test]
    fn a_number_used_again_is_not_the_recorded_process() {
        let own = ProcessId::of(rustix::process::getpid().as_raw_pid()).expect("this process exists");
        assert!(is_current(&own));
        assert!(!is_current(&ProcessId { start_ticks: own.start_ticks + 1, ..own.clone() }));
        assert!(!is_current(&ProcessId { boot_id: "another".to_owned(), ..own }));
    }
}
