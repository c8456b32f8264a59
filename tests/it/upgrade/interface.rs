//! Nothing of the previous release's interface disappears unless the changelog names it. The recorder lists this build's
//! interface as it listed that release's.

use std::{fs, process::Command, time::Duration};

use super::{
    V0_4_0, VERSION,
    recorded::{lock_network, release_dir},
    removals::unannounced,
};
use crate::{
    harness::{
        cluster::{devcluster_program, run, start},
        python::{python, tests_dir},
    },
    tidy::files::{nothing_found, read, top},
};

const NETWORK: &str = "127.62.0";
/// The recorder runs some 600 commands.
const RECORD_LIMIT: Duration = Duration::from_secs(900);

fn current_interface() -> String {
    let _network = lock_network(NETWORK);
    let temp = tempfile::Builder::new().prefix("muster-").tempdir_in("/tmp").unwrap();
    let mut record = Command::new(python());
    record.arg("-B").arg(tests_dir().join("releases/record.py")).args(["--network", NETWORK]);
    record.arg("--source").arg(top()).arg("--programs").arg(devcluster_program().parent().unwrap());
    record.arg("--directory").arg(temp.path().join("hosts")).arg("--out").arg(temp.path());
    start(record, "").finish_within(RECORD_LIMIT).exits(0);
    fs::read_to_string(temp.path().join("interface.txt")).unwrap()
}

#[test]
fn every_program_names_its_version_and_commit() {
    let head = Command::new("git").arg("-C").arg(top()).args(["rev-parse", "HEAD"]).output();
    let is_checkout = head.is_ok_and(|head| head.status.success());
    for name in ["gnt", "muster-masterd", "muster-noded", "muster-hooksrv", "muster-web", "muster-devcluster"]
    {
        let mut command = Command::new(devcluster_program().with_file_name(name));
        command.arg("--version");
        let line = run(command).exits(0).stdout;
        let rest =
            line.trim_end().strip_prefix(&format!("{name} {VERSION}")).unwrap_or_else(|| panic!("{line}"));
        // Not compared with HEAD, which may have moved since the build.
        let commit = rest.strip_prefix(" (").and_then(|rest| rest.strip_suffix(')'));
        assert!(
            commit.is_some_and(|commit| u32::from_str_radix(commit, 16).is_ok()) || !is_checkout,
            "{line}"
        );
    }
}

fn released_interface() -> String {
    fs::read_to_string(release_dir(V0_4_0).join("interface.txt")).unwrap()
}

#[test]
fn the_recording_has_every_kind_of_item() {
    let names = unannounced(&released_interface(), "", "");
    for name in [
        "gnt backup standby follow",
        "gnt backup promote --planned",
        "gnt cluster masterfailover",
        "gnt MUSTER_MASTER",
        "gnt firewall list -o name",
        "gnt backup standby list --json $[].generation",
        "gnt instance list Status",
        "muster-masterd listen",
        "GET /2/instances $[].name",
        "muster_problems",
        "v2 OP_INSTANCE_PROMOTE: INSTANCE_NAME",
        "FirewallService.ExplainConnection",
        "InstanceAdd.memory_mib",
        "JobStatus.JOB_STATUS_SUCCESS",
        "watch_events",
    ] {
        assert!(names.contains(name), "{name}");
    }
}

mod labs {
    use super::*;

    #[test]
    fn nothing_of_the_released_interface_is_gone_unannounced() {
        if !crate::offsite::vault::has_fuse() {
            return;
        }
        let changelog = read("CHANGELOG.md");
        let (since_the_release, _) = changelog.split_once("\n## 0.4.0").unwrap();
        let gone = unannounced(&released_interface(), &current_interface(), since_the_release);
        let advice = |name| format!("restore `{name}`, or name it under \"Removed\" in CHANGELOG.md");
        nothing_found(&Vec::from_iter(gone.into_iter().map(advice)));
    }
}
