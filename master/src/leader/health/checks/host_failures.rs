//! Checks of the readiness for a host's failure, of unfinished recoveries, and of maintenance.

use muster_core::{
    model::{Cluster, NodeMode},
    recovery::check_candidates,
    verify::VerifyCode,
};

use super::findings::Findings;
use crate::leader::{guests::recovery::Readiness, roll, state::LeaderState};

pub(super) fn host_failure_findings(term: &LeaderState, cluster: &Cluster, findings: &mut Findings) {
    if term.recovery.is_suspended() {
        let text = "recovery is suspended because the store may lack commits; check that each guest runs where \
                    `gnt-instance list` says, then run `gnt-cluster watcher continue`";
        findings.warning("cluster", &cluster.name, VerifyCode::ClusterRecovery, text.to_owned());
    }
    if let Err(why) = check_candidates(cluster)
        && cluster.instances.values().any(|it| cluster.wants_recovery(it))
    {
        findings.error(
            "cluster",
            &cluster.name,
            VerifyCode::ClusterRecovery,
            format!("instances have on_failure=recover, but {why}"),
        );
    }
    if let Some(roll) = roll::info(&term.handle.view).filter(|roll| roll.job.is_none()) {
        let text = format!("a roll has stopped at {}: see `gnt-cluster roll --status`", roll.current);
        findings.warning("cluster", &cluster.name, VerifyCode::ClusterRoll, text);
    }
    for node in cluster.nodes.values().filter(|node| node.mode() == Some(NodeMode::Maintenance)) {
        findings.warning("node", &node.name, VerifyCode::NodeMaintenance, "is in maintenance".to_owned());
        findings.last().is_planned = true;
    }
    for (node, state) in &term.recovery.waits().nodes {
        findings.warning("node", node, VerifyCode::NodeRecovery, state.clone());
        findings.last().is_planned =
            cluster.nodes.get(node).is_some_and(|it| it.mode() == Some(NodeMode::Probation));
    }
    let readiness = Readiness::new(&term.recovery, &term.watcher, &term.handle, cluster);
    for instance in cluster.instances.values() {
        let Some(info) = readiness.info(instance) else { continue };
        if let Some(what) = info.waiting_for {
            findings.error(
                "instance",
                &instance.name,
                VerifyCode::InstanceRecovery,
                format!("its recovery is pending: {what}"),
            );
        } else if let Some(why) = info.obstacle {
            findings.warning(
                "instance",
                &instance.name,
                VerifyCode::InstanceRecovery,
                format!("could not be recovered now: {why}"),
            );
        }
    }
}
