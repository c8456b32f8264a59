//! Rebuilds the engine from stored records, and resumes every unfinished job where it stopped.

use std::sync::Arc;

use super::{
    Backlog, Engine, INTERRUPTIONS_MAX, Job, JobBrief, JobFilter, JobPhase, Level, LogEntry, Now, Output,
    Stage,
};
use crate::{hooks::HookPhase, model::Cluster, names::NodeName, ops::Op, placement::Hosts};

/// The stored state from which an engine is rebuilt.
#[derive(Debug, Clone)]
pub struct Stored {
    pub cluster: Option<Cluster>,
    pub jobs: Vec<Job>,
    /// The jobs that were put away.
    pub finished: Vec<Arc<JobBrief>>,
    pub backlog: Backlog,
    pub hosts: Hosts,
    /// Whether the queue is paused.
    pub paused: bool,
    pub filters: Vec<JobFilter>,
    /// The last time at which a master is known to have run, by the wall clock.
    pub alive_ms: u64,
}

impl Stored {
    /// Describes a store with only these records, whose master has just stopped.
    pub fn new(cluster: Option<Cluster>, jobs: Vec<Job>) -> Self {
        Stored {
            cluster,
            jobs,
            finished: Vec::new(),
            backlog: Backlog::default(),
            hosts: Hosts::default(),
            paused: false,
            filters: Vec::new(),
            alive_ms: u64::MAX,
        }
    }
}

impl Engine {
    /// Rebuilds the engine. The calls that were going are sent again under the same ids: nodes answer those with the
    /// first answer, or join the run (hook rule R8). Where no master ran for too long, jobs that had not begun their steps end
    /// as interrupted: what was asked for then may be wrong by now. Deferred jobs have their own deadline.
    pub fn recover(local: NodeName, stored: Stored, now: Now) -> (Self, Output) {
        let Stored { cluster, jobs, finished, backlog, hosts, paused, filters, alive_ms } = stored;
        let limit_ms = cluster.as_ref().map_or(0, |cluster| cluster.resume_limit_ms);
        let mut engine = Engine::new(local, cluster);
        engine.paused = paused;
        engine.ledger.set_hosts(hosts);
        engine.finished = finished.into_iter().map(|brief| (brief.id, brief)).collect();
        engine.load_backlog(backlog);
        engine.record_master();
        let mut holders = Vec::new();
        for mut job in jobs {
            // Whoever took the job was alive then.
            let away_ms = now.wall_ms.saturating_sub(alive_ms.max(job.submission.context.now_ms));
            let has_not_begun = job.is_before_steps() || matches!(job.phase, JobPhase::Waiting);
            if has_not_begun && limit_ms > 0 && away_ms > limit_ms {
                job.stale_after_ms = Some(away_ms);
            }
            let id = job.id();
            let (holds_locks, done, over) = (job.stage().is_some(), job.done(), job.over());
            let (priority, locks) = (job.submission.priority.value(), job.submission.locks());
            if job.is_blocked() {
                engine.blocked.insert(id);
            }
            if job.failed_undos.iter().any(|failed| !failed.repaired) {
                engine.undone.insert(id);
            }
            engine.jobs.insert(id, job);
            if done && !engine.undone.contains(&id) {
                // Recorded by another master, or repaired since: it can be put away.
                engine.touch(id);
            }
            engine.active += usize::from(!over);
            if holds_locks {
                holders.push((id, priority, locks));
            }
        }
        // Holders first: their locks never conflicted, so all are granted at once.
        for (id, priority, locks) in holders {
            let submission = &engine.jobs[&id].submission;
            // A team's description may run without the lock of its name.
            let locks =
                if submission.op.described_name().is_some() { engine.own_locks(submission) } else { locks };
            let slot = engine.slot(submission, &locks);
            engine.locks.request(id, priority, locks, slot);
        }
        while engine.locks.grant(|_| true).is_some() {}
        engine.load_filters(filters);
        let alive: Vec<u64> = engine.jobs.values().filter(|job| !job.done()).map(Job::id).collect();
        for id in alive {
            if engine.end_if_outdated(id, now) {
                continue;
            }
            let job = &engine.jobs[&id];
            if matches!(job.phase, JobPhase::Waiting) && job.stale_after_ms.is_some() {
                engine.finish(id, job.interrupted(), now);
            } else if matches!(job.phase, JobPhase::Waiting) {
                engine.look_at_dependencies(id, now);
            } else if job.is_deferred() {
                engine.deferred.insert(id);
            } else {
                engine.resume(id, now);
            }
        }
        engine.outdated_jobs_ended();
        engine.start_ready(now);
        engine.run_effect_hooks(now);
        let output = std::mem::take(&mut engine.output);
        (engine, output)
    }

