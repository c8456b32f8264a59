//! Submission of a reconciler's jobs, with a pause after a refusal that applies to all jobs.

use std::time::{Duration, Instant};

use muster_core::{
    engine::{MASTER_USER, Priority},
    ops::Op,
};

use super::timer::Timer;
use crate::{
    driver::{Command, Request, SubmitRefusal},
    leader::cluster_handle::ClusterHandle,
};

/// The pause after a refusal: a queue stays full for a while.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);

/// Returns the request for a job that queues like those of users.
pub(crate) fn routine(op: impl Into<Op>, reason: String) -> Request {
    Request { reason, ..Request::new(op.into(), MASTER_USER) }
}

/// Returns the request for a job that goes before all waiting ones.
pub(crate) fn urgent(op: impl Into<Op>, reason: String) -> Request {
    Request { priority: Priority::FIRST, ..routine(op, reason) }
}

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
    pub(crate) async fn submit(&mut self, handle: &ClusterHandle, request: Request) -> Option<u64> {
        let (op_id, object, reason) = (request.op.row().op_id, request.op.target(), request.reason.clone());
        let submitted = handle.ask(|reply| Command::Submit(Box::new(request), reply)).await;
        if let Ok(Err(SubmitRefusal::Filtered(_) | SubmitRefusal::Drained)) = submitted {
            // The rules have just changed. The next pass sees that, and skips only the jobs that they affect.
            return None;
        }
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
