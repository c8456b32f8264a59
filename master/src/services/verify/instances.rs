//! Checks that each instance is in its configured state and within its policy, and that every guest belongs to an instance.

use std::collections::BTreeSet;

use muster_core::model::Cluster;
use muster_proto::v1;

use super::{
    busy::Busy,
    findings::{Findings, listed},
    mirrors::{copy_findings, place_findings},
};
use crate::{leader::cluster_handle::ClusterHandle, services::query::RunningGuests};

pub(super) fn instance_findings(
    handle: &ClusterHandle,
    cluster: &Cluster,
    running: &RunningGuests,
    busy: &Busy,
    findings: &mut Findings,
) {
    for instance in cluster.instances.values() {
        copy_findings(cluster, instance, running, findings);
        if let Some(text) = listed("violates the instance policy", cluster.policy_violations(instance)) {
            findings.warning("instance", &instance.name, "EINSTANCEPOLICY", text);
        }
        if busy.has_instance(instance) {
            continue;
        }
        let status = running.status(cluster, instance);
        match status {
            "running" | "ADMIN_down" | "ADMIN_offline" => {}
            "ERROR_nodeoffline" if !instance.up => {}
            // Somebody in the guest did that on purpose, or it goes on by itself.
            "USER_down" | "paused" => {
                let text = format!("status {status} on {}, but should be up", instance.primary);
                findings.warning("instance", &instance.name, "EINSTANCESTATE", text);
            }
            _ => {
                let wanted = if instance.up { "up" } else { "down" };
                let text = format!("status {status} on {}, but should be {wanted}", instance.primary);
                findings.error("instance", &instance.name, "EINSTANCESTATE", text);
            }
        }
        place_findings(instance, running, findings);
    }
    let known: BTreeSet<String> =
        cluster.instances.values().map(|instance| instance.uuid.to_string()).collect();
    for node in cluster.nodes.keys() {
        let Some((state, _)) = handle.nodes.state(node) else { continue };
        let unknown = |guest: &&v1::GuestState| {
            !known.contains(&guest.instance_uuid) && !busy.has_file(&guest.instance_uuid)
        };
        let orphans = state.guests.iter().filter(unknown).map(|guest| &guest.instance_uuid);
        if let Some(text) = listed("guests that belong to no instance", orphans) {
            findings.error("node", node, "ENODEORPHAN", text);
        }
    }
}
