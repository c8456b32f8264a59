//! Reduces each call of a plan to the few actions from which effects follow.

use uuid::Uuid;

use super::EffectKind;
use crate::{
    calls::{
        BackupCall, BackupImage, Call, CopyEndpoint, GanetiCall, HostCall, MasterCall, MirrorCall, NodeCall,
        OffsiteCall, RemoteTask, Sync, TrashCall, VolumeCall,
    },
    names::{GenerationName, InstanceName, NodeName},
    offsite::RemoteAccess,
    os_image::OsImage,
    spec::GuestSpec,
    storage::VolumeRef,
};

/// One end of a copy.
#[derive(Debug, Clone, Copy)]
pub(super) enum End<'a> {
    Volume(Uuid),
    Export(Uuid),
    /// With its directory.
    Generation(Uuid, &'a GenerationName),
    Image(&'a OsImage),
    /// Data of which the configuration has no record. The plan's origin describes it.
    Outside,
}

#[derive(Debug, Clone)]
pub(super) enum Action<'a> {
    StartGuest(&'a NodeName, &'a GuestSpec),
    StopGuest(&'a NodeName, Uuid, &'a InstanceName),
    RebootGuest(Uuid, &'a InstanceName),
    /// Changes the devices or the resources of a running guest.
    AdjustGuest(Uuid, &'a InstanceName),
    /// Makes replicas follow a guest's disks.
    Mirror(&'a InstanceName),
    PowerOff(&'a NodeName),
    /// Installs an image, or else an OS definition, on the instance with this UUID. Other actions name its volumes.
    Install(Uuid, Option<&'a OsImage>),
    /// Makes an empty volume, or installs an OS definition on one.
    Erase(Uuid),
    Delete(Uuid),
    Copy(End<'a>, End<'a>),
    /// Relies on two volumes being the same, without copying.
    Pair(Uuid, Uuid),
    /// Makes an existing volume part of an instance.
    Adopt(&'a NodeName, &'a VolumeRef),
    /// Deletes a volume that Muster does not own.
    Discard(&'a NodeName, &'a VolumeRef),
    DeleteBackup(End<'a>),
    Remote(&'a RemoteAccess, &'a RemoteTask),
    /// Has this effect, which concerns no instance.
    Other(EffectKind),
    /// Changes something for the sake of the plan's other calls and edits. It is an effect only in a plan that has no other,
    /// such as the repair of a failed undo.
    Support,
}

/// Returns what a call does; nothing if it only reads.
pub(super) fn actions(call: &Call) -> Vec<Action<'_>> {
    match call {
        Call::Node(node, inner) => of_node(node, inner),
        Call::Master(inner) => Vec::from_iter(of_master(inner)),
    }
}

fn volume_copy<'a>(from: Uuid, to: Uuid) -> Action<'a> {
    Action::Copy(End::Volume(from), End::Volume(to))
}

fn of_node<'a>(node: &'a NodeName, inner: &'a NodeCall) -> Vec<Action<'a>> {
    let action = match inner {
        NodeCall::DiskAbsent { .. }
        | NodeCall::DiskPresent { .. }
        | NodeCall::OsVerify { .. }
        | NodeCall::ExportCheck { .. } => return Vec::new(),
        NodeCall::DiskCreate { disk, .. } => Action::Erase(*disk),
        NodeCall::DiskRemove { disk } => Action::Delete(disk.name),
        NodeCall::Hotplug { instance, name, .. } => Action::AdjustGuest(*instance, name),
        NodeCall::GuestStart { guest, .. } => Action::StartGuest(node, guest),
        NodeCall::GuestStop { instance, name, .. } => Action::StopGuest(node, *instance, name),
        NodeCall::GuestReboot { instance, name, .. } => Action::RebootGuest(*instance, name),
        NodeCall::OsCreate { guest, context, .. } => {
            let volumes = guest.disks.iter().filter(|disk| !disk.slot.is_some_and(|it| it.is_store()));
            let volumes = volumes.map(|disk| disk.volume.name);
            let install = Action::Install(guest.uuid, context.image.as_ref());
            return match (&context.dumps, &context.image) {
                (Some(_), _) => volumes.map(|it| Action::Copy(End::Outside, End::Volume(it))).collect(),
                // An image is written to the first disk.
                (None, Some(image)) => volumes
                    .take(1)
                    .map(|it| Action::Copy(End::Image(image), End::Volume(it)))
                    .chain([install])
                    .collect(),
                (None, None) => volumes.map(Action::Erase).chain([install]).collect(),
            };
        }
        NodeCall::ImageCapture { disk, image, .. } => Action::Copy(End::Volume(disk.name), End::Image(image)),
        NodeCall::ExportRemove { export } => Action::DeleteBackup(End::Export(*export)),
        NodeCall::DisksSnapshot { disks, .. } => {
            return disks.iter().map(|(from, to)| volume_copy(*from, *to)).collect();
        }
        NodeCall::DiskOpen { .. }
        | NodeCall::DiskClose { .. }
        | NodeCall::DiskResize { .. }
        | NodeCall::GuestResume { .. }
        | NodeCall::OsRename { .. }
        | NodeCall::ImagePublish { .. }
        | NodeCall::ImageRemove { .. }
        | NodeCall::ExportStage { .. }
        | NodeCall::ExportPublish { .. }
        | NodeCall::Migration(_) => Action::Support,
        NodeCall::Mirror(inner) => return of_mirror(inner),
        NodeCall::Volume(inner) => return of_volume(node, inner),
        NodeCall::Backup(inner) => return of_backup(inner),
        NodeCall::Ganeti(inner) => return of_ganeti(node, inner),
        // The deletions that it concerns have the effect.
        NodeCall::Trash(TrashCall::Keep { .. }) => Action::Support,
        NodeCall::Trash(TrashCall::Reclaim { data }) => {
            let volumes = data.volumes.iter().map(|volume| End::Volume(volume.name));
            let exports = data.exports.iter().map(|export| End::Export(*export));
            let generations = data.generations.iter().map(|it| End::Generation(it.directory, &it.name));
            return volumes
                .chain(exports)
                .chain(generations)
                .map(|end| Action::Copy(End::Outside, end))
                .collect();
        }
    };
    vec![action]
}

fn of_mirror(inner: &MirrorCall) -> Vec<Action<'_>> {
    match inner {
        MirrorCall::Clean { .. }
        | MirrorCall::Check { .. }
        | MirrorCall::Await { .. }
        | MirrorCall::Served { .. } => Vec::new(),
        MirrorCall::Start { name, mirrors, sync, .. } => {
            let links = mirrors.iter().map(|link| match sync {
                Sync::Full => volume_copy(link.disk, link.copy),
                Sync::Same | Sync::Unproven => Action::Pair(link.disk, link.copy),
            });
            links.chain([Action::Mirror(name)]).collect()
        }
        MirrorCall::Serve { .. }
        | MirrorCall::Release { .. }
        | MirrorCall::Trust { .. }
        | MirrorCall::Stop { .. }
        | MirrorCall::Revoke { .. } => vec![Action::Support],
    }
}

fn of_volume<'a>(node: &'a NodeName, inner: &'a VolumeCall) -> Vec<Action<'a>> {
    match inner {
        VolumeCall::CheckPool { .. } | VolumeCall::Locate { .. } | VolumeCall::VerifyPattern { .. } => {
            Vec::new()
        }
        VolumeCall::Adopt { volumes } => volumes.iter().map(|volume| Action::Adopt(node, volume)).collect(),
        VolumeCall::MoveStart(disks) => {
            disks.volumes.iter().map(|(old, new)| volume_copy(*old, new.name)).collect()
        }
        VolumeCall::Disown { .. }
        | VolumeCall::Activate { .. }
        | VolumeCall::Deactivate { .. }
        | VolumeCall::Share { .. }
        | VolumeCall::Unshare { .. }
        | VolumeCall::Fence { .. }
        | VolumeCall::Trim { .. }
        | VolumeCall::WritePattern { .. }
        | VolumeCall::MoveCommit(_)
        | VolumeCall::MoveAbort(_) => vec![Action::Support],
    }
}

fn of_backup(inner: &BackupCall) -> Vec<Action<'_>> {
    match inner {
        BackupCall::Verify { .. } | BackupCall::AwaitAgent { .. } | BackupCall::SettleStandby { .. } => {
            Vec::new()
        }
        BackupCall::Snapshot { copies, .. } | BackupCall::Restore { copies, .. } => {
            copies.iter().map(|copy| volume_copy(copy.from.name, copy.to.name)).collect()
        }
        BackupCall::Discard { copies, .. } => {
            copies.iter().map(|copy| Action::Delete(copy.to.name)).collect()
        }
        BackupCall::Prune { directory, names } => {
            names.iter().map(|name| Action::DeleteBackup(End::Generation(*directory, name))).collect()
        }
        BackupCall::Remote { remote, task } => vec![Action::Remote(remote, task)],
        // The later call that applies it names only the result.
        BackupCall::StageUpdate { updates, .. } => {
            updates.iter().map(|it| Action::Copy(End::Outside, End::Volume(it.volume))).collect()
        }
        BackupCall::Capture { .. }
        | BackupCall::Release { .. }
        | BackupCall::Stage { .. }
        | BackupCall::Publish { .. }
        | BackupCall::ForgetStandby { .. }
        | BackupCall::DropLogs { .. } => vec![Action::Support],
    }
}

fn of_ganeti<'a>(node: &'a NodeName, inner: &'a GanetiCall) -> Vec<Action<'a>> {
    match inner {
        GanetiCall::Verify { .. } | GanetiCall::Probe { .. } => Vec::new(),
        GanetiCall::Take { volumes, .. } => {
            volumes.iter().map(|it| Action::Adopt(node, &it.volume)).collect()
        }
        GanetiCall::Discard { volume } => vec![Action::Discard(node, volume)],
        GanetiCall::Retire { .. }
        | GanetiCall::Restore { .. }
        | GanetiCall::Resync { .. }
        | GanetiCall::Return { .. }
        | GanetiCall::Unlink { .. }
        | GanetiCall::Receive { .. }
        | GanetiCall::Abort { .. } => vec![Action::Support],
    }
}

/// Returns the data that an image is; `None` for checksums.
fn end(image: &CopyEndpoint) -> Option<End<'_>> {
    match image {
        CopyEndpoint::Disk { disk } | CopyEndpoint::Backup(BackupImage::Changes { disk, .. }) => {
            Some(End::Volume(disk.name))
        }
        CopyEndpoint::Export { export, .. } => Some(End::Export(*export)),
        CopyEndpoint::Backup(BackupImage::Layer { directory, name, .. }) => {
            Some(End::Generation(*directory, name))
        }
        CopyEndpoint::Backup(
            BackupImage::External { .. } | BackupImage::Remote { .. } | BackupImage::Dump { .. },
        ) => Some(End::Outside),
        CopyEndpoint::Backup(BackupImage::Checksums { .. } | BackupImage::Baseline { .. }) => None,
    }
}

fn of_master(inner: &MasterCall) -> Option<Action<'_>> {
    Some(match inner {
        MasterCall::CopyImage { from, to, .. } => Action::Copy(end(from)?, end(to)?),
        MasterCall::Fence { node, .. } => Action::PowerOff(node),
        MasterCall::Host(
            HostCall::CheckSilent { .. }
            | HostCall::AwaitFreeze { .. }
            | HostCall::CheckScripts { .. }
            | HostCall::AwaitReady { .. },
        ) => return None,
        MasterCall::CaReplace | MasterCall::CaEnd | MasterCall::ClientSign { .. } => {
            Action::Other(EffectKind::ChangeAccess)
        }
        MasterCall::Host(HostCall::RunScripts { .. })
        | MasterCall::ImageDelete { .. }
        | MasterCall::CaCreate { .. }
        | MasterCall::CaRemove
        | MasterCall::LocalNodeSign { .. }
        | MasterCall::LocalNodeLeave
        | MasterCall::PendingSign { .. }
        | MasterCall::PendingWithdraw { .. }
        | MasterCall::PendingDeliver { .. }
        | MasterCall::CertificateRenew { .. }
        | MasterCall::TakeAddress { .. }
        | MasterCall::NodeLeave { .. }
        | MasterCall::HandOver { .. }
        | MasterCall::CandidateAdd { .. }
        | MasterCall::CandidateRemove { .. } => Action::Other(EffectKind::ChangeCluster),
        MasterCall::Firewall(_)
        | MasterCall::ImageFetch { .. }
        | MasterCall::Offsite(OffsiteCall::SendConfiguration { .. } | OffsiteCall::RunDrillScripts { .. }) => {
            Action::Support
        }
    })
}
