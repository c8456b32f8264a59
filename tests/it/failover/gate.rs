//! A hook script that waits, so that a job stands still where a test wants it.

use std::fs;
use std::path::PathBuf;

use super::group::Group;
use crate::harness::cluster::wait_for;

pub(super) struct Gate {
    reached: PathBuf,
    opened: PathBuf,
}

impl Gate {
    /// Scripts of this directory wait on the node.
    pub(super) fn before(group: &Group, node: u32, directory: &str) -> Self {
        let file = |what: &str| group.cluster.dir().join(format!("{what}-node{node}-{directory}"));
        let gate = Gate { reached: file("reached"), opened: file("opened") };
        let (reached, opened) = (gate.reached.display(), gate.opened.display());
        // The next master has a copy of a gate on the master's node.
        let elsewhere = format!("[ $GANETI_HOST_NAME = node{node} ] || exit 0");
        let body =
            format!("{elsewhere}; echo >> '{reached}'; while [ ! -e '{opened}' ]; do sleep 0.05; done");
        group.cluster.script(node, directory, "50-gate", &body);
        gate
    }

    pub(super) fn wait_until_reached(&self) {
        wait_for("a job stands at the gate", || self.reached.exists());
    }

    pub(super) fn open(&self) {
        fs::write(&self.opened, "").unwrap();
    }
}
