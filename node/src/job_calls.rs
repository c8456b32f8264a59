//! The interface through which a master cancels a node's calls by job, whatever their kind.

use futures::future::BoxFuture;
use muster_core::calls::AliveJobs;
use serde::{Serialize, de::DeserializeOwned};

use crate::{CallError, CallId, CallRegistry};

/// The outcome of canceling runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ended {
    /// How many were told to.
    pub told: usize,
    /// How many of the job still go on: some did not end within the limit.
    pub left: usize,
}

/// Running calls that the master can cancel by job.
pub trait JobCalls: Send + Sync {
    /// Ends the runs of a job and waits for it, 10 s at most. Those that tell of the job's end go on, where they are not
    /// among `calls`.
    fn end_job<'a>(&'a self, job: u64, calls: &'a [CallId]) -> BoxFuture<'a, Ended>;

    /// Sees to it that calls that were not begun here never begin, however late they arrive.
    fn withdraw<'a>(&'a self, calls: &'a [CallId]) -> BoxFuture<'a, Result<(), CallError>>;

    /// Ends all runs that are not spared and waits for it; the number of runs.
    fn end_others(&self, alive: AliveJobs) -> BoxFuture<'_, usize>;

    /// Forgets every call that does not run.
    fn clear(&self) -> BoxFuture<'_, Result<(), CallError>>;
}

impl<E, A> JobCalls for CallRegistry<E, A>
where
    E: Clone + Send + Sync + 'static,
    A: Clone + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    fn end_job<'a>(&'a self, job: u64, calls: &'a [CallId]) -> BoxFuture<'a, Ended> {
        Box::pin(async move {
            let told = self.end_job_but_its_end(job, calls).await;
            Ended { told, left: self.runs_of(job, calls).await }
        })
    }

    fn withdraw<'a>(&'a self, calls: &'a [CallId]) -> BoxFuture<'a, Result<(), CallError>> {
        Box::pin(async move {
            for call in calls {
                self.withdraw_one(call).await?;
            }
            Ok(())
        })
    }

    fn end_others(&self, alive: AliveJobs) -> BoxFuture<'_, usize> {
        Box::pin(async move { self.end_others(&alive).await })
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), CallError>> {
        Box::pin(self.clear())
    }
}
