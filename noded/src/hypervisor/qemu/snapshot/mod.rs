//! Copies a point-in-time snapshot of all disks of a guest into other files while the guest keeps running.
//!
//! A copy-before-write filter saves the old data of each write in a scratch file. If that fails, QEMU gives up the
//! snapshot and lets the write proceed, with or without this daemon. A job copies the snapshot to the target:
//!
//! ```text
//! device -> root -> filter -> disk, or the filters of its mirrors
//!                    ^  `---> scratch
//!                    |
//!                   view ==job==> target
//! ```
//!
//! The job is a mirror job, because a backup job allocates space for every hole. All names are distinct from those of a
//! replica's mirror, so that the leftovers of a failed attempt can be found and removed.

mod jobs;
mod nodes;

use std::{os::unix::fs::MetadataExt, sync::Arc, time::Duration};

use muster_core::storage::VolumeRef;
use muster_host::error_chain;
use tokio::{task::spawn_blocking, time::Instant};
use uuid::Uuid;

use super::{
    super::HypervisorError,
    Qemu, file_error,
    graph::{self, DiskNode},
    guest::Guest,
    io_errors,
};
use crate::{
    cancel::Cancel,
    progress::{ProgressFn, copied},
    qmp::Qmp,
    storage::{DiskAddress, DiskStores, FileDisks, StorageError, Task, Volume},
};

const MIB: u64 = 1024 * 1024;
/// The unit of `st_blocks`.
const STAT_BLOCK_BYTES: u64 = 512;
const REPORT_PERIOD: Duration = Duration::from_millis(500);

fn failed(guest: &Guest, why: impl Into<String>) -> HypervisorError {
    HypervisorError::Snapshot { instance: guest.instance, why: why.into() }
}

/// Returns the name of a disk's scratch volume. It is derived, so that a later daemon finds the volume, and its UUID
/// version is one that no disk has.
fn scratch_of(disk: Uuid) -> Uuid {
    Uuid::from_u128(!disk.as_u128())
}

impl Qemu {
    /// Fills files with what a guest's disks hold now. What it leaves in the guest, [`clear`] removes.
    pub(super) async fn fill(
        &self,
        guest: &Guest,
        disks: &[(Uuid, Uuid)],
        tell: ProgressFn<'_>,
    ) -> Result<(), HypervisorError> {
        let client = Self::control(guest).await?;
        let _turn = guest.snapshot_turn.lock().await;
        clear(guest, &client).await?;
        io_errors::retry(guest, &client).await?;
        let open = graph::disks(guest, &client).await?;
        let mut sources = Vec::new();
        for (disk, _) in disks {
            let node = open.iter().find(|node| node.is(*disk));
            sources.push(node.ok_or_else(|| failed(guest, format!("it is running without disk {disk}")))?);
        }
        // All copies are files in one pool.
        let first = disks
            .first()
            .map(|(_, snapshot)| self.disks.of(*snapshot))
            .transpose()
            .map_err(disk_error(guest))?;
        let store = first.as_ref().and_then(Volume::directory).unwrap_or(self.disks.own());
        if disks.is_empty() {
            return Ok(());
        }
        check_space(guest, store, self.needed_bytes(guest, disks)?)?;
        for (node, (disk, snapshot)) in sources.iter().zip(disks) {
            self.prepare_disk(guest, &client, node, (*disk, *snapshot)).await?;
        }
        nodes::activate(guest, &client, &sources).await?;
        jobs::start(guest, &client, &sources).await?;
        let (started, mut reported) = (Instant::now(), None::<Instant>);
        let on_progress = |done: u64, total: u64| {
            if done == total || reported.is_none_or(|at| at.elapsed() > REPORT_PERIOD) {
                reported = Some(Instant::now());
                tell(copied(done, total, done / started.elapsed().as_secs().max(1)));
            }
            check_space(guest, store, 0)
        };
        jobs::wait(guest, &client, on_progress).await?;
        jobs::check_intact(guest, &client, &sources).await?;
        io_errors::retry(guest, &client).await
    }

    /// Returns the space that the copies need, besides what an interrupted attempt has already written to them.
    fn needed_bytes(&self, guest: &Guest, disks: &[(Uuid, Uuid)]) -> Result<u64, HypervisorError> {
        let used = |volume: Uuid| {
            let address = self.disks.of(volume).and_then(|it| it.address()).map_err(disk_error(guest))?;
            // Other volumes do not tell, so only the check during the copy applies to them.
            let DiskAddress::File(_) = address else { return Ok(0) };
            let metadata = address.path().metadata();
            let metadata = metadata.map_err(|error| file_error("inspect", address.path(), error))?;
            Ok::<_, HypervisorError>(metadata.blocks() * STAT_BLOCK_BYTES)
        };
        disks.iter().map(|(disk, snapshot)| Ok(used(*disk)?.saturating_sub(used(*snapshot)?))).sum()
    }

