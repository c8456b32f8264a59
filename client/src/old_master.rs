//! Support for a master of an earlier release during an upgrade. It skips the fields that it does not know, so a request
//! that sets one is translated or refused.

use muster_core::ops::Hotplug;
use muster_host::is_older_release;
use muster_proto::{
    convert::protocol2::new_fields,
    transport::release_without_cluster,
    v1::{
        self, BackupRemove, ClusterInfo, ExportInfo, GetClusterRequest, InstanceInfo, ListExportsRequest,
        ListInstancesRequest, MirrorsSync, SubmitRequest, operation::Operation,
    },
};
use tonic::Status;

use crate::{Master, answer, ask};

pub(crate) async fn is_old(master: &Master) -> Result<bool, Status> {
    let get = |master: Master| async move { master.queries().get_cluster(GetClusterRequest {}).await };
    Ok(is_older_release(&ask(master, get).await?.version, "0.3.0"))
}

/// Refuses options that a master before `release` would ignore. Without any, it makes no call.
///
/// # Errors
/// When the master is older, or does not respond.
pub async fn require_release(master: &Master, release: &str, options: &[&str]) -> Result<(), Status> {
    if options.is_empty() {
        return Ok(());
    }
    check_release(answer(master.queries().get_cluster(GetClusterRequest {})).await, release, options)
}

fn check_release(
    answered: Result<ClusterInfo, Status>,
    needed: &str,
    options: &[&str],
) -> Result<(), Status> {
    let release = match answered {
        Ok(cluster) => cluster.version,
        Err(status) => release_without_cluster(&status).map(str::to_owned).ok_or(status)?,
    };
    if is_older_release(&release, needed) {
        let options = options.join(", ");
        let text =
            format!("the master runs Muster {release}, which does not support {options}: upgrade the master");
        return Err(Status::failed_precondition(text));
    }
    Ok(())
}

/// Returns a request of which the master will skip nothing.
pub(crate) async fn adapted(master: &Master, request: SubmitRequest) -> Result<SubmitRequest, Status> {
    let request = translated(master, request).await?;
    require_release(master, "0.2.0", &request.operation.as_ref().map(new_fields).unwrap_or_default()).await?;
    require_release(master, "0.3.0", &fields_of_0_3_0(&request)).await?;
    require_release(master, "0.4.0", &fields_of_0_4_0(&request)).await?;
    Ok(request)
}

/// Names the fields that are set, and that a master of 0.3.0 would skip.
fn fields_of_0_4_0(request: &SubmitRequest) -> Vec<&'static str> {
    match request.operation.as_ref().and_then(|it| it.operation.as_ref()) {
        Some(Operation::InstanceRestore(op)) if !op.nodes.is_empty() => vec!["nodes"],
        Some(Operation::InstanceRestore(op)) if !op.overwrite_disks.is_empty() => vec!["overwrite_disks"],
        Some(Operation::OidcSet(v1::OidcSet { provider: Some(provider) })) => {
            let fields = [
                ("other_audiences", !provider.other_audiences.is_empty()),
                ("trust_email", provider.trust_email),
                ("lowercase_names", provider.lowercase_names),
                ("no_userinfo", provider.no_userinfo),
                ("require_groups", provider.require_groups),
            ];
            fields.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
        }
        Some(
            Operation::OsAdd(v1::OsAdd { project: Some(_), .. })
            | Operation::OsRemove(v1::OsRemove { project: Some(_), .. })
            | Operation::UserAdd(v1::UserAdd { project: Some(_), .. }),
        ) => vec!["project"],
        Some(Operation::UserAdd(op)) if op.second_factor.is_some() => vec!["second factors"],
        Some(Operation::UserModify(op)) if op.second_factor.is_some() || op.reset_second_factor => {
            vec!["second factors"]
        }
        Some(
            Operation::ScheduleAdd(v1::ScheduleAdd { settings: Some(it), .. })
            | Operation::ScheduleModify(v1::ScheduleModify { settings: Some(it), .. }),
        ) if it.locked() || it.projects.as_ref().is_some_and(|list| !list.items.is_empty()) => {
            vec!["a schedule's projects and lock"]
        }
        Some(
            Operation::ProjectAdd(v1::ProjectAdd { settings: Some(it), .. })
            | Operation::ProjectModify(v1::ProjectModify { settings: Some(it), .. }),
        ) if it.remotes.is_some() || it.abilities.is_some() => vec!["a project's remotes and abilities"],
        Some(Operation::SiteRestore(_)) => vec!["the restore of a site"],
        Some(
            Operation::StandbyFollow(_)
            | Operation::StandbyUpdate(_)
            | Operation::InstancePromote(_)
            | Operation::BackupPromote(_),
        ) => vec!["standby instances"],
        Some(Operation::InstanceWhileStopped(_)) => vec!["temporary shutdowns"],
        Some(Operation::InstanceTrim(_) | Operation::InstanceFstrim(_)) => vec!["trims"],
        Some(Operation::ClusterBurnin(_) | Operation::BurninCheck(_)) => vec!["burn-ins"],
        Some(
            Operation::SecurityGroupAdd(_)
            | Operation::SecurityGroupModify(_)
            | Operation::SecurityGroupRemove(_),
        ) => vec!["security groups"],
        Some(Operation::NetworkAdd(op)) if !op.security_groups.is_empty() => vec!["security groups"],
        Some(Operation::NetworkModify(op)) if op.security_groups.is_some() => vec!["security groups"],
        Some(Operation::MirrorsSettle(op)) if op.wait => vec!["wait"],
        Some(Operation::RemoteCheck(op)) if op.accept_loss => vec!["accept_loss"],
        Some(
            Operation::ClusterInit(v1::ClusterInit { defaults: Some(defaults), .. })
            | Operation::ClusterModify(v1::ClusterModify { defaults: Some(defaults), .. }),
        ) if !defaults.upkeep.is_empty() => vec!["defaults.upkeep"],
        _ => Vec::new(),
    }
}

