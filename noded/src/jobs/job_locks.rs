//! Serialises the calls of each job: a later call, especially an undo, waits until the running one has finished.
//!
//! A master that lost its connection, or was restarted too often, undoes a step whose call may still be running here.
//! If both ran concurrently, the undo could finish first, and whatever the step creates would remain.

use std::{
    collections::HashMap,
    future::ready,
    sync::{Arc, Mutex, Weak},
};

use futures::{FutureExt, future::BoxFuture};
use muster_host::lock;
use tokio::{
    sync::{Mutex as AsyncMutex, OwnedMutexGuard},
    task::unconstrained,
};

/// A call's lock on its job, released to the next call on drop.
pub(crate) type JobLock = OwnedMutexGuard<()>;

/// The lock queues of all jobs with calls on this node; a queue is removed with its last call.
#[derive(Debug, Default)]
pub(crate) struct JobLocks(Mutex<HashMap<u64, Weak<AsyncMutex<()>>>>);

impl JobLocks {
    /// Joins the job's queue at once, so that the order does not depend on which task the runtime polls first. The
    /// future is ready when the earlier calls have finished.
    pub(crate) fn enqueue(&self, job: u64) -> BoxFuture<'static, JobLock> {
        // Tokio's mutex is FIFO by first poll, and an exhausted task budget would postpone that poll.
        let mut turn = unconstrained(self.queue(job).lock_owned()).boxed();
        match (&mut turn).now_or_never() {
            Some(lock) => ready(lock).boxed(),
            None => turn,
        }
    }

    fn queue(&self, job: u64) -> Arc<AsyncMutex<()>> {
        let mut queues = lock(&self.0);
        queues.retain(|_, queue| queue.strong_count() > 0);
        if let Some(queue) = queues.get(&job).and_then(Weak::upgrade) {
            return queue;
        }
        let queue = Arc::new(AsyncMutex::new(()));
        queues.insert(job, Arc::downgrade(&queue));
        queue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn calls_of_a_job_take_turns_and_other_jobs_do_not_wait() {
        let turns = Arc::new(JobLocks::default());
        let first = turns.enqueue(1).await;
        drop(turns.enqueue(2).await);
        let second = tokio::spawn({
            let turns = turns.clone();
            async move { turns.enqueue(1).await }
        });
        tokio::task::yield_now().await;
        assert!(!second.is_finished());
        drop(first);
        drop(second.await.unwrap());
        drop(turns.enqueue(3).await);
        assert_eq!(turns.0.lock().unwrap().len(), 1, "queues without calls are forgotten");
    }

    #[test]
    fn the_order_is_that_of_arrival_whichever_call_is_polled_first() {
        let turns = JobLocks::default();
        let (mut step, mut undo, canceled, mut last) =
            (turns.enqueue(1), turns.enqueue(1), turns.enqueue(1), turns.enqueue(1));
        assert!((&mut last).now_or_never().is_none());
        assert!((&mut undo).now_or_never().is_none());
        drop(canceled);
        drop((&mut step).now_or_never().unwrap());
        assert!((&mut last).now_or_never().is_none());
        drop(undo.now_or_never().unwrap());
        assert!(last.now_or_never().is_some());
    }
}
