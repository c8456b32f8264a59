//! Queries for problems and notification targets.

use muster_client::ask;
use muster_proto::v1::{ClusterStatus, GetStatusRequest, ListTargetsRequest, TargetInfo};

use super::Source;
use crate::answer::Refusal;

impl Source {
    pub(crate) async fn status(&self) -> Result<ClusterStatus, Refusal> {
        let asked = ask(&self.master, async |master| master.health().get_status(GetStatusRequest {}).await);
        Ok(Box::pin(asked).await?)
    }

    pub(crate) async fn targets(&self) -> Result<Vec<TargetInfo>, Refusal> {
        let asked = ask(&self.master, async |master| {
            master.notifications().list_targets(ListTargetsRequest {}).await
        });
        Ok(asked.await?.targets)
    }
}
