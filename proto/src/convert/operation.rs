//! Converts operations between protobuf and core types. A client's request is parsed here, once.

mod by_hand;
pub mod desired;
mod instance;
pub mod ovf;
mod short_forms;
mod workflows;

use std::collections::BTreeSet;

use muster_core::{
    engine::{DEPENDS_MAX, Dependency, Ending, Priority},
    names::NodeName,
    ops::{self, Op, Precondition},
};

use super::{
    WireError, fields,
    message::{Field, Message},
};
use crate::v1;

/// Longest reason in bytes.
pub const REASON_BYTES_MAX: usize = 1024;
/// Longest request id in bytes: some uuids' worth.
const REQUEST_ID_BYTES_MAX: usize = 128;

#[derive(Debug, Clone, PartialEq)]
pub struct Submit {
    pub op: Op,
    pub reason: String,
    /// Locks, checks and pre scripts only.
    pub dry_run: bool,
    /// The client's own id of the request; empty for none.
    pub request_id: String,
    /// Jobs that must be over before.
    pub depends: Vec<Dependency>,
    /// Its place among those that wait.
    pub priority: Priority,
    /// The job whose script asks.
    pub parent: Option<u64>,
    /// The caller will wait for the job's end.
    pub will_wait: bool,
    /// In MiB/s.
    pub copy_bandwidth: Option<std::num::NonZeroU32>,
    pub precondition: Precondition,
    pub purges: bool,
}

/// Reads the reason of a request that hooks will see.
///
/// # Errors
/// If it is too long, or no environment can hold it.
pub fn reason(text: String) -> Result<String, WireError> {
    fields::text("reason", text, REASON_BYTES_MAX, "expected at most 1024 bytes without NUL")
}

/// Reads a submission; `local` is the node whose master daemon reads it.
///
/// # Errors
/// Names the field, its value and what would be right.
pub fn submit(wire: v1::SubmitRequest, local: &NodeName) -> Result<Submit, WireError> {
    let operation = wire.operation.ok_or(WireError::Missing { field: "operation" })?;
    let request_right = "expected at most 128 bytes without NUL";
    let op = operation_from_wire(operation, local)?;
    // A real job would overwrite the disks of a running guest.
    if !wire.dry_run
        && matches!(op, Op::InstanceReinstall(ops::InstanceReinstall { after_shutdown: true, .. }))
    {
        return Err(WireError::wrong("after_shutdown", "true", "it is allowed only in a dry run"));
    }
    let v1::Precondition { uuid, serial } = wire.precondition.unwrap_or_default();
    let precondition = Precondition { uuid: Field::read("precondition.uuid", uuid)?, serial };
    if !precondition.is_empty() && !op.takes_precondition() {
        let right = "only an operation on one instance, network or security group takes a precondition";
        return Err(WireError::wrong("precondition", op.row().op_id, right));
    }
    Ok(Submit {
        precondition,
        op,
        reason: reason(wire.reason)?,
        dry_run: wire.dry_run,
        request_id: fields::text("request_id", wire.request_id, REQUEST_ID_BYTES_MAX, request_right)?,
        depends: depends(wire.depends)?,
        priority: Priority::try_from(i64::from(wire.priority)).map_err(|_| {
            WireError::wrong("priority", &wire.priority.to_string(), "expected -20 (first) to 19 (last)")
        })?,
        parent: Some(wire.parent_job).filter(|parent| *parent != 0),
        will_wait: wire.will_wait,
        purges: wire.purge,
        copy_bandwidth: wire.copy_bandwidth.try_into().ok(),
    })
}

fn depends(wire: Vec<v1::Dependency>) -> Result<Vec<Dependency>, WireError> {
    if wire.len() > DEPENDS_MAX {
        let right = "expected at most 100 jobs";
        return Err(WireError::wrong("depends", &format!("{} jobs", wire.len()), right));
    }
    wire.into_iter().map(dependency).collect()
}

