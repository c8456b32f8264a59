//! The calls of automatic recovery: heartbeats, questions to witnesses, and degrade permits.

use muster_core::recovery::Permit;
use muster_proto::v1;
use tokio::time::timeout;

use super::{CallError, NodeClient};

impl NodeClient {
    /// Whether the node's daemon answers at all. A late answer does not cost the connection.
    pub async fn heartbeat(&self) -> bool {
        let limit = self.inner.shared.limits().probe;
        let ping = async {
            let link = self.link().await?;
            // The outer limit ends a silence first, so an error means a broken connection.
            link.ping(&self.inner.shared, limit * 2)
                .await
                .inspect_err(|error| self.lost(&link, &error.to_string()))
        };
        !matches!(timeout(limit, ping).await, Ok(Err(CallError::NotReached(_))) | Err(_))
    }

    /// Returns the sign of life that this node finds of another host.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn probe_host(&self, request: &v1::ProbeHostRequest) -> Result<Option<String>, CallError> {
        let answer = self.unary(|link, context| async move {
            link.node().probe_host(v1::ProbeHostRequest { context: Some(context), ..request.clone() }).await
        });
        Ok(answer.await?.sign_of_life)
    }

    /// Sends degrade permits, which must have been committed.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn grant_permits(&self, permits: &[Permit]) -> Result<(), CallError> {
        let answer = self.unary(|link, context| async move {
            let permits = permits.iter().map(|permit| (permit.replica, permit.guard).into()).collect();
            link.node().grant_permits(v1::GrantPermitsRequest { context: Some(context), permits }).await
        });
        answer.await.map(drop)
    }
}