    fn resume(&mut self, id: u64, now: Now) {
        let is_taken_over = self.take_over(id);
        if self.jobs[&id].awaits_children() {
            return self.watch_children(id, now);
        }
        if self.jobs[&id].is_being_stopped() {
            return self.resume_kill(id, now);
        }
        if self.jobs[&id].is_ending() {
            // What still runs of its other phases ends with the greeting of its node. The nodes give their first answer
            // where they were asked before.
            return self.tell_end(id, now);
        }
        self.note_interruption(id, is_taken_over, now);
        if let (Some(why), Some(Stage::Step { index, .. })) = (self.step_refused(id), self.jobs[&id].stage())
        {
            return self.step_failed(id, *index, why, now);
        }
        if is_taken_over {
            self.cancel_if_against_master(id, now);
        }
        let job = self.job_mut(id);
        let (too_often, interrupts_copy) = (job.interrupted_too_often(), job.interrupts_copy());
        let (prepared, stage) = job.work();
        match stage {
            Stage::Placing(_) => self.resume_placing(id, now),
            Stage::PreHooks if is_taken_over && !too_often && !job.canceling => {
                self.ask_on_new_master(id, now);
            }
            Stage::PreHooks => self.resume_hooks(id, HookPhase::Pre, now),
            Stage::PostHooks => {
                if too_often {
                    let text = "post hooks were interrupted too often: killing them".to_owned();
                    job.log(now.wall_ms, Level::Warning, LogEntry::Text(text));
                }
                self.resume_hooks(id, HookPhase::Post, now);
            }
            // It may be going on still: it ends before anything else is done, also where there is nothing to undo.
            Stage::Step { index, .. }
                if (too_often || interrupts_copy) && !prepared.plan.is_past_final(*index) =>
            {
                self.await_stop(id, now);
            }
            Stage::Step { .. } | Stage::Cleanup { .. } | Stage::Undo { .. } => self.execute(id, now),
            Stage::Blocked { .. } => unreachable!("a blocked job was killed"),
        }
    }

    /// A failover is not interrupted by the change of master that it is for.
    fn note_interruption(&mut self, id: u64, is_taken_over: bool, now: Now) {
        let local = self.local.clone();
        let job = self.job_mut(id);
        if is_taken_over && matches!(job.submission.op, Op::MasterFailover(_)) {
            return;
        }
        job.interruptions += 1;
        let (count, place) = (job.interruptions, job.phase.as_str());
        let what = if is_taken_over {
            format!("{local} is now the master")
        } else {
            "the master was restarted".to_owned()
        };
        let text =
            format!("{what}; the job resumes at: {place} (restart {count} of at most {INTERRUPTIONS_MAX})");
        job.log(now.wall_ms, Level::Warning, LogEntry::Text(text));
    }

    /// Asks all nodes of the phase again by call id; what they had answered before was not recorded. Where the job is
    /// canceled, or was interrupted too often, the scripts are told to end too, and the job holds its locks until they have.
    pub(super) fn resume_hooks(&mut self, id: u64, phase: HookPhase, now: Now) {
        let nodes = self.hook_nodes(id, phase);
        let job = &self.jobs[&id];
        let is_ended = job.canceling || job.interrupted_too_often();
        self.run_hooks(id, phase, now);
        if is_ended {
            self.end_hooks(id, phase, nodes);
        }
    }
}