/// Names the fields that are set, and that a master of 0.2.0 would skip.
fn fields_of_0_3_0(request: &SubmitRequest) -> Vec<&'static str> {
    let is_remote = |op: &v1::InstanceAdd| op.source.as_ref().is_some_and(|it| it.remote.is_some());
    let own = match request.operation.as_ref().and_then(|it| it.operation.as_ref()) {
        Some(Operation::InstanceAdd(op)) if is_remote(op) => Some("remote"),
        Some(Operation::InstanceMultiAlloc(op)) if op.instances.iter().any(is_remote) => Some("remote"),
        Some(Operation::BackupExport(op)) => op.remote.as_ref().map(|_| "remote"),
        Some(
            Operation::ScheduleAdd(v1::ScheduleAdd { settings: Some(settings), .. })
            | Operation::ScheduleModify(v1::ScheduleModify { settings: Some(settings), .. }),
        ) => schedule_field_of_0_3_0(settings),
        Some(
            Operation::InstanceAdd(v1::InstanceAdd { project: Some(_), .. })
            | Operation::InstanceModify(v1::InstanceModify { project: Some(_), .. })
            | Operation::ClientCertificateSign(v1::ClientCertificateSign { project: Some(_), .. }),
        ) => Some("project"),
        Some(Operation::InstanceAdd(op)) if !op.notes.is_empty() => Some("notes"),
        Some(Operation::InstanceAdd(op)) if !op.uploads.is_empty() => Some("uploads"),
        Some(Operation::InstanceMultiAlloc(op)) if op.instances.iter().any(|it| !it.notes.is_empty()) => {
            Some("notes")
        }
        Some(Operation::OsAdd(op)) => op.source_sha256.as_ref().map(|_| "source_sha256"),
        Some(Operation::InstanceMultiAlloc(op)) => {
            op.instances.iter().find_map(|it| it.project.as_ref()).map(|_| "project")
        }
        Some(Operation::InstanceAdd(op)) => op.clone_of.as_ref().map(|_| "clone_of"),
        Some(
            Operation::ProjectAdd(_)
            | Operation::UserAdd(_)
            | Operation::GrantAdd(_)
            | Operation::TokenAdd(_)
            | Operation::OidcSet(_),
        ) => Some("projects and users"),
        Some(Operation::InstanceModify(op)) => {
            op.notes.as_ref().map(|_| "notes").or(op.runtime_memory_mib.map(|_| "runtime_memory_mib"))
        }
        Some(Operation::BackupRemove(op)) => op.uuid.as_ref().map(|_| "uuid"),
        Some(Operation::NetworkAdd(op)) => op.spoof_filter.then_some("spoof_filter"),
        Some(Operation::NetworkModify(op)) => op.spoof_filter.map(|_| "spoof_filter"),
        Some(
            Operation::ClusterInit(v1::ClusterInit { defaults: Some(defaults), .. })
            | Operation::ClusterModify(v1::ClusterModify { defaults: Some(defaults), .. }),
        ) => defaults.copy_bandwidth.map(|_| "defaults.copy_bandwidth"),
        _ => None,
    };
    let bandwidth = (request.copy_bandwidth > 0).then_some("copy_bandwidth");
    own.into_iter().chain(bandwidth).chain(request.precondition.as_ref().map(|_| "precondition")).collect()
}

