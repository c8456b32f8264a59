//! Job transitions from submission to acquiring the locks, and from any phase to Done.

use std::collections::BTreeSet;

use super::{
    CallId, CallStep, ENDING_MAX, Effect, Engine, Input, Job, JobError, JobPhase, Level, LogEntry, Now,
    Outcome, PRE_ATTEMPTS_MAX, Stage, Submission, operation_file::operation_file,
};
use crate::{
    hooks::{HookPhase, NodeAnswer},
    names::NodeName,
    ops::{CheckInput, PendingAddresses, Prepared, Refusal, SubmitContext, cluster_for},
};

impl Engine {
    pub(super) fn submit(&mut self, submission: Submission, now: Now) {
        let id = submission.id;
        let before = self.jobs.insert(id, Job::new(submission));
        assert!(before.is_none(), "job {id} is submitted twice");
        self.active += 1;
        self.note_project(id);
        self.touch(id);
        if !self.cancel_if_rejected(id, now) {
            self.look_at_dependencies(id, now);
        }
    }

    /// Starts the jobs and the allocator call whose turn it is.
    pub(super) fn start_ready(&mut self, now: Now) {
        self.grant_locks(now);
        while self.ask_allocator(now) {
            self.grant_locks(now);
        }
    }

    /// Gives locks to those whose turn it is, and begins their jobs; a job that ends at once frees its own again.
    fn grant_locks(&mut self, now: Now) {
        loop {
            self.settle_dependents(now);
            self.release_held(now);
            if self.paused || self.too_many_are_ending() {
                return;
            }
            if let Some(job) = self.grant_next() {
                if self.cancel_if_revoked(job, now) {
                    continue;
                }
                match self.complete_locks(job) {
                    Ok(true) => self.begin(job, now),
                    Ok(false) => {}
                    Err(refusal) => self.refuse(job, &refusal, now),
                }
            } else if !self.interrupt_backup(now) {
                return;
            }
        }
    }

    fn begin(&mut self, id: u64, now: Now) {
        let waited = self.waiting_since.remove(&id).map(|since| now.mono_ms.saturating_sub(since));
        let local = self.local.clone();
        let job = self.job_mut(id);
        job.masters = vec![local];
        job.started_ms = Some(now.wall_ms);
        job.timings.locks_ms = waited;
        self.note_project(id);
        let is_expected = self.check_same_object(id).and_then(|()| self.check_precondition(id));
        if let Err(refusal) = is_expected.and_then(|()| self.place(id, now)) {
            self.refuse(id, &refusal, now);
        }
    }

    fn check_precondition(&self, id: u64) -> Result<(), Refusal> {
        let Submission { op, context, .. } = &self.jobs[&id].submission;
        let Some(cluster) = self.cluster.as_ref().filter(|_| !context.precondition.is_empty()) else {
            return Ok(());
        };
        context
            .precondition
            .check(op, CheckInput { cluster, context, local: &self.local, undone: &[], hosts: None })
    }

    /// Checks that the nodes have room for a prepared job, and starts its pre hooks. From then on its plan is a claim.
    pub(super) fn start_round(&mut self, id: u64, mut prepared: Prepared, now: Now) -> Result<(), Refusal> {
        prepared.plan.claim().map_or(Ok(()), |instance| self.claimed_addresses(id).check(instance))?;
        self.check_emptying(id, &prepared.plan)?;
        self.check_quota(id, &prepared.plan)?;
        self.check_image_use(id, &prepared.plan)?;
        prepared.plan.warnings.extend(self.check_room(id, &prepared)?);
        for note in &prepared.plan.notes {
            self.job_mut(id).log_once(now.wall_ms, Level::Info, note.clone());
        }
        for warning in &prepared.plan.warnings {
            self.job_mut(id).log_once(now.wall_ms, Level::Warning, warning.clone());
        }
        self.enter_work(id, prepared, Stage::PreHooks);
        if self.void_approvals_if_changed(id, now) {
            // The file lists the retries.
            self.write_operation_file(id);
        }
        self.start_hooks(id, HookPhase::Pre, now);
        Ok(())
    }

    pub(super) fn enter_work(&mut self, id: u64, prepared: Prepared, stage: Stage) {
        self.remember_round(id);
        if self.jobs[&id].is_deferred() {
            self.begin_round(id);
        }
        self.job_mut(id).phase = JobPhase::Working { prepared: Box::new(prepared), stage };
        self.write_operation_file(id);
    }

