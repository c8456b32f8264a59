//! The node calls and the images of snapshots and backup generations.

use std::slice::from_ref;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Description, DiskUpdate, DumpName, GuestEffect, RemoteTask, StandbyCopy};
use crate::{
    names::GenerationName,
    node_access::FilePath,
    offsite::{RemoteAccess, Segments, SnapshotId},
    storage::VolumeRef,
};

/// A new volume, and the one in the same pool whose content it gets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeCopy {
    pub from: VolumeRef,
    pub to: VolumeRef,
    pub size_mib: u64,
}

/// The place of a generation on its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GenerationRef {
    pub directory: Uuid,
    pub name: GenerationName,
}

/// A call about snapshots, backup generations or standby instances.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "action")]
pub enum BackupCall {
    /// Creates volumes with the content that an instance's disks have at one moment, whether or not its guest runs.
    Snapshot { instance: Uuid, snapshot: Uuid, copies: Vec<VolumeCopy> },
    /// Creates volumes for an instance from those of a snapshot.
    Restore { instance: Uuid, copies: Vec<VolumeCopy> },
    /// Removes the volumes of either, and whatever they have left at their origins.
    Discard { instance: Uuid, copies: Vec<VolumeCopy> },
    /// Holds an instance's disks as they are now, for [`BackupImage::Changes`], and starts to track later writes.
    Capture {
        instance: Uuid,
        export: Uuid,
        volumes: Vec<Uuid>,
        /// The previous generation. It is cleared if `Stage` has found its chain broken.
        since: Option<Uuid>,
        /// The earlier generations whose dirty bitmaps are still needed.
        tracked: Vec<Uuid>,
    },
    /// Ends an instance's capture, if it has one.
    Release { instance: Uuid },
    /// Starts a generation. It builds on `parent` if that is intact, and otherwise warns.
    Stage { directory: Uuid, name: GenerationName, parent: Option<GenerationName> },
    /// Completes a generation by writing its manifest.
    Publish {
        directory: Uuid,
        name: GenerationName,
        manifest: String,
        /// The older generations that stay while the job prunes others. The node confirms that it has them.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        kept: Vec<GenerationRef>,
    },
    /// Removes generations, staged or published. Their successors inherit the data that they need.
    Prune { directory: Uuid, names: Vec<GenerationName> },
    /// Reads generations, from the oldest, and compares them with their checksums.
    Verify { directory: Uuid, names: Vec<GenerationName> },
    /// Runs restic.
    Remote { remote: Box<RemoteAccess>, task: RemoteTask },
    /// Waits until the agent of a drill's guest answers. The output has the path of its socket.
    AwaitAgent { instance: Uuid, timeout_ms: u64 },
    /// Deletes the logs of a drill's guest, which would displace those of real instances.
    DropLogs { instance: Uuid },
    /// Settles a standby instance, and then downloads and verifies the segments in which a backup differs from it. Its
    /// volumes stay as they are.
    StageUpdate {
        copy: StandbyCopy,
        remote: Box<RemoteAccess>,
        snapshot: SnapshotId,
        updates: Vec<DiskUpdate>,
    },
    /// Makes the volumes of a standby instance hold this content, or fails: it completes an interrupted update, and applies a
    /// staged one that leads there. The output lists the volumes as `same`.
    SettleStandby { copy: StandbyCopy },
    /// Deletes what the node has noted and staged for a standby instance.
    ForgetStandby { instance: Uuid, generation: u64 },
}

fn numbers(names: &[GenerationName]) -> String {
    let numbers =
        Vec::from_iter(names.iter().filter_map(GenerationName::parts).map(|(_, number)| number.to_string()));
    format!("generation{} {}", if names.len() == 1 { "" } else { "s" }, numbers.join(", "))
}

fn of_standby(text: String, instance: Uuid) -> Description<'static> {
    Description::new(text).about(instance)
}

