//! Reports the differences between the list of backups and the nodes' files, and backups without a known owner.

use std::collections::BTreeSet;

use futures::future::join_all;
use muster_core::{model::Cluster, names::NodeName, verify::VerifyCode};

use crate::{
    leader::{
        backups::{Inventory, inventory, records},
        cluster_handle::ClusterHandle,
        health::checks::{
            Busy, Findings,
            exports::{NAMED_MAX, described, missing_exports},
            listed,
        },
    },
    nodes::CallError,
};

/// The inventories of the nodes that have exports, or should have.
pub(super) struct ExportReports(Vec<(NodeName, Result<Inventory, CallError>)>);

fn directories(handle: &ClusterHandle, node: &NodeName) -> Vec<String> {
    handle.nodes.state(node).map(|(state, _)| state.exports.clone()).unwrap_or_default()
}

impl ExportReports {
    pub(super) async fn collect(
        handle: &ClusterHandle,
        cluster: &Cluster,
        reached: &BTreeSet<NodeName>,
    ) -> Self {
        let used = BTreeSet::from_iter(cluster.exports.values().map(|it| &it.node));
        let nodes = Vec::from_iter(
            reached.iter().filter(|it| used.contains(it) || !directories(handle, it).is_empty()).cloned(),
        );
        let ask = |node: NodeName| async move {
            let (found, _) = tokio::join!(
                inventory(handle, cluster, &node),
                records::refresh_node(handle, cluster, &node)
            );
            (node, found)
        };
        ExportReports(join_all(nodes.into_iter().map(ask)).await)
    }

    pub(super) fn findings(
        &self,
        handle: &ClusterHandle,
        cluster: &Cluster,
        busy: &Busy,
        findings: &mut Findings,
    ) {
        for (node, report) in &self.0 {
            let Inventory { missing, unlisted, unreadable } = match report {
                Ok(inventory) => inventory,
                Err(error) => {
                    findings.error(
                        "node",
                        node,
                        VerifyCode::NodeExport,
                        format!("cannot list its exports: {error}"),
                    );
                    continue;
                }
            };
            missing_exports(node, missing.iter(), findings);
            let settled = unlisted.iter().filter(|it| !busy.has_file(&it.uuid.to_string()));
            if let Some(text) = described("exports that the configuration does not list", settled) {
                findings.error(
                    "node",
                    node,
                    VerifyCode::NodeExport,
                    format!("{text}; run gnt-cluster reconcile"),
                );
            }
            if let Some(text) = listed("unusable exports", unreadable.iter().take(NAMED_MAX)) {
                findings.error("node", node, VerifyCode::NodeExport, text);
            }
            let own = || cluster.exports.values().filter(|it| it.node == *node);
            let known = BTreeSet::from_iter(own().chain(unlisted).map(|it| it.directory().to_string()));
            let orphans =
                directories(handle, node).into_iter().filter(|it| !known.contains(it) && !busy.has_file(it));
            if let Some(text) = listed("unknown exports", orphans) {
                findings.error("node", node, VerifyCode::NodeOrphan, text);
            }
            let ownerless = own().filter(|it| it.owner.is_none() && !it.is_missing);
            if let Some(text) = described("backups of an unknown owner are never pruned", ownerless) {
                let remedy = "their manifests cannot be read: run gnt-backup verify";
                findings.warning("node", node, VerifyCode::BackupOwner, format!("{text}; {remedy}"));
            }
        }
    }
}
