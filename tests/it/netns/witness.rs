//! What hook scripts and guests saw on each host. Whoever asked for something gave a word as its reason, by which it is found here.

use std::fs;
use std::path::PathBuf;

use serde_json::Value;

use crate::harness::cluster::{Cluster, wait_for};

/// Directory prefixes of the operations that tests ask for.
const PREFIXES: [&str; 3] = ["instance-start", "instance-shutdown", "instance-modify"];

/// A script that ran.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Run {
    pub(super) host: u32,
    /// For example `instance-start-pre`.
    pub(super) what: String,
    pub(super) master: String,
    pub(super) reason: String,
}

/// A script that can be made to wait: a job then stands still where a test wants it.
fn body(cluster: &Cluster) -> String {
    let dir = cluster.dir().display();
    format!(
        "word=\"${{GANETI_JOB_REASON:-none}}\"\n\
         echo \"$GANETI_HOOKS_PATH-$GANETI_HOOKS_PHASE $GANETI_MASTER $word\" >> \"${{0%/hooks/*}}/witness\"\n\
         while [ -e '{dir}'/hold-$GANETI_HOOKS_PHASE-$word ]; do sleep 0.05; done"
    )
}

pub(super) fn install(cluster: &Cluster, hosts: u32) {
    for host in 1..=hosts {
        for prefix in PREFIXES {
            for phase in ["pre", "post"] {
                cluster.script(host, &format!("{prefix}-{phase}.d"), "10-witness", &body(cluster));
            }
        }
    }
}

/// Scripts before a job that was asked for with this reason wait, until the value goes away.
pub(super) struct Hold(PathBuf);

impl Hold {
    pub(super) fn before(cluster: &Cluster, reason: &str) -> Self {
        let path = cluster.dir().join(format!("hold-PRE-{reason}"));
        fs::write(&path, "").unwrap();
        Hold(path)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // It is gone with the cluster at the latest.
        let _ = fs::remove_file(&self.0);
    }
}

/// The scripts that ran for this reason, on all hosts.
pub(super) fn runs(cluster: &Cluster, reason: &str) -> Vec<Run> {
    let mut runs = Vec::new();
    for host in (1..).take_while(|host| cluster.node_dir(*host).exists()) {
        let text = fs::read_to_string(cluster.node_dir(host).join("witness")).unwrap_or_default();
        for line in text.lines() {
            let [what, master, word] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line:?}") };
            if word == reason {
                let (what, master, reason) = (what.to_owned(), master.to_owned(), word.to_owned());
                runs.push(Run { host, what, master, reason });
            }
        }
    }
    runs.sort();
    runs
}

/// Waits until a script runs for this reason.
#[track_caller]
pub(super) fn wait_for_run(cluster: &Cluster, reason: &str) {
    wait_for(&format!("a script runs for {reason:?}"), || !runs(cluster, reason).is_empty());
}

/// Fails the test if a script ran twice in the same place for this reason.
#[track_caller]
pub(super) fn ran_once(cluster: &Cluster, reason: &str) {
    let runs = runs(cluster, reason);
    assert!(!runs.is_empty(), "no script ran for {reason:?}");
    let is_same = |pair: &[Run]| pair[0].host == pair[1].host && pair[0].what == pair[1].what;
    assert!(!runs.windows(2).any(is_same), "a script ran twice: {runs:#?}");
}

/// The guests that run on a host.
pub(super) fn guests(cluster: &Cluster, host: u32) -> Vec<String> {
    let folder = cluster.node_dir(host).join("state/node/guests");
    let files = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    // One that goes away meanwhile does not run; names with another ending are of files that are being written.
    let texts = files
        .filter(|path| path.extension().is_some_and(|end| end == "json"))
        .filter_map(|path| fs::read_to_string(path).ok());
    let guests = texts.map(|text| serde_json::from_str::<Value>(&text).unwrap());
    let mut names: Vec<String> = guests
        .filter(|guest| guest["state"] == "running")
        .map(|guest| guest["name"].as_str().unwrap().to_owned())
        .collect();
    names.sort();
    names
}