impl BackupCall {
    pub(super) fn describe(&self) -> Description<'_> {
        let generations = |verb: &str, directory: &Uuid, names: &[GenerationName]| {
            Description::new(format!("{verb} {}", numbers(names))).about(*directory)
        };
        let disks = |verb: &str, instance: &Uuid| {
            Description::new(format!("{verb} the disks of {instance}")).about(*instance)
        };
        let description = match self {
            BackupCall::Snapshot { instance, .. } => {
                disks("snapshot", instance).affects(*instance, GuestEffect::Change).copying(true)
            }
            BackupCall::Restore { instance, .. } => disks("restore", instance).copying(true),
            BackupCall::Discard { instance, .. } => {
                Description::new(format!("remove the new volumes of {instance}")).about(*instance)
            }
            BackupCall::Capture { instance, .. } => {
                disks("capture", instance).affects(*instance, GuestEffect::Copy)
            }
            BackupCall::Release { instance } => disks("release", instance),
            BackupCall::Stage { directory, name, .. } => generations("prepare", directory, from_ref(name)),
            BackupCall::Publish { directory, name, .. } => generations("publish", directory, from_ref(name)),
            BackupCall::Prune { directory, names } => generations("prune", directory, names).destructive(),
            BackupCall::Verify { directory, names } => generations("verify", directory, names).copying(true),
            BackupCall::Remote { remote, task } => Description::new(task.text(&remote.name)).copying(true),
            BackupCall::StageUpdate { copy, remote, .. } => {
                of_standby(format!("download the changes from remote {}", remote.name), copy.instance)
                    .copying(true)
            }
            BackupCall::SettleStandby { copy } => {
                of_standby(format!("settle the disks of {}", copy.instance), copy.instance).copying(true)
            }
            BackupCall::ForgetStandby { instance, .. } => {
                of_standby(format!("end the updates of {instance}"), *instance)
            }
            BackupCall::DropLogs { instance } => {
                Description::new(format!("clear the logs of {instance}")).about(*instance)
            }
            BackupCall::AwaitAgent { instance, .. } => {
                Description::new("reach the guest agent").about(*instance).copying(true)
            }
        };
        description.using(self.volumes())
    }

    fn volumes(&self) -> Vec<&VolumeRef> {
        if let BackupCall::StageUpdate { copy, .. } | BackupCall::SettleStandby { copy } = self {
            return copy.volumes().collect();
        }
        self.copies().iter().flat_map(|it| [&it.from, &it.to]).collect()
    }

    pub fn copies(&self) -> &[VolumeCopy] {
        if let BackupCall::Snapshot { copies, .. }
        | BackupCall::Restore { copies, .. }
        | BackupCall::Discard { copies, .. } = self
        {
            copies
        } else {
            &[]
        }
    }
}

/// An image that a backup or a restore transfers. `index` is the position of its disk.
///
/// `parent_mib` is the disk's size in the parent generation if it has grown since, and 0 if it has no predecessor there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum BackupImage {
    /// Reads the whole disk of a published generation, or writes `Changes` to a staged one.
    Layer {
        directory: Uuid,
        name: GenerationName,
        index: usize,
        size_mib: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        parent_mib: Option<u64>,
    },
    /// Reads the checksum of every chunk in the parent of a staged generation.
    Checksums {
        directory: Uuid,
        name: GenerationName,
        index: usize,
        size_mib: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        parent_mib: Option<u64>,
    },
    /// Writes those checksums to a capture.
    Baseline { instance: Uuid, volume: Uuid },
    /// Reads the chunks of a captured disk that differ from its baseline, which by default is all zeros.
    Changes {
        instance: Uuid,
        disk: VolumeRef,
        size_mib: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        parent_mib: Option<u64>,
    },
    /// Reads a disk from a directory below one of `roots`: of a generation, or else of a plain export.
    External {
        path: FilePath,
        roots: Vec<FilePath>,
        name: Option<GenerationName>,
        index: usize,
        size_mib: u64,
    },
    /// Reads a disk from a remote, and fails unless it has exactly these segments.
    Remote {
        remote: Box<RemoteAccess>,
        snapshot: SnapshotId,
        index: usize,
        size_mib: u64,
        segments: Segments,
    },
    /// Reads a dump of a Ganeti export as a raw image, whose length must be from `exported_mib` to `size_mib`.
    Dump {
        path: FilePath,
        roots: Vec<FilePath>,
        file: DumpName,
        index: usize,
        exported_mib: u64,
        size_mib: u64,
    },
}

impl BackupImage {
    /// Returns the volume that it reads.
    pub fn volume(&self) -> Option<&VolumeRef> {
        if let BackupImage::Changes { disk, .. } = self { Some(disk) } else { None }
    }

    /// Describes a copy from this image.
    pub(super) fn text(&self) -> String {
        match self {
            BackupImage::Layer { index, .. }
            | BackupImage::External { index, .. }
            | BackupImage::Dump { index, .. } => {
                format!("import disk {index}")
            }
            BackupImage::Checksums { .. } | BackupImage::Baseline { .. } => {
                "copy the previous checksums".to_owned()
            }
            BackupImage::Remote { remote, index, .. } => {
                format!("download disk {index} of remote {}", remote.name)
            }
            BackupImage::Changes { disk, .. } => format!("back up disk {}", disk.name),
        }
    }
}
