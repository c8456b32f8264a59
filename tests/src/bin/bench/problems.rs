//! The cost of the master's continuous checks, and the time from a node's death to its notification.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    time::{Duration, Instant},
};

use muster_devcluster::{Daemon, Layout};
use tokio::time::sleep;

use crate::{Failure, figures::Figures, large, machine};

/// Covers several passes of the checks.
const IDLE: Duration = Duration::from_secs(120);
const TIMEOUT: Duration = Duration::from_secs(120);

/// Needs three nodes, with the master on the first.
pub(crate) async fn measure(layout: &Layout, figures: &mut Figures) -> Result<(), Failure> {
    large::idle(&[layout], IDLE, figures).await?;
    let directory = layout.dir().join("node1/hooks/problem-open-post.d");
    let (script, told) = (directory.join("muster-bench"), layout.dir().join("muster-bench-problem"));
    fs::create_dir_all(&directory)?;
    for (node, stop, resume) in [(2, "kill", "start"), (3, "pause", "resume")] {
        let is_other = format!("[ $GANETI_PROBLEM_CODE:$GANETI_PROBLEM_OBJECT != ENODEREACH:node{node} ]");
        fs::write(&script, format!("#!/bin/sh\n{is_other} || touch '{}'\n", told.display()))?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        let began = Instant::now();
        machine::devcluster(layout, stop, Daemon::Node(node), "")?;
        while !told.exists() && began.elapsed() < TIMEOUT {
            sleep(Duration::from_millis(100)).await;
        }
        let took = began.elapsed();
        machine::devcluster(layout, resume, Daemon::Node(node), "")?;
        fs::remove_file(&script)?;
        fs::remove_file(&told)
            .map_err(|_| format!("no problem opened for node{node}; is an earlier one still open?"))?;
        figures.number(&format!("notification after a node's {stop}"), took.as_secs_f64(), "s")?;
    }
    Ok(())
}
