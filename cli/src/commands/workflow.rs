//! Starts a workflow, and finds the jobs that its command reports.

use std::time::Duration;

use muster_client::{Master, ask};
use muster_core::ops::Op;
use muster_proto::v1::{GetJobRequest, Job, JobStatus};
use tokio::time::{sleep, timeout};

use super::operation;
use crate::{
    args::OperationFlags,
    exit::Failure,
    follow::away,
    output::{note, progress::Detail},
};

/// How long `--submit` waits for the parent's global pre hooks, after which its children exist.
const CHILDREN_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_PAUSE_FIRST: Duration = Duration::from_millis(20);
const POLL_PAUSE_MAX: Duration = Duration::from_secs(2);

/// A submitted workflow.
pub(super) struct Workflow {
    pub(super) parent: u64,
    /// The children. A parent that has none, because it waits or has failed, stands for them.
    pub(super) ids: Vec<u64>,
}

impl Workflow {
    /// Submits the parent, and waits for its children to exist.
    pub(super) async fn start(master: &Master, op: Op, flags: &OperationFlags) -> Result<Self, Failure> {
        let title = op.title();
        let request = operation::request(op.into(), flags)?;
        let parent = muster_client::submit(master, request, |limit| note(&away(limit))).await?;
        if !flags.dry_run {
            note(&format!("job {parent} runs the {title}; gnt-job cancel {parent} stops it"));
        }
        let mut ids = children(master, parent, flags).await?;
        if ids.is_empty() {
            ids.push(parent);
        }
        ids.iter().for_each(|id| operation::print_job_id(*id, flags));
        Ok(Workflow { parent, ids })
    }

    /// Replaces the last job, a workflow itself, with its children, unless it ends without any.
    pub(super) async fn expand_last(
        &mut self,
        master: &Master,
        flags: &OperationFlags,
    ) -> Result<(), Failure> {
        let Some(&last) = self.ids.last().filter(|id| **id != self.parent) else {
            return Ok(());
        };
        let ids = children(master, last, flags).await?;
        if !ids.is_empty() {
            ids.iter().for_each(|id| operation::print_job_id(*id, flags));
            self.ids.pop();
            self.ids.extend(ids);
        }
        Ok(())
    }

    /// Waits for the parent's end hooks, once the children have ended.
    pub(super) async fn finish(&self, master: &Master, flags: &OperationFlags) -> Result<(), Failure> {
        if !flags.submit {
            muster_client::follow::<Failure>(master, self.parent, |_| Ok(())).await?;
        }
        Ok(())
    }
}

async fn children(master: &Master, id: u64, flags: &OperationFlags) -> Result<Vec<u64>, Failure> {
    if flags.submit {
        let gives_up = |job: &Job| job.status() == JobStatus::Waiting || job.ended_ms.is_some();
        return Ok(timeout(CHILDREN_TIMEOUT, poll_children(master, id, gives_up)).await.unwrap_or_default());
    }
    tokio::select! {
        job = operation::follow_or_leave(master, id, Detail::Brief) => Ok(job?.child_jobs),
        ids = poll_children(master, id, |_| false) => Ok(ids),
    }
}

/// Polls until a job has children. The caller bounds the wait, and so a lost master is no error here.
async fn poll_children(master: &Master, id: u64, gives_up: fn(&Job) -> bool) -> Vec<u64> {
    let get = |master: Master| async move { master.jobs().get_job(GetJobRequest { id }).await };
    let mut pause = POLL_PAUSE_FIRST;
    loop {
        if let Ok(job) = ask(master, get).await
            && (!job.child_jobs.is_empty() || gives_up(&job))
        {
            return job.child_jobs;
        }
        sleep(pause).await;
        pause = (pause * 2).min(POLL_PAUSE_MAX);
    }
}
