//! Implementation of `gnt-cluster`.

use muster_client::{Master, answer, master_by_facts};
use std::time::Duration;

use muster_core::{
    master_address::MasterAddress,
    node_access::NodeAccessChange,
    ops::{
        CertificatesRenew, ClusterDestroy, ClusterInit, ClusterModify, ClusterRename, ClusterVerify,
        HookLimitsChange,
    },
};
use muster_proto::v1::{ClusterInfo, GetClusterRequest, GetQueueRequest, SetQueueRequest};
use serde_json::json;

use super::{
    backup_store, client_cert, master_failover, node_command,
    operation::{self, OperationBatch},
    tags, verify,
};
use crate::{
    args::{
        AllowedParameters, AsJson, ClusterOperation, ClusterVerb, ConnectionFlags, GuestParameters,
        HookParameters, MasterParameters, OperationFlags, QueueVerb,
    },
    exit::Failure,
    output::{cluster as render, print, print_json},
};

pub(super) async fn run(connection: &ConnectionFlags, verb: ClusterVerb) -> Result<(), Failure> {
    match verb {
        ClusterVerb::Info(output) => {
            let cluster = get(&Master::connect(connection).await?).await?;
            if output.json {
                print_json(&render::cluster_json(&cluster))
            } else {
                print(&render::cluster_text(&cluster))
            }
        }
        ClusterVerb::Verify(output) => verify::run(connection, output.json).await,
        ClusterVerb::Tags(verb) => tags::run_cluster(connection, verb).await,
        ClusterVerb::Getmaster(output) => {
            let master = master_name(connection).await?;
            if output.json { print_json(&json!({ "master": master })) } else { print(&master) }
        }
        ClusterVerb::Queue(verb) => queue(&Master::connect(connection).await?, verb).await,
        ClusterVerb::Backup(flags) => backup_store::run(&Master::connect(connection).await?, &flags).await,
        ClusterVerb::ExportKeys(flags) => {
            backup_store::export_keys(&Master::connect(connection).await?, &flags).await
        }
        ClusterVerb::ClientCert(verb) => client_cert::run(connection, verb).await,
        ClusterVerb::Command(flags) => {
            node_command::command(&Master::connect(connection).await?, flags).await
        }
        ClusterVerb::Copyfile(flags) => {
            node_command::copyfile(&Master::connect(connection).await?, flags).await
        }
        ClusterVerb::Operation(ClusterOperation::MasterFailover { no_voting: true, force, .. }) => {
            master_failover::without_votes(connection, force).await
        }
        ClusterVerb::Operation(ClusterOperation::MasterFailover { force, operation, .. }) => {
            master_failover::by_votes(connection, force, operation).await
        }
        ClusterVerb::Operation(verb) => operation::carry_out(connection, operation(verb)).await,
    }
}

/// The operation that a verb asks for; `None` for one that is none, or makes keys on this host for it.
pub(super) fn asked(verb: ClusterVerb) -> Option<OperationBatch> {
    match verb {
        ClusterVerb::Info(_)
        | ClusterVerb::Getmaster(_)
        | ClusterVerb::Queue(_)
        | ClusterVerb::Backup(_)
        | ClusterVerb::ExportKeys(_)
        | ClusterVerb::Command(_)
        | ClusterVerb::Copyfile(_)
        | ClusterVerb::ClientCert(_) => None,
        ClusterVerb::Tags(verb) => tags::asked_cluster(verb),
        ClusterVerb::Verify(_) => Some(OperationBatch::one(ClusterVerify {}, OperationFlags::default())),
        ClusterVerb::Operation(verb) => Some(operation(verb)),
    }
}

fn operation(verb: ClusterOperation) -> OperationBatch {
    match verb {
        ClusterOperation::Init { name, hypervisor, hooks_version, master_netdev, master_ip, operation } => {
            let master_address =
                master_netdev.zip(master_ip).map(|(netdev, ip)| MasterAddress { netdev, ip });
            OperationBatch::one(ClusterInit { name, hypervisor, hooks_version, master_address }, operation)
        }
        ClusterOperation::Rename { new_name, force, operation } => {
            let question = format!("This renames the cluster to {new_name}.");
            OperationBatch::one(ClusterRename { new_name }, operation).after(question, force)
        }
        ClusterOperation::MasterFailover { operation, .. } => master_failover::asked(operation),
        ClusterOperation::RenewCerts { nodes, new_ca, operation } => {
            OperationBatch::one(CertificatesRenew { nodes, new_ca }, operation)
        }
        ClusterOperation::Modify { hooks, guests, master, allowed, operation } => {
            OperationBatch::one(change(*hooks, *guests, master, allowed), operation)
        }
        ClusterOperation::Destroy { name, force, operation } => {
            let question = format!("This destroys cluster {name}.");
            OperationBatch::one(ClusterDestroy { name }, operation).after(question, force)
        }
    }
}

