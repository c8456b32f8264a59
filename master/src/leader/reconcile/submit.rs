//! Submission of a reconciler's jobs, with a pause after the queue has refused one.

use std::time::{Duration, Instant};

use muster_core::{engine::Priority, ops::Op};

use super::timer::Timer;
use crate::{
    driver::{Command, Request},
    leader::cluster_handle::ClusterHandle,
};

const USER: &str = "muster-masterd";
/// The pause after a refusal: a queue stays drained or full for a while.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);

/// The submitter of one reconciler.
#[derive(Debug, Default)]
pub(crate) struct Submitter {
    /// The last submission's refusal, and the pause after it.
    refused: Option<(String, Timer)>,
}

impl Submitter {
    /// Returns why no job should be submitted now.
    pub(crate) fn refusal(&self, now: Instant) -> Option<&str> {
        self.refused.as_ref().filter(|(_, pause)| !pause.is_over(now)).map(|(why, _)| why.as_str())
    }

    /// Submits a job and returns its number, or `None` if the queue refused it. Once this returns, the job is in the view.
    pub(crate) async fn submit(&mut self, handle: &ClusterHandle, op: Op, reason: String) -> Option<u64> {
        self.submit_request(handle, Request { reason, ..Request::new(op, USER) }).await
    }

    /// Submits a job that goes before those of users, and consults `instance-place.d` if it places an instance.
    pub(crate) async fn submit_urgent(
        &mut self,
        handle: &ClusterHandle,
        op: Op,
        reason: String,
    ) -> Option<u64> {
        let request =
            Request { reason, priority: Priority::FIRST, has_place_hooks: true, ..Request::new(op, USER) };
        self.submit_request(handle, request).await
    }

    async fn submit_request(&mut self, handle: &ClusterHandle, request: Request) -> Option<u64> {
        let (op_id, object, reason) = (request.op.row().op_id, request.op.target(), request.reason.clone());
        let submitted = handle.ask(|reply| Command::Submit(Box::new(request), reply)).await;
        let submitted = submitted.map_err(|status| status.message().to_owned());
        match submitted.and_then(|result| result.map_err(|refusal| refusal.to_string())) {
            Ok(job) => {
                tracing::info!(job, op_id, object, reason, "submitted a repair job");
                self.refused = None;
                Some(job)
            }
            Err(why) => {
                if self.refused.is_none() {
                    tracing::warn!(op_id, object, reason, why, "could not submit a repair job");
                }
                self.refused = Some((why, Timer::start(REFUSED_PAUSE, Instant::now())));
                None
            }
        }
    }
}
