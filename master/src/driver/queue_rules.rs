//! A snapshot of the queue's settings and filters, which predicts whether a job would run without submitting it.

use std::sync::Arc;

use muster_core::{
    calls::Call,
    engine::{FilterAction, FilterRule, Job, JobFilter, Submission, deciding_filter},
    model::Cluster,
    ops::SubmitContext,
};
use uuid::Uuid;

use super::{QueueState, Request, SubmitRefusal};

/// The rules for new jobs, as of the driver's last flush.
#[derive(Debug, Clone, Default)]
pub struct QueueRules {
    pub(super) queue: QueueState,
    pub(super) filters: Arc<[JobFilter]>,
    /// The failed undos that no job has repaired yet. Plans take them into account.
    pub(crate) undone: Arc<[Call]>,
    pub(crate) next_job: u64,
    pub(super) now_ms: u64,
    pub(super) cluster: Option<Arc<Cluster>>,
}

impl QueueRules {
    /// Returns why a request would be refused or held until an operator acts, with the remedy.
    pub(crate) fn obstacle(&self, request: Request) -> Option<String> {
        if self.queue.drained {
            return Some(SubmitRefusal::Drained.to_string());
        }
        if let Some(why) = self.cluster.as_ref().and_then(|cluster| request.op.awaits_confirmation(cluster)) {
            return Some(why.to_owned());
        }
        let Request { op, user, reason, dry_run, request_id, depends, priority, parent, .. } = request;
        let context = SubmitContext { now_ms: self.now_ms, ..SubmitContext::default() };
        let (id, uuid) = (self.next_job, Uuid::nil());
        let job = Submission {
            id,
            uuid,
            op,
            user,
            reason,
            dry_run,
            request_id,
            context,
            depends,
            priority,
            parent,
        };
        let FilterRule { uuid, action, .. } = deciding_filter(&self.filters, &job)?;
        let verb = match action {
            FilterAction::Reject => "rejects",
            FilterAction::Pause => "pauses",
            FilterAction::Accept | FilterAction::Continue | FilterAction::RateLimit(_) => return None,
        };
        Some(format!("job filter {uuid} {verb} the {}: see `gnt-filter info {uuid}`", job.op.title()))
    }

    /// Describes the pause of the queue, if there is one. A paused queue still accepts jobs.
    pub(crate) fn pause(&self) -> Option<String> {
        self.queue.paused.then(|| "the queue is paused until `gnt-cluster queue resume`".to_owned())
    }

    /// Whether a hook has deferred a job or a filter pauses it. Such a job must not count towards a concurrency limit.
    pub(crate) fn is_held(&self, job: &Job) -> bool {
        let action = || deciding_filter(&self.filters, &job.submission).map(|it| it.action);
        job.is_deferred() || (job.stage().is_none() && action() == Some(FilterAction::Pause))
    }
}
