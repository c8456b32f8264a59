//! Executes a job's steps, commit and undo.

use super::{
    Awaited, CallId, CallStep, Effect, Engine, ErrorKind, FailedUndo, JobError, Level, LogEntry, Now,
    Outcome, Stage, cleanups::retried_cleanup, revocation::changes_access,
};
use crate::{
    calls::{self, CallAnswer, MirrorCall, NodeCall, PAUSE_KEY},
    edit::Edit,
    model::{CleanupId, CopyState, Instance},
    names::InstanceName,
    ops::{Step, StepKind},
    text::on_node,
    uuids::with_names,
};

impl Engine {
    /// Begins the step that the job has come to, or commits after the last.
    pub(super) fn run_step(&mut self, id: u64, now: Now) {
        self.job_mut(id).distrust_lost_replicas();
        let (prepared, Stage::Step { index, outputs }) = self.job_mut(id).work_mut() else {
            unreachable!("job {id} begins a step at another stage")
        };
        let begun = *index + 1;
        let Some(next) = prepared.plan.steps.get_mut(*index) else { return self.commit(id, now) };
        // Recorded with the job: whoever sends the call again sends the same.
        next.call.fill(outputs);
        let call = next.call.clone();
        let entry = LogEntry::Step { text: self.named(id, &call.text()), node: call.node().cloned() };
        let job = self.job_mut(id);
        job.log(now.wall_ms, Level::Info, entry);
        job.interruptions = 0;
        job.steps_begun = begun;
        self.execute(id, now);
    }

    /// Sends the job's present call and awaits its answer; the time of the phase goes on from the first step.
    pub(super) fn execute(&mut self, id: u64, now: Now) {
        let job = &self.jobs[&id];
        let call = job.present_call().expect("the job is at a stage with a call").clone();
        let call_id = CallId { job: id, step: job.work().1.call_step(), attempt: 1 };
        let since_ms = self.awaited.get(&id).map_or(now.mono_ms, |awaited| awaited.since_ms);
        self.awaited.insert(id, Awaited::call(call_id, since_ms));
        let effect = match self.left_going(id, &call) {
            Some((job, calls)) => Effect::ExecuteAfter { id: call_id, call, job, calls },
            None => Effect::Execute { id: call_id, call },
        };
        self.output.effects.push(effect);
    }

    /// A repair's call comes after all that the repaired job asked the same node for: a step whose end nobody confirmed
    /// may be going there still, and would undo the repair.
    fn left_going(&self, id: u64, call: &calls::Call) -> Option<(u64, Vec<CallId>)> {
        let (Some(job), calls::Call::Node(..)) = (&self.jobs[&id].submission.op.properties().repairs, call)
        else {
            return None;
        };
        let steps = self.jobs.get(job)?.prepared()?.plan.steps.iter().enumerate();
        let is_undone = |step: &Step| matches!(&step.kind, StepKind::Undoable { undo } if undo == call);
        let of = |step: CallStep| CallId { job: *job, step, attempt: 1 };
        let calls = steps
            .filter(|(_, step)| is_undone(step))
            .flat_map(|(index, _)| [of(CallStep::Step(index)), of(CallStep::Undo(index))]);
        Some((*job, calls.collect()))
    }

