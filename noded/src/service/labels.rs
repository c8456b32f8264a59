//! The master's query for this node's records of volumes and replicas.

use std::sync::Arc;

use muster_core::storage::VolumeUse;
use muster_host::error_chain;
use muster_proto::v1;
use tokio::task::spawn_blocking;
use tonic::Status;

use crate::node::Node;

pub(super) async fn list(node: Arc<Node>) -> Result<v1::ListLabelsResponse, Status> {
    let listed = spawn_blocking(move || {
        let mut labels = node.labels.all();
        // Release 0.2.0 wrote no labels, but a lineage proves that only a mirror has written to a volume.
        for volume in node.serving.with_lineage().map_err(|error| Status::internal(error_chain(&error)))? {
            let label = labels.entry(volume).or_default();
            if label.last_use == VolumeUse::Unknown {
                label.last_use = VolumeUse::Replica { generation: 0 };
            }
        }
        let replicas = node.hypervisors.recorded_replicas().into_iter().map(Into::into).collect();
        Ok(v1::ListLabelsResponse { labels: labels.into_iter().map(Into::into).collect(), replicas })
    });
    listed.await.map_err(|error| Status::internal(format!("cannot list the volume labels: {error}")))?
}
