//! Keeps long jobs from delaying others: decides which waiters may be overtaken, and which backups are interrupted.

use super::{Engine, Job, Level, LogEntry, Now, Priority, Stage, Submission};
use crate::{
    access::CallerKind,
    calls::{Call, NodeCall},
    hooks::Submitter,
};

/// The user of the jobs that the master submits itself.
pub const MASTER_USER: &str = "muster-masterd";
/// A job can be overtaken after it has waited this long for a lock. Bursts of short jobs keep their order.
pub const STALLED_AFTER_MS: u64 = 2_000;

impl Submission {
    /// Whether the master has submitted it itself.
    pub fn is_automatic(&self) -> bool {
        self.user == MASTER_USER
    }

    /// Whether no client is behind it. A client certificate may have the name of the master's user.
    pub fn is_by_master(&self) -> bool {
        self.is_automatic()
            && self.context.caller.as_ref().is_none_or(|caller| caller.kind == CallerKind::System)
    }

    /// Whether the master has submitted it to mend a failure: a restart, a recovery, a resync or a new replica.
    pub fn is_repair(&self) -> bool {
        self.is_by_master() && self.priority == Priority::FIRST
    }

    pub(super) fn submitter(&self) -> Submitter {
        match (self.is_repair(), self.is_by_master()) {
            (true, _) => Submitter::Repair,
            (false, true) => Submitter::Routine,
            (false, false) => Submitter::User,
        }
    }

    /// Whether it is a repair that copies nothing.
    pub(super) fn is_short_repair(&self) -> bool {
        self.is_repair() && !self.op.properties().is_copy
    }

    pub(super) fn interrupts_backups(&self) -> bool {
        self.is_short_repair() && self.op.properties().rescue.is_some()
    }
}

impl Job {
    /// Whether it is a running backup, export or snapshot that is neither committed nor being undone.
    pub fn yields_to_recovery(&self) -> bool {
        self.submission.op.properties().is_backup
            && matches!(self.stage(), Some(Stage::PreHooks | Stage::Step { .. } | Stage::Blocked { .. }))
    }

    /// Whether a restart interrupts it too. An export that stops the guest also starts it again.
    pub fn yields_to_restart(&self) -> bool {
        let mut steps = self.prepared().into_iter().flat_map(|it| &it.plan.steps);
        self.yields_to_recovery()
            && !steps.any(|it| matches!(it.call, Call::Node(_, NodeCall::GuestStop { .. })))
    }
}

impl Engine {
    pub(super) fn mark_stalled(&mut self, now: Now) {
        for (id, since) in &self.waiting_since {
            if now.mono_ms.saturating_sub(*since) >= STALLED_AFTER_MS {
                self.locks.mark_stalled(*id);
            }
        }
    }

    /// Grants the locks of the next job that can start.
    pub(super) fn grant_next(&mut self) -> Option<u64> {
        let taken = self.taken_slots();
        let is_copy = |id| self.jobs[&id].submission.op.properties().is_copy;
        let in_order = self.locks.grant_by_load(|slot| taken.load(slot));
        in_order.or_else(|| self.locks.grant_overtaking(|slot| taken.load(slot).is_some(), is_copy))
    }

    /// Interrupts one backup for whose locks a restart or recovery waits, and returns whether there was one.
    pub(super) fn interrupt_backup(&mut self, now: Now) -> bool {
        self.interrupters.retain(|id| self.locks.knows(*id) && !self.locks.holds(*id));
        let found = self.interrupters.iter().find_map(|id| Some((*id, self.backup_before(*id)?)));
        let Some((repair, backup)) = found else { return false };
        if let Some(&Stage::Blocked { index }) = self.jobs[&backup].stage() {
            // It only reads the instance's disks, so a step that is still running cannot damage them.
            let text = format!("job {repair} cannot wait for the node: undoing the job's changes");
            self.unblock(backup, index, text, now);
        } else {
            let text = format!("interrupted by job {repair} ({})", self.jobs[&repair].submission.reason);
            self.job_mut(backup).log(now.wall_ms, Level::Warning, LogEntry::Text(text));
            self.kill(backup, now);
        }
        true
    }

    /// Returns a backup that holds a lock of this job and can be interrupted now.
    fn backup_before(&self, id: u64) -> Option<u64> {
        // Most wait only for a slot.
        self.locks.waits_for(id)?;
        let repair = &self.jobs[&id].submission;
        let yields = if repair.op.is_restart() { Job::yields_to_restart } else { Job::yields_to_recovery };
        let needed = repair.locks();
        let mut holders =
            self.locks.holders().filter(|(_, held)| held.conflicts(&needed)).map(|(id, _)| &self.jobs[&id]);
        holders
            .find(|job| yields(job) && (job.is_blocked() || self.kill_refused(job.id()).is_none()))
            .map(Job::id)
    }
}
