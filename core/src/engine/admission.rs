//! The wait for admission, of jobs that no client has submitted.
//!
//! A client's request is admitted before it becomes a job, so that the client gets the refusal. Child jobs
//! and the master's own are created at once. They pass the same checks when their dependencies have ended,
//! and only then ask for their locks.

use std::collections::{BTreeMap, VecDeque};

use super::{Effect, Engine, JobPhase, Now, WaitReason};
use crate::ops::{AdmissionFacts, Op, Refusal};

/// The result of a successful admission.
#[derive(Debug, Clone, PartialEq)]
pub struct Admitted {
    /// With the answer to its inquiry.
    pub op: Op,
    pub findings: AdmissionFacts,
}

impl Admitted {
    /// Admits an operation about which no node has said anything.
    pub fn as_is(op: Op) -> Box<Self> {
        Box::new(Admitted { op, findings: AdmissionFacts::default() })
    }
}

/// The jobs that wait, by their parent or else their own ID. Only the first of a queue is being admitted,
/// which keeps siblings in order and bounds the calls to nodes.
pub(super) type Admissions = BTreeMap<u64, VecDeque<u64>>;

impl Engine {
    /// Lets a job ask for its locks as soon as it is admitted.
    pub(super) fn seek_admission(&mut self, id: u64, now: Now) {
        let submission = &self.jobs[&id].submission;
        if !submission.context.awaits_admission {
            return self.request_locks(id, now);
        }
        let key = submission.parent.unwrap_or(id);
        let queue = self.admissions.entry(key).or_default();
        if !queue.contains(&id) {
            queue.push_back(id);
            if queue.len() == 1 {
                self.admit_next(key);
            }
        }
    }

    pub(super) fn admitted(&mut self, id: u64, answer: Result<Box<Admitted>, Refusal>, now: Now) {
        let Some((&key, queue)) = self.admissions.iter_mut().find(|(_, it)| it.front() == Some(&id)) else {
            self.stale_answers += 1;
            return;
        };
        queue.pop_front();
        self.admit_next(key);
        match answer {
            _ if !self.is_waiting(id) => {}
            Ok(admitted) => {
                let Admitted { op, findings } = *admitted;
                let submission = &mut self.job_mut(id).submission;
                submission.op = op;
                submission.context = std::mem::take(&mut submission.context).admitted(findings);
                self.request_locks(id, now);
            }
            Err(refusal) => self.refuse(id, &refusal, now),
        }
    }

    /// Returns the reason of a job that waits for its admission.
    pub(super) fn admission_wait(&self, id: u64) -> Option<WaitReason> {
        let first = *self.admissions.get(&self.jobs[&id].submission.parent.unwrap_or(id))?.front()?;
        Some(WaitReason::Admission { ahead: (first != id).then_some(first) })
    }

    fn admit_next(&mut self, key: u64) {
        let mut queue = self.admissions.remove(&key).unwrap_or_default();
        queue.retain(|id| self.is_waiting(*id));
        if let Some(&job) = queue.front() {
            let submission = &self.jobs[&job].submission;
            let (op, is_urgent) = (Box::new(submission.op.clone()), submission.is_short_repair());
            self.output.effects.push(Effect::Admit { job, op, is_urgent });
            self.admissions.insert(key, queue);
        }
    }

    fn is_waiting(&self, id: u64) -> bool {
        self.jobs.get(&id).is_some_and(|job| matches!(job.phase, JobPhase::Waiting))
    }
}
