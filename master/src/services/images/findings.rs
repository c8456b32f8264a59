//! The findings of `gnt-cluster verify` about uploaded images.

use std::collections::BTreeSet;

use muster_core::{model::Cluster, names::NodeName, ops::Op, problems::Finding, verify::VerifyCode};
use muster_proto::v1;

use crate::{leader::cluster_handle::ClusterHandle, services::oses::node_oses};

/// Asks the nodes that were reached for their images, and compares these with the configuration.
pub(crate) async fn image_findings(handle: &ClusterHandle, reached: &BTreeSet<NodeName>) -> Vec<Finding> {
    let is_changing = || {
        let changes_images = |op: &Op| op.properties().changes_images;
        handle.view.jobs().iter().any(|view| changes_images(&view.job.submission.op) && view.job.alive())
    };
    let (was_changing, Some(before)) = (is_changing(), handle.view.cluster()) else { return Vec::new() };
    let nodes =
        node_oses(handle, before.nodes.values().filter(|node| reached.contains(&node.name)).collect()).await;
    // Files and configuration differ for as long as a job adds or removes an image.
    if was_changing || is_changing() || handle.view.cluster().is_none_or(|now| now.images != before.images) {
        return Vec::new();
    }
    compare(&before, &nodes)
}

fn compare(cluster: &Cluster, nodes: &[v1::NodeOses]) -> Vec<Finding> {
    let finding = |error, object_type: &str, object: &str, code: VerifyCode, text| Finding {
        error,
        ..Finding::warning(object_type, object.to_owned(), code, text)
    };
    let mut findings = Vec::new();
    let mut known = BTreeSet::new();
    for image in cluster.images.values() {
        let (name, uuid) = (&image.name, image.uuid.to_string());
        if !nodes.iter().any(|node| node.image_uuids.contains(&uuid)) {
            let text = format!(
                "no reachable node has image {name}: if it is lost, run gnt-os remove {name} and add it again"
            );
            findings.push(finding(true, "cluster", cluster.name.as_str(), VerifyCode::ClusterImage, text));
        }
        known.insert(uuid);
    }
    for node in nodes {
        let orphans = node.image_uuids.iter().filter(|uuid| !known.contains(*uuid));
        let orphans = Vec::from_iter(orphans.map(|uuid| format!("images/{uuid}")));
        if !orphans.is_empty() {
            let text = format!(
                "files of removed images, which can be deleted from its storage_dir: {}",
                orphans.join(", ")
            );
            findings.push(finding(false, "node", &node.node, VerifyCode::NodeOrphan, text));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;

    #[test]
    fn lost_images_and_orphaned_files_are_reported() {
        let cluster = examples::with_image(examples::cluster());
        let found = |uuid: &str| {
            let node = v1::NodeOses {
                node: "node2".to_owned(),
                image_uuids: vec![uuid.to_owned()],
                ..Default::default()
            };
            Vec::from_iter(
                compare(&cluster, &[node])
                    .into_iter()
                    .map(|found| (found.code.as_str().to_owned(), found.error)),
            )
        };
        assert_eq!(found(&examples::image().uuid.to_string()), []);
        assert_eq!(found("other"), [("ECLUSTERIMAGE".to_owned(), true), ("ENODEORPHAN".to_owned(), false)]);
    }
}
