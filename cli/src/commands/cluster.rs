//! Implementation of `gnt-cluster`.

use muster_client::{Master, answer, master_by_facts};
use std::time::Duration;

use muster_core::{
    hypervisor::HypervisorKind,
    master_address::MasterAddress,
    node_access::NodeAccessChange,
    ops::{
        CertificatesRenew, ClusterDestroy, ClusterInit, ClusterModify, ClusterRename, ClusterVerify,
        DefaultsChange, HookLimitsChange, Op,
    },
    params::{NicMode, NicParams, Overrides, ParamValue, resolve},
};
use muster_proto::{
    transport::is_not_a_candidate,
    v1::{ClusterInfo, GetClusterRequest, GetQueueRequest, SetQueueRequest},
};
use serde_json::json;
use tonic::Response;

use super::{
    audit, burnin, client_cert, cloud_init, config_backup, health, maintenance, master_failover,
    node_command, notify, oidc,
    operation::{self, OperationBatch},
    placement, reconcile, report, tags, verify, warn_if_given, watcher,
};
use crate::{
    args::{
        AllowedParameters, AsJson, ClusterOperation, ClusterVerb, ConnectionFlags, DefaultsFlags,
        GuestParameters, HookParameters, MasterParameters, NewCluster, OperationFlags, QueueVerb, merged,
        with_shorthand,
    },
    exit::Failure,
    output::{cluster as render, note, print, print_json},
};

const USER_MODE_NOTE: &str = "note: NICs are in user mode by default, in which guests reach the local services of \
                              their node; change this with gnt-cluster modify -N mode=bridged,link=BRIDGE or -N restrict=true";

pub(super) async fn run(connection: &ConnectionFlags, verb: ClusterVerb) -> Result<(), Failure> {
    match verb {
        ClusterVerb::Info(output) => {
            let cluster = get(&Master::connect(connection).await?).await?;
            match (cluster.caller_confined, output.json) {
                (false, true) => print_json(&render::cluster_json(&cluster)),
                (false, false) => print(&render::cluster_text(&cluster)),
                (true, true) => print_json(&render::confined_json(&cluster)),
                (true, false) => print(&render::confined_text(&cluster)),
            }
        }
        ClusterVerb::Verify(flags) => verify::run(connection, &flags).await,
        ClusterVerb::VerifyDisks(output) => verify::disks(connection, output.json).await,
        ClusterVerb::Burnin(flags) => burnin::run(connection, *flags).await,
        ClusterVerb::Report(flags) => report::run(connection, &flags).await,
        ClusterVerb::Balance(flags) => placement::balance(connection, *flags).await,
        ClusterVerb::Capacity(flags) => placement::capacity(connection, *flags).await,
        ClusterVerb::ExportState { file } => placement::export_state(connection, file.as_deref()).await,
        ClusterVerb::RedistConf(output) => verify::configuration(connection, output.json).await,
        ClusterVerb::Version(output) => {
            let version = get(&Master::connect(connection).await?).await?.version;
            let text = format!("Software version: {version}");
            if output.json { print_json(&json!({ "version": version })) } else { print(&text) }
        }
        ClusterVerb::MasterPing => get(&Master::connect(connection).await?).await.map(drop),
        ClusterVerb::Tags(verb) => tags::run_cluster(connection, verb).await,
        ClusterVerb::Getmaster(output) => {
            let master = master_name(connection).await?;
            if output.json { print_json(&json!({ "master": master })) } else { print(&master) }
        }
        ClusterVerb::Queue(verb) => queue(&Master::connect(connection).await?, verb).await,
        ClusterVerb::Roll(flags) => maintenance::roll(connection, flags).await,
        ClusterVerb::Reconcile(flags) => reconcile::run(&Master::connect(connection).await?, flags).await,
        ClusterVerb::Watcher(verb) => watcher::run(&Master::connect(connection).await?, verb).await,
        ClusterVerb::Backup(flags) => config_backup::run(&Master::connect(connection).await?, &flags).await,
        ClusterVerb::ExportKeys(flags) => {
            config_backup::export_keys(&Master::connect(connection).await?, &flags).await
        }
        ClusterVerb::ClientCert(verb) => client_cert::run(connection, verb).await,
        ClusterVerb::Oidc(verb) => oidc::run(connection, verb).await,
        ClusterVerb::Health(verb) => health::run(&Master::connect(connection).await?, verb).await,
        ClusterVerb::Notify(verb) => notify::run(&Master::connect(connection).await?, verb).await,
        ClusterVerb::Audit(flags) => audit::run(connection, *flags).await,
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
        ClusterVerb::Operation(ClusterOperation::Init { new, operation: flags }) => {
            let init = init(*new)?;
            let is_noted = guests_reach_nodes(&init) && !flags.dry_run;
            operation::carry_out(connection, OperationBatch::one(init, flags)).await?;
            if is_noted {
                note(USER_MODE_NOTE);
            }
            Ok(())
        }
        ClusterVerb::Operation(verb) => carry_out(connection, verb).await,
    }
}