    pub(super) fn call_answered(&mut self, call: &CallId, answer: CallAnswer, now: Now) {
        if let Some(cleanup) = retried_cleanup(call)
            && self.retrying.get(&cleanup) == Some(call)
        {
            return self.retry_answered(cleanup, call, answer);
        }
        if self.awaited.get(&call.job).is_none_or(|awaited| awaited.call != *call) {
            self.stale_answers += 1;
            return;
        }
        let id = call.job;
        let (prepared, stage) = self.jobs[&id].work();
        match *stage {
            Stage::Step { index, .. } => self.step_answered(id, index, answer, now),
            Stage::Cleanup { index } => {
                let cleanup = prepared.plan.cleanups[index].clone();
                let is_late = cleanup.0.follows_post_hooks();
                if let CallAnswer::Failed(why) | CallAnswer::NotReached(why) = &answer {
                    self.tell_left(CleanupId::new(id, index), &cleanup, why, now);
                }
                self.cleanup_answered(CleanupId::new(id, index), answer);
                self.job_mut(id).interruptions = 0;
                match is_late {
                    true => self.run_late_cleanup(id, index + 1, now),
                    false => self.run_cleanup(id, index + 1, now),
                }
            }
            Stage::Undo { index, .. } => self.undo_answered(id, index, answer, now),
            Stage::Blocked { index } => self.blocked_answered(id, index, answer, now),
            Stage::Placing(_) | Stage::PreHooks | Stage::PostHooks => {
                unreachable!("job {id} awaits call {call} among its hooks")
            }
        }
    }

    fn step_answered(&mut self, id: u64, index: usize, answer: CallAnswer, now: Now) {
        let job = &self.jobs[&id];
        if job.killed || job.interrupts_copy() {
            if let Some(call) = job.present_call().filter(|_| !matches!(answer, CallAnswer::Done(_))) {
                self.copy_failed(&call.clone());
            }
            return self.killed_step_answered(id, index, answer, now);
        }
        let plan = &job.work().0.plan;
        let can_go_back = !plan.is_past_final(index);
        if job.interrupted_too_often() && can_go_back {
            return self.start_undo(id, index, job.interrupted(), now);
        }
        let Step { call, kind } = plan.steps[index].clone();
        let what = self.in_words(id, &call);
        if let (CallAnswer::Done(output), StepKind::ChecksCopies { check }) = (&answer, &kind)
            && let Some((message, settled)) =
                check.refuses(&check.with_recorded_losses(output, self.cluster.as_ref()))
        {
            // Whatever becomes of the job: nobody may rely on them from now on.
            self.apply(vec![settled]);
            return self.step_failed(id, index, message, now);
        }
        let why = match answer {
            CallAnswer::Done(output) => {
                self.note_repaired(&call);
                let job = self.job_mut(id);
                job.result.extend(output.result.clone());
                for warning in &output.warnings {
                    job.log(now.wall_ms, Level::Warning, LogEntry::Text(warning.clone()));
                }
                if let Some(ms) = pause_ms(job.work().1, &output) {
                    job.result.insert(PAUSE_KEY.to_owned(), ms.to_string());
                    job.log(
                        now.wall_ms,
                        Level::Info,
                        LogEntry::Text(format!("the guest was paused for {ms} ms")),
                    );
                }
                return self.step_done(id, output, now);
            }
            CallAnswer::Failed(why) if matches!(kind, StepKind::Attempted { .. }) => {
                self.job_mut(id).work_mut().0.plan.keep_replicas_after(&call);
                self.named(id, &why)
            }
            CallAnswer::Failed(why) => self.named(id, &why) + &self.remedy(&call, &why).unwrap_or_default(),
            CallAnswer::NotReached(why) => format!("node unreachable: {why}"),
        };
        self.record_damage(id, index, &why);
        let why = format!("could not {what}: {why}");
        match kind {
            StepKind::Undoable { .. }
            | StepKind::Harmless
            | StepKind::ChecksCopies { .. }
            | StepKind::Final => {
                return self.step_failed(id, index, why, now);
            }
            StepKind::Kept { advice } => self.job_mut(id).left_out.push(format!("{why}; {advice}")),
            StepKind::Attempted { advice } => self.leave_out(id, &[], format!("{why}; {advice}"), now),
            StepKind::Optional { edits } => {
                self.copy_failed(&call);
                self.leave_out(id, &edits, why, now);
            }
        }
        self.step_done(id, calls::Output::default(), now);
    }

