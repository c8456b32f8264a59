//! Starts, watches and reads a [`Capture`].

use std::{fs::File, sync::Arc, time::Duration};

use muster_core::storage::VolumeRef;
use muster_host::error_chain;
use tokio::task::spawn_blocking;
use uuid::Uuid;

use super::{CountingSink, Result, changes::Source, view::View};
use crate::{
    backup::BackupError,
    cancel::Cancel,
    disk_data::sparse::SparseFile,
    hypervisor::{CaptureRequest, Hypervisor},
    jobs::{captures::Capture, transfers::Transfer},
    node::Node,
    storage::{DiskAddress, MIB},
};

const WATCH_PERIOD: Duration = Duration::from_millis(100);

/// Starts a capture, in place of the instance's earlier one.
pub(super) fn begin(node: &Arc<Node>, job: u64, request: &CaptureRequest<'_>) -> Result<Arc<Capture>> {
    let instance = request.instance;
    release(node, instance)?;
    let captures = node.hypervisors.of_guest(instance).and_then(Hypervisor::captures);
    let live = match captures {
        Some(captures) if node.hypervisors.is_up(instance) => Some(captures.capture(request)?),
        // No guest writes to the disks, so they are read directly.
        Some(_) | None => {
            (request.at_instant)()?;
            None
        }
    };
    let capture = node.captures.insert(request, live);
    let saves_data = capture.is_live() && !request.volumes.is_empty();
    tokio::spawn(watch(Arc::clone(node), Arc::clone(&capture), node.transfers.begin(job), saves_data));
    Ok(capture)
}

/// Ends a capture with its job, or before the old data that QEMU saves fills the node's storage.
async fn watch(node: Arc<Node>, capture: Arc<Capture>, job: Transfer, saves_data: bool) {
    loop {
        let is_over = tokio::time::timeout(WATCH_PERIOD, job.told_to_end()).await.is_ok();
        let (node, capture) = (Arc::clone(&node), Arc::clone(&capture));
        let check = spawn_blocking(move || {
            let full = || {
                saves_data.then(|| node.disks.own().check_reserve())?.err().map(|error| error_chain(&error))
            };
            if let Some(Err(error)) = is_over
                .then(|| "its job has ended".to_owned())
                .or_else(full)
                .map(|why| capture.end(&node.hypervisors, why))
            {
                tracing::warn!(guest = %capture.instance, error = error_chain(&error), "cannot end a capture");
            }
            capture.end_reason().is_none()
        });
        if !matches!(check.await, Ok(true)) || is_over {
            return;
        }
    }
}

pub(super) fn release(node: &Node, instance: Uuid) -> Result<()> {
    Ok(node.captures.release(&node.hypervisors, instance)?)
}

fn of(node: &Node, instance: Uuid) -> Result<Arc<Capture>> {
    let lost = || {
        BackupError::Refused(
            "the capture of the disks is lost, because the node daemon was restarted".to_owned(),
        )
    };
    node.captures.get(instance).ok_or_else(lost)
}

/// Creates the file for a volume's baseline.
pub(super) fn new_baseline(node: &Node, instance: Uuid, volume: Uuid) -> Result<File> {
    let file = node.disks.own().unnamed_file()?;
    of(node, instance)?.set_baseline(volume, file.try_clone().map_err(BackupError::Read)?);
    Ok(file)
}

/// A captured disk that is open.
pub(crate) struct Reading {
    capture: Arc<Capture>,
    source: Source,
    baseline: Option<Arc<File>>,
    size: u64,
    /// Identifies its content, if a change of that would be noticed.
    pub(super) stamp: Option<String>,
}

/// Replaces an error by the reason for which the capture has ended, if it has.
fn explain<T>(capture: &Capture, result: Result<T>) -> Result<T> {
    match (capture.end_reason(), result) {
        (Some(why), _) => Err(BackupError::Refused(format!("the capture of the disks was given up: {why}"))),
        (None, Err(BackupError::Read(error))) if capture.is_live() => Err(BackupError::Refused(format!(
            "could not read the disk from QEMU: {error}; the guest may have stopped, or the node's storage is full or failing"
        ))),
        (None, result) => result,
    }
}

fn open_view(
    node: &Node,
    capture: &Capture,
    volume: &VolumeRef,
    size_mib: u64,
    tracked_mib: u64,
) -> Result<Source> {
    let disk = capture
        .disk(volume.name)
        .ok_or_else(|| BackupError::Refused(format!("disk {} was not captured", volume.name)))?;
    let handle =
        node.disks.of_volume(volume).ok().filter(|it| matches!(it.address(), Ok(DiskAddress::Device(_))));
    let device = handle.and_then(|it| it.open_sparse().ok()).filter(SparseFile::knows_holes);
    // A guest may not have been told yet that its disk has grown.
    let view = View::open(disk, tracked_mib * MIB, device).map_err(BackupError::Read)?;
    check_size(volume, view.size().max(size_mib * MIB), size_mib).map(|()| Source::Guest(view))
}

impl Reading {
    /// Opens a disk. See `BackupImage` for `parent_mib`.
    pub(super) fn open(
        node: &Node,
        instance: Uuid,
        volume: &VolumeRef,
        size_mib: u64,
        parent_mib: Option<u64>,
    ) -> Result<Self> {
        let capture = of(node, instance)?;
        let baseline = capture.baseline(volume.name);
        let source = if baseline.is_none() && capture.needs_baselines && parent_mib != Some(0) {
            Err(BackupError::Refused("the previous checksums are missing".to_owned()))
        } else if capture.is_live() {
            open_view(node, &capture, volume, size_mib, parent_mib.unwrap_or(size_mib))
        } else {
            open_volume(node, volume, size_mib)
        };
        let source = explain(&capture, source)?;
        let id = format!("{} {}", capture.id, volume.name);
        let stamp = match &source {
            Source::Guest(_) => Some(id),
            // Without a guest, a capture preserves nothing.
            Source::Volume(opened) => {
                node.disks.of_volume(volume)?.stamp(opened.file()).map(|it| format!("{id} {it}"))
            }
        };
        Ok(Reading { capture, source, baseline, size: size_mib * MIB, stamp })
    }

    pub(super) fn data_bytes(&mut self, cancel: &Cancel) -> Result<u64> {
        explain(&self.capture, self.source.data_bytes(self.size, cancel))
    }

    /// Passes on the chunks from an offset on that differ from the baseline.
    pub(super) fn read(self, from: u64, sink: CountingSink<'_>) -> Result<()> {
        explain(&self.capture, self.source.changes(from..self.size, self.baseline.as_deref(), sink))
    }
}

fn check_size(volume: &VolumeRef, bytes: u64, size_mib: u64) -> Result<()> {
    if bytes == size_mib * MIB {
        return Ok(());
    }
    Err(BackupError::Refused(format!(
        "disk {} has {bytes} bytes on the node, but {size_mib} MiB in the configuration",
        volume.name
    )))
}

/// Opens a volume to which nothing writes.
pub(super) fn open_volume(node: &Node, volume: &VolumeRef, size_mib: u64) -> Result<Source> {
    let handle = node.disks.of_volume(volume)?;
    check_size(volume, handle.size()?, size_mib)?;
    Ok(Source::Volume(handle.open_sparse()?))
}
