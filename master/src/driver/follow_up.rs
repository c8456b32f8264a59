//! Follow-up jobs requested by a job's commit. Their ids and generated values are assigned along with that commit, so
//! one flush makes everything durable.

use muster_core::{
    engine::{FollowUps, Input},
    ops::SubmitContext,
};

use super::{Clock, Driver, Ids};
use crate::store::Store;

impl<S: Store, C: Clock, I: Ids> Driver<S, C, I> {
    pub(super) fn submit_follow_ups(&mut self, asked: FollowUps) {
        let parent = asked.job;
        let submission = self.engine.job(parent).map(|job| &job.submission).expect("a job that asks exists");
        let (ids, next_job) = (&mut self.ids, &mut self.next_job);
        let now_ms = self.clock.now().wall_ms;
        let submissions = asked.submissions(submission, || {
            let context = SubmitContext { seed: ids.uuid(), now_ms, ..SubmitContext::default() };
            let id = *next_job;
            *next_job += 1;
            (id, ids.uuid(), context)
        });
        self.input(Input::FollowUps(parent, submissions));
    }
}