    /// Adds the nodes of one disk's snapshot, which is not taken yet.
    async fn prepare_disk(
        &self,
        guest: &Guest,
        client: &Qmp,
        node: &DiskNode,
        (disk, snapshot): (Uuid, Uuid),
    ) -> Result<(), HypervisorError> {
        let target = self.disks.of(snapshot).map_err(disk_error(guest))?;
        let scratch = self
            .disks
            .exactly(&VolumeRef { name: scratch_of(disk), ..target.reference.clone() })
            .map_err(disk_error(guest))?;
        let give = |volume: &Volume| {
            let address = volume.address().map_err(disk_error(guest))?;
            self.users.give(guest.instance, address.path())?;
            Ok::<_, HypervisorError>(address)
        };
        // First, because a later daemon looks for a scratch volume only if it finds nodes.
        nodes::add_target(guest, client, node, &give(&target)?).await?;
        let _scratch = ScratchVolume(scratch.clone());
        let size_mib = target.size().map_err(disk_error(guest))?.div_ceil(MIB);
        scratch
            .remove()
            .and_then(|_| scratch.create(size_mib, Task { tell: &drop, cancel: &Cancel::default() }))
            .map_err(disk_error(guest))?;
        nodes::add_filter(guest, client, node, &give(&scratch)?).await
    }

    /// Makes durable what was filled.
    pub(super) fn sync_filled(&self, instance: Uuid, disks: &[(Uuid, Uuid)]) -> Result<(), HypervisorError> {
        for (_, snapshot) in disks {
            let failed = |source| HypervisorError::Disk { instance, source };
            let store = self.disks.of(*snapshot).map_err(failed)?;
            let address = store.address().map_err(failed)?;
            let file = store.open_write().map_err(failed)?;
            file.sync_all().map_err(|source| file_error("sync", address.path(), source))?;
        }
        Ok(())
    }
}

/// A scratch volume, which is removed on drop. QEMU has it open by then, and its space is freed when QEMU closes it.
struct ScratchVolume(Volume);

impl Drop for ScratchVolume {
    fn drop(&mut self) {
        if let Err(error) = self.0.remove() {
            tracing::warn!(volume = %self.0.reference.name, error = error_chain(&error), "cannot remove a scratch volume");
        }
    }
}

fn disk_error(guest: &Guest) -> impl Fn(StorageError) -> HypervisorError {
    let instance = guest.instance;
    move |source| HypervisorError::Disk { instance, source }
}

/// Fails unless `needed` more bytes leave a reserve. The copy shares its storage with the disks of running guests, which
/// would pause if it took the last space.
fn check_space(guest: &Guest, store: &FileDisks, needed: u64) -> Result<(), HypervisorError> {
    let space = store.space().map_err(disk_error(guest))?;
    let reserve = io_errors::reserve_bytes(space);
    if space.free >= needed.saturating_add(reserve) {
        return Ok(());
    }
    let (free, reserve) = (space.free / MIB, reserve.div_ceil(MIB));
    let needs = match needed.div_ceil(MIB) {
        0 => String::new(),
        needed => format!(", the temporary copy needs {needed} MiB"),
    };
    let why = format!(
        "not enough space: the node's storage has {free} MiB free{needs}, and {reserve} MiB are reserved for running \
         guests; free some space, or export without --noshutdown"
    );
    Err(failed(guest, why))
}

/// Removes all that a snapshot put into a guest; where there is nothing, nothing is done.
pub(super) async fn clear(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    jobs::end(guest, client).await?;
    nodes::remove(guest, client).await
}

/// Removes, in the background, what an earlier daemon's snapshot has left. The call may never be repeated, and until then
/// the filter would slow down the guest's writes and keep filling its scratch file.
pub(super) fn clear_leftovers(guest: Arc<Guest>, disks: DiskStores) {
    let Ok(turn) = Arc::clone(&guest.snapshot_turn).try_lock_owned() else { return };
    tokio::spawn(async move {
        let Some(client) = guest.qmp().await else { return };
        if let Err(error) = clear_if_left(&guest, &client, disks).await {
            let error = error_chain(&error);
            tracing::warn!(guest = %guest.instance, error, "cannot remove the leftovers of a snapshot");
        }
        drop(turn);
    });
}

async fn clear_if_left(guest: &Guest, client: &Qmp, disks: DiskStores) -> Result<(), HypervisorError> {
    if !nodes::exist(guest, client).await? {
        return Ok(());
    }
    tracing::info!(guest = %guest.instance, "removing the leftovers of an interrupted snapshot");
    let spec = guest.spec();
    let remove = move || {
        for disk in spec.iter().flat_map(|spec| &spec.disks).map(|disk| disk.volume.name) {
            drop(disks.of(scratch_of(disk)).map(ScratchVolume));
        }
    };
    let _failures_are_logged = spawn_blocking(remove).await;
    clear(guest, client).await
}
