//! Job submission: generates the values that the operation needs and checks its dependencies before creating the job.

use std::collections::BTreeSet;

use muster_core::{
    access::{Caller, ProjectRef},
    engine::{Dependency, Ending, Input, Job, JobBrief, Priority, Submission, SubmitError},
    model::Cluster,
    ops::{AdmissionFacts, Op, Precondition, Repair, SubmitContext},
};
use muster_host::error_chain;
use uuid::Uuid;

use super::{Clock, Driver, Ids, SubmitReply};
use crate::store::{Store, decode, keys};

/// Unfinished jobs of the confined callers of one project.
const TEAM_JOBS_MAX: usize = 200;

/// A request to do an operation.
#[derive(Debug)]
pub struct Request {
    pub op: Op,
    pub user: String,
    pub caller: Caller,
    /// See [`muster_core::ops::Authorized::confined_to`].
    pub confined_to: Option<ProjectRef>,
    pub reason: String,
    /// Checks only.
    pub dry_run: bool,
    /// The client's id for the request; empty for none.
    pub request_id: String,
    /// See [`SubmitContext::request_digest`].
    pub request_digest: Option<Uuid>,
    /// The result of its admission. Without one, the job waits for that in the queue.
    pub findings: Option<AdmissionFacts>,
    /// The cluster that an init would make.
    pub new_cluster: Option<Box<Cluster>>,
    /// Jobs that must be over before.
    pub depends: Vec<Dependency>,
    /// Its place among those that wait.
    pub priority: Priority,
    /// The job whose script asks.
    pub parent: Option<u64>,
    /// Whoever asks will wait for the job's end.
    pub will_wait: bool,
    /// See [`SubmitContext::copy_bandwidth`].
    pub copy_bandwidth: Option<std::num::NonZeroU32>,
    pub precondition: Precondition,
    /// See [`SubmitContext::purges`].
    pub purges: bool,
    /// An admin asks, or the master itself: there is room for some of them when the queue is full.
    pub is_by_admin: bool,
}

impl Request {
    /// Returns a request of the cluster itself.
    pub fn new(op: Op, user: &str) -> Self {
        Request {
            op,
            user: user.to_owned(),
            caller: Caller::system(user),
            confined_to: None,
            reason: String::new(),
            dry_run: false,
            request_id: String::new(),
            request_digest: None,
            findings: None,
            new_cluster: None,
            depends: Vec::new(),
            priority: Priority::default(),
            parent: None,
            will_wait: false,
            copy_bandwidth: None,
            purges: false,
            precondition: Precondition::default(),
            is_by_admin: true,
        }
    }
}

/// The reason why a submission is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubmitRefusal {
    /// The queue is full.
    #[error(transparent)]
    Full(#[from] SubmitError),
    /// One team must not fill the queue for all.
    #[error(
        "the members of project {0} already have {TEAM_JOBS_MAX} unfinished jobs: wait until some have finished"
    )]
    ProjectFull(String),
    /// The queue is drained.
    #[error(
        "the queue is drained and accepts no jobs: to accept jobs again, run `gnt-cluster queue undrain`"
    )]
    Drained,
    /// A job filter rejects it.
    #[error("job filter {0} rejects this job: see `gnt-filter info {0}`")]
    Filtered(Uuid),
    /// It names a job that is not known.
    #[error("there is no job {0}")]
    UnknownJob(u64),
    /// It depends on a job that ended otherwise.
    #[error("job {job} finished with status {ended} (required: {wanted})", ended = ended.as_str())]
    Ended { job: u64, ended: Ending, wanted: String },
    /// It would wait for the job whose script waits for it.
    #[error("{0}")]
    Cycle(String),
    /// It would give up a blocked job before its dependencies have ended.
    #[error("job {0} is blocked, and repairing it abandons it immediately: omit --depend")]
    RepairDepends(u64),
    /// Its caller has used its ID for another request.
    #[error("request ID {id:?} was already used for a different request, job {job}: choose a new ID")]
    ReusedId { id: String, job: u64 },
    /// The store can't be read.
    #[error("{0}")]
    Store(String),
}