fn schedule_field_of_0_3_0(settings: &v1::ScheduleSettings) -> Option<&'static str> {
    let fields = [
        ("time_zone", settings.time_zone.is_some()),
        ("every_ms", settings.every_ms.is_some()),
        ("keep_last", settings.keep_last.is_some()),
        ("remote", settings.remote.is_some()),
        ("drill_every_ms", settings.drill_every_ms.is_some()),
        ("drill_node", settings.drill_node.is_some()),
        ("drill_pool", settings.drill_pool.is_some()),
        ("drill_timeout_ms", settings.drill_timeout_ms.is_some()),
    ];
    fields.into_iter().find_map(|(name, is_set)| is_set.then_some(name))
}

/// Replaces the fields that a master before 0.3.0 can do without.
async fn translated(master: &Master, mut request: SubmitRequest) -> Result<SubmitRequest, Status> {
    match request.operation.as_mut().and_then(|it| it.operation.as_mut()) {
        // It would replace healthy replicas.
        Some(Operation::DisksReplace(op)) if op.auto && is_old(master).await? => {
            let wanted = ListInstancesRequest { names: vec![op.instance.clone()], ..Default::default() };
            let instance = answer(master.queries().list_instances(wanted)).await?.instances.pop();
            return Ok(repair(request, instance.unwrap_or_default()));
        }
        // The console always names the UUID.
        Some(Operation::BackupRemove(op)) if op.uuid.is_some() && is_old(master).await? => {
            let wanted = ListExportsRequest { nodes: vec![op.node.clone()], ..Default::default() };
            if is_uuid_implied(op, &answer(master.queries().list_exports(wanted)).await?.exports) {
                op.uuid = None;
            }
        }
        // It resizes no running guest, and one of 0.1.0 lacks the field.
        Some(Operation::InstanceModify(op)) if hotplug_only_resizes(op) && is_old(master).await? => {
            op.hotplug.clear();
        }
        _ => {}
    }
    Ok(request)
}

/// Whether a hotplug mode is set that makes no difference to disks and NICs.
fn hotplug_only_resizes(op: &v1::InstanceModify) -> bool {
    let applies_nic_change =
        (op.ip.is_some() || op.network.is_some()) && op.hotplug != Hotplug::Never.as_str();
    !op.hotplug.is_empty() && op.disks.is_empty() && op.nics.is_empty() && !applies_nic_change
}

/// Whether the removal selects the same export of its node without its UUID.
fn is_uuid_implied(op: &BackupRemove, exports: &[ExportInfo]) -> bool {
    let selected = exports.iter().filter(|it| {
        it.instance == op.instance && it.generation.as_ref().map(|it| it.number) == op.generation
    });
    !op.all && selected.map(|it| &it.uuid).eq(&op.uuid)
}

