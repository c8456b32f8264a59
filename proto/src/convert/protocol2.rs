//! The limits of release 8560023 (0.1.0, protocol 2). Its daemons skip fields that they do not know, so the sender must
//! refuse what would be carried out wrongly.

use muster_core::{
    calls::{CopyEndpoint, Feature, NodeCall},
    model::Export,
};

use super::guest::protocol2;
use crate::v1;

/// The name of a feature that it lacks.
pub const POOLS: &str = Feature::POOLS;
pub const BACKUPS: &str = Feature::BACKUPS;
pub const GANETI: &str = Feature::GANETI;

/// Names the part of a call that a node of some protocol lacks, to follow `does not support`.
pub fn unsupported_in(protocol: u32, call: &NodeCall) -> Option<String> {
    let description = call.describe();
    if let Some(feature) = description.feature.filter(|feature| feature.protocol > protocol) {
        return Some(feature.name);
    }
    let mut devices = description.spec?.layout.iter().flat_map(|layout| layout.devices.values());
    if protocol < 4 && devices.any(|device| device.mtu.is_some()) {
        return Some("NICs that announce their bridge's MTU".to_owned());
    }
    let spec = description.spec.filter(|_| protocol == 2)?;
    protocol2::unsupported(spec).map(|what| format!("the {what} of {}", spec.name))
}

/// Names the part of a call that a node of protocol 2 lacks.
pub fn unsupported_call(call: &NodeCall) -> Option<String> {
    unsupported_in(2, call)
}

/// Does the same for an image that the node is to read or write.
pub fn unsupported_image(image: &CopyEndpoint) -> Option<String> {
    match image {
        CopyEndpoint::Export { name, .. } if ![0, 1].map(Export::image).contains(name) => {
            Some("exports with more than two disks".to_owned())
        }
        CopyEndpoint::Export { .. } => None,
        CopyEndpoint::Backup(_) => Some(BACKUPS.to_owned()),
        CopyEndpoint::Disk { disk } => disk.info.is_some().then(|| POOLS.to_owned()),
    }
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
    InstanceStart { hv_params, be_params, restart_generation, ignore_ipolicy }
    NetworkAdd { dns }
    NetworkConnect { vlan }
    NetworkModify { dns }
    NodeEvacuate { copy_disks }
    NodeMigrate { ignore_cpu_mismatch, copy_disks }
}
