//! The limits of release 8560023 (0.1.0, protocol 2). Its daemons skip fields that they do not know, so the sender must
//! refuse what would be carried out wrongly.

use muster_core::{
    calls::{Image, MigrationCall, MirrorCall, NodeCall},
    model::Export,
};
use prost::Message;

use super::guest::protocol2;
use crate::v1;

/// The name of a feature that it lacks.
pub const POOLS: &str = "storage pools";
pub const BACKUPS: &str = "snapshots, backup generations or imports from a path";
pub const GANETI: &str = "imports from Ganeti";

/// Describes what a node of protocol 2 cannot do of a call, to follow `does not support`; `None` if it can do all of it.
pub fn unsupported_call(call: &NodeCall) -> Option<String> {
    if call.volumes().iter().any(|volume| volume.info.is_some()) {
        return Some(POOLS.to_owned());
    }
    match call {
        NodeCall::Volume(_) => Some(POOLS.to_owned()),
        NodeCall::Ganeti(_) => Some(GANETI.to_owned()),
        NodeCall::Backup(_) => Some(BACKUPS.to_owned()),
        NodeCall::GuestStart { guest, .. } => {
            protocol2::unsupported(guest).map(|what| format!("the {what} of {}", guest.name))
        }
        NodeCall::Mirror(MirrorCall::Revoke { .. }) => Some("automatic recovery".to_owned()),
        NodeCall::OsCreate { context, .. } if context.dumps.is_some() => Some(BACKUPS.to_owned()),
        NodeCall::OsVerify { .. } => Some("OS parameters".to_owned()),
        NodeCall::ImagePublish { .. } | NodeCall::ImageRemove { .. } => Some("uploaded images".to_owned()),
        NodeCall::OsCreate { guest, context, .. } | NodeCall::OsRename { guest, context, .. } => {
            let has_params =
                !guest.os_params.is_empty() || !context.private.is_empty() || !context.secret.is_empty();
            let os_params = has_params.then(|| "OS parameters".to_owned());
            os_params
                .or_else(|| protocol2::unsupported(guest))
                .map(|what| format!("the {what} of {}", guest.name))
        }
        NodeCall::DiskOpen { .. } | NodeCall::DiskClose { .. } => {
            Some("adding or removing a disk of a running instance".to_owned())
        }
        NodeCall::Hotplug { .. } => Some("changing the disks or NICs of a running guest".to_owned()),
        NodeCall::Migration(
            MigrationCall::Machine { .. } | MigrationCall::Receive { .. } | MigrationCall::Send { .. },
        ) => Some("live migration under this master".to_owned()),
        // A migration that an older master began must be able to end.
        NodeCall::Migration(MigrationCall::Finish { .. } | MigrationCall::Cancel { .. })
        | NodeCall::DiskCreate { .. }
        | NodeCall::DiskRemove { .. }
        | NodeCall::DiskAbsent { .. }
        | NodeCall::DiskPresent { .. }
        | NodeCall::DiskResize { .. }
        | NodeCall::DisksSnapshot { .. }
        | NodeCall::GuestResume { .. }
        | NodeCall::GuestStop { .. }
        | NodeCall::GuestReboot { .. }
        | NodeCall::ExportStage { .. }
        | NodeCall::ExportPublish { .. }
        | NodeCall::ExportRemove { .. }
        | NodeCall::ExportCheck { .. }
        | NodeCall::Mirror(_) => None,
    }
}

/// Does the same for an image that the node is to read or write.
pub fn unsupported_image(image: &Image) -> Option<String> {
    match image {
        Image::Export { name, .. } if ![0, 1].map(Export::image).contains(name) => {
            Some("exports with more than two disks".to_owned())
        }
        Image::Export { .. } => None,
        Image::Backup(_) => Some(BACKUPS.to_owned()),
        Image::Disk { disk } => disk.info.is_some().then(|| POOLS.to_owned()),
    }
}