fn dependency(wire: v1::Dependency) -> Result<Dependency, WireError> {
    let mut endings = BTreeSet::new();
    for number in wire.endings {
        endings.insert(match v1::JobEnding::try_from(number) {
            Ok(v1::JobEnding::Success) => Ending::Success,
            Ok(v1::JobEnding::Error) => Ending::Error,
            Ok(v1::JobEnding::Canceled) => Ending::Canceled,
            Ok(v1::JobEnding::Unspecified) | Err(_) => {
                let right = "expected success, error or canceled";
                return Err(WireError::wrong("depends.endings", &number.to_string(), right));
            }
        });
    }
    if endings.is_empty() {
        endings.insert(Ending::Success);
    }
    Ok(Dependency { job: wire.job, endings })
}

impl From<&Dependency> for v1::Dependency {
    fn from(dependency: &Dependency) -> Self {
        let ending = |ending: &Ending| match ending {
            Ending::Success => v1::JobEnding::Success.into(),
            Ending::Error => v1::JobEnding::Error.into(),
            Ending::Canceled => v1::JobEnding::Canceled.into(),
        };
        v1::Dependency { job: dependency.job, endings: dependency.endings.iter().map(ending).collect() }
    }
}

/// Declares the operations: those whose message has the fields of their own type, and those that are converted by hand.
macro_rules! operations {
    ($($name:ident { $($field:ident),* })+; by hand: $($hand:ident),+) => {
        $(impl Message for ops::$name {
            type Wire = v1::$name;
            fn read(v1::$name { $($field),* }: v1::$name) -> Result<Self, WireError> {
                Ok(ops::$name { $($field: Field::read(stringify!($field), $field)?),* })
            }
            fn write(self) -> v1::$name {
                let ops::$name { $($field),* } = self;
                v1::$name { $($field: Field::write($field)),* }
            }
        })+

        /// Reads an operation; `local` is the node whose master daemon reads it.
        ///
        /// # Errors
        /// Names the field, its value and what would be right.
        pub fn operation_from_wire(wire: v1::Operation, local: &NodeName) -> Result<Op, WireError> {
            use v1::operation::Operation as Wire;
            Ok(match wire.operation.ok_or(WireError::Missing { field: "operation" })? {
                Wire::MasterFailover(v1::MasterFailover {}) => {
                    Op::MasterFailover(ops::MasterFailover { new_master: local.clone() })
                }
                $(Wire::$name(wire) => Op::$name(Message::read(wire)?),)+
                $(Wire::$hand(wire) => Op::$hand(Message::read(wire)?),)+
            })
        }

        impl From<Op> for v1::Operation {
            fn from(op: Op) -> Self {
                use v1::operation::Operation as Wire;
                v1::Operation { operation: Some(match op {
                    Op::MasterFailover(_) => Wire::MasterFailover(v1::MasterFailover {}),
                    $(Op::$name(op) => Wire::$name(Message::write(op)),)+
                    $(Op::$hand(op) => Wire::$hand(op.write()),)+
                }) }
            }
        }
    };
}

