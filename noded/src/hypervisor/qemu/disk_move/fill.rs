//! Copies the data of a disk that moves to another volume on its node, and leaves out its holes.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use muster_core::storage::VolumeRef;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    disk_data::sparse::{SparseFile, push_merged},
    hypervisor::{
        CAPTURE_GRANULARITY, HypervisorError,
        qemu::{
            block::{graph::DiskNode, volumes::Volumes},
            guests::guest::{Guest, ask},
            mirror::fill::Fill,
        },
    },
    progress::{Meter, REPORT_PERIOD, copied_data},
    qmp::{Qmp, command},
    storage::{DiskAddress, StorageError, Task, Volume},
};

/// A copy that does not advance for so long is given up.
pub(crate) const STALL_LIMIT: Duration = Duration::from_secs(3600);
/// The most that is searched between two chances to cancel.
const BATCH_BYTES: u64 = 16 << 20;

/// The initial copy for a mirror that has none of its own.
pub(crate) struct MoveFill {
    source: Volume,
    target: SparseFile,
    copy: Uuid,
    /// A second block node of the target.
    node: Value,
}

fn disk_error(guest: &Guest) -> impl Fn(StorageError) -> HypervisorError {
    let instance = guest.instance;
    move |source| HypervisorError::Disk { instance, source }
}

fn failed(guest: &Guest, why: impl std::fmt::Display) -> HypervisorError {
    HypervisorError::Control { instance: guest.instance, words: format!("the copy failed: {why}") }
}

impl MoveFill {
    /// Whether a disk's move to a volume can have one. Two Ceph clients would take the image's lock from each other.
    pub(crate) fn applies(source: &DiskNode, new: &VolumeRef) -> bool {
        source.has_device && !source.key.is_flash() && !source.device.is_tpm() && !new.kind().fences
    }

    /// Opens both volumes. `node` is the block node that the guest gets for the new one.
    pub(crate) fn prepare(
        volumes: &Volumes,
        guest: &Guest,
        (disk, old): (&DiskNode, Uuid),
        new: &VolumeRef,
        node: &Value,
    ) -> Result<Option<Self>, HypervisorError> {
        let Some(source) = volumes.open_disk_of(guest, old).filter(|_| Self::applies(disk, new)) else {
            return Ok(None);
        };
        let target =
            volumes.stores.of_volume(new).and_then(|it| it.open_sparse()).map_err(disk_error(guest))?;
        let mut node = node.clone();
        (node["discard"], node["detect-zeroes"]) = (json!("unmap"), json!("unmap"));
        let file = node["file"].as_object_mut().filter(|it| it.contains_key("filename"));
        let file =
            file.ok_or_else(|| failed(guest, format!("volume {} is neither a file nor a device", new.id())))?;
        file.remove("node-name");
        // The guest's own node has the lock.
        file.extend([("discard".to_owned(), json!("unmap")), ("locking".to_owned(), json!("off"))]);
        Ok(Some(MoveFill { source, target, copy: new.name, node }))
    }

    /// Lists the parts of a batch in which either volume may have data. Also returns the bytes that it has read.
    fn data(
        &mut self,
        source: &mut SparseFile,
        batch: Range<u64>,
    ) -> std::io::Result<(Vec<Range<u64>>, u64)> {
        if !self.target.knows_holes() {
            return Ok((vec![batch; 1], 0));
        }
        let (mut found, read) = source.nonzero(batch.clone(), CAPTURE_GRANULARITY)?;
        // What an earlier attempt has copied may be a hole by now.
        found.extend(self.target.nonzero(batch, CAPTURE_GRANULARITY)?.0);
        found.sort_by_key(|range| range.start);
        let mut merged = Vec::new();
        found.into_iter().for_each(|range| push_merged(&mut merged, range));
        Ok((merged, read))
    }

    /// Copies the data while the mirror runs. It blocks the caller's thread while it reads.
    pub(crate) async fn run(
        mut self,
        guest: &Guest,
        client: &Qmp,
        task: Task<'_>,
    ) -> Result<(), HypervisorError> {
        let (disk, bytes) = (self.source.reference.name, self.source.size().map_err(disk_error(guest))?);
        remove(guest, client, disk, self.copy).await?;
        let fill = Fill { guest, client, disk, copy: self.copy, bytes, bandwidth: task.bandwidth };
        if matches!(self.source.address(), Ok(DiskAddress::Network { .. })) {
            // No other client sees what is in the guest's write cache.
            let node = crate::hypervisor::qemu::disk_key::DiskKey::of(disk).node();
            ask(guest, client, command::qemu_io(&node, "flush").awaiting_flush()).await?;
        }
        let (mut source, mut marks) =
            (self.source.open_sparse().map_err(disk_error(guest))?, fill.new_marks().await?);
        let (mut meter, mut position) = (Meter::new(task, bytes, None), 0);
        while position < bytes {
            let batch = position..bytes.min(position + BATCH_BYTES);
            let (ranges, read) =
                self.data(&mut source, batch.clone()).map_err(|error| failed(guest, error))?;
            fill.mark(&mut marks, ranges).await?;
            meter
                .advance(position, usize::try_from(read).unwrap_or(0))
                .map_err(|_| HypervisorError::Cancelled(guest.instance))?;
            let mut next = u64::MAX;
            for file in [&mut source, &mut self.target] {
                next = next.min(file.next_data(batch.end).map_err(|error| failed(guest, error))?.start);
            }
            position = next / CAPTURE_GRANULARITY * CAPTURE_GRANULARITY;
        }
        let (bitmap, turn) = (fill.confirm(marks).await?, fill.turn().await);
        let started = fill.start(&[bitmap], self.node.take()).await?;
        drop(turn);
        let mut reported = Instant::now();
        let report = |(done, total)| {
            if reported.elapsed() > REPORT_PERIOD {
                reported = Instant::now();
                (task.tell)(copied_data(done, total));
            }
        };
        fill.follow(started, STALL_LIMIT, report).await?.map_err(|why| failed(guest, why))?;
        // QEMU ignores the result of the flush with which it closes a node. This one also keeps its main loop free.
        self.target.file().sync_data().map_err(|error| failed(guest, error))?;
        remove(guest, client, disk, self.copy).await
    }
}

/// Removes what the fill of a disk's new volume has put into a guest, if anything.
pub(crate) async fn remove(
    guest: &Guest,
    client: &Qmp,
    disk: Uuid,
    copy: Uuid,
) -> Result<(), HypervisorError> {
    let fill = Fill { guest, client, disk, copy, bytes: 0, bandwidth: 0 };
    let _turn = fill.turn().await;
    fill.remove().await
}
