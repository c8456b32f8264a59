//! `gnt-os`: queries the nodes in parallel for their OS definitions.

use muster_core::model::Node;
use muster_proto::v1;

use crate::{leader::cluster_handle::ClusterHandle, nodes::NodeClient};

/// What nodes say of their OS definitions. Each is waited for within one limit, and one that is silent is named.
pub(super) async fn node_oses(handle: &ClusterHandle, nodes: Vec<&Node>) -> Vec<v1::NodeOses> {
    // A node that only runs hooks has no instances and needs no definitions.
    let asked = nodes.into_iter().filter(|node| !node.hooks_only).map(|node| async move {
        let listed = handle.nodes.ask(node, async |client: NodeClient| client.list_oses().await).await;
        let (v1::ListOsesResponse { oses, image_uuids }, not_reached) = match listed {
            Ok(listed) => (listed, None),
            Err(why) => (Default::default(), Some(why)),
        };
        v1::NodeOses { node: node.name.to_string(), oses, not_reached, image_uuids }
    });
    futures::future::join_all(asked).await
}
