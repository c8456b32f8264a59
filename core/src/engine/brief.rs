//! In-memory summaries of finished jobs, with just enough for lists, dependencies and repeated requests. The full record is
//! read from the store when the job itself is requested.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Deserializer, Serializer, de::Error};
use uuid::Uuid;

use super::{Dependency, Ending, Engine, Job, JobError, Outcome, Priority, Timings};
use crate::{
    access::{Caller, ProjectRef},
    ops::{ROWS, Row},
};

/// A job as lists show it, without its current activity. Kept as a record of the store while its job is listed.
#[derive(Debug, Clone, PartialEq, serde::Serialize, Deserialize)]
pub struct JobBrief {
    pub id: u64,
    pub uuid: Uuid,
    #[serde(rename = "op_id", serialize_with = "write_row", deserialize_with = "read_row")]
    pub row: &'static Row,
    pub target: String,
    pub user: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<Arc<Caller>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<ProjectRef>,
    /// See [`SubmitContext::spans_projects`](crate::ops::SubmitContext::spans_projects).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spans_projects: bool,
    pub reason: String,
    pub dry_run: bool,
    pub request_id: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_digest: Option<Uuid>,
    pub submitted_ms: u64,
    pub started_ms: Option<u64>,
    pub ended_ms: Option<u64>,
    /// How it is over for those who wait for it; `None` while it is not.
    pub ending: Option<Ending>,
    /// Why it ended as an error.
    pub error: Option<Box<JobError>>,
    pub timings: Timings,
    pub killed: bool,
    pub committed: bool,
    pub depends: Vec<Dependency>,
    pub priority: Priority,
    pub parent: Option<u64>,
    pub children: Vec<u64>,
}

fn write_row<S: Serializer>(row: &&'static Row, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(row.op_id)
}

fn read_row<'de, D: Deserializer<'de>>(deserializer: D) -> Result<&'static Row, D::Error> {
    let op_id = <&str>::deserialize(deserializer)?;
    let row = ROWS.iter().find(|row| row.op_id == op_id);
    row.ok_or_else(|| D::Error::custom(format!("there is no operation {op_id}")))
}

impl Job {
    pub fn brief(&self) -> JobBrief {
        let submission = &self.submission;
        // Told before the scripts at the end are, to those who wait.
        let error = match self.phase.outcome() {
            Some(Outcome::Error(error)) if self.over() => Some(Box::new(error.clone())),
            Some(Outcome::Error(_) | Outcome::Success | Outcome::Canceled) | None => None,
        };
        JobBrief {
            id: submission.id,
            uuid: submission.uuid,
            row: submission.op.row(),
            target: submission.op.target(),
            user: submission.user.clone(),
            caller: submission.context.caller.clone(),
            project: submission.context.project.clone(),
            spans_projects: submission.context.spans_projects,
            reason: submission.reason.clone(),
            dry_run: submission.dry_run,
            request_id: submission.request_id.clone(),
            request_digest: submission.context.request_digest,
            submitted_ms: submission.context.now_ms,
            started_ms: self.started_ms,
            ended_ms: self.ended_ms,
            ending: self.ending(),
            error,
            timings: self.timings.clone(),
            killed: self.killed,
            committed: self.committed,
            depends: submission.depends.clone(),
            priority: submission.priority,
            parent: submission.parent,
            children: self.children.clone(),
        }
    }
}

impl Engine {
    /// Takes a job out of memory that is done and left nothing to be repaired: nothing changes it any more. Its brief stays
    /// until the job is archived.
    pub fn put_away(&mut self, id: u64) -> Option<(Job, Arc<JobBrief>)> {
        let job = self.jobs.get(&id)?;
        if !job.done() || self.undone.contains(&id) {
            return None;
        }
        let brief = Arc::new(job.brief());
        self.finished.insert(id, brief.clone());
        Some((self.jobs.remove(&id)?, brief))
    }

    /// The jobs that were put away and are not archived, by number.
    pub fn finished(&self) -> &BTreeMap<u64, Arc<JobBrief>> {
        &self.finished
    }

    /// Whether there is such a job, and it is not archived.
    pub fn knows(&self, id: u64) -> bool {
        self.jobs.contains_key(&id) || self.finished.contains_key(&id)
    }

    /// How a job is over; `None` for one that is not, or that is archived.
    pub(super) fn ending(&self, id: u64) -> Option<Ending> {
        match self.jobs.get(&id) {
            Some(job) => job.ending(),
            None => self.finished.get(&id)?.ending,
        }
    }

    /// Why a finished job can't be canceled or killed; `None` for one that is not known.
    pub(super) fn refused_as_finished(&self, id: u64) -> Option<String> {
        self.finished.contains_key(&id).then(|| format!("job {id} has already finished"))
    }

    /// Forgets a job that was put away: it is archived.
    ///
    /// # Errors
    /// Why it is kept.
    pub fn forget(&mut self, id: u64) -> Result<Arc<JobBrief>, String> {
        if let Some(parent) = self.workflow_of(id) {
            return Err(format!("job {id} is a part of job {parent}, which has not finished"));
        }
        if let Some(brief) = self.finished.remove(&id) {
            return Ok(brief);
        }
        let Some(job) = self.jobs.get(&id) else { return Err(format!("there is no job {id}")) };
        Err(if !job.over() {
            format!("job {id} has not finished")
        } else if job.is_ending() {
            format!("job {id} has finished, but its end hooks are still running: try again later")
        } else if !job.done() {
            format!("job {id} still holds its locks: run `gnt-job repair {id}`")
        } else if self.undone.contains(&id) {
            format!("job {id} has failed undo steps: run `gnt-job repair {id}`")
        } else {
            format!("job {id} is still being updated: try again later")
        })
    }
}
