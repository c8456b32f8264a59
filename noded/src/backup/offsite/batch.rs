//! Gathers the uploads of a batch, and carries them out together.
//!
//! Each upload is the call of its own job. The call adds a request to its batch's queue, and waits for the result. One thread
//! for each queue runs restic, so that a canceled call can leave without disturbing the others.

use std::{
    sync::{
        Arc, Mutex,
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use muster_core::offsite::{BATCH_MAX, Batch, RemoteAccess};
use muster_host::lock;
use uuid::Uuid;

use super::{
    restic::Restic,
    upload::{self, Request},
};
use crate::{
    backup::{BackupError, Result, error::check_cancel},
    cancel::Cancel,
    progress::Progress,
    restic::Workspace,
    storage::Task,
};

/// A batch starts without its missing uploads after so long without an arrival. A hook may have denied or delayed them.
const QUIET: Duration = Duration::from_secs(10);
const POLL_PERIOD: Duration = Duration::from_millis(100);

static QUEUES: Mutex<Vec<Queue>> = Mutex::new(Vec::new());

/// The settings that all uploads in one run of restic share.
#[derive(Clone, PartialEq, Eq)]
struct Key {
    batch: Batch,
    remote: RemoteAccess,
    cluster: Uuid,
    claim: Option<Uuid>,
    bandwidth: u32,
}

enum Event {
    Progress(Progress),
    Finished(Result<()>),
}

struct Queue {
    key: Key,
    /// Identifies its thread.
    id: Uuid,
    waiting: Vec<(Request, SyncSender<Event>)>,
    arrivals: u32,
    last_arrival: Instant,
}

/// Removes a queue even if its thread panics. The calls that wait in it then fail.
struct Worker(Uuid);

impl Drop for Worker {
    fn drop(&mut self) {
        lock(&QUEUES).retain(|it| it.id != self.0);
    }
}

impl Worker {
    /// Waits for the next uploads to run. If there are none, it ends the queue.
    fn take(&self) -> Option<Vec<(Request, SyncSender<Event>)>> {
        loop {
            let mut queues = lock(&QUEUES);
            let position = queues.iter().position(|it| it.id == self.0)?;
            let queue = &mut queues[position];
            queue.waiting.retain(|(request, _)| !request.cancel.is_cancelled());
            if queue.waiting.is_empty() {
                queues.remove(position);
                return None;
            }
            if queue.arrivals >= queue.key.batch.size || queue.last_arrival.elapsed() > QUIET {
                return Some(std::mem::take(&mut queue.waiting));
            }
            drop(queues);
            thread::sleep(POLL_PERIOD);
        }
    }
}

fn run(workspace: &Workspace, key: &Key, requests: &[Request], callers: &[SyncSender<Event>]) {
    // A caller that has been canceled no longer listens.
    let finish = &mut |index: usize, result| drop(callers[index].send(Event::Finished(result)));
    let tell = |progress: Progress| {
        callers.iter().for_each(|it| drop(it.try_send(Event::Progress(progress.clone()))));
    };
    let cancel = Cancel::default();
    let restic = match Restic::new(workspace, &key.remote, &cancel) {
        Ok(restic) => restic.limited(key.bandwidth),
        Err(error) => return (0..requests.len()).for_each(|it| finish(it, Err(upload::duplicate(&error)))),
    };
    thread::scope(|scope| {
        let work = scope.spawn(|| upload::upload(&restic, requests, false, &tell, finish));
        while !work.is_finished() {
            if requests.iter().all(|it| it.cancel.is_cancelled()) {
                cancel.cancel();
            }
            thread::sleep(POLL_PERIOD);
        }
    });
}

fn enqueue(workspace: &Arc<Workspace>, key: Key, request: Request) -> Result<Receiver<Event>> {
    let (sender, events) = sync_channel(1);
    let mut queues = lock(&QUEUES);
    if let Some(queue) = queues.iter_mut().find(|it| it.key == key) {
        if queue.waiting.len() == BATCH_MAX {
            return Err(BackupError::Refused(format!("its batch has more than {BATCH_MAX} uploads")));
        }
        queue.waiting.push((request, sender));
        (queue.arrivals, queue.last_arrival) = (queue.arrivals.saturating_add(1), Instant::now());
        return Ok(events);
    }
    let (id, workspace, own_key) = (Uuid::new_v4(), workspace.clone(), key.clone());
    let work = move || {
        let worker = Worker(id);
        while let Some(taken) = worker.take() {
            let (requests, callers): (Vec<_>, Vec<_>) = taken.into_iter().unzip();
            run(&workspace, &own_key, &requests, &callers);
        }
    };
    thread::Builder::new()
        .name("upload".to_owned())
        .spawn(work)
        .map_err(|error| BackupError::Refused(format!("cannot start a thread for its batch: {error}")))?;
    queues.push(Queue {
        key,
        id,
        waiting: vec![(request, sender)],
        arrivals: 1,
        last_arrival: Instant::now(),
    });
    Ok(events)
}

/// Uploads a generation as a part of its batch. It waits as long as restic makes progress.
pub(super) fn join(
    workspace: &Arc<Workspace>,
    remote: &RemoteAccess,
    batch: Batch,
    request: Request,
    task: Task<'_>,
) -> Result<()> {
    let (cluster, claim) = (request.label.cluster, request.label.claim);
    let key = Key { batch, remote: remote.clone(), cluster, claim, bandwidth: task.bandwidth };
    let events = enqueue(workspace, key, request)?;
    loop {
        match events.recv_timeout(POLL_PERIOD) {
            Ok(Event::Finished(result)) => return result,
            Ok(Event::Progress(progress)) => (task.tell)(progress),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                check_cancel(task.cancel)?;
                return Err(BackupError::Refused("its batch has ended without a result".to_owned()));
            }
        }
        check_cancel(task.cancel)?;
    }
}