/// Encodes the part of a request by which a node recognises a repeat. It leaves out a guest's fields of protocol 3, so
/// that a call still matches after the master or the node was upgraded while it ran.
pub fn repeat_key(request: &v1::ExecuteRequest) -> Vec<u8> {
    use v1::node_call::Call;
    // The context differs after a restart of the master.
    let mut request = v1::ExecuteRequest { context: None, pools: Vec::new(), ..request.clone() };
    let mut call = request.call.as_mut().and_then(|call| call.call.as_mut());
    if let Some(
        Call::GuestStart(v1::GuestStart { guest, .. })
        | Call::OsCreate(v1::OsCreate { guest, .. })
        | Call::OsRename(v1::OsRename { guest, .. }),
    ) = &mut call
    {
        *guest = guest.take().map(protocol2::downgrade);
    }
    // A new master has lost the secret parameters, and the journal must not hold a digest of them.
    if let Some(
        Call::OsCreate(v1::OsCreate { context, .. })
        | Call::OsRename(v1::OsRename { context, .. })
        | Call::OsVerify(v1::OsVerify { context, .. }),
    ) = call
    {
        *context = None;
    }
    request.encode_to_vec()
}

fn is_set<T: Default + PartialEq>(value: &T) -> bool {
    *value != T::default()
}

fn new_nested_fields(op: &v1::Operation) -> Vec<&'static str> {
    if let Some(v1::operation::Operation::InstanceAdd(v1::InstanceAdd { source: Some(source), .. })) =
        &op.operation
    {
        let generation = source.generation.map(|_| "source.generation");
        return generation.into_iter().chain(source.raw.then_some("source.raw")).collect();
    }
    let Some(v1::operation::Operation::ClusterModify(op)) = &op.operation else { return Vec::new() };
    let policies = op.hook_policy.iter().filter_map(|row| row.set.as_ref());
    policies.flat_map(super::hook_policy::per_directory_fields).collect()
}

/// Declares the fields that were added to the operations of that release.
macro_rules! new_fields {
    ($($name:ident { $($field:ident),+ })+) => {
        /// Names the fields of an operation that are set, and that a master of release 0.1.0 would skip.
        pub fn new_fields(op: &v1::Operation) -> Vec<&'static str> {
            let mut fields = Vec::new();
            $(if let Some(v1::operation::Operation::$name(op)) = &op.operation {
                fields.extend([$(is_set(&op.$field).then_some(stringify!($field))),+].into_iter().flatten());
            })+
            fields.extend(new_nested_fields(op));
            fields
        }
    };
}

new_fields! {
    BackupExport { shutdown_timeout_s, incremental, keep, schedule }
    BackupRemove { generation, all, uuid }
    ClusterInit { defaults, ganeti_compat, allow_paths, address }
    ClusterModify { defaults, ganeti_compat, allow_paths, disallow_paths }
    DiskGrow { absolute, ignore_ipolicy }
    GroupAdd { ipolicy }
    GroupModify { ipolicy }
    InstanceAdd {
        disks, nics, no_nics, hv_params, be_params, os_params, force_variant, ignore_ipolicy, no_install,
        os_params_private, os_params_secret, cloud_init, pool
    }
    InstanceFailover { shutdown_timeout_s, recover_generation }
    InstanceMigrate { ignore_cpu_mismatch, allow_failover, copy_disks, pool }
    InstanceModify {
        disks, nics, os, hv_params, be_params, os_params, force_variant, ignore_ipolicy, disk_template, secondary,
        no_wait_for_sync, offline, os_params_private, cloud_init, hotplug, pool
    }
    InstanceMove { shutdown_timeout_s, pool }
    InstanceReboot { shutdown_timeout_s }
    InstanceReinstall { os_params, force_variant, os_params_private, os_params_secret, cloud_init }
    InstanceRemove { shutdown_timeout_s }
    InstanceShutdown { force }
    InstanceStart { hv_params, be_params, restart_generation }
    NetworkAdd { dns }
    NetworkConnect { vlan }
    NetworkModify { dns }
    NodeEvacuate { copy_disks }
    NodeMigrate { ignore_cpu_mismatch, copy_disks }
}
