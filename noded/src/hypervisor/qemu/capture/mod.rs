//! Holds a point-in-time view of a guest's disks while the guest keeps running.
//!
//! A copy-before-write filter saves the old data of each write in a scratch file. If that fails, QEMU gives up the
//! snapshot and lets the write proceed, with or without this daemon, which reads the view by NBD:
//!
//! ```text
//! device -> root -> filter -> base -> disk, or the filters of its mirrors
//!                    ^  `---> scratch
//!                    |
//!                   view <--- NBD export
//! ```
//!
//! No block job can do the reading: a backup job fails the guest's writes with its target, and a mirror job gets wrong data
//! from QEMU 7.2 (see [`crate::backup`]'s `view`). All names are distinct from those of a replica's mirror, so that the
//! leftovers of a failed attempt can be found and removed.

mod nodes;
mod views;

use std::{fs::File, sync::Arc};

use muster_host::error_chain;
use tokio::task::spawn_blocking;
use uuid::Uuid;

use super::{
    block::{
        block_jobs,
        graph::{self, DiskNode},
        volumes::Volumes,
    },
    guests::{Guests, guest::Guest},
};
use crate::{
    cancel::Cancel,
    hypervisor::HypervisorError,
    qmp::{Qmp, command},
    storage::{DiskStores, StorageError, Task, Volume},
};

const MIB: u64 = 1024 * 1024;
/// The block jobs with which release 0.1.0 copied disks.
const RELEASED_JOBS: &str = "snap-job";

fn failed(guest: &Guest, why: impl Into<String>) -> HypervisorError {
    HypervisorError::Snapshot { instance: guest.instance, why: why.into() }
}

/// Returns the name of a disk's scratch volume. It is derived, so that a later daemon finds the volume, and its UUID
/// version is one that no disk has.
fn scratch_of(disk: Uuid) -> Uuid {
    Uuid::from_u128(!disk.as_u128())
}

/// QEMU's implementation of [`crate::hypervisor::Captures`].
pub(super) struct Capturer {
    pub(super) guests: Arc<Guests>,
    pub(super) volumes: Volumes,
}

impl Capturer {
    /// Adds the nodes of one disk's snapshot, which is not taken yet. Returns its scratch file.
    async fn add_filter(
        &self,
        guest: &Guest,
        client: &Qmp,
        node: &DiskNode,
        disk: Uuid,
    ) -> Result<File, HypervisorError> {
        let scratch = self.volumes.stores.exactly(&scratch_of(disk).into()).map_err(disk_error(guest))?;
        // First, because a later daemon looks for a scratch volume only if it finds nodes.
        nodes::add_roots(guest, client, node).await?;
        let _scratch = ScratchVolume(scratch.clone());
        let size_mib = graph::size(guest, client, &node.key.node()).await?.div_ceil(MIB);
        let created =
            scratch.remove().and_then(|_| scratch.create(size_mib, Task::new(&drop, &Cancel::default())));
        let address = created.and_then(|_| scratch.address()).map_err(disk_error(guest))?;
        self.volumes.users.give(guest.instance, address.path())?;
        nodes::add_filter(guest, client, node, &address).await?;
        scratch.open_read().map_err(disk_error(guest))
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

/// Removes all that a snapshot put into a guest; where there is nothing, nothing is done.
async fn clear(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    let _refused_without_a_capture = client.run(command::nbd_server_stop()).await;
    block_jobs::end(guest, client, RELEASED_JOBS).await?;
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