/// Asks for the cluster.
pub(super) async fn get(master: &Master) -> Result<ClusterInfo, Failure> {
    Ok(answer(master.queries().get_cluster(GetClusterRequest {})).await?)
}

/// Asks the master, and where this host has none, the facts that its node daemon keeps.
async fn master_name(connection: &ConnectionFlags) -> Result<String, Failure> {
    match Master::connect(connection).await.map_err(Failure::from) {
        // A daemon that knows of no master knows better than the facts.
        Ok(master) => Ok(get(&master).await?.master),
        Err(Failure::Unreachable(why)) => master_by_facts(connection).ok_or(Failure::Unreachable(why)),
        Err(failure) => Err(failure),
    }
}

async fn queue(master: &Master, verb: QueueVerb) -> Result<(), Failure> {
    let nothing = SetQueueRequest::default();
    let (change, AsJson { json }) = match verb {
        QueueVerb::Drain(output) => (Some(SetQueueRequest { drained: Some(true), ..nothing }), output),
        QueueVerb::Undrain(output) => (Some(SetQueueRequest { drained: Some(false), ..nothing }), output),
        QueueVerb::Pause(output) => (Some(SetQueueRequest { paused: Some(true), ..nothing }), output),
        QueueVerb::Resume(output) => (Some(SetQueueRequest { paused: Some(false), ..nothing }), output),
        QueueVerb::Info(output) => (None, output),
    };
    let queue = match change {
        Some(change) => answer(master.jobs().set_queue(change)).await?,
        None => answer(master.jobs().get_queue(GetQueueRequest {})).await?,
    };
    if json { print_json(&render::queue_json(&queue)) } else { print(&render::queue_text(&queue)) }
}

/// The change of parameters; what was not given stays.
fn change(
    hooks: HookParameters,
    guests: GuestParameters,
    master: MasterParameters,
    allowed: AllowedParameters,
) -> ClusterModify {
    ClusterModify {
        hooks_version: hooks.hooks_version,
        exit_codes: hooks.hook_exit_codes,
        on_error: hooks.hook_on_error,
        unreachable: hooks.hook_unreachable,
        timeout: hooks.hook_timeout,
        master_required: hooks.hook_master_required,
        timeout_max_ms: hooks.hook_timeout_max.map(millis),
        hook_limits: HookLimitsChange {
            warn_ms: hooks.hook_warn_limit.map(millis),
            kill_ms: hooks.hook_kill_limit.map(millis),
            budget_ms: hooks.hook_phase_budget.map(millis),
            directories: Vec::new(),
        },
        accel: guests.accel,
        nic: guests.nic,
        // The empty text takes it away.
        fence_command: guests.fence_command.map(|command| match command.as_str() {
            "none" => String::new(),
            _ => command,
        }),
        resume_limit_ms: guests.resume_limit.map(millis),
        master_netdev: master.master_netdev,
        master_ip: master.master_ip,
        allowed: NodeAccessChange {
            allow_commands: allowed.allow_command,
            disallow_commands: allowed.disallow_command,
            allow_files: allowed.allow_file,
            disallow_files: allowed.disallow_file,
        },
    }
}

/// What is too long for this is refused by the master, as all that is too long.
fn millis(limit: Duration) -> u64 {
    u64::try_from(limit.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_given_changes() {
        let nothing = change(Default::default(), Default::default(), Default::default(), Default::default());
        assert_eq!(nothing, ClusterModify::default());
        let limit = Some(Duration::from_secs(5));
        let hooks = HookParameters { hook_kill_limit: limit, ..HookParameters::default() };
        let guests = GuestParameters { fence_command: Some("none".to_owned()), ..GuestParameters::default() };
        let hook_limits = HookLimitsChange { kill_ms: Some(5_000), ..HookLimitsChange::default() };
        let fence_command = Some(String::new());
        let expected = ClusterModify { hook_limits, fence_command, ..ClusterModify::default() };
        assert_eq!(change(hooks, guests, Default::default(), Default::default()), expected);
    }
}
