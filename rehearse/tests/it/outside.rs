//! What is not a file of the machine is out of reach, and named.

use std::{os::unix::net::UnixListener, path::PathBuf};

use muster_core::rehearse::{Answer, Outside};

use crate::support::{Place, Privileges, rights, run_once};

/// Runs a command that must fail, and compares what it asked for outside of files.
fn check(rights: Privileges, command: &str, expected: &[Outside]) {
    let run = run_once(rights, &format!("{command} && exit 1; exit 0"));
    assert_eq!(run.run.answer, Answer::Exit(0), "{rights:?}: {command} is refused");
    assert_eq!(run.run.outside.into_iter().collect::<Vec<_>>(), expected, "{rights:?}: {command}");
}

#[test]
fn what_a_rehearsal_can_not_show_is_out_of_reach_and_named() {
    let setting = PathBuf::from("/proc/sys/kernel/sysrq");
    for rights in rights() {
        check(rights, "bash -c ': >/dev/tcp/192.0.2.1/80'", &[Outside::Network("192.0.2.1:80".to_owned())]);
        check(rights, "kill -0 4711", &[Outside::Processes]);
        check(rights, "ls /proc | grep -qx 4711", &[Outside::Processes]);
        check(rights, "date -s @86400 >/dev/null", &[Outside::Clock]);
        check(rights, "[ \"$(date +%H)\" = 25 ]", &[Outside::Clock]);
        check(rights, "(echo 0 >/proc/sys/kernel/sysrq)", &[Outside::Device(setting.clone())]);
        check(rights, "[ -e /dev/sda ]", &[Outside::Device("/dev/sda".into())]);
    }
}

#[test]
fn a_daemon_of_the_machine_is_out_of_reach() {
    for rights in rights() {
        let place = Place::new(rights);
        let socket = place.path().join("socket");
        let _listener = UnixListener::bind(&socket).unwrap();
        let program = "exit !IO::Socket::UNIX->new(shift)";
        let command = format!("perl -MIO::Socket::UNIX -e '{program}' {}", socket.display());
        check(rights, &command, &[Outside::Socket(socket)]);
    }
}

#[test]
fn everyday_commands_ask_for_nothing_outside() {
    let body = "logger hello || exit 1; echo x >/dev/null; id >/dev/null; ls -d /etc /usr >/dev/null; sleep 0 & kill $!; wait
echo a | sed s/a/b/ | sort | cat >/dev/stderr; mktemp >/dev/null; cp /etc/passwd /var/tmp/x; exit 0";
    for rights in rights() {
        let run = run_once(rights, body);
        assert_eq!((run.stderr.visible().as_str(), run.run.answer), ("b\n", Answer::Exit(0)), "{rights:?}");
        assert_eq!(run.run.outside, [].into(), "{rights:?}");
    }
}
