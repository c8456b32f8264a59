//! Runs the soak test in `tests/soak`: for two minutes, or for an hour with `MUSTER_TEST_LONG`.

use std::process::Command;

use crate::cluster::devcluster_program;
use crate::python::{python, tests_dir};
use crate::tools::not_run;

/// Its first five rounds are of five different kinds.
const FIRST_SEED: &str = "47";

fn can_create_hosts() -> bool {
    let bridge =
        Command::new("unshare").args(["--net", "ip", "link", "add", "br0", "type", "bridge"]).output();
    bridge.is_ok_and(|output| output.status.success())
}

mod labs {
    use super::*;

    #[test]
    fn concurrent_jobs_and_faults_lose_no_data() {
        if !can_create_hosts() {
            return not_run("the soak test: this needs root, `ip`, network namespaces and bridges");
        }
        let seconds = if std::env::var_os("MUSTER_TEST_LONG").is_some() { "3600" } else { "120" };
        let status = Command::new(python())
            .arg("-B")
            .arg(tests_dir().join("soak"))
            .args(["--seed", FIRST_SEED, "--seconds", seconds, "--programs"])
            .arg(devcluster_program().parent().unwrap())
            .status()
            .unwrap();
        assert!(status.success(), "the soak test has failed ({status}); its output names the event log");
    }
}
