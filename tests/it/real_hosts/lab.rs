//! Access to the two hosts, which all tests share, one at a time.

use std::{fs::File, process::Command, thread, time::Duration};

use crate::harness::{
    cluster::{Output, start, wait_until},
    python::tests_dir,
    tools::not_run,
};

/// For anything, including the boot of a host or of Linux in a guest.
const LIMIT: Duration = Duration::from_secs(1200);
/// Each poll costs an emulated host half a second.
const POLL_PERIOD: Duration = Duration::from_secs(2);

pub(super) struct Lab {
    _turn: File,
}

/// The counters of the guest `tests/guest/tiny.c`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Counters {
    pub(super) round: u64,
    pub(super) invalid_opcodes: u64,
}

impl Lab {
    /// Takes the hosts, with a cluster that has no instances.
    pub(super) fn take() -> Option<Self> {
        let Ok(turn) = File::open(tests_dir().join(".cache/kvm/node1/has-cluster")) else {
            not_run("hosts with KVM: deploy/test.sh --kvm boots them, as root");
            return None;
        };
        turn.lock().unwrap();
        let lab = Lab { _turn: turn };
        lab.script(&["up"], "").exits(0);
        lab.ok(1, "systemctl start muster-masterd");
        lab.until(1, "[ \"$(gnt-node list --live --no-headers -o state | xargs)\" = 'online online' ]");
        lab.ok(
            1,
            "gnt-cluster modify -H migration_bandwidth=0
            for name in $(gnt-instance list --no-headers -o name); do
                gnt-instance remove -f --purge --shutdown-timeout 0 $name
            done",
        );
        Some(lab)
    }

    pub(super) fn script(&self, words: &[&str], input: &str) -> Output {
        let mut command = Command::new(tests_dir().join("guest/kvm_lab.sh"));
        command.args(words);
        start(command, input).finish_within(LIMIT)
    }

    /// Runs lines of shell on a host, up to the first that fails.
    pub(super) fn on(&self, node: u32, lines: &str) -> Output {
        self.script(&["on", &node.to_string()], &format!("set -e\n{{\n{lines}\n}} </dev/null\n"))
    }

    #[track_caller]
    pub(super) fn ok(&self, node: u32, lines: &str) -> Output {
        self.on(node, lines).exits(0)
    }

    /// Repeats a command until it succeeds.
    #[track_caller]
    pub(super) fn until(&self, node: u32, line: &str) {
        let holds = || self.on(node, line).status.success() || (thread::sleep(POLL_PERIOD), false).1;
        assert!(wait_until(LIMIT / 3, holds), "{line}: {}", self.on(1, "gnt-instance list; gnt-job list"));
    }

    #[track_caller]
    pub(super) fn field(&self, instance: &str, field: &str) -> String {
        self.ok(1, &format!("gnt-instance list --no-headers -o {field} {instance}")).stdout.trim().to_owned()
    }

    #[track_caller]
    pub(super) fn has_status(&self, instance: &str, status: &str) {
        self.until(1, &format!("gnt-instance list --no-headers -o status {instance} | grep -qw {status}"));
    }

    /// Types on the console of a host's only guest, and returns its output once that matches a pattern.
    #[track_caller]
    pub(super) fn console(&self, node: u32, typed: &str, pattern: &str) -> String {
        let lines = format!(
            "log=$(echo /var/lib/muster/node/qemu/*/console.log); from=$(($(stat -c %s $log) + 1))
            said() {{ tail -c +$from $log; }}
            {{
                printf '%s\\n' '{typed}'
                for second in $(seq 180); do said | grep -q '{pattern}' && break; sleep 1; done
            }} | socat - UNIX:$(echo /run/muster/*.c) >/dev/null
            said; said | grep -q '{pattern}'"
        );
        let output = self.on(node, &lines);
        assert!(
            output.status.success(),
            "no answer to `{typed}`: {output}\n{}\n{}",
            self.on(1, "gnt-instance list"),
            self.on(node, "dmesg | tail; tail -n 20 /var/lib/muster/node/qemu/*/*.log")
        );
        output.stdout
    }

    #[track_caller]
    pub(super) fn booted(&self, node: u32) {
        self.until(node, "grep -q 'GUEST READY' /var/lib/muster/node/qemu/*/console.log");
    }

    /// Starts the self-checking guest `tiny1`, mirrored from this node to the other.
    #[track_caller]
    pub(super) fn add_tiny(&self, node: u32, options: &str) {
        let nodes = format!("node{node}:node{}", 3 - node);
        self.ok(1, &format!("gnt-instance add -t mirror -n {nodes} -s 16M -m 32M --no-nics -o tiny -H vga=none {options} tiny1"));
        self.booted(node);
    }

    /// Sends `tiny1` a command that prints its counters, and checks that it has found no wrong page or sector.
    #[track_caller]
    pub(super) fn counters(&self, node: u32, command: &str) -> Counters {
        let said = self.console(node, command, "invalid_opcodes=[0-9]");
        let number =
            |name: &str| said.split_whitespace().find_map(|it| it.strip_prefix(name)?.parse().ok()).unwrap();
        assert_eq!((number("bad_pages="), number("bad_sectors=")), (0, 0), "{said}");
        Counters { round: number("round="), invalid_opcodes: number("invalid_opcodes=") }
    }

    /// Waits until `tiny1` has checked what it wrote before now, and returns its round.
    #[track_caller]
    pub(super) fn keeps_checking(&self, node: u32) -> u64 {
        let goal = self.counters(node, "?").round + 4;
        assert!(wait_until(LIMIT / 4, || self.counters(node, "?").round >= goal));
        goal
    }

    #[track_caller]
    pub(super) fn in_sync(&self, instance: &str) {
        self.until(1, &format!("gnt-instance sync-mirrors --wait {instance}"));
    }

    /// Returns the best CPU model of both hosts, as the value of a parameter.
    #[track_caller]
    pub(super) fn common_cpu(&self) -> String {
        let list = "gnt-group list --no-headers -o common_cpu";
        self.until(1, &format!("{list} | grep -q '[A-Za-z]'"));
        format!("'{}'", self.ok(1, list).stdout.trim().replace(',', "\\,"))
    }
}
