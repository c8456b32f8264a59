//! Moves a running guest's disks to other volumes on its node.
//!
//! ```text
//! runs --mirror jobs ready--> paused, devices on the new volumes --commit: close the old ones--> runs
//!   ^            |                         |
//!   +------------+-------------------------+ abort: devices on the old volumes, close the new ones
//! ```
//!
//! QEMU could switch by itself without a pause. But if its answer were lost, the master could not tell which volumes hold
//! the guest's writes.

mod fill;

use std::{
    future::ready,
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::{calls::DiskMove, spec::DiskSpec, storage::VolumeRef};
use uuid::Uuid;

use self::fill::{MoveFill, STALL_LIMIT};
use super::{
    block::{
        block_jobs::{self, LOOK_PERIOD, Limit},
        graph::{self, DiskNode},
        stack::Stack,
        volumes::Volumes,
    },
    disk_key::DiskKey,
    guests::{
        Guests,
        guest::{Guest, ask},
    },
    mirror,
    state::{
        files::{file_error, gone},
        record::{Moving, read_record, write_record},
        run_state::Reason,
    },
};
use crate::{
    cancel::Cancel,
    hypervisor::{DiskMoves, HotplugError, HypervisorError, MoveEnd},
    progress::{ProgressFn, copied},
    qmp::{
        FLUSH_LIMIT, Qmp,
        command::{self, InitialCopy, MirrorOptions},
        reply::{BlockJob, JobStatus},
    },
    storage::{StorageError, Task},
};

const JOB: &str = "move-job";
const FILTER: &str = "move-top";
const REPORT_PERIOD: Duration = Duration::from_millis(500);
/// Between two looks while the guest is paused.
const PAUSED_PERIOD: Duration = Duration::from_millis(2);

fn failed(guest: &Guest, words: String) -> HypervisorError {
    HypervisorError::Control { instance: guest.instance, words }
}

fn job_id(target: &VolumeRef) -> String {
    format!("{JOB}{}", DiskKey::of(target.name))
}

fn targets(disks: &DiskMove) -> Vec<Uuid> {
    disks.volumes.iter().map(|(_, new)| new.name).collect()
}

fn save(guest: &Guest, moving: &Moving) -> Result<(), HypervisorError> {
    write_record(&guest.files.moving, moving)
        .map_err(|source| file_error("write", &guest.files.moving, source))
}

fn node_of(open: &[DiskNode], volume: Uuid) -> Result<&DiskNode, HypervisorError> {
    Ok(open.iter().find(|node| node.is(volume)).ok_or(HotplugError::NotOpen(volume))?)
}

/// Fails if one of so many jobs has.
fn check_jobs(guest: &Guest, jobs: &[BlockJob], count: usize) -> Result<(), HypervisorError> {
    let error =
        jobs.iter().find_map(BlockJob::failure).or((jobs.len() != count).then_some("a block job is gone"));
    error.map_or(Ok(()), |error| Err(failed(guest, format!("the copy failed: {error}"))))
}

/// Returns the result of a wait, once a job has failed or all have this status.
fn outcome(
    guest: &Guest,
    jobs: &[BlockJob],
    count: usize,
    goal: JobStatus,
) -> Option<Result<(), HypervisorError>> {
    let checked = check_jobs(guest, jobs, count);
    (checked.is_err() || jobs.iter().all(|job| job.status == goal)).then_some(checked)
}

async fn wait_until_ready(
    guest: &Guest,
    client: &Qmp,
    count: usize,
    tell: ProgressFn<'_>,
) -> Result<(), HypervisorError> {
    let mut reported = Instant::now();
    let check = |jobs: Vec<BlockJob>| {
        if reported.elapsed() > REPORT_PERIOD {
            reported = Instant::now();
            let (done, total) = block_jobs::progress(&jobs);
            tell(copied(done, total));
        }
        ready(outcome(guest, &jobs, count, JobStatus::Ready))
    };
    let stalled = || failed(guest, format!("the copy made no progress for {} s", STALL_LIMIT.as_secs()));
    block_jobs::wait(guest, client, JOB, LOOK_PERIOD, Limit::Stall(STALL_LIMIT), check)
        .await?
        .ok_or_else(stalled)?
}

/// Pauses the guest, completes the copies, and connects its devices to them.
async fn switch(guest: &Guest, client: &Qmp, disks: &DiskMove) -> Result<(), HypervisorError> {
    let announced = guest.run_state.announce(client, Reason::DiskMove).await?;
    save(guest, &Moving { targets: targets(disks), paused: true })?;
    guest.io_errors.await_retry().await;
    guest.run_state.pause(client, announced).await?;
    let stack = Stack::lock(guest, client).await;
    let (count, jobs) = (disks.volumes.len(), block_jobs::list(guest, client, JOB).await?);
    check_jobs(guest, &jobs, count)?;
    for job in jobs {
        // A job that is ready then completes and flushes its copy, and ends without an error.
        ask(guest, client, command::block_job_cancel(&job.id)).await?;
    }
    let check = |jobs: Vec<BlockJob>| ready(outcome(guest, &jobs, count, JobStatus::Concluded));
    let late = || failed(guest, format!("the copy did not complete within {} s", FLUSH_LIMIT.as_secs()));
    block_jobs::wait(guest, client, JOB, PAUSED_PERIOD, Limit::Total(FLUSH_LIMIT), check)
        .await?
        .ok_or_else(late)??;
    let open = graph::disks(guest, client).await?;
    for (old, new) in &disks.volumes {
        stack.set_top(node_of(&open, *old)?, &DiskKey::of(new.name).node()).await?;
    }
    guest.run_state.flush(client).await
}

async fn settle(guest: &Guest, disks: &DiskMove, end: MoveEnd) -> Result<(), HypervisorError> {
    if read_record::<Moving>(&guest.files.moving)?.is_none_or(|it| it.targets != targets(disks)) {
        return Ok(());
    }
    let client = guest.control().await?;
    let open = graph::disks(guest, &client).await?;
    for (old, new) in disks.volumes.iter().filter(|(old, _)| node_of(&open, *old).is_ok()) {
        fill::remove(guest, &client, *old, new.name).await?;
    }
    let stack = Stack::lock(guest, &client).await;
    for (old, new) in &disks.volumes {
        if let Ok(source) = node_of(&open, *old) {
            stack.detach_mirror(source, &job_id(new)).await?;
        }
    }
    block_jobs::end(guest, &client, JOB).await?;
    for (old, new) in &disks.volumes {
        let (kept, closed) = match end {
            MoveEnd::Commit => (new.name, *old),
            MoveEnd::Abort => (*old, new.name),
        };
        let Ok(closed) = node_of(&open, closed) else { continue };
        let kept = node_of(&open, kept)?;
        stack.set_top(kept, &kept.key.node()).await?;
        stack.ask(command::blockdev_del(&closed.key.node())).await?;
        let _separate_before_0_2_0 = client.run(command::blockdev_del(&closed.key.file_node())).await;
    }
    drop(stack);
    if end == MoveEnd::Commit {
        guest.publish_spec(|spec| disks.apply(spec))?;
    }
    guest.run_state.release(&client, Reason::DiskMove).await?;
    gone(std::fs::remove_file(&guest.files.moving))
        .map_err(|source| file_error("remove", &guest.files.moving, source))
}

/// QEMU's implementation of [`DiskMoves`].
pub(super) struct DiskMover {
    pub(super) guests: Arc<Guests>,
    pub(super) volumes: Volumes,
}

impl DiskMover {
    /// Opens a disk's new volume and starts its mirror, as far as an interrupted call has not. Returns the copy of the disk's
    /// data, unless the mirror does that too.
    async fn begin_copy(
        &self,
        guest: &Guest,
        client: &Qmp,
        old: Uuid,
        new: &VolumeRef,
        bandwidth: u32,
    ) -> Result<Option<MoveFill>, HypervisorError> {
        let (open, key) = (graph::disks(guest, client).await?, DiskKey::of(new.name));
        let (source, job) = (node_of(&open, old)?, job_id(new));
        let spec = guest.spec().ok_or(HotplugError::NoRecord)?;
        let disk =
            spec.disks.iter().find(|disk| disk.volume.name == old).ok_or(HotplugError::NotOpen(old))?;
        let disk = DiskSpec { volume: new.clone(), ..disk.clone() };
        let node = self.volumes.block_node(guest, &disk).await?;
        let fill = MoveFill::prepare(&self.volumes, guest, (source, old), new, &node)?;
        if node_of(&open, new.name).is_err() {
            mirror::remove_mirrors_of(guest, old).await?;
            self.volumes.allow_writes(guest, &disk).await?;
            graph::inherit_device(guest, source, new.name)?;
            ask(guest, client, command::blockdev_add(node)).await?;
        }
        if block_jobs::list(guest, client, &job).await?.is_empty() {
            let options = MirrorOptions {
                job_id: job,
                device: source.key.node(),
                target: key.node(),
                // `full` would first zero the target, without progress and without a way to cancel.
                sync: if fill.is_some() { InitialCopy::None } else { InitialCopy::Top },
                filter_node_name: Some(format!("{FILTER}{key}")),
                granularity: None,
                speed: u64::from(bandwidth) << 20,
            };
            Stack::lock(guest, client).await.start_mirror(source, &options).await?;
        } else if fill.is_none() && MoveFill::applies(source, new) {
            // The earlier call may have started the mirror without an initial copy.
            return Err(failed(
                guest,
                format!("the file of disk {old} was deleted or replaced during the copy"),
            ));
        }
        Ok(fill)
    }
}

impl DiskMoves for DiskMover {
    fn start_move(
        &self,
        disks: &DiskMove,
        opened: &dyn Fn() -> Result<(), StorageError>,
        bandwidth: u32,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        let instance = disks.instance;
        let guest = self.guests.get(instance).ok_or(HypervisorError::NotRunning(instance))?;
        self.guests.runtime.block_on(async {
            let client = guest.control().await?;
            match read_record::<Moving>(&guest.files.moving)? {
                Some(other) if other.targets != targets(disks) => {
                    return Err(failed(&guest, "an earlier move of its disks has not ended".to_owned()));
                }
                Some(Moving { paused: true, .. }) => settle(&guest, disks, MoveEnd::Abort).await?,
                Some(_) | None => {}
            }
            save(&guest, &Moving { targets: targets(disks), paused: false })?;
            let mut fills = Vec::new();
            for (old, new) in &disks.volumes {
                fills.extend(self.begin_copy(&guest, &client, *old, new, bandwidth).await?);
            }
            opened().map_err(|source| HypervisorError::Disk { instance, source })?;
            let copy = async {
                for fill in fills {
                    fill.run(&guest, &client, Task { tell, cancel, bandwidth }).await?;
                }
                wait_until_ready(&guest, &client, disks.volumes.len(), tell).await
            };
            tokio::select! {
                ready = copy => ready?,
                () = cancel.told() => return Err(HypervisorError::Cancelled(instance)),
            }
            switch(&guest, &client, disks).await
        })
    }

    fn end_move(&self, disks: &DiskMove, end: MoveEnd) -> Result<(), HypervisorError> {
        self.guests.if_up(disks.instance, async |guest| settle(guest, disks, end).await)
    }

    fn targets(&self, instance: Uuid) -> Vec<Uuid> {
        let guest = self.guests.get_up(instance);
        guest
            .and_then(|guest| read_record::<Moving>(&guest.files.moving).ok()?)
            .map(|it| it.targets)
            .unwrap_or_default()
    }
}