    fn write_operation_file(&mut self, id: u64) {
        let mut totals = std::mem::take(&mut self.usage);
        let job = &self.jobs[&id];
        let assumes = job.submission.context.assumes.as_ref();
        let assumed = assumes.and_then(|_| self.with_input(id, |given| Ok(given.cluster.clone())).ok());
        let cluster = assumed.as_ref().or(self.cluster.as_ref());
        let text = operation_file(job, cluster, Some(&job.work().0.plan), &mut |project| {
            let committed = match &assumed {
                Some(assumed) => assumed.usage(project),
                None => cluster.map(|cluster| totals.get(cluster, project)).unwrap_or_default(),
            };
            [committed, self.claimed_usage(id, project)].into_iter().sum()
        });
        self.usage = totals;
        self.job_mut(id).work_mut().0.operation_file = Some(text.into());
    }

    pub(super) fn refuse(&mut self, id: u64, refusal: &Refusal, now: Now) {
        let error = JobError::refused(refusal.to_string(), self.jobs[&id].submission.op.cause_of(refusal));
        self.finish(id, Outcome::Error(error), now);
    }

    pub(super) fn prepare(&self, id: u64) -> Result<Prepared, Refusal> {
        let job = &self.jobs[&id];
        self.with_input(id, |given| job.submission.op.prepare(given, &job.facts()))
    }

    /// Collects the new addresses in the plans of the other running jobs. Plans are stored, so a new master has them too.
    fn claimed_addresses(&self, id: u64) -> PendingAddresses {
        let mut pending = PendingAddresses::default();
        let others = self.locks.holders().map(|(other, _)| &self.jobs[&other]).filter(|job| job.id() != id);
        for job in others {
            if let Some((cluster, instance)) = self.cluster.as_ref().zip(job.uncommitted_instance()) {
                pending.claim(cluster, job.id(), instance);
            }
        }
        pending
    }

