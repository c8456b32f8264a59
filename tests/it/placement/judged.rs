//! Plans for generated clusters, as Ganeti's `hbal`, `hcheck` and `hspace` judge them. No daemon runs.

use std::{fs, process::Command};

use serde_json::Value;

use crate::{
    harness::{
        cluster::{Output, devcluster_program, run},
        python::{python, tests_dir},
    },
    web::{ganeti, htools_env},
};

/// A scratch directory in which the programs run.
struct Lab {
    dir: tempfile::TempDir,
    env: [(&'static str, String); 2],
}

impl Lab {
    fn new() -> Option<Lab> {
        Some(Lab { env: htools_env(&ganeti()?), dir: tempfile::tempdir().unwrap() })
    }

    #[track_caller]
    fn run(&self, mut command: Command, line: &str) -> Output {
        command.args(line.split(' ')).current_dir(self.dir.path()).envs(self.env.clone());
        run(command).exits(0)
    }

    #[track_caller]
    fn script(&self, name: &str, line: &str) -> String {
        let mut command = Command::new(python());
        command.arg(tests_dir().join("placement").join(name));
        self.run(command, line).stdout
    }

    #[track_caller]
    fn gnt(&self, line: &str) -> Value {
        let command = Command::new(devcluster_program().with_file_name("gnt"));
        serde_json::from_str(&self.run(command, &format!("cluster {line} --json")).stdout).unwrap()
    }

    /// Balances a generated cluster into `end`. The judge fails if a step has no room or N+1 gets worse.
    fn balance(&self, cluster: &str, flags: &str) -> Value {
        fs::write(self.dir.path().join("start"), self.script("clusters.py", cluster)).unwrap();
        let plan = self.gnt(&format!("balance --from start --plan-out plan --state-out end{flags}"));
        let verdict: Value = serde_json::from_str(&self.script("judge.py", "start end --plan plan")).unwrap();
        for (ours, theirs) in [("score_before", "start"), ("score_after", "end")] {
            let difference = plan[ours].as_f64().unwrap() - verdict[theirs]["score"].as_f64().unwrap();
            assert!(difference.abs() < 1e-4, "{cluster}: {ours} is {}, but hbal says {verdict}", plan[ours]);
        }
        assert!(
            verdict["end"]["score"].as_f64() < verdict["start"]["score"].as_f64(),
            "{cluster}: {verdict}"
        );
        verdict
    }

    fn balance_for_good(&self, cluster: &str) {
        let verdict = self.balance(cluster, "");
        assert_eq!(
            [&verdict["end"]["n1_fail"], &verdict["end"]["offline_pri"]],
            [0, 0],
            "{cluster}: {verdict}"
        );
        assert_eq!(self.gnt("balance --from end")["steps"], Value::Array(Vec::new()), "{cluster}");
    }
}

#[test]
fn htools_accept_the_plans_for_small_clusters() {
    let Some(lab) = Lab::new() else { return };
    lab.balance_for_good("6 40 mirror 71 --fill 0.6");
    lab.balance_for_good("6 30 shared 72 --fill 0.6");
}

#[test]
fn capacity_is_at_least_that_of_hspace_in_a_file_that_hbal_wrote() {
    let Some(lab) = Lab::new() else { return };
    lab.balance("6 40 mirror 71 --fill 0.6", "");
    lab.run(Command::new("hbal"), "-t end -l 0 -S saved");
    let theirs = lab.run(Command::new("hspace"), "-t end --machine-readable").stdout;
    let theirs: u64 =
        theirs.lines().find_map(|line| line.strip_prefix("HTS_ALLOC_INSTANCES=")).unwrap().parse().unwrap();
    let ours = lab.gnt("capacity --from saved.original")["count"].as_u64().unwrap();
    assert!(theirs > 0 && ours >= theirs, "{ours} against {theirs}");
}

mod long {
    use super::*;

    #[test]
    fn htools_accept_the_plans_for_larger_clusters_with_racks_and_offline_nodes() {
        let Some(lab) = Lab::new() else { return };
        for cluster in [
            "10 100 mirror 73 --racks 3",
            "10 100 mirror 74 --offline 1 --fill 0.6",
            "10 100 shared 75",
            "20 250 mirror 76",
        ] {
            lab.balance_for_good(cluster);
        }
    }

    #[test]
    fn htools_accept_plans_that_are_cut_short() {
        let Some(lab) = Lab::new() else { return };
        let cluster = "6 40 mirror 77";
        assert!(lab.balance(cluster, " --max-steps 5")["steps"].as_u64() <= Some(5));
        let verdict = lab.balance(cluster, " --max-copied 100G");
        assert!(
            verdict["disk_gib"].as_u64().unwrap() + verdict["memory_gib"].as_u64().unwrap() <= 100,
            "{verdict}"
        );
        lab.balance(cluster, " --only-violations");
    }
}
