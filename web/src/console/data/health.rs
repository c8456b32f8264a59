//! Queries for problems and notification targets.

use muster_client::ask;
use muster_host::wall_clock_ms;
use muster_proto::v1::{ClusterStatus, GetStatusRequest, ListTargetsRequest, Problem, TargetInfo};
use tonic::Code;

use super::Source;
use crate::answer::Refusal;

/// How often a master without `GetStatus` verifies the cluster while a page shows its problems.
const OLD_MASTER_PERIOD_MS: u64 = 30_000;

impl Source {
    pub(crate) async fn status(&self) -> Result<ClusterStatus, Refusal> {
        let asked = ask(&self.master, async |master| master.health().get_status(GetStatusRequest {}).await);
        match Box::pin(asked).await {
            Err(status) if status.code() == Code::Unimplemented => {
                Box::pin(self.status_of_old_master()).await
            }
            status => Ok(status?),
        }
    }

    /// Derives a status during an upgrade. It has no capacity, and no health until the first verification ends.
    async fn status_of_old_master(&self) -> Result<ClusterStatus, Refusal> {
        let mut status = ClusterStatus::default();
        for instance in self.instances().await? {
            *status.instances.entry(instance.status).or_default() += 1;
        }
        let period_start_ms = wall_clock_ms() / OLD_MASTER_PERIOD_MS * OLD_MASTER_PERIOD_MS;
        if let Some(Ok(check)) = self.latest_check(period_start_ms).await {
            let findings = check.found.findings.iter();
            let worst = findings.clone().map(|it| it.error).max();
            worst
                .map_or("ok", |is_error| if is_error { "error" } else { "warning" })
                .clone_into(&mut status.health);
            status.problems =
                findings.map(|it| Problem { finding: Some(it.clone()), ..Problem::default() }).collect();
            status.advice.clone_from(&check.found.advice);
        }
        Ok(status)
    }

    pub(crate) async fn targets(&self) -> Result<Vec<TargetInfo>, Refusal> {
        let asked = ask(&self.master, async |master| {
            master.notifications().list_targets(ListTargetsRequest {}).await
        });
        Ok(asked.await?.targets)
    }
}
