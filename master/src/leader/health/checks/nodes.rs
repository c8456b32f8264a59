//! Checks of one node: reachability, epoch, serial, clock, hypervisor and the master address.

use muster_core::{
    model::{Cluster, Instance, Node},
    names::NodeName,
    ops::lost_host_steps,
    text::duration,
    verify::VerifyCode,
};
use muster_host::wall_clock_ms;
use muster_proto::{convert::host::node_facts, v1};

use super::{
    busy::Busy, certificates::certificate_findings, files::file_findings, findings::Findings,
    mirrors::served_findings, pools::file_space, space::space_findings, tasks::task_findings,
    versions::version_findings,
};
use crate::leader::state::LeaderState;

/// Clocks that differ by more are a finding, in milliseconds.
const SKEW_MS_MAX: u64 = 5_000;

pub(super) fn node_findings(
    term: &LeaderState,
    cluster: &Cluster,
    node: &Node,
    instances: &[&Instance],
    busy: &Busy,
    findings: &mut Findings,
) {
    let name = &node.name;
    if let Some(problem) = term.firewalls.problem(&term.handle, name) {
        findings.error("node", name, VerifyCode::NodeFirewall, problem);
    }
    if let (Some(_), Some(why)) = (term.handle.nodes.newer_epoch(name), term.handle.nodes.not_reached(name)) {
        return findings.error("node", name, VerifyCode::NodeEpoch, why);
    }
    if let Some(why) = term.handle.nodes.not_reached(name) {
        if term.handle.nodes.is_incompatible(name) {
            return findings.error("node", name, VerifyCode::NodeVersion, why);
        }
        let steps = lost_host_steps(cluster, name).map(|steps| format!("; {steps}")).unwrap_or_default();
        return findings.error(
            "node",
            name,
            VerifyCode::NodeUnreachable,
            format!("is unreachable: {why}{steps}"),
        );
    }
    let Some((state, _)) = term.handle.nodes.state(name) else {
        return findings.error(
            "node",
            name,
            VerifyCode::NodeUnreachable,
            "has not reported its state".to_owned(),
        );
    };
    version_findings(name.as_str(), &state, node.master_candidate, findings);
    if let Some(info) = term.handle.nodes.info(name) {
        clock_findings(name, info.skew_ms, findings);
        if let Some(seen) = info.newer_serial() {
            let text = format!(
                "has seen the configuration with serial {seen}, but the master's store had {} when it connected: \
                 commits may have been lost; run gnt-cluster reconcile, and then restart muster-masterd to clear this",
                info.serial
            );
            findings.error("node", name, VerifyCode::NodeSerial, text);
        }
    }
    if state.epoch_seen > term.epoch() {
        let text = format!("has seen epoch {}, but this master has epoch {}", state.epoch_seen, term.epoch());
        findings.error("node", name, VerifyCode::NodeEpoch, text);
    }
    if state.stopping {
        let text = "is shutting down and starts no guests; if its host is to stay up, run \
                    `systemctl start muster-guests` there";
        findings.warning("node", name, VerifyCode::NodeStopping, text.to_owned());
    }
    task_findings(name, "node", &state.tasks, findings);
    host_findings(cluster, node, &state, findings);
    address_findings(cluster, node, &state, findings);
    certificate_findings(node, &state, wall_clock_ms(), findings);
    space_findings(cluster, node, &state, findings);
    file_findings(node, instances, &state, busy, findings);
    file_space(name, instances, &state, findings);
    served_findings(cluster, node, instances, &state, busy, findings);
    for text in crate::nodes::load::starvation(&state) {
        findings.warning("node", name, VerifyCode::NodeLoad, text);
    }
    if let Some(error) = &state.spoof_filter_error {
        findings.error("node", name, VerifyCode::NodeFilter, error.clone());
    }
    for problem in &state.problems {
        findings.error("node", name, VerifyCode::NodeStorage, problem.clone());
    }
    for warning in &state.warnings {
        findings.warning("node", name, VerifyCode::NodeStorage, warning.clone());
    }
}

fn clock_findings(node: &NodeName, skew_ms: i64, findings: &mut Findings) {
    if skew_ms.unsigned_abs() > SKEW_MS_MAX {
        let direction = if skew_ms > 0 { "ahead of" } else { "behind" };
        let text = format!("its clock is {} {direction} the master's", duration(skew_ms.unsigned_abs()));
        findings.error("node", node, VerifyCode::NodeTime, text);
    }
}

/// What the host lacks to run instances: an error as soon as it has some.
fn host_findings(cluster: &Cluster, node: &Node, state: &v1::NodeState, findings: &mut Findings) {
    let host = state.host.clone().map(node_facts);
    let Some(lacking) = host.and_then(|host| host.lacks(&cluster.hypervisor_needs())) else { return };
    let text = format!("cannot run instances: it lacks {lacking}");
    let has_instances = cluster
        .instances
        .values()
        .any(|instance| instance.primary == node.name || instance.secondaries().contains(&node.name));
    match has_instances {
        true => findings.error("node", &node.name, VerifyCode::NodeHypervisor, text),
        false => findings.warning("node", &node.name, VerifyCode::NodeHypervisor, text),
    }
}

/// Nobody else may have the master address, such as a host on which an administrator or another program has set it.
fn address_findings(cluster: &Cluster, node: &Node, state: &v1::NodeState, findings: &mut Findings) {
    let Some(address) = cluster.master_address.as_ref().filter(|_| node.name != cluster.master) else {
        return;
    };
    let ip = address.ip.ip().to_string();
    if state.host.as_ref().is_some_and(|host| host.addresses.contains(&ip)) {
        let text = format!(
            "has the master address {ip}, which only the master's host may have: remove the address from this node"
        );
        findings.error("node", &node.name, VerifyCode::NodeNetwork, text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_off_is_said_in_words() {
        let node = NodeName::parse("node2").unwrap();
        let found = |skew_ms| {
            let mut findings = Findings::default();
            clock_findings(&node, skew_ms, &mut findings);
            findings.lines()
        };
        assert_eq!(found(-599_999), ["node2 ENODETIME: its clock is 9 min 59 s behind the master's"]);
        assert_eq!(found(7_200_000), ["node2 ENODETIME: its clock is 2 h ahead of the master's"]);
        assert_eq!(found(-5_000), [""; 0]);
        assert_eq!(found(i64::MIN).len(), 1);
    }
}
