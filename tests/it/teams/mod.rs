//! Several teams on one cluster, as the master enforces it.

mod audit;
mod confinement;
mod credentials;
mod fairness;
mod matrix;
mod members;
mod quotas;
mod raw;
mod restored;
mod results;
mod self_service;

use std::process::Command;

use crate::harness::cluster::{Cluster, Output, run};

const ADD: &str = "instance add -t file -s 1M -m 64M -o none --no-start";

/// The holder of an API token.
pub(crate) struct Member<'a> {
    cluster: &'a Cluster,
    pub(crate) token: String,
}

impl<'a> Member<'a> {
    /// Creates a user with the token `ci`, and a grant unless its flags are empty.
    pub(crate) fn new(cluster: &'a Cluster, user: &str, grant: &str) -> Self {
        cluster.ok(&format!("user add {user} --no-password"));
        if !grant.is_empty() {
            cluster.ok(&format!("grant add --user {user} {grant}"));
        }
        Member { cluster, token: cluster.ok(&format!("token add {user} ci")).stdout.trim().to_owned() }
    }

    /// Creates a project, and an operator of the same name.
    pub(crate) fn team(cluster: &'a Cluster, project: &str, flags: &str) -> Self {
        cluster.ok(&format!("project add {project} {flags}"));
        Member::new(cluster, project, &format!("--project {project} --role operator"))
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = self.cluster.gnt_command(&Vec::from_iter(line.split_whitespace()));
        command.env("MUSTER_TOKEN", &self.token);
        command
    }

    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> Output {
        run(self.command(line)).exits(0)
    }

    #[track_caller]
    pub(crate) fn refused(&self, line: &str, why: &str) -> Output {
        run(self.command(line)).exits(1).says(&[why])
    }
}

/// Kills the master on node1, and waits for its successor.
pub(crate) fn take_over(cluster: &Cluster) {
    cluster.devcluster(&["kill", "master"]).exits(0);
    crate::harness::cluster::wait_for("another master", || {
        let master = cluster.gnt_at(2, "cluster getmaster").stdout;
        ["node2", "node3"].contains(&master.trim())
    });
    cluster.devcluster(&["start", "master"]).exits(0);
}
