//! Ganeti's own tests of its commands.

use std::fs;
use std::process::Command;
use std::time::Duration;

use crate::{
    harness::{
        cluster::{Cluster, start},
        python::{python, tests_dir},
    },
    web::ganeti,
};

/// Steps of Ganeti's tests that fail here, and why. This list may only get shorter.
const FAILING: &[(&str, &str)] = &[
    ("cluster command", "commands run without a shell, and only if the allow list has them"),
    ("cluster copyfile", "the allow list needs the exact path, and the step's is random"),
    ("job queue", "there is no gnt-debug"),
    ("node modify", "master candidates are chosen by an admin: there is no pool size"),
    ("node storage", "there is no modify-storage: LVM's own tools change physical volumes"),
    ("group add with options", "there are no node parameters"),
    (
        "group assign-nodes",
        "it expects a refusal to split a mirrored instance between groups, which Muster allows",
    ),
    ("instance rename", "it expects a refusal because of /etc/hosts, but names are not resolved"),
];

const STEPS: usize = 51;
/// One of these is the hotplug step, which the suite itself skips with the fake hypervisor.
const PASSING_MIN: usize = 43;
/// The steps run several hundred commands, each in a shell.
const LIMIT: Duration = Duration::from_secs(600);

mod labs {
    use super::*;

    #[test]
    fn ganetis_own_tests_of_the_commands_pass() {
        let Some(ganeti) = ganeti() else { return };
        let cluster = Cluster::up(3);
        for node in 1..=3 {
            // Ganeti accepts os-image for every OS, and expects an installation from a missing image to fail.
            cluster.os(node, "noop", "[ -z \"$OSP_OS_IMAGE\" ] || [ -e \"$OSP_OS_IMAGE\" ]");
            fs::write(cluster.os_dir(node, "noop").join("parameters.list"), "os-image Image to install\n")
                .unwrap();
        }
        cluster.ok("cluster modify --ganeti-compat yes");
        let mut command = Command::new(python());
        command.arg(tests_dir().join("python/ganeti_qa_cli.py")).arg(ganeti).arg(cluster.dir()).arg("noop");
        command.env("PATH", format!("{}:/usr/bin:/bin", cluster.dir().join("bin").display()));
        command.env("MUSTER_SOCKET", cluster.socket());
        let output = start(command, "").finish_within(LIMIT).exits(0);
        let steps: Vec<(&str, &str)> =
            output.stdout.lines().filter_map(|line| line.split_once('\t')).collect();
        assert_eq!(steps.len(), STEPS, "{output}");
        let failed: Vec<&str> =
            steps.iter().filter(|(_, result)| *result != "ok").map(|(step, _)| *step).collect();
        assert_eq!(failed, FAILING.iter().map(|(step, _)| *step).collect::<Vec<_>>(), "{output}");
        assert!(STEPS - failed.len() >= PASSING_MIN, "{output}");
    }
}
