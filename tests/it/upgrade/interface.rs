//! Nothing of a released interface disappears: the recorder lists this build's interface as it listed each release's.

use std::{collections::BTreeSet, fs, process::Command, time::Duration};

use super::{
    BEFORE_RAFT, FIRST_RAFT, V0_2_0, V0_3_0, VERSION,
    recorded::{lock_network, release_dir},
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

mod labs {
    use super::*;

    #[test]
    fn nothing_of_a_released_interface_is_gone() {
        if !crate::offsite::vault::has_fuse() {
            return;
        }
        let current = current_interface();
        let current: BTreeSet<&str> = current.lines().collect();
        let conflicts = read("tests/releases/conflicts.txt");
        let conflicts: Vec<&str> =
            conflicts.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        let (mut findings, mut unused) = (Vec::new(), BTreeSet::from_iter(conflicts.iter().copied()));
        for (release, conflicts) in
            [(BEFORE_RAFT, &conflicts[..]), (FIRST_RAFT, &[]), (V0_2_0, &[]), (V0_3_0, &[])]
        {
            let released = fs::read_to_string(release_dir(release).join("interface.txt")).unwrap();
            for kind in ["verb", "flag", "json", "field", "column", "protobuf", "rpc", "key", "hook"] {
                assert!(
                    released.contains(&format!("\n{kind} ")) || released.starts_with(kind),
                    "{release} has no {kind}"
                );
            }
            for item in released.lines().filter(|item| !current.contains(item)) {
                match conflicts.iter().find(|conflict| item.starts_with(**conflict)) {
                    Some(conflict) => drop(unused.remove(conflict)),
                    None => findings.push(format!("gone since {release}: {item}")),
                }
            }
        }
        findings.extend(unused.iter().map(|conflict| format!("no conflict any more: {conflict}")));
        nothing_found(&findings);
    }
}