async fn carry_out(connection: &ConnectionFlags, verb: ClusterOperation) -> Result<(), Failure> {
    let mut facts = Vec::new();
    let mut expected = None;
    if let ClusterOperation::Modify { guests, defaults, .. } = &verb {
        expected = guests.enabled_hypervisors;
        facts.extend(expected.map(|kind| format!("the hypervisor is already {}", kind.as_str())));
        facts.extend(
            defaults.default_iallocator.iter().map(|name| format!("the default allocator is already {name}")),
        );
    }
    let batch = operation(verb)?;
    if let Some(kind) = expected {
        check_hypervisor(connection, kind).await?;
    }
    if !facts.is_empty() && batch.operations == [Op::from(ClusterModify::default()).into()] {
        note(&format!("nothing to change: {}", facts.join(", and ")));
        return Ok(());
    }
    operation::carry_out(connection, batch).await
}

/// Refuses `modify --enabled-hypervisors` with another hypervisor than the cluster's.
async fn check_hypervisor(connection: &ConnectionFlags, expected: HypervisorKind) -> Result<(), Failure> {
    let (actual, expected) = (get(&Master::connect(connection).await?).await?.hypervisor, expected.as_str());
    if actual == expected {
        return Ok(());
    }
    Err(Failure::Refused(format!(
        "cannot change the hypervisor from {actual} to {expected}: it is fixed when the cluster is created"
    )))
}

/// The operation that a verb asks for; `None` for one that is none, or makes keys on this host for it.
pub(super) fn asked(verb: ClusterVerb) -> Result<Option<OperationBatch>, Failure> {
    Ok(match verb {
        ClusterVerb::Oidc(verb) => oidc::asked(verb)?,
        ClusterVerb::Info(_)
        | ClusterVerb::Audit(_)
        | ClusterVerb::Health(_)
        | ClusterVerb::Notify(_)
        | ClusterVerb::Getmaster(_)
        | ClusterVerb::VerifyDisks(_)
        | ClusterVerb::Report(_)
        | ClusterVerb::Balance(_)
        | ClusterVerb::Capacity(_)
        | ClusterVerb::ExportState { .. }
        | ClusterVerb::RedistConf(_)
        | ClusterVerb::Version(_)
        | ClusterVerb::MasterPing
        | ClusterVerb::Queue(_)
        | ClusterVerb::Watcher(_)
        | ClusterVerb::Reconcile(_)
        | ClusterVerb::Roll(_)
        | ClusterVerb::Backup(_)
        | ClusterVerb::ExportKeys(_)
        | ClusterVerb::Command(_)
        | ClusterVerb::Copyfile(_)
        | ClusterVerb::ClientCert(_) => None,
        ClusterVerb::Burnin(flags) => Some(OperationBatch::one(burnin::asked(&flags), flags.operation)),
        ClusterVerb::Tags(verb) => tags::asked_cluster(verb),
        ClusterVerb::Verify(_) => Some(OperationBatch::one(ClusterVerify {}, OperationFlags::default())),
        ClusterVerb::Operation(verb) => Some(operation(verb)?),
    })
}

fn operation(verb: ClusterOperation) -> Result<OperationBatch, Failure> {
    Ok(match verb {
        ClusterOperation::Init { new, operation } => OperationBatch::one(init(*new)?, operation),
        ClusterOperation::Rename { new_name, force, operation } => {
            let question = format!("This renames the cluster to {new_name}.");
            OperationBatch::one(ClusterRename { new_name }, operation).after(question, force)
        }
        ClusterOperation::MasterFailover { operation, .. } => master_failover::asked(operation),
        ClusterOperation::RenewCerts { nodes, new_ca, operation } => {
            OperationBatch::one(CertificatesRenew { nodes, new_ca }, operation)
        }
        ClusterOperation::RenewCrypto { new_cluster_certificate, operation, .. } => OperationBatch::one(
            CertificatesRenew { nodes: Vec::new(), new_ca: new_cluster_certificate },
            operation,
        ),
        ClusterOperation::Modify { hooks, guests, master, allowed, defaults, prompt: _, operation } => {
            let defaults = defaults_change(&defaults, &guests)?;
            OperationBatch::one(
                ClusterModify { defaults, ..change(*hooks, *guests, master, *allowed) },
                operation,
            )
        }
        ClusterOperation::Destroy { name, force, operation } => {
            let question = format!("This destroys cluster {name}.");
            OperationBatch::one(ClusterDestroy { name }, operation).after(question, force)
        }
    })
}