    /// The job goes on to the next step, unless a cancel was asked for.
    fn step_done(&mut self, id: u64, mut output: calls::Output, now: Now) {
        // A master of the previous release would refuse the job's record.
        if self.cluster.as_ref().is_some_and(|cluster| cluster.is_upgrading) {
            output.is_clean_stop = None;
        }
        let job = self.job_mut(id);
        let is_canceling = job.canceling;
        let (prepared, Stage::Step { index, outputs }) = job.work_mut() else {
            unreachable!("job {id} ends a step at another stage")
        };
        let done = *index;
        if is_canceling && !prepared.plan.is_past_final(done) {
            return self.start_undo(id, done, Outcome::Canceled, now);
        }
        outputs.push(output);
        *index += 1;
        self.run_step(id, now);
    }

    /// The job goes on without a step. To people it matters what that means for the copies of an instance, once for each
    /// node; which step it was, and why, is for whoever looks closer.
    fn leave_out(&mut self, id: u64, edits: &[Edit], why: String, now: Now) {
        let mut stale: Vec<String> = edits.iter().filter_map(|edit| self.stale_copy(id, edit)).collect();
        stale.dedup();
        let job = self.job_mut(id);
        let level = if stale.is_empty() { Level::Warning } else { Level::Debug };
        job.log(now.wall_ms, level, LogEntry::Text(why));
        for text in stale.into_iter().map(LogEntry::Text) {
            if !job.log.iter().any(|line| line.entry == text) {
                job.log(now.wall_ms, Level::Warning, text);
            }
        }
        job.extra_edits.extend(edits.iter().cloned());
    }

    /// What an edit means that calls a copy stale.
    fn stale_copy(&self, id: u64, edit: &Edit) -> Option<String> {
        let Edit::CopySet { instance: name, mirror, state: CopyState::Stale } = edit else {
            return None;
        };
        let instance = instance_put(&self.jobs[&id].work().0.plan.edits, name)
            .or_else(|| self.cluster.as_ref().and_then(|cluster| cluster.instances.get(name)))?;
        let copy = instance.disks.iter().flat_map(|disk| &disk.mirrors).find(|known| known.id == *mirror)?;
        Some(format!("the replica of {name} on {} is stale and will be rebuilt", copy.node))
    }

    /// Names the way to rebuild a volume that a call did not find.
    fn remedy(&self, call: &calls::Call, why: &str) -> Option<String> {
        let (
            calls::Call::Node(_, NodeCall::DiskPresent { .. } | NodeCall::Mirror(MirrorCall::Serve { .. })),
            true,
        ) = (call, why.contains("is not on this node") || why.contains("has no volume"))
        else {
            return None;
        };
        let volume = call.file()?;
        self.cluster
            .as_ref()?
            .instances
            .values()
            .find_map(|it| Some(format!("; {}", it.rebuild_advice(volume)?)))
    }

    /// A job's call and where it goes.
    pub(super) fn in_words(&self, id: u64, call: &calls::Call) -> String {
        on_node(&self.named(id, &call.text()), call.node())
    }

    /// Text about a job's calls, with names in the place of uuids.
    fn named(&self, id: u64, text: &str) -> String {
        let plan = &self.jobs[&id].work().0.plan;
        with_names(text, Some(plan), self.cluster.as_ref()).into_owned()
    }

    pub(super) fn step_failed(&mut self, id: u64, index: usize, message: String, now: Now) {
        let error = JobError::new(ErrorKind::Failed, message);
        self.start_undo(id, index, Outcome::Error(error), now);
    }

