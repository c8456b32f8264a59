//! Creates the volumes of snapshots and rollbacks, as clones where the pool has them and else as copies, and the temporary
//! copies of plain exports that an earlier release has planned.

use std::{os::unix::fs::MetadataExt, sync::Arc};

use muster_core::{
    calls::{Output, VolumeCopy},
    storage::VolumeRef,
};
use muster_host::error_chain;
use uuid::Uuid;

use super::{
    CountingSink, Result,
    capture::{self, Reading},
    error::check_cancel,
    generations::STAT_BLOCK_BYTES,
};
use crate::{
    backup::BackupError,
    hypervisor::{CaptureRequest, HypervisorError},
    node::Node,
    progress::Meter,
    storage::{
        FileDisks, MIB, Task, Volume,
        image_writer::{ImageWriter, Target},
    },
};

/// The handles of a [`VolumeCopy`].
struct Pair {
    from: Volume,
    to: Volume,
    size_mib: u64,
}

fn pairs(node: &Node, copies: &[VolumeCopy]) -> Result<Vec<Pair>> {
    let pair = |it: &VolumeCopy| {
        Ok(Pair {
            from: node.disks.exactly(&it.from)?,
            to: node.disks.exactly(&it.to)?,
            size_mib: it.size_mib,
        })
    };
    copies.iter().map(pair).collect()
}

impl Pair {
    fn discard(&self) -> Result<Vec<String>> {
        let VolumeRef { pool, .. } = &self.to.reference;
        let warnings = match self.to.remove() {
            // The call may have failed before it came to this volume, and such a pool cannot confirm that.
            Err(error) if !self.to.reference.kind().lists && self.to.inspect().is_err() => {
                vec![format!(
                    "check whether volume {} is left in pool {pool}: {}",
                    self.to.reference.id(),
                    error_chain(&error)
                )]
            }
            removed => removed?,
        };
        self.to.abort_clone(&self.from)?;
        Ok(warnings)
    }