impl<S: Store, C: Clock, I: Ids> Driver<S, C, I> {
    pub(super) fn submit(&mut self, request: Request, reply: SubmitReply) {
        let answer = match self.requests.get(&(request.user.clone(), request.request_id.clone())) {
            Some(first) => self.repeat(*first, &request),
            None => self.take_submission(request),
        };
        self.released.replies.push(Box::new(move || reply(answer)));
    }

    /// Returns the first job of a request ID, if the request is the same.
    fn repeat(&self, job: u64, request: &Request) -> Result<u64, SubmitRefusal> {
        let finished = || self.engine.finished().get(&job).map(|brief| JobBrief::clone(brief));
        let first =
            self.engine.job(job).map(Job::brief).or_else(finished).ok_or(SubmitRefusal::UnknownJob(job))?;
        let is_same = match first.request_digest {
            Some(digest) => request.request_digest == Some(digest),
            None => {
                (first.row, &first.target, first.dry_run)
                    == (request.op.row(), &request.op.target(), request.dry_run)
            }
        };
        if is_same { Ok(job) } else { Err(SubmitRefusal::ReusedId { id: first.request_id, job }) }
    }

    fn check_queue_takes(&self, request: &Request) -> Result<(), SubmitRefusal> {
        self.engine.admit(request.is_by_admin)?;
        let revokes = || self.engine.cluster().is_some_and(|it| request.op.only_reduces_rights(it));
        if let Some(project) = &request.confined_to {
            let active = self.engine.jobs().filter(|job| !job.over()).map(|job| &job.submission.context);
            let count = active.filter(|it| it.confined_to() == Some(project)).count();
            // A project's admin must be able to stop a member who has filled its queue.
            if count >= 2 * TEAM_JOBS_MAX || (count >= TEAM_JOBS_MAX && !revokes()) {
                return Err(SubmitRefusal::ProjectFull(project.name.to_string()));
            }
        }
        if self.queue.drained && !revokes() {
            return Err(SubmitRefusal::Drained);
        }
        Ok(())
    }

    fn take_submission(&mut self, request: Request) -> Result<u64, SubmitRefusal> {
        self.check_queue_takes(&request)?;
        let mut depends = self.open_dependencies(&request.depends)?;
        depends.extend(self.engine.earlier_applications(&request.op, request.confined_to.as_ref()));
        let (priority, repair) = if let Some(job) = request.op.properties().repairs {
            (Priority::FIRST, Some(self.repair(job, &request)?))
        } else {
            (request.priority, None)
        };
        let id = self.next_job;
        let context = SubmitContext {
            seed: self.ids.uuid(),
            new_cluster: request.new_cluster,
            now_ms: self.clock.now().wall_ms,
            repair,
            awaits_admission: true,
            request_digest: request.request_digest,
            copy_bandwidth: request.copy_bandwidth,
            purges: request.purges,
            precondition: request.precondition,
            caller: Some(request.caller.into()),
            is_confined: request.confined_to.is_some(),
            project: request.confined_to,
            ..SubmitContext::default()
        };
        let context = request.findings.into_iter().fold(context, SubmitContext::admitted);
        let mut submission = Submission {
            id,
            uuid: self.ids.uuid(),
            op: request.op,
            user: request.user,
            reason: request.reason,
            dry_run: request.dry_run,
            request_id: request.request_id,
            context,
            depends,
            priority,
            parent: request.parent,
        };
        if let Some(filter) = self.engine.rejecting_filter(&submission) {
            return Err(SubmitRefusal::Filtered(filter));
        }
        if let (Some(parent), true) = (request.parent, request.will_wait) {
            self.refuse_cycle(parent, &submission)?;
        }
        if let (Some(job), Some(repair)) =
            (submission.op.properties().repairs, &mut submission.context.repair)
            && repair.gave_up
            && !submission.dry_run
        {
            // Only now, when nothing can refuse the repair any more.
            self.input(Input::GiveUp(job));
            repair.calls = self.engine.undone_by(job);
        }
        self.next_job += 1;
        if !submission.request_id.is_empty() {
            self.requests.insert((submission.user.clone(), submission.request_id.clone()), id);
        }
        self.submitted = true;
        let output = self.engine.handle(Input::Submit(Box::new(submission)), self.clock.now());
        self.log_submission(id);
        self.take(output);
        Ok(id)
    }