    /// The configuration changes, the cleanups are recorded and the job goes on, all in one transaction.
    fn commit(&mut self, id: u64, now: Now) {
        let plan = &self.jobs[&id].work().0.plan;
        if let Some((condition, cluster)) = plan.condition.as_ref().zip(self.cluster.as_ref())
            && let Err(refusal) = condition.check(cluster)
        {
            return match plan.steps.len().checked_sub(1) {
                Some(last) => self.step_failed(id, last, refusal.message, now),
                None => self.refuse(id, &refusal, now),
            };
        }
        let since_ms = self.awaited.remove(&id).map_or(now.mono_ms, |awaited| awaited.since_ms);
        let (proven, is_pruning_unsafe) = self.judge_backups(id);
        let job = self.job_mut(id);
        job.committed = true;
        job.work_ended_ms = Some(now.wall_ms);
        let extra_edits = std::mem::take(&mut job.extra_edits);
        let (prepared, Stage::Step { outputs, .. }) = job.work_mut() else {
            unreachable!("job {id} commits at another stage")
        };
        let plan = &mut prepared.plan;
        if is_pruning_unsafe {
            plan.skip_pruning();
        }
        let mut edits: Vec<Edit> = plan.edits.iter().cloned().chain(extra_edits).chain(proven).collect();
        edits.iter_mut().for_each(|edit| edit.fill(outputs));
        plan.cleanups.iter_mut().for_each(|(call, _)| call.fill(outputs));
        let (settled, has_steps) = (plan.settled.clone(), !plan.steps.is_empty());
        if has_steps {
            job.timings.steps_ms = Some(now.mono_ms.saturating_sub(since_ms));
        }
        edits.extend(self.jobs[&id].work().0.plan.trash.edits(id, now.wall_ms));
        edits.extend(self.cleanup_records(id));
        let changes_nodes = edits.iter().any(|edit| matches!(edit, Edit::NodePut { .. }));
        let before = self.cluster.as_ref().filter(|_| edits.iter().any(changes_access)).cloned();
        if !edits.is_empty() {
            self.apply(edits);
        }
        if let Some(before) = before {
            self.revoke_jobs(id, &before, now);
        }
        for call in settled {
            self.settle(|failed| *failed == call);
        }
        // A node that is online again gets its cleanups before any repair needs them.
        if changes_nodes {
            self.retry();
        }
        self.ask_follow_ups(id);
        self.run_cleanup(id, 0, now);
    }

    /// Applies edits as one commit: the serial grows by one.
    pub(super) fn apply(&mut self, edits: Vec<Edit>) {
        for edit in edits {
            self.ledger.note(&edit.touched());
            self.output.changes.config.insert(edit.touched());
            self.output.changes.is_news |= !edit.is_bookkeeping();
            if let Edit::NodeRemove { node } = &edit {
                // Nobody will do it any more, and nobody needs it.
                self.settle(|failed| failed.node() == Some(node));
            }
            self.prune_backlog(&edit);
            self.usage.note(self.cluster.as_ref(), &edit);
            edit.apply(&mut self.cluster);
        }
        if let Some(cluster) = &mut self.cluster {
            cluster.serial += 1;
            self.output.changes.config.insert(crate::edit::ConfigPart::Globals);
        }
    }

    /// Lets later plans use what the previous release lacks. No stored field changes, so the serial stays.
    pub(super) fn level_raised(&mut self) {
        let Some(cluster) = &mut self.cluster else { return };
        cluster.is_upgrading = false;
        self.output.changes.config.insert(crate::edit::ConfigPart::Globals);
    }

    /// Undoes a step and all before it, in reverse order; then the job ends with the outcome.
    pub(super) fn start_undo(&mut self, id: u64, index: usize, outcome: Outcome, now: Now) {
        self.job_mut(id).enter(Stage::Undo { index, outcome, is_stopped: false });
        self.undo_before(id, index + 1, now);
    }

    /// Begins the undo of the last step before `end` that has one.
    fn undo_before(&mut self, id: u64, end: usize, now: Now) {
        let (prepared, Stage::Undo { index, outcome, is_stopped }) = self.job_mut(id).work_mut() else {
            unreachable!("job {id} undoes a step at another stage")
        };
        let steps = prepared.plan.steps[..end].iter().enumerate();
        let Some((last, undo)) = steps.rev().find_map(|(at, step)| Some((at, step.undo()?.clone()))) else {
            let outcome = outcome.clone();
            return self.finish(id, outcome, now);
        };
        (*index, *is_stopped) = (last, false);
        let undone = self.undone_calls();
        if let Some(failed) = undone.iter().find(|call| undo.unsafe_after(call) && !self.offline(call)) {
            // The guest would run in two places: leaving it down is the smaller harm.
            let error = format!("skipped because an earlier step failed: {}", self.in_words(id, failed));
            return self.undo_answered(id, last, CallAnswer::Failed(error), now);
        }
        let text = format!("undo: {}", self.in_words(id, &undo));
        let job = self.job_mut(id);
        job.log(now.wall_ms, Level::Info, LogEntry::Text(text));
        job.interruptions = 0;
        self.execute(id, now);
    }

