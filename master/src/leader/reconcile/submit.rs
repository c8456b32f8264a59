//! Submission of a reconciler's jobs, with a pause after the queue has refused one.

use std::time::{Duration, Instant};

use muster_core::ops::Op;

use super::timer::Timer;
use crate::{
    driver::{Command, Request},
    leader::cluster_handle::ClusterHandle,
};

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
        let (op_id, object) = (op.row().op_id, op.target());
        let request = Request { reason: reason.clone(), ..Request::new(op, "muster-masterd") };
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