fn init(new: NewCluster) -> Result<ClusterInit, Failure> {
    let defaults = defaults_change(&new.defaults, &GuestParameters::default())?;
    warn_if_given(new.no_ssh_init, "--no-ssh-init", "Muster does not use SSH");
    warn_if_given(new.no_etc_hosts, "--no-etc-hosts", "Muster never changes /etc/hosts");
    Ok(ClusterInit {
        name: new.name,
        hypervisor: new.enabled_hypervisors.unwrap_or(new.hypervisor),
        hooks_version: new.hooks_version,
        master_address: new.master_netdev.zip(new.master_ip).map(|(netdev, ip)| MasterAddress { netdev, ip }),
        defaults,
        ganeti_compat: new.ganeti_compat.unwrap_or(false),
        allow_paths: new.allow_path,
        address: new.address,
    })
}

/// Whether a new cluster's default NIC lets real guests reach their node's loopback addresses.
fn guests_reach_nodes(init: &ClusterInit) -> bool {
    let none = Overrides::default();
    let nic: NicParams = resolve(&[&init.defaults.nic.apply(&none, &none).unwrap_or_default()]);
    init.hypervisor == HypervisorKind::Qemu && nic.mode == NicMode::User && !nic.restrict
}

/// Combines the lists of parameters with their shorthands.
fn defaults_change(flags: &DefaultsFlags, short: &GuestParameters) -> Result<DefaultsChange, Failure> {
    let accel = short.accel.map(|accel| ("accel", accel.show()));
    let nic = short.nic.iter().flat_map(|nic| nic.iter());
    let vg = flags.vg_name.iter().map(|name| ("vg", name));
    Ok(DefaultsChange {
        hv: with_shorthand(&merged(&flags.hv.hv)?, "--accel", accel)?,
        be: merged(&flags.be.be)?,
        nic: with_shorthand(&merged(&flags.nic_parameters)?, "--nic", nic)?,
        disk: with_shorthand(&merged(&flags.disk_parameters)?, "--vg-name", vg)?,
        ipolicy: flags.policy_change()?,
        ssh_keys: cloud_init::default_keys(&flags.keys)?,
        copy_bandwidth: flags.copy_bandwidth,
        upkeep: merged(&flags.upkeep)?,
    })
}

/// Asks for the cluster.
pub(super) async fn get(master: &Master) -> Result<ClusterInfo, Failure> {
    Ok(answer(master.queries().get_cluster(GetClusterRequest {})).await?)
}

/// Fetches the cluster for settings that a confined caller does not get, which must not be shown as empty.
pub(super) async fn get_whole(master: &Master) -> Result<ClusterInfo, Failure> {
    Some(get(master).await?).filter(|cluster| !cluster.caller_confined).ok_or_else(|| {
        Failure::Refused("not allowed: this command requires a role on the whole cluster".to_owned())
    })
}

/// Asks the master, and where this host has none, the facts that its node daemon keeps.
async fn master_name(connection: &ConnectionFlags) -> Result<String, Failure> {
    match Master::connect(connection).await.map_err(Failure::from) {
        Ok(master) => {
            let ask = async {
                match master.queries().get_cluster(GetClusterRequest {}).await {
                    // A candidate that knows of no master knows better than the facts; an idle daemon does not.
                    Err(status) if is_not_a_candidate(&status) => {
                        master_by_facts(connection).map(Response::new).ok_or(status)
                    }
                    asked => asked.map(|response| response.map(|cluster| cluster.master)),
                }
            };
            Ok(answer(ask).await?)
        }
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
            modes: Vec::new(),
        },
        defaults: DefaultsChange::default(),
        ganeti_compat: guests.ganeti_compat,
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
            allow_paths: allowed.allow_path,
            disallow_paths: allowed.disallow_path,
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