operations! {
    BackupRemove { instance, node, generation, all, uuid }
    BackupVerify { instance, node, generation }
    BurninCheck { instance, rounds_mib }
    CertificatesRenew { nodes, new_ca }
    ClientCertificateRevoke { name }
    ClusterBalance { steps }
    ClusterBurnin { nodes, pools, disk_size_mib, cleanup_only }
    ClusterDestroy { name }
    ClusterRename { new_name }
    ClusterRoll { action, nodes, expect_reboot, ignore_unmovable, timeout_s }
    ClusterVerify {}
    DiskGrow { instance, disk, by_mib, absolute, ignore_ipolicy, placement }
    DisksActivate { instance }
    DisksDeactivate { instance }
    DisksReplace { instance, new_secondary, on_primary, auto, placement }
    ExternalUserRemove { subject }
    GrantAdd { subject, is_group, project, role }
    GrantRemove { subject, is_group, project }
    GroupAdd { name, alloc_policy, ipolicy }
    GroupAssignNodes { group, nodes }
    GroupModify { name, alloc_policy, ipolicy }
    GroupRemove { name }
    GroupRename { name, new_name }
    InstanceFailover { instance, node, ignore_consistency, fenced, shutdown_timeout_s, placement, recover_generation }
    InstanceFstrim { instance }
    InstanceMigrate { instance, node, ignore_cpu_mismatch, allow_failover, copy_disks, pool, placement }
    InstancePromote { instance, source_is_stopped, planned, ignore_consistency }
    InstanceReboot { instance, kind, shutdown_timeout_s }
    InstanceRebuild { reinstall, start }
    InstanceReinstall { instance, os, after_shutdown, os_params, os_params_private, os_params_secret, cloud_init, force_variant }
    InstanceRemove { instance, shutdown_timeout_s }
    InstanceRename { instance, new_name }
    InstanceShutdown { instance, timeout_s, fenced, force }
    InstanceTrim { instance }
    JobRepair { job }
    LoginPolicySet { requires_second_factor }
    MirrorAdd { instance, disk, node, placement }
    MirrorRemove { instance, disk, disk_id }
    MirrorsSettle { instance, wait }
    MirrorsSync { instance }
    NetworkAdd { name, subnet, gateway, subnet6, gateway6, mac_prefix, reserved, tags, dns, spoof_filter, security_groups }
    NetworkDisconnect { network, group }
    NetworkRemove { name }
    NetworkRename { name, new_name }
    NodeAdd { name, primary_ip, secondary_ip, readd, group }
    NodeEvacuate { name, which, new_secondary, ignore_consistency, fenced, ignore_unmovable, copy_disks, placement }
    NodeFailover { name, ignore_consistency, fenced, shutdown_timeout_s, placement }
    NodeFence { name }
    NodeMaintenance { name, on, ignore_unmovable, copy_disks, keep_instances }
    NodeMigrate { name, ignore_unmovable, copy_disks, ignore_cpu_mismatch, placement }
    NodeModify { name, offline, drained, master_candidate, primary_ip, secondary_ip }
    NodeRecover { name }
    NodeRejoin { name, ends_probation }
    NodeRemove { name }
    NodeRoll { name, chain }
    OidcSet { provider }
    OsAdd { name, node, upload, content, source_sha256, project }
    OsCapture { instance, name, project }
    OsRemove { name, project }
    ProjectAdd { name, settings }
    ProjectModify { name, settings }
    ProjectRemove { name }
    RemoteAdd { name, create, settings }
    RemoteCheck { name, read_data, accept_loss }
    RemoteModify { name, settings }
    RemoteRemove { name }
    RemoteSave { name }
    ScheduleAdd { name, settings }
    ScheduleModify { name, settings }
    ScheduleRemove { name }
    SecurityGroupAdd { name, rules }
    SecurityGroupModify { name, add_rules, remove_rules }
    SecurityGroupRemove { name }
    SnapshotCreate { instance, name }
    SnapshotRemove { instance, name }
    StandbyFollow { remote, settings, stop }
    StorageAdd { name, kind, params, groups, default_for, no_check }
    StorageModify { name, params, groups, all_groups, default_for }
    StorageRemove { name, abandon }
    TagsDel { object, tags }
    TagsSet { object, tags }
    TokenAdd { user, name, secret_sha256, lifetime_ms, role, project }
    TokenRemove { user, name }
    TokenResume { user, name }
    TrashPurge { entry }
    UserAdd { name, password_hash, groups, project, second_factor }
    UserModify { name, password_hash, add_groups, remove_groups, disabled, second_factor, reset_second_factor }
    UserRemove { name };
    by hand: ClientCertificateSign, ClusterInit, ClusterModify, DisksRecreate, InstanceAdd, InstanceModify,
        InstanceMove, InstanceMultiAlloc, InstanceStart, NetworkConnect, NetworkModify, OsModify, SnapshotRollback,
        BackupExport, GanetiClusterImport, GanetiFinish, GanetiGiveBack, GanetiInstanceImport, ClusterReconcile,
        InstanceApply, InstanceRestore, NetworkApply, SiteRestore, BackupUpload, InstanceWhileStopped, SecurityGroupApply,
        BackupDrill, BackupPromote, StandbyUpdate, TrashRestore, TrashRevert, RemotePrune
}

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;
