//! Calls that the engine makes to node daemons.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{GanetiCall, HotplugChange, MigrationCall, MirrorCall, OsContext, Output, Sync, VolumeCall};
use crate::{
    calls::BackupCall,
    devices::PoolName,
    names::{InstanceName, OsName},
    os_image::OsImage,
    params::{OsParams, Overrides},
    spec::{DiskSpec, GuestSpec},
    storage::{ExpectedDisk, VolumeInfo, VolumeRef, compact},
    text::size,
};

/// A call that a node carries out; each may come twice and then gives the same answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "call")]
pub enum NodeCall {
    /// Makes a disk that reads as zeros.
    DiskCreate {
        /// Names the disk.
        disk: Uuid,
        /// Size in MiB.
        size_mib: u64,
        pool: PoolName,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        info: Option<Arc<VolumeInfo>>,
    },
    /// Removes a volume.
    DiskRemove {
        #[serde(with = "compact")]
        disk: VolumeRef,
    },
    /// Fails unless a volume is known to be gone, before another takes its place.
    DiskAbsent {
        #[serde(with = "compact")]
        disk: VolumeRef,
    },
    /// Fails unless a volume exists, before a plan relies on it.
    DiskPresent {
        #[serde(with = "compact")]
        disk: VolumeRef,
        /// Also checks its size and its label. Nodes before protocol 4 ignore this.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        expected: Option<ExpectedDisk>,
    },
    /// Opens a new disk's volume in a running guest, without a device: see [`DiskSpec::slot`]. Does nothing if the guest is
    /// down or has it open already.
    DiskOpen {
        instance: Uuid,
        name: InstanceName,
        disk: DiskSpec,
    },
    /// Stops the mirrors of a disk and closes its volume. Fails, without a change, if the guest has a device for it. Does
    /// nothing if the guest is down or does not have it open.
    DiskClose {
        instance: Uuid,
        name: InstanceName,
        /// The volume's name.
        disk: Uuid,
    },
    /// Changes the devices of a guest that is up.
    Hotplug {
        instance: Uuid,
        name: InstanceName,
        change: HotplugChange,
    },
    /// Starts a guest. One that is up is left alone, or resumed if it is paused and `paused` is false.
    GuestStart {
        /// All that the hypervisor must know.
        guest: Box<GuestSpec>,
        /// `--force`.
        force: bool,
        /// It does not compute until [`NodeCall::GuestResume`]: its mirrors come first.
        paused: bool,
        /// How long to wait for the locks that a fenced node holds on shared disks to expire.
        #[serde(default)]
        lock_wait_ms: u64,
    },
    /// Resumes a paused guest, and fails if it does not keep running. One that runs is left alone.
    GuestResume {
        instance: Uuid,
        name: InstanceName,
    },
    GuestStop {
        instance: Uuid,
        name: InstanceName,
        /// Limit of a clean shutdown in milliseconds, then it is forced.
        timeout_ms: u64,
    },
    /// Makes a guest go through its firmware again; one that is down is not started.
    GuestReboot {
        instance: Uuid,
        name: InstanceName,
        /// Limit of a clean shutdown in milliseconds, then the guest is reset; 0 resets it at once.
        timeout_ms: u64,
    },
    /// Installs an OS definition on a guest's disks; the guest is down.
    OsCreate {
        /// The guest, with its disks and OS.
        guest: Box<GuestSpec>,
        /// The disks hold an older system.
        reinstall: bool,
        #[serde(default)]
        context: Box<OsContext>,
    },
    /// Tells an OS definition that its instance has another name; the guest is down.
    OsRename {
        /// The guest, with its new name.
        guest: Box<GuestSpec>,
        old_name: InstanceName,
        #[serde(default)]
        context: Box<OsContext>,
    },
    /// Runs the `verify` script of an OS definition. Does nothing if the node has no such definition or script.
    OsVerify {
        os: OsName,
        params: Overrides<OsParams>,
        context: Box<OsContext>,
    },
    /// Turns an upload into the file of an image, if it has the image's content.
    ImagePublish {
        upload: Uuid,
        image: OsImage,
    },
    /// Removes the file of an image, if it exists.
    ImageRemove {
        image: Uuid,
    },
    /// Resizes a volume, unless that would cut off data. A running guest sees the new size after [`HotplugChange::GrowDisk`].
    DiskResize {
        #[serde(with = "compact")]
        disk: VolumeRef,
        /// The size afterwards, in MiB.
        size_mib: u64,
    },
    /// Makes an export's staging directory.
    ExportStage {
        export: Uuid,
    },
    /// Writes the manifest and renames the staged export into place.
    ExportPublish {
        export: Uuid,
        /// JSON text.
        manifest: String,
    },
    /// Removes an export, staged or published.
    ExportRemove {
        export: Uuid,
    },
    /// Checks the images of a published export against the checksums that were written with it.
    ExportCheck {
        export: Uuid,
    },
    /// Copies what all disks of a running guest hold at one moment into new files.
    DisksSnapshot {
        instance: Uuid,
        name: InstanceName,
        /// Each disk's file, and the new one's.
        disks: Vec<(Uuid, Uuid)>,
    },
    /// About copies that follow their disks.
    Mirror(MirrorCall),
    /// About a guest that moves while it runs.
    Migration(MigrationCall),
    Volume(VolumeCall),
    Backup(BackupCall),
    Ganeti(GanetiCall),
}

