//! Serialises the calls of each job: a later call, especially an undo, waits until the running one has finished.
//!
//! A master that lost its connection, or was restarted too often, undoes a step whose call may still be running here.
//! If both ran concurrently, the undo could finish first, and whatever the step creates would remain.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
};

use muster_host::lock;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// A call's lock on its job, released to the next call on drop.
pub(crate) type JobLock = OwnedMutexGuard<()>;

/// The lock queues of all jobs with calls on this node; a queue is removed with its last call.
#[derive(Debug, Default)]
pub(crate) struct JobLocks(Mutex<HashMap<u64, Weak<AsyncMutex<()>>>>);

impl JobLocks {
    /// Waits for the job's earlier calls, in the order in which they came.
    pub(crate) async fn wait(&self, job: u64) -> JobLock {
        let queue = self.queue(job);
        queue.lock_owned().await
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
        let first = turns.wait(1).await;
        drop(turns.wait(2).await);
        let second = tokio::spawn({
            let turns = turns.clone();
            async move { turns.wait(1).await }
        });
        tokio::task::yield_now().await;
        assert!(!second.is_finished());
        drop(first);
        drop(second.await.unwrap());
        drop(turns.wait(3).await);
        assert_eq!(turns.0.lock().unwrap().len(), 1, "queues without calls are forgotten");
    }
}
