//! The asynchronous shell around the driver. One thread owns the driver; effects run as tasks, and their results come
//! back as commands.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    thread,
    time::Instant,
};

use muster_core::engine::{Job, Now};
use muster_host::{error_chain, wall_clock_ms};
use tokio::{runtime::Handle, sync::mpsc};
use uuid::Uuid;

use super::{commits, effects::Effects};
use crate::{
    driver::{Clock, Command, Driver, Ids, Released, job_log::JobLog, view::View},
    leader::{hosts::images, master::Master},
    store::{MasterStore, StoreError},
};

/// Commands that may wait for the driver; senders wait beyond.
pub const COMMANDS_MAX: usize = 4096;
/// Commands made durable together.
const GROUP_MAX: usize = 512;

pub struct SystemClock(Instant);

impl Default for SystemClock {
    fn default() -> Self {
        SystemClock(Instant::now())
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Now {
        Now {
            wall_ms: wall_clock_ms(),
            mono_ms: u64::try_from(self.0.elapsed().as_millis()).unwrap_or(u64::MAX),
        }
    }
}

/// Ids from the system's randomness.
pub struct RandomIds;

impl Ids for RandomIds {
    fn uuid(&mut self) -> Uuid {
        Uuid::new_v4()
    }
}

pub type MasterDriver = Driver<MasterStore, SystemClock, RandomIds>;

/// Runs the driver on a thread of its own until all senders are gone or the store fails.
///
/// # Errors
/// When the thread can't be made.
pub fn start(
    mut driver: MasterDriver,
    mut commands: mpsc::Receiver<Command>,
    master: Arc<Master>,
) -> Result<thread::JoinHandle<()>, std::io::Error> {
    let runtime = Handle::current();
    thread::Builder::new().name("driver".to_owned()).spawn(move || {
        let Ok(ended) = catch_unwind(AssertUnwindSafe(|| run(&mut driver, &mut commands, &master, &runtime)))
        else {
            // Else this daemon would stay the master, and never run a job again.
            return master.fatal("the job engine panicked; see the log above for the location");
        };
        if let Err(StoreError::Commit(error)) = &ended {
            // Another one is the master; or nobody knows, and the next start finds out.
            return master.lost(error);
        }
        if let Err(error) = ended {
            master.fatal(&format!("the store failed: {}", error_chain(&error)));
        }
    })
}

fn run(
    driver: &mut MasterDriver,
    commands: &mut mpsc::Receiver<Command>,
    master: &Arc<Master>,
    runtime: &Handle,
) -> Result<(), StoreError> {
    let mut group = Vec::with_capacity(GROUP_MAX);
    let effects = Effects::new(master.term.clone(), runtime.clone());
    loop {
        let released = driver.flush()?;
        release(released, master, runtime, &effects);
        if commands.blocking_recv_many(&mut group, GROUP_MAX) == 0 {
            return Ok(());
        }
        for command in group.drain(..) {
            driver.handle(command);
        }
    }
}

/// Shows what is durable now, answers those who wait for it, performs what follows from it.
///
/// The configuration comes first: who sees that a job has ended, reads what it changed.
fn release(mut released: Released, master: &Arc<Master>, runtime: &Handle, effects: &Effects) {
    if !released.touched.is_empty() {
        master.term.handle.view.publish_cluster(released.cluster.take());
        runtime.block_on(commits::follow(master, &released.touched, released.is_news));
    }
    if let Some(backlog) = released.backlog.take() {
        master.term.handle.view.publish_backlog(backlog);
    }
    released.jobs.iter().for_each(|job| images::discard_if_not_added(&master.term.handle, job, runtime));
    publish(&master.term.handle.view, &master.job_log, std::mem::take(&mut released.jobs));
    master.term.handle.view.finish_jobs(std::mem::take(&mut released.finished));
    master.term.handle.view.forget_jobs(&released.archived);
    master.term.handle.view.publish_queue_rules(released.queue_rules.clone());
    master.term.handle.view.publish_log(&released.log);
    released.reply();
    for effect in std::mem::take(&mut released.effects) {
        effects.perform(effect);
    }
}

/// Shows jobs in the order in which clients are to hear of them: the last first. The log has them the other way round, as
/// they were asked for.
fn publish(view: &View, job_log: &JobLog, jobs: Vec<Job>) {
    let mut told = Vec::with_capacity(jobs.len());
    for job in jobs {
        let id = job.id();
        let before = view.job(id);
        view.publish_jobs([job]);
        told.extend(view.job(id).map(|now| (before, now)));
    }
    for (before, now) in told.into_iter().rev() {
        job_log.changed(before.as_ref().map(|view| &*view.job), &now.job);
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{
        engine::{ErrorKind, JobError, JobPhase, Outcome, Submission},
        names::{InstanceName, NodeName},
        ops::{InstanceStart, Op},
    };

    use super::*;

    fn failed(id: u64) -> Job {
        let instance = InstanceName::parse("db1").unwrap();
        let mut job = Job::new(Submission::example(id, Op::InstanceStart(InstanceStart::new(instance))));
        let message = format!("message of {id}");
        let error = JobError::new(ErrorKind::Refused, message);
        job.phase = JobPhase::Done { outcome: Outcome::Error(error), prepared: None };
        job
    }

    #[test]
    fn of_jobs_that_end_in_one_flush_the_last_has_the_files() {
        let folder = tempfile::tempdir().unwrap();
        let (store, last) = (folder.path().join("cluster.db"), folder.path().join("last"));
        std::fs::write(&store, "").unwrap();
        let log = JobLog::start(store, last.clone(), NodeName::parse("node1").unwrap()).unwrap();
        let view = View::default();
        // As a flush releases them: the last first.
        publish(&view, &log, [3, 2, 1].map(failed).to_vec());
        log.close();
        assert_eq!(view.jobs().len(), 3);
        let text = std::fs::read_to_string(last.join("last-failure-message")).unwrap();
        assert!(text.contains("message of 3"), "{text}");
    }
}
