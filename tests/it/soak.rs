//! Runs the soak test in `tests/soak`: for two minutes each, or for half an hour with `MUSTER_TEST_LONG`.

use std::process::Command;

use crate::{
    harness::{
        cluster::devcluster_program,
        python::{python, tests_dir},
        tools::not_run,
    },
    single_files,
    upgrade::previous,
};

/// Its first five rounds are of five different kinds.
const FIXED_SEED: u64 = 47;

fn can_create_hosts() -> bool {
    let bridge =
        Command::new("unshare").args(["--net", "ip", "link", "add", "br0", "type", "bridge"]).output();
    bridge.is_ok_and(|output| output.status.success())
}

fn loses_no_data(seed: u64, options: &[&str]) {
    if !can_create_hosts() {
        return not_run("the soak test: this needs root, `ip`, network namespaces and bridges");
    }
    let seconds = if std::env::var_os("MUSTER_TEST_LONG").is_some() { "1800" } else { "120" };
    let status = Command::new(python())
        .arg("-B")
        .arg(tests_dir().join("soak"))
        .args(["--seed", &seed.to_string(), "--seconds", seconds, "--programs"])
        .arg(devcluster_program().parent().unwrap())
        .args(options)
        .status()
        .unwrap();
    assert!(status.success(), "the soak test has failed ({status}); its output names the event log");
}

mod labs {
    use super::*;

    #[test]
    fn concurrent_jobs_and_faults_lose_no_data() {
        loses_no_data(FIXED_SEED, &[]);
    }

    #[test]
    fn the_seed_of_the_commit_loses_no_data() {
        loses_no_data(100 + crate::seeds::of_commit(), &[]);
    }

    #[test]
    fn an_upgrade_among_jobs_and_faults_loses_no_data() {
        // An even seed has three master candidates.
        loses_no_data(FIXED_SEED + 1, &["--previous", previous::programs().to_str().unwrap()]);
    }

    #[test]
    fn single_files_are_exact_or_refused() {
        if single_files::has_guestfs() {
            let variables = single_files::variables();
            loses_no_data(FIXED_SEED, &["--only", "single_files", "--guestfs", variables.to_str().unwrap()]);
        }
    }
}