impl NodeCall {
    pub(super) fn text(&self) -> String {
        match self {
            NodeCall::DiskCreate { disk, size_mib, .. } => {
                format!("create disk {disk} ({})", size(*size_mib))
            }
            NodeCall::DiskRemove { disk } => format!("remove disk {}", disk.name),
            NodeCall::DiskAbsent { disk } => format!("verify that disk {} is absent", disk.name),
            NodeCall::DiskPresent { disk, .. } => format!("verify that disk {} exists", disk.name),
            NodeCall::DiskOpen { disk, .. } => format!("open disk {}", disk.volume.name),
            NodeCall::DiskClose { disk, .. } => format!("close disk {disk}"),
            NodeCall::Hotplug { name, change, .. } => change.text(name),
            NodeCall::GuestStart { guest, .. } => format!("start {}", guest.name),
            NodeCall::GuestResume { name, .. } => format!("resume {name}"),
            NodeCall::GuestStop { name, .. } => format!("stop {name}"),
            NodeCall::GuestReboot { name, .. } => format!("reboot {name}"),
            NodeCall::OsCreate { guest, context, .. } if context.dumps.is_some() => {
                format!("import the disks of {} with {}", guest.name, guest.os)
            }
            NodeCall::OsCreate { guest, reinstall: false, .. } => {
                format!("install {} on {}", guest.os, guest.name)
            }
            NodeCall::OsCreate { guest, reinstall: true, .. } => {
                format!("reinstall {} on {}", guest.os, guest.name)
            }
            NodeCall::OsRename { guest, old_name, .. } => {
                format!("rename {old_name} to {} on its disks", guest.name)
            }
            NodeCall::OsVerify { os, .. } => format!("verify the parameters of OS {os}"),
            NodeCall::ImagePublish { image, .. } => format!("store image {}", image.name),
            NodeCall::ImageRemove { image } => format!("remove image {image}"),
            NodeCall::DiskResize { disk, size_mib } => {
                format!("resize disk {} to {}", disk.name, size(*size_mib))
            }
            NodeCall::ExportStage { export } => format!("prepare export {export}"),
            NodeCall::ExportPublish { export, .. } => format!("publish export {export}"),
            NodeCall::ExportRemove { export } => format!("remove export {export}"),
            NodeCall::ExportCheck { export } => format!("check export {export}"),
            NodeCall::DisksSnapshot { name, .. } => format!("snapshot the disks of {name}"),
            NodeCall::Mirror(call) => call.text(),
            NodeCall::Migration(call) => call.text(),
            NodeCall::Volume(call) => call.text(),
            NodeCall::Backup(call) => call.text(),
            NodeCall::Ganeti(call) => call.text(),
        }
    }

    /// The disk file, export or guest that the call is about; the first where there are several.
    pub fn object(&self) -> Option<Uuid> {
        match self {
            NodeCall::DiskCreate { disk, .. } | NodeCall::DiskClose { disk, .. } => Some(*disk),
            NodeCall::DiskRemove { disk }
            | NodeCall::DiskAbsent { disk }
            | NodeCall::DiskPresent { disk, .. }
            | NodeCall::DiskResize { disk, .. } => Some(disk.name),
            NodeCall::Volume(call) => call.volumes().first().map(|volume| volume.name),
            NodeCall::DiskOpen { disk, .. } => Some(disk.volume.name),
            NodeCall::GuestStart { guest, .. }
            | NodeCall::OsCreate { guest, .. }
            | NodeCall::OsRename { guest, .. } => Some(guest.uuid),
            NodeCall::GuestStop { instance, .. }
            | NodeCall::Hotplug { instance, .. }
            | NodeCall::GuestResume { instance, .. }
            | NodeCall::GuestReboot { instance, .. }
            | NodeCall::DisksSnapshot { instance, .. } => Some(*instance),
            NodeCall::ExportStage { export }
            | NodeCall::ExportPublish { export, .. }
            | NodeCall::ExportRemove { export }
            | NodeCall::ExportCheck { export } => Some(*export),
            NodeCall::OsVerify { .. } => None,
            NodeCall::ImagePublish { image, .. } => Some(image.uuid),
            NodeCall::ImageRemove { image } => Some(*image),
            NodeCall::Mirror(call) => call.object(),
            NodeCall::Migration(call) => Some(call.instance()),
            NodeCall::Backup(call) => Some(call.object()),
            NodeCall::Ganeti(call) => call.instance(),
        }
    }

