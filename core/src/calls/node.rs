//! Calls that the engine makes to node daemons.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Description, GanetiCall, GuestEffect, HotplugChange, MigrationCall, MirrorCall, OsContext, Output, Sync,
    TrashCall, VolumeCall, is_clean_stop,
};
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
        /// Also checks its size and its label.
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
        /// Fails at that limit instead, and leaves the guest running.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        never_forces: bool,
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
    /// Makes a qcow2 image of a disk whose guest is down. The file may have the image's `file_bytes`, and the output has its content.
    ImageCapture {
        instance: Uuid,
        disk: VolumeRef,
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
    /// Copies what all disks of a running guest hold at one moment into new files. Only jobs of releases before
    /// 0.3.0 have this call.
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
    Trash(TrashCall),
}

/// Marks a backup's manifest as that of a guest that has shut down. No value can match, because line ends are escaped.
fn with_shutdown(text: &str) -> String {
    text.replacen("\n  \"did_shutdown\": false", "\n  \"did_shutdown\": true", 1)
}

impl NodeCall {
    /// Returns the call's properties.
    #[expect(clippy::too_many_lines, reason = "an arm for each call")]
    pub fn describe(&self) -> Description<'_> {
        match self {
            NodeCall::DiskCreate { disk, size_mib, pool, info } => {
                let volume = VolumeRef { pool: pool.clone(), name: *disk, info: info.clone() };
                // A thick volume is zeroed.
                Description::new(format!("create disk {disk} ({})", size(*size_mib)))
                    .about_volumes([&volume])
                    .copying(info.is_some())
            }
            NodeCall::DiskRemove { disk } => {
                Description::new(format!("remove disk {}", disk.name)).about_volumes([disk]).destructive()
            }
            NodeCall::DiskAbsent { disk } => {
                Description::new(format!("verify that disk {} is absent", disk.name)).about_volumes([disk])
            }
            NodeCall::DiskPresent { disk, .. } => {
                Description::new(format!("verify that disk {} exists", disk.name)).about_volumes([disk])
            }
            NodeCall::DiskResize { disk, size_mib } => {
                Description::new(format!("resize disk {} to {}", disk.name, size(*size_mib)))
                    .about_volumes([disk])
            }
            NodeCall::DiskOpen { instance, disk, .. } => {
                Description::new(format!("open disk {}", disk.volume.name))
                    .about_volumes([&disk.volume])
                    .affects(*instance, GuestEffect::Change)
            }
            NodeCall::DiskClose { instance, disk, .. } => Description::new(format!("close disk {disk}"))
                .about(*disk)
                .affects(*instance, GuestEffect::Change),
            NodeCall::Hotplug { instance, name, change } => {
                Description::new(change.text(name)).affects(*instance, GuestEffect::Change)
            }
            NodeCall::GuestStart { guest, .. } => {
                let start = Description::new(format!("start {}", guest.name)).about_spec(guest);
                Description { explains_waits: true, ..start.affects(guest.uuid, GuestEffect::Start) }
            }
            NodeCall::GuestResume { instance, name } => {
                Description { resumes: true, ..Description::new(format!("resume {name}")) }
                    .affects(*instance, GuestEffect::Start)
            }
            NodeCall::GuestStop { instance, name, .. } => {
                Description::new(format!("stop {name}")).affects(*instance, GuestEffect::Stop)
            }
            NodeCall::GuestReboot { instance, name, .. } => {
                Description::new(format!("reboot {name}")).affects(*instance, GuestEffect::Start)
            }
            NodeCall::OsCreate { guest, context, .. } if context.dumps.is_some() => {
                let text = format!("import the disks of {} with {}", guest.name, guest.os);
                Description::new(text).about_spec(guest)
            }
            NodeCall::OsCreate { guest, reinstall, context } => {
                let verb = if *reinstall { "reinstall" } else { "install" };
                Description::new(format!("{verb} {} on {}", guest.os, guest.name))
                    .about_spec(guest)
                    .copying(context.image.is_some() && !reinstall)
            }
            NodeCall::OsRename { guest, old_name, .. } => {
                Description::new(format!("rename {old_name} to {} on its disks", guest.name))
                    .about_spec(guest)
            }
            NodeCall::OsVerify { os, .. } => Description::new(format!("verify the parameters of OS {os}")),
            NodeCall::ImagePublish { image, .. } => {
                Description::new(format!("store image {}", image.name)).about(image.uuid)
            }
            NodeCall::ImageCapture { disk, image, .. } => {
                Description::new(format!("make image {}", image.name))
                    .about(image.uuid)
                    .using([disk])
                    .copying(true)
            }
            NodeCall::ImageRemove { image } => {
                Description::new(format!("remove image {image}")).about(*image)
            }
            NodeCall::ExportStage { export } => {
                Description::new(format!("prepare export {export}")).about(*export)
            }
            NodeCall::ExportPublish { export, .. } => {
                Description::new(format!("publish export {export}")).about(*export).copying(true)
            }
            NodeCall::ExportRemove { export } => {
                Description::new(format!("remove export {export}")).about(*export).destructive()
            }
            NodeCall::ExportCheck { export } => {
                Description::new(format!("check export {export}")).about(*export).copying(true)
            }
            NodeCall::DisksSnapshot { instance, name, .. } => {
                Description::new(format!("snapshot the disks of {name}"))
                    .affects(*instance, GuestEffect::Copy)
            }
            NodeCall::Mirror(call) => call.describe(),
            NodeCall::Migration(call) => call.describe(),
            NodeCall::Volume(call) => call.describe(),
            NodeCall::Backup(call) => call.describe(),
            NodeCall::Ganeti(call) => call.describe(),
            NodeCall::Trash(call) => call.describe(),
        }
    }

    /// Returns [`Description::object`].
    pub fn object(&self) -> Option<Uuid> {
        self.describe().object
    }

    /// Returns [`Description::volumes`].
    pub fn volumes(&self) -> Vec<VolumeRef> {
        self.describe().volumes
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
            NodeCall::Migration(MigrationCall::Send { instance, port: at, multifd, .. }) => {
                (*at, *multifd) = (port(instance), outputs.iter().any(|output| output.multifd));
            }
            NodeCall::ExportPublish { manifest, .. }
            | NodeCall::Backup(BackupCall::Publish { manifest, .. }) => {
                if is_clean_stop(outputs) == Some(true) {
                    *manifest = with_shutdown(manifest);
                }
            }
            NodeCall::Backup(BackupCall::Capture { since, .. }) => {
                *since = since.filter(|_| outputs.iter().any(|output| output.continues_chain));
            }
            NodeCall::Migration(MigrationCall::Receive { guest, offer, .. }) => {
                *offer = outputs.iter().rev().find_map(|output| output.migration_offer.as_deref()).cloned();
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
            | NodeCall::ImageCapture { .. }
            | NodeCall::ImageRemove { .. }
            | NodeCall::DiskResize { .. }
            | NodeCall::ExportStage { .. }
            | NodeCall::ExportRemove { .. }
            | NodeCall::ExportCheck { .. }
            | NodeCall::DisksSnapshot { .. }
            | NodeCall::Mirror(_)
            | NodeCall::Volume(_)
            | NodeCall::Backup(_)
            | NodeCall::Ganeti(_)
            | NodeCall::Trash(_)
            | NodeCall::Migration(_) => {}
        }
    }
}
