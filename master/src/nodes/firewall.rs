//! The calls to a node's firewall. Each fails if the node is not reached or refuses.

use muster_proto::v1;
use uuid::Uuid;

use super::{CallError, NodeClient};

impl NodeClient {
    pub(crate) async fn set_policy(
        &self,
        policy: &v1::FirewallPolicy,
    ) -> Result<v1::FirewallState, CallError> {
        self.unary(|link, context| async move {
            link.firewall()
                .set_policy(v1::SetPolicyRequest { context: Some(context), policy: Some(policy.clone()) })
                .await
        })
        .await
    }

    pub(crate) async fn read_counters(&self) -> Result<v1::ReadCountersResponse, CallError> {
        self.unary(|link, context| async move {
            link.firewall().read_counters(v1::ReadCountersRequest { context: Some(context) }).await
        })
        .await
    }

    pub(crate) async fn list_connections(
        &self,
        nics: &[Uuid],
    ) -> Result<Vec<v1::TrackedConnection>, CallError> {
        let answer = self.unary(|link, context| async move {
            let nic_uuids = nics.iter().map(Uuid::to_string).collect();
            link.firewall()
                .list_connections(v1::ListConnectionsRequest { context: Some(context), nic_uuids })
                .await
        });
        Ok(answer.await?.connections)
    }

    pub(crate) async fn add_connections(
        &self,
        connections: &[v1::TrackedConnection],
    ) -> Result<(), CallError> {
        let answer = self.unary(|link, context| async move {
            let request =
                v1::AddConnectionsRequest { context: Some(context), connections: connections.to_vec() };
            link.firewall().add_connections(request).await
        });
        answer.await.map(drop)
    }
}