    /// Lists the volumes that the call describes. It names others only by UUID, because the node has them attached.
    pub fn volumes(&self) -> Vec<VolumeRef> {
        match self {
            NodeCall::DiskCreate { disk, pool, info, .. } => {
                vec![VolumeRef { pool: pool.clone(), name: *disk, info: info.clone() }]
            }
            NodeCall::DiskRemove { disk }
            | NodeCall::DiskAbsent { disk }
            | NodeCall::DiskPresent { disk, .. }
            | NodeCall::DiskResize { disk, .. } => vec![disk.clone()],
            NodeCall::DiskOpen { disk, .. } => vec![disk.volume.clone()],
            NodeCall::GuestStart { guest, .. }
            | NodeCall::OsCreate { guest, .. }
            | NodeCall::OsRename { guest, .. }
            | NodeCall::Migration(MigrationCall::Receive { guest, .. }) => {
                guest.disks.iter().map(|disk| disk.volume.clone()).collect()
            }
            NodeCall::Mirror(MirrorCall::Serve { volumes, .. }) => volumes.clone(),
            NodeCall::Volume(call) => call.volumes(),
            NodeCall::Ganeti(call) => call.volumes(),
            NodeCall::Backup(call) => {
                call.copies().iter().flat_map(|it| [it.from.clone(), it.to.clone()]).collect()
            }
            NodeCall::DiskClose { .. }
            | NodeCall::Hotplug { .. }
            | NodeCall::GuestResume { .. }
            | NodeCall::GuestStop { .. }
            | NodeCall::GuestReboot { .. }
            | NodeCall::OsVerify { .. }
            | NodeCall::ImagePublish { .. }
            | NodeCall::ImageRemove { .. }
            | NodeCall::ExportStage { .. }
            | NodeCall::ExportPublish { .. }
            | NodeCall::ExportRemove { .. }
            | NodeCall::ExportCheck { .. }
            | NodeCall::DisksSnapshot { .. }
            | NodeCall::Mirror(_)
            | NodeCall::Migration(_) => Vec::new(),
        }
    }

    /// Lists the pools whose definitions the node needs for the call.
    pub fn pools(&self) -> BTreeSet<PoolName> {
        if let NodeCall::Volume(VolumeCall::CheckPool { pool }) = self {
            return [pool.clone()].into();
        }
        self.volumes().into_iter().map(|volume| volume.pool).collect()
    }

    /// Fills in what only an earlier step's output knows: the ports at which copies and guests are awaited, which copies
    /// are the same as their disks, what a guest was started with.
    pub fn fill(&mut self, outputs: &[Output]) {
        let port = |uuid: &Uuid| outputs.iter().rev().find_map(|output| output.ports.get(uuid)).copied();
        match self {
            NodeCall::Mirror(MirrorCall::Start { mirrors, sync, .. }) => {
                for mirror in &mut *mirrors {
                    mirror.port = port(&mirror.copy);
                    mirror.offer =
                        outputs.iter().rev().find_map(|output| output.offers.get(&mirror.copy)).copied();
                }
                // Two files are the same the other way round too.
                let is_same = |copy| outputs.iter().any(|output| output.same.contains(copy));
                if *sync == Sync::Unproven
                    && mirrors.iter().all(|link| is_same(&link.copy) || is_same(&link.disk))
                {
                    *sync = Sync::Same;
                }
            }
            NodeCall::Migration(MigrationCall::Send { instance, port: at, .. }) => *at = port(instance),
            NodeCall::Backup(BackupCall::Capture { since, .. }) => {
                *since = since.filter(|_| outputs.iter().any(|output| output.continues_chain));
            }
            NodeCall::Migration(MigrationCall::Receive { guest, .. }) => {
                let mut running = outputs.iter().rev().filter_map(|output| output.running.as_deref());
                if let Some(running) = running.find(|running| running.uuid == guest.uuid) {
                    guest.continue_from(running);
                }
            }
            NodeCall::DiskCreate { .. }
            | NodeCall::DiskRemove { .. }
            | NodeCall::DiskAbsent { .. }
            | NodeCall::DiskPresent { .. }
            | NodeCall::DiskOpen { .. }
            | NodeCall::DiskClose { .. }
            | NodeCall::Hotplug { .. }
            | NodeCall::GuestStart { .. }
            | NodeCall::GuestResume { .. }
            | NodeCall::GuestStop { .. }
            | NodeCall::GuestReboot { .. }
            | NodeCall::OsCreate { .. }
            | NodeCall::OsRename { .. }
            | NodeCall::OsVerify { .. }
            | NodeCall::ImagePublish { .. }
            | NodeCall::ImageRemove { .. }
            | NodeCall::DiskResize { .. }
            | NodeCall::ExportStage { .. }
            | NodeCall::ExportPublish { .. }
            | NodeCall::ExportRemove { .. }
            | NodeCall::ExportCheck { .. }
            | NodeCall::DisksSnapshot { .. }
            | NodeCall::Mirror(_)
            | NodeCall::Volume(_)
            | NodeCall::Backup(_)
            | NodeCall::Ganeti(_)
            | NodeCall::Migration(_) => {}
        }
    }
}