    /// The dependencies that only the engine can wait for; those on archived jobs are settled here.
    fn open_dependencies(&self, depends: &[Dependency]) -> Result<Vec<Dependency>, SubmitRefusal> {
        let mut open = Vec::new();
        for dependency in depends {
            if self.engine.knows(dependency.job) {
                open.push(dependency.clone());
                continue;
            }
            let job = self.stored_job(dependency.job)?.ok_or(SubmitRefusal::UnknownJob(dependency.job))?;
            match job.ending() {
                Some(ended) if !dependency.endings.contains(&ended) => {
                    let wanted = dependency.wanted();
                    return Err(SubmitRefusal::Ended { job: dependency.job, ended, wanted });
                }
                Some(_) | None => {}
            }
        }
        Ok(open)
    }

    /// Finds what there is to repair of a job, and whether it is blocked and must be given up first.
    fn repair(&self, job: u64, request: &Request) -> Result<Repair, SubmitRefusal> {
        if self.engine.job(job).is_none() {
            // Nothing that was put away left anything undone; the check says so.
            self.stored_job(job)?.ok_or(SubmitRefusal::UnknownJob(job))?;
            return Ok(Repair::default());
        }
        let gave_up = self.engine.job(job).is_some_and(|job| job.blocked_call().is_some());
        if gave_up && !request.depends.is_empty() {
            return Err(SubmitRefusal::RepairDepends(job));
        }
        // A dry run would wait for ever for the locks that the blocked job keeps.
        let locking = self.engine.job(job).filter(|_| !(gave_up && request.dry_run));
        let locks = locking.map(|job| job.submission.locks()).unwrap_or_default();
        Ok(Repair { locks, calls: self.engine.undone_by(job), gave_up })
    }

    /// The whole record of a job that is over.
    pub(super) fn stored_job(&self, id: u64) -> Result<Option<Job>, SubmitRefusal> {
        let key = keys::job(id);
        let text = self.store.archived(&key).map_err(|error| SubmitRefusal::Store(error_chain(&error)))?;
        let job = text.map(|text| decode(&key, &text)).transpose();
        job.map_err(|error| SubmitRefusal::Store(error_chain(&error)))
    }

    fn refuse_cycle(&self, parent: u64, submission: &Submission) -> Result<(), SubmitRefusal> {
        let locks = submission.locks();
        let first = self.engine.would_wait_for(submission.priority, &locks, &submission.depends);
        match self.engine.way(&first, parent, &self.followed) {
            None => Ok(()),
            Some(way) => {
                let what = format!("{}({})", submission.op.row().op_id, submission.op.target());
                Err(SubmitRefusal::Cycle(cycle_text(&what, &way, parent)))
            }
        }
    }

    /// Notes that a job's script waits for a job's end, unless that job waits for the script's own.
    pub(super) fn follow(&mut self, parent: u64, job: u64) -> Result<(), String> {
        let over = |id| self.engine.job(id).is_none_or(Job::over);
        if over(parent) || over(job) {
            return Ok(());
        }
        let first = if parent == job { vec![job] } else { self.engine.waits_for(job) };
        if let Some(way) = self.engine.way(&first, parent, &self.followed) {
            return Err(cycle_text(&format!("job {job}"), &way, parent));
        }
        // What is over is forgotten here, so that the set never grows beyond the jobs that are not.
        let engine = &self.engine;
        let alive = |id: &u64| engine.job(*id).is_some_and(|job| !job.over());
        self.followed.retain(|(script, followed)| alive(script) && alive(followed));
        self.followed.insert((parent, job));
        Ok(())
    }
}

/// For example: `job 12 waits for job 10, which waits for job 7`.
fn cycle_text(what: &str, way: &[u64], parent: u64) -> String {
    let mut text = format!("{what} would wait for ");
    let names: Vec<String> = way.iter().map(|job| format!("job {job}")).collect();
    text.push_str(&names.join(", which waits for "));
    if way.last() != Some(&parent) {
        text.push_str(&format!(", which waits for job {parent}"));
    }
    text.push_str(
        ", whose own script made this request: that would deadlock; use --submit and do not wait for the job",
    );
    text
}

/// The jobs whose scripts wait for jobs: the job, and the one that its script follows.
pub(super) type Followed = BTreeSet<(u64, u64)>;