    /// Calls a check with a job's inputs.
    pub(super) fn with_input<T>(
        &self,
        id: u64,
        check: impl FnOnce(CheckInput<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut pending_addresses = self.claimed_addresses(id);
        pending_addresses.requested = self.locks.rival_addresses(id);
        let Submission { context, reason, .. } = &self.jobs[&id].submission;
        let context = &SubmitContext { pending_addresses, reason: reason.clone(), ..context.clone() };
        let cluster = cluster_for(self.cluster.as_ref(), context.new_cluster.as_deref())?;
        let confined = self.confine(id, cluster)?;
        let cluster = confined.as_ref().unwrap_or(cluster);
        let (undone, hosts) = (self.undone_calls(), Some(self.ledger.hosts()));
        let given = CheckInput { cluster, context, local: &self.local, undone: &undone, hosts };
        let assumed = crate::ops::desired::assume(context.assumes.as_deref().unwrap_or_default(), given)?;
        check(CheckInput { cluster: assumed.as_ref().unwrap_or(cluster), ..given })
    }

    /// Stops a job: at once while it waits, at its next safe point later, not any more after a final step.
    pub(super) fn cancel(&mut self, id: u64, now: Now) {
        if !self.jobs.contains_key(&id) || self.cancel_refused(id).is_some() {
            return;
        }
        let job = self.job_mut(id);
        if job.awaits_children() {
            job.log(now.wall_ms, Level::Info, LogEntry::Text("cancel requested".to_owned()));
            return self.stop_children(id, Engine::cancel, now);
        }
        let Some(stage) = job.stage() else { return self.finish(id, Outcome::Canceled, now) };
        if job.canceling {
            return;
        }
        let (asks_scripts, is_placing) = (*stage == Stage::PreHooks, matches!(stage, Stage::Placing(_)));
        job.canceling = true;
        job.log(now.wall_ms, Level::Info, LogEntry::Text("cancel requested".to_owned()));
        if asks_scripts {
            self.end_hooks(id, HookPhase::Pre, self.hook_nodes(id, HookPhase::Pre));
        } else if is_placing {
            self.stop_placing(id, now);
        } else if self.jobs[&id].interrupts_copy() {
            self.stop_call(id);
        }
    }

    /// Why a cancel would do nothing, or `None` when it would do something.
    pub fn cancel_refused(&self, id: u64) -> Option<String> {
        let Some(job) = self.jobs.get(&id) else { return self.refused_as_finished(id) };
        let why = match &job.phase {
            JobPhase::Waiting | JobPhase::Deferred { .. } | JobPhase::Children { .. } => return None,
            JobPhase::Working { prepared, stage } => match stage {
                Stage::Step { index, .. } if prepared.plan.is_past_final(*index) => {
                    "is past its final step and can no longer be canceled".to_owned()
                }
                Stage::Placing(_) | Stage::PreHooks | Stage::Step { .. } => return None,
                Stage::Cleanup { .. } => "is already committed and can no longer be canceled".to_owned(),
                Stage::PostHooks => format!(
                    "has done its work; only post hooks are still running (gnt-job cancel --kill {id} kills them)"
                ),
                Stage::Undo { .. } => "is already being undone".to_owned(),
                Stage::Blocked { .. } => "has already finished".to_owned(),
            },
            JobPhase::Ending { .. } => format!(
                "has finished; only its end hooks are still running (gnt-job cancel --kill {id} kills them)"
            ),
            JobPhase::Done { .. } => "has already finished".to_owned(),
        };
        Some(format!("job {id} {why}"))
    }

    /// Ends the scripts of a phase; those that a node has not begun yet never begin. A node that is to get the job's post
    /// run later is left alone, because the order would end that run too (hook rule B4).
    pub(super) fn end_hooks(&mut self, id: u64, phase: HookPhase, mut nodes: Vec<NodeName>) {
        nodes.retain(|node| !self.backlog.has(node, id));
        if nodes.is_empty() {
            return;
        }
        let attempts = match phase {
            _ if self.jobs[&id].masters.len() > 1 => 2 * PRE_ATTEMPTS_MAX,
            HookPhase::Pre => PRE_ATTEMPTS_MAX,
            HookPhase::Post | HookPhase::Failed => 1,
        };
        let before = self.jobs[&id].attempts_before(phase);
        let call = |attempt| CallId { job: id, step: CallStep::Hooks(phase), attempt: before + attempt };
        let placing = self.jobs[&id].placing_calls().filter(|_| phase == HookPhase::Pre);
        let calls: Vec<CallId> = (1..=attempts).map(call).chain(placing).collect();
        nodes.retain(|node| !self.postpone_end(id, node, &calls));
        if !nodes.is_empty() {
            self.output.effects.push(Effect::EndJob { job: id, nodes, calls });
        }
    }

    /// Ends what may still run on nodes that gave no answer: they may be back by now.
    pub(super) fn end_silent(&mut self, id: u64) {
        for phase in [HookPhase::Pre, HookPhase::Post] {
            let job = &self.jobs[&id];
            let reports = if phase == HookPhase::Pre { &job.pre } else { &job.post };
            let silent =
                reports.iter().filter(|report| matches!(report.answer, NodeAnswer::NotReached { .. }));
            let earlier = job.deferral.iter().flat_map(|it| &it.unanswered);
            let earlier = earlier.chain(job.placement.iter().flat_map(|it| &it.unanswered));
            let earlier = earlier.filter(|_| phase == HookPhase::Pre);
            let nodes: BTreeSet<NodeName> =
                silent.map(|report| &report.node).chain(earlier).cloned().collect();
            if !nodes.is_empty() {
                self.end_hooks(id, phase, nodes.into_iter().collect());
            }
        }
    }

    /// Whether [`ENDING_MAX`] jobs are waiting for their end hooks. Jobs that are already over do not count: their
    /// hooks pile up while the master's own node daemon is down, and must delay nobody.
    pub(super) fn too_many_are_ending(&self) -> bool {
        let is_waited_for = |id: &u64| self.jobs[id].ended_ms.is_none();
        let ends = self.awaited.iter().filter(|(_, awaited)| awaited.call.tells_of_end());
        self.awaited.len() >= ENDING_MAX && ends.filter(|(id, _)| is_waited_for(id)).count() >= ENDING_MAX
    }

    /// The job is over for those who wait for it.
    pub(super) fn is_over(&mut self, id: u64, now: Now) {
        self.waiting_since.remove(&id);
        if self.jobs[&id].ended_ms.is_none() {
            self.active -= 1;
            self.output.changes.ended.push(id);
            let job = self.job_mut(id);
            job.ended_ms = Some(now.wall_ms);
            if let JobPhase::Ending { outcome: Outcome::Error(error), .. } = &job.phase {
                let text = format!("{}: {}", error.kind.as_str(), error.message);
                job.log(now.wall_ms, Level::Error, LogEntry::Text(text));
            }
            self.dependents.job_is_over(id);
        }
    }

    /// A job that is to be changed: its record will be written.
    pub(super) fn job_mut(&mut self, id: u64) -> &mut Job {
        self.touch(id);
        self.jobs.get_mut(&id).expect("a job that something happens to exists")
    }

    pub(super) fn touch(&mut self, id: u64) {
        self.output.changes.jobs.insert(id);
    }

    /// Whether an input would be dropped as stale: its job awaits another answer, or none.
    pub(super) fn awaits(&self, call: &super::CallId) -> bool {
        self.awaited.get(&call.job).is_some_and(|awaited| awaited.call.step == call.step)
    }
}

impl From<Submission> for Input {
    fn from(submission: Submission) -> Self {
        Input::Submit(Box::new(submission))
    }
}