    /// Appends the warnings of an undo to the job's error. They can hold its cause: only the target of a failed
    /// migration knows why it rejected the guest.
    fn add_undo_warnings(&mut self, id: u64, warnings: &[String], now: Now) {
        for warning in warnings {
            let job = self.job_mut(id);
            if let (_, Stage::Undo { outcome: Outcome::Error(error), .. }) = job.work_mut() {
                error.message = format!("{}; {warning}", error.message);
            } else {
                job.log(now.wall_ms, Level::Warning, LogEntry::Text(warning.clone()));
            }
        }
    }

    /// An undo that fails is recorded and shown, and the undoing goes on.
    fn undo_answered(&mut self, id: u64, index: usize, answer: CallAnswer, now: Now) {
        let undo = self.jobs[&id].present_call().expect("the step has an undo").clone();
        match answer {
            CallAnswer::Done(output) => {
                self.note_repaired(&undo);
                self.add_undo_warnings(id, &output.warnings, now);
            }
            CallAnswer::Failed(error) | CallAnswer::NotReached(error) => {
                let (what, error) = (self.in_words(id, &undo), self.named(id, &error));
                let job = self.job_mut(id);
                let text = format!("undo failed: {what}: {error}");
                // The job's end says it.
                job.log(now.wall_ms, Level::Debug, LogEntry::Text(text));
                job.failed_undos.push(FailedUndo { call: undo, what, error, repaired: false });
                self.undone.insert(id);
            }
        }
        self.undo_before(id, index, now);
    }
}

impl Engine {
    /// Undos that failed and were not made good since.
    pub fn undone_calls(&self) -> Vec<calls::Call> {
        let failed = self.undone.iter().flat_map(|id| &self.jobs[id].failed_undos);
        failed.filter(|failed| !failed.repaired).map(|failed| failed.call.clone()).collect()
    }

    /// A call that succeeded may have done what an earlier job's undo could not.
    fn note_repaired(&mut self, done: &calls::Call) {
        self.settle(|failed| done.repairs(failed));
    }

    /// Failed undos of this kind need not be done any more.
    fn settle(&mut self, is_meant: impl Fn(&calls::Call) -> bool) {
        for id in self.undone.clone() {
            let open = |failed: &FailedUndo| !failed.repaired && is_meant(&failed.call);
            if !self.jobs[&id].failed_undos.iter().any(open) {
                continue;
            }
            let job = self.job_mut(id);
            for failed in job.failed_undos.iter_mut().filter(|failed| open(failed)) {
                failed.repaired = true;
            }
            if job.failed_undos.iter().all(|failed| failed.repaired) {
                self.undone.remove(&id);
            }
        }
    }
}

/// Returns the length of a migration's pause, once both nodes have measured their parts.
fn pause_ms(stage: &Stage, last: &calls::Output) -> Option<u64> {
    let Stage::Step { outputs, .. } = stage else { return None };
    Some(last.paused_ms?.saturating_add(outputs.iter().find_map(|output| output.paused_ms)?))
}

/// What the edits make of an instance.
fn instance_put<'a>(edits: &'a [Edit], name: &InstanceName) -> Option<&'a Instance> {
    let puts = edits
        .iter()
        .filter_map(|edit| if let Edit::InstancePut { instance } = edit { Some(instance) } else { None });
    puts.map(|instance| &**instance).find(|instance| instance.name == *name)
}