fn repair(request: SubmitRequest, instance: InstanceInfo) -> SubmitRequest {
    // After the jobs that it depends on, the replicas may be in another state.
    if instance.admin_up && (instance.degraded || !request.depends.is_empty()) {
        let operation = Some(Operation::MirrorsSync(MirrorsSync { instance: instance.name }));
        return SubmitRequest { operation: Some(v1::Operation { operation }), ..request };
    }
    SubmitRequest { dry_run: request.dry_run || !instance.degraded, ..request }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_master_replaces_only_the_replicas_of_a_stopped_degraded_instance() {
        for (admin_up, degraded, is_resync, is_dry_run) in [
            (true, true, true, false),
            (true, false, false, true),
            (false, true, false, false),
            (false, false, false, true),
        ] {
            let instance = InstanceInfo { admin_up, degraded, ..Default::default() };
            let request = repair(SubmitRequest::default(), instance);
            assert_eq!((request.operation.is_some(), request.dry_run), (is_resync, is_dry_run));
        }
    }

    #[test]
    fn an_old_master_gets_a_hotplug_mode_only_for_devices() {
        let is_dropped = |hotplug: &str, change: fn(&mut v1::InstanceModify)| {
            let mut op =
                v1::InstanceModify { vcpus: Some(2), hotplug: hotplug.to_owned(), ..Default::default() };
            change(&mut op);
            hotplug_only_resizes(&op)
        };
        assert!(is_dropped("never", |_| {}) && is_dropped("required", |_| {}));
        assert!(is_dropped("never", |op| op.ip = Some(Default::default())));
        assert!(!is_dropped("required", |op| op.ip = Some(Default::default())));
        assert!(!is_dropped("never", |op| op.disks.push(Default::default())));
        assert!(!is_dropped("never", |op| op.nics.push(Default::default())));
    }

    #[test]
    fn new_fields_are_refused_by_name_for_an_old_master() {
        let check = |answered| {
            check_release(answered, "0.2.0", &["disks", "hv_params"])
                .map_err(|status| status.message().to_owned())
        };
        let cluster =
            |version: &str| Ok(ClusterInfo { version: version.to_owned(), ..ClusterInfo::default() });
        let refusal =
            "the master runs Muster 0.1.0, which does not support disks, hv_params: upgrade the master";
        assert_eq!(check(cluster("0.1.0")), Err(refusal.to_owned()));
        assert_eq!(check(cluster("0.2.0")), Ok(()));
        assert!(check_release(cluster("0.2.0"), "0.3.0", &["clone_of"]).is_err());
        assert_eq!(check(cluster(muster_host::VERSION)), Ok(()));
        let before_init =
            Status::failed_precondition("there is no cluster here: run `gnt-cluster init NAME`");
        assert_eq!(check(Err(before_init)), Err(refusal.to_owned()));
        assert_eq!(check(Err(muster_proto::transport::no_cluster())), Ok(()));
        assert_eq!(check(Err(Status::unavailable("restarting"))), Err("restarting".to_owned()));
    }

    #[test]
    fn clones_limits_remotes_and_the_uuid_of_a_backup_need_release_0_3_0() {
        let fields = |operation, copy_bandwidth| {
            let operation = Some(v1::Operation { operation: Some(operation) });
            fields_of_0_3_0(&SubmitRequest { operation, copy_bandwidth, ..Default::default() })
        };
        let add = |clone_of| Operation::InstanceAdd(v1::InstanceAdd { clone_of, ..Default::default() });
        assert!(fields(add(None), 0).is_empty());
        assert_eq!(fields(add(Some(v1::CloneSource::default())), 5), ["clone_of", "copy_bandwidth"]);
        let remove = BackupRemove { uuid: Some("a".to_owned()), ..Default::default() };
        assert_eq!(fields(Operation::BackupRemove(remove), 0), ["uuid"]);
        let defaults = Some(v1::DefaultsChange { copy_bandwidth: Some(5), ..Default::default() });
        let modify = v1::ClusterModify { defaults, ..Default::default() };
        assert_eq!(fields(Operation::ClusterModify(modify), 0), ["defaults.copy_bandwidth"]);
        for (remote, expected) in [(None, vec![]), (Some("vault".to_owned()), vec!["remote"])] {
            let source = Some(v1::ImportSource { remote: remote.clone(), ..Default::default() });
            let settings = Some(v1::ScheduleSettings { remote: remote.clone(), ..Default::default() });
            for operation in [
                Operation::InstanceAdd(v1::InstanceAdd { source, ..Default::default() }),
                Operation::ScheduleModify(v1::ScheduleModify { settings, ..Default::default() }),
                Operation::BackupExport(v1::BackupExport { remote, ..Default::default() }),
            ] {
                assert_eq!(fields(operation, 0), expected);
            }
        }
    }

    #[test]
    fn an_old_master_removes_a_backup_only_if_it_would_select_the_named_one() {
        let export = |uuid: &str, instance: &str, number: Option<u32>| ExportInfo {
            uuid: uuid.to_owned(),
            instance: instance.to_owned(),
            generation: number.map(|number| v1::GenerationInfo { number, ..Default::default() }),
            ..Default::default()
        };
        let exports = [export("a", "web1", None), export("b", "web1", Some(1)), export("c", "web2", None)];
        for (uuid, generation, all, expected) in [
            ("a", None, false, true),
            ("b", Some(1), false, true),
            ("b", None, false, false),
            ("c", None, false, false),
            ("a", Some(2), false, false),
            ("a", None, true, false),
        ] {
            let (instance, uuid) = ("web1".to_owned(), Some(uuid.to_owned()));
            let op = BackupRemove { instance, uuid, generation, all, ..Default::default() };
            assert_eq!(is_uuid_implied(&op, &exports), expected, "{op:?}");
        }
    }
}
