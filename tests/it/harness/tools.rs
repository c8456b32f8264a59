//! What tests of all subjects use: whether a process lives, and what to do where this machine can't run a test.

use std::{fs, io::Write, path::Path, process::Command};

pub(crate) use muster_devcluster::is_alive;
use rustix::process::Pid;

/// Says that this machine can't run a test, or a part of it. `MUSTER_NOT_RUN` names a file that collects what is said, for the end
/// of `deploy/test.sh`; `fail`, as in CI, makes it a failure.
#[track_caller]
pub(crate) fn not_run(what: &str) {
    println!("not run: {what}");
    let Some(place) = std::env::var_os("MUSTER_NOT_RUN") else { return };
    assert_ne!(place, "fail", "not run: {what}");
    let mut file = fs::OpenOptions::new().create(true).append(true).open(place).unwrap();
    file.write_all(format!("{what}\n").as_bytes()).unwrap();
}

/// Whether the process that a pid file names lives.
pub(crate) fn lives(pid_file: &Path) -> bool {
    let text = fs::read_to_string(pid_file).unwrap();
    is_alive(Pid::from_raw(text.trim().parse().unwrap()).unwrap())
}

/// Returns the path of Debian's libfaketime, which depends on the machine.
pub(crate) fn faketime() -> String {
    let output = Command::new("faketime").args(["now", "sh", "-c", "echo $LD_PRELOAD"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}
