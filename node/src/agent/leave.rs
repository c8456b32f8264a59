//! Leaves the cluster: cancels all runs, and removes the membership, credentials and facts.

use std::sync::Arc;

use muster_core::calls::AliveJobs;
use muster_host::{lock, remove_file_durably};

use super::{Agent, AgentError, CALLS_CLUSTER, blocking, forget_cluster};
use crate::Enrolment;

impl Agent {
    /// Forgets the cluster.
    pub(crate) async fn leave(self: &Arc<Self>) -> Result<(), AgentError> {
        self.end_others(AliveJobs::default()).await;
        self.leases.end(|_| true).await;
        let agent = Arc::clone(self);
        blocking(move || {
            // First of all: whatever happens after this, the node is no member when it starts again.
            agent.members.leave()?;
            Enrolment::remove(&agent.enrolment_path())?;
            agent.credentials.clear()?;
            agent.facts.clear()?;
            forget_cluster(&agent.parts)?;
            remove_file_durably(&agent.config().node_dir().join(CALLS_CLUSTER))?;
            Ok::<_, AgentError>(())
        })
        .await?;
        // The next cluster's first call empties the journals, also should it have this one's uuid.
        *self.calls_cluster.lock().await = None;
        *lock(&self.name_told) = None;
        tracing::info!("this host left its cluster");
        Ok(())
    }
}
