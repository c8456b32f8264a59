//! The time that admission waits for one answer of a node.
//!
//! A late answer counts as none. The check then decides by the node's last report, and all other checks still run.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use muster_core::names::NodeName;
use muster_proto::v1;
use tokio::time::timeout;

use crate::leader::cluster_handle::ClusterHandle;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Patience(Duration);

impl Patience {
    pub(crate) const NORMAL: Self = Patience(Duration::from_secs(60));
    /// For a restart or recovery. Nodes that are known to be dead are not asked at all.
    pub(crate) const URGENT: Self = Patience(Duration::from_secs(1));

    /// Returns the answer to one question, unless it is late.
    pub(crate) async fn wait<T>(self, node: &NodeName, question: impl Future<Output = T>) -> Option<T> {
        let answer = timeout(self.0, question).await.ok();
        if answer.is_none() {
            tracing::warn!(%node, limit = ?self.0, "the node has not answered in time: admission goes on without it");
        }
        answer
    }

    /// Asks a node for its state, since its last report may be older than a repair.
    pub(crate) async fn fresh_state(
        self,
        handle: &ClusterHandle,
        node: &NodeName,
    ) -> Option<Arc<v1::NodeState>> {
        self.wait(node, handle.nodes.refresh_live(std::slice::from_ref(node))).await?.remove(node)?.ok()
    }

    /// Asks several nodes at once.
    pub(crate) async fn fresh_states(
        self,
        handle: &ClusterHandle,
        nodes: &[NodeName],
    ) -> BTreeMap<NodeName, Option<Arc<v1::NodeState>>> {
        let states = join_all(nodes.iter().map(|node| self.fresh_state(handle, node))).await;
        nodes.iter().cloned().zip(states).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn a_silent_node_does_not_cost_the_next_question_its_answer() {
        let node = NodeName::parse("node1").unwrap();
        let patience = Patience(Duration::from_millis(20));
        assert_eq!(patience.wait(&node, pending::<u8>()).await, None);
        let later = async {
            tokio::task::yield_now().await;
            ready(7).await
        };
        assert_eq!(patience.wait(&node, later).await, Some(7));
    }
}