    /// Replaces the content of the new volume by the data that `read` passes on.
    fn fill(
        &self,
        task: Task<'_>,
        data_bytes: u64,
        read: impl FnOnce(CountingSink<'_>) -> Result<()>,
    ) -> Result<()> {
        let (size, proceed) = (self.size_mib * MIB, &mut || !task.cancel.is_cancelled());
        let mut writer = ImageWriter::begin(self.to.open_write()?, Target::Disk(size), size, proceed)?;
        let mut meter = Meter::new(task, size, Some(data_bytes));
        read(&mut |offset, data, read| {
            meter.advance(offset, read)?;
            Ok(writer.piece(offset, data)?)
        })?;
        meter.finish();
        Ok(writer.end().map(drop)?)
    }
}

/// Returns the pairs to clone, without what an earlier attempt has left, and the pairs to copy, with their new volumes.
fn prepare(node: &Node, copies: &[VolumeCopy], task: Task<'_>) -> Result<(Vec<Pair>, Vec<Pair>)> {
    let (cloned, copied): (Vec<_>, Vec<_>) =
        pairs(node, copies)?.into_iter().partition(|pair| pair.to.can_clone());
    cloned.iter().try_for_each(|pair| pair.discard().map(drop))?;
    copied.iter().try_for_each(|pair| pair.to.create(pair.size_mib, task).map(drop))?;
    check_cancel(task.cancel).map(|()| (cloned, copied))
}

fn fill_from_capture(node: &Node, instance: Uuid, pairs: &[Pair], task: Task<'_>) -> Result<()> {
    pairs.iter().try_for_each(|pair| {
        let mut disk = Reading::open(node, instance, &pair.from.reference, pair.size_mib, None)?;
        pair.fill(task, disk.data_bytes(task.cancel)?, |sink| disk.read(0, sink))
    })
}

/// Fills the temporary files of a plain export with the disks of a running guest.
pub(crate) fn copy_for_export(
    node: &Arc<Node>,
    job: u64,
    instance: Uuid,
    disks: &[(Uuid, Uuid)],
    task: Task<'_>,
) -> Result<()> {
    if !node.hypervisors.is_up(instance) {
        return Err(HypervisorError::NotRunning(instance).into());
    }
    let pair = |(disk, file): &(Uuid, Uuid)| {
        let to = node.disks.of(*file)?;
        Ok(Pair { from: node.disks.of(*disk)?, size_mib: to.size()? / MIB, to })
    };
    let (pairs, volumes) = (
        disks.iter().map(pair).collect::<Result<Vec<_>>>()?,
        Vec::from_iter(disks.iter().map(|(disk, _)| *disk)),
    );
    // First, so that a guest that is paused by an I/O error is reported as such.
    capture::begin(node, job, &CaptureRequest::new(instance, &volumes))?;
    let filled = check_export_space(&pairs).and_then(|()| fill_from_capture(node, instance, &pairs, task));
    filled.and(capture::release(node, instance))
}

/// Refuses copies into one directory that would not leave its reserve. Only a file tells how much data it has.
fn check_export_space(pairs: &[Pair]) -> Result<()> {
    let Some(space) = pairs.first().and_then(|pair| pair.to.directory()).map(FileDisks::space).transpose()?
    else {
        return Ok(());
    };
    let used = |volume: &Volume| {
        Some(
            volume.directory().and(volume.address().ok())?.path().metadata().ok()?.blocks()
                * STAT_BLOCK_BYTES,
        )
    };
    let needed: u64 = pairs.iter().filter_map(|pair| used(&pair.from)?.checked_sub(used(&pair.to)?)).sum();
    if space.free >= needed + space.reserve() {
        return Ok(());
    }
    let (free, needed, reserve) = (space.free / MIB, needed.div_ceil(MIB), space.reserve().div_ceil(MIB));
    Err(BackupError::Refused(format!(
        "not enough space: the node's storage has {free} MiB free, the temporary copy needs {needed} MiB, and {reserve} MiB are \
         reserved for running guests; free some space, or export with --incremental or without --noshutdown"
    )))
}

pub(super) fn take(
    node: &Arc<Node>,
    job: u64,
    (instance, snapshot): (Uuid, Uuid),
    copies: &[VolumeCopy],
    task: Task<'_>,
) -> Result<Output> {
    let (cloned, copied) = prepare(node, copies, task)?;
    let volumes = Vec::from_iter(copied.iter().map(|pair| pair.from.reference.name));
    let request = CaptureRequest {
        freezes: true,
        // A pool clones one volume at a time.
        pauses: !cloned.is_empty() && copies.len() > 1,
        at_instant: &|| cloned.iter().try_for_each(|pair| pair.to.start_clone(&pair.from, pair.size_mib)),
        ..CaptureRequest::new(instance, &volumes)
    };
    let held = capture::begin(node, job, &request)?;
    fill_from_capture(node, instance, &copied, task).and(capture::release(node, instance))?;
    cloned.iter().try_for_each(|pair| pair.to.finish_clone(&pair.from))?;
    Ok(held.output(snapshot))
}

pub(super) fn restore(node: &Node, copies: &[VolumeCopy], task: Task<'_>) -> Result<()> {
    let (cloned, copied) = prepare(node, copies, task)?;
    for Pair { from, to, size_mib } in &cloned {
        to.start_clone(from, *size_mib)?;
        to.finish_clone(from)?;
        to.flatten(*size_mib, task)?;
    }
    copied.iter().try_for_each(|pair| {
        let (mut source, size) =
            (capture::open_volume(node, &pair.from.reference, pair.size_mib)?, pair.size_mib * MIB);
        pair.fill(task, source.data_bytes(size, task.cancel)?, |sink| source.changes(0..size, None, sink))
    })
}

/// Removes all new volumes that can be removed, and returns warnings.
pub(super) fn discard(node: &Node, copies: &[VolumeCopy]) -> Result<Vec<String>> {
    node.hypervisors.mirrors()?.forget_copies_of(&Vec::from_iter(copies.iter().map(|it| it.to.name)))?;
    let results = Vec::from_iter(pairs(node, copies)?.iter().map(Pair::discard));
    Ok(results.into_iter().collect::<Result<Vec<_>>>()?.concat())
}
