//! Cancels the runs of jobs, and clears the call journals when the node's cluster changes.

use muster_core::calls::AliveJobs;
use muster_host::{MODE_PRIVATE, lock, write_atomic};
use tonic::Status;
use uuid::Uuid;

use super::{Agent, AgentError, CALLS_CLUSTER, blocking};
use crate::{CallId, call_status};

impl Agent {
    pub(super) async fn end_others(&self, alive: AliveJobs) -> usize {
        let ends = self.calls.iter().map(|calls| calls.end_others(alive.clone()));
        futures::future::join_all(ends).await.into_iter().sum()
    }

    /// Ends all runs of a job; the number of runs.
    ///
    /// # Errors
    /// DEADLINE_EXCEEDED while something of the job still goes on here.
    pub(crate) async fn end_job(&self, job: u64, calls: &[CallId]) -> Result<usize, Status> {
        // First, so that none of them begins between the end of the others and this. A full disk must not keep alive what
        // runs.
        let mut withdrawn = Ok(());
        for of_part in &self.calls {
            withdrawn = withdrawn.and(of_part.withdraw(calls).await);
        }
        let ends = self.calls.iter().map(|of_part| of_part.end_job(job, calls));
        let ends = futures::future::join_all(ends).await;
        let leases = self.leases.end(|lease| lease.job == job).await;
        withdrawn.map_err(|error| call_status(&error))?;
        match ends.iter().map(|end| end.left).sum::<usize>() {
            0 => Ok(leases + ends.iter().map(|end| end.told).sum::<usize>()),
            left => Err(Status::deadline_exceeded(format!(
                "{left} runs of job {job} are still active after being canceled"
            ))),
        }
    }

    /// A cluster that is being made counts its jobs from 1, as the one did whose making was denied before.
    pub(super) async fn forget_previous_cluster(&self, cluster: Uuid) -> Result<(), AgentError> {
        let mut calls_cluster = self.calls_cluster.lock().await;
        if *calls_cluster == Some(cluster) {
            return Ok(());
        }
        *lock(&self.name_told) = None;
        self.end_others(AliveJobs::default()).await;
        self.forget_calls(&mut calls_cluster, cluster).await
    }

    /// Empties the journals; from now on they hold the calls of `cluster`.
    pub(super) async fn forget_calls(
        &self,
        calls_cluster: &mut Option<Uuid>,
        cluster: Uuid,
    ) -> Result<(), AgentError> {
        for calls in &self.calls {
            calls.clear().await?;
        }
        let path = self.config().node_dir().join(CALLS_CLUSTER);
        blocking(move || write_atomic(&path, cluster.to_string().as_bytes(), MODE_PRIVATE)).await?;
        *calls_cluster = Some(cluster);
        Ok(())
    }
}
