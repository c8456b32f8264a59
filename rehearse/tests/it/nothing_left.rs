//! Whichever process of a rehearsal is killed: nothing is left of it.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use muster_core::rehearse::{Answer, State};
use muster_rehearse::{Failure, RehearsalError, ScratchMachine, ScriptRun};
use rustix::process::{Pid, Signal, kill_process};

use crate::support::{Privileges, begin, rights, run, try_run};

/// Longest wait for a state: far beyond what any takes on a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(60);

fn wait_for<T>(what: &str, mut state: impl FnMut() -> Option<T>) -> T {
    let until = Instant::now() + WAIT_MAX;
    loop {
        match state() {
            Some(found) => return found,
            None => assert!(Instant::now() < until, "{what} did not happen"),
        }
        thread::sleep(Duration::from_millis(5));
    }
}

/// The processes with this as their last argument.
fn processes(argument: &str) -> Vec<i32> {
    let pids =
        fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let has_argument = |pid: &i32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split(|byte| *byte == 0).rev().nth(1) == Some(argument.as_bytes())
    };
    pids.filter(has_argument).collect()
}

fn parent(pid: i32) -> i32 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("PPid:")).unwrap();
    line.trim().parse().unwrap()
}

/// What a rehearsal would leave behind if it did.
fn traces() -> Vec<String> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    let mounts = mounts.lines().filter(|line| line.contains(" - overlay ") || line.contains("/dev/shm/"));
    let files = ["ground", "base", "run", "results"].map(|name| Path::new("/dev/shm").join(name));
    let files = files.iter().filter(|file| file.exists()).map(|file| file.display().to_string());
    mounts.map(str::to_owned).chain(files).collect()
}

/// Kills a process while a script runs that has left a daemon; how the run ended, and the rehearsal.
///
/// 0 is the script, 1 its watcher, 2 the process of the run, 3 that of the rehearsal.
fn kill(rights: Privileges, number: usize) -> (Result<ScriptRun, RehearsalError>, ScratchMachine) {
    let before = traces();
    let marker = format!("{}{number}{}", std::process::id(), u8::from(rights == Privileges::Root));
    let body = format!("setsid sleep {marker} & exec sleep {marker}");
    let mut rehearsal = begin(rights, &[&body, "exit 5"]);
    let running = thread::spawn(move || (try_run(&mut rehearsal, 0, State::default()), rehearsal));
    let pids = wait_for("the script's start", || Some(processes(&marker)).filter(|pids| pids.len() == 2));
    // The daemon is a child of the script's process.
    let script = if parent(pids[0]) == pids[1] { pids[1] } else { pids[0] };
    let chain: Vec<i32> = std::iter::successors(Some(script), |pid| Some(parent(*pid))).take(4).collect();
    kill_process(Pid::from_raw(chain[number]).unwrap(), Signal::KILL).unwrap();
    let ended = running.join().unwrap();
    let is_gone = |pid: &i32| !Path::new(&format!("/proc/{pid}")).exists();
    let below = &chain[..=number.min(2)];
    wait_for("the end of all", || (pids.iter().chain(below).all(is_gone)).then_some(()));
    assert_eq!(traces(), before, "{rights:?} {number}");
    ended
}

#[test]
fn after_the_end_of_any_of_its_processes_nothing_is_left() {
    for rights in rights() {
        let (ended, _rehearsal) = kill(rights, 0);
        assert_eq!(ended.unwrap().run.answer, Answer::Signal(9));
        for number in [1, 2] {
            let (ended, mut rehearsal) = kill(rights, number);
            assert!(
                matches!(ended, Err(RehearsalError::Script { source: Failure::Killed, .. })),
                "{ended:?}"
            );
            assert_eq!(run(&mut rehearsal, 1, State::default()).run.answer, Answer::Exit(5), "others run on");
        }
        let (ended, _rehearsal) = kill(rights, 3);
        assert!(matches!(ended, Err(RehearsalError::Ended(_))), "{ended:?}");
    }
}
