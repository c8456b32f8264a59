//! Checks that each instance is in its configured state and within its policy, and that every guest belongs to an instance.

use std::collections::BTreeSet;

use muster_core::{
    model::{Cluster, Instance},
    problems::Key,
    status::InstanceStatus,
    verify::VerifyCode,
};
use muster_proto::v1;

use super::{
    busy::Busy,
    findings::{Findings, listed},
    mirrors::{copy_findings, place_findings},
    recovery::{io_error_text, restart_loop_findings, restart_text},
};
use crate::leader::{
    guests::{guest_reports::bounded_restart, running_guests::RunningGuests},
    state::LeaderState,
};

pub(super) fn instance_findings(
    term: &LeaderState,
    cluster: &Cluster,
    running: &RunningGuests,
    busy: &Busy,
    findings: &mut Findings,
) {
    for instance in cluster.instances.values() {
        if cluster.is_unconfirmed(instance) {
            findings.error(
                "instance",
                &instance.name,
                VerifyCode::InstanceUnconfirmed,
                muster_core::model::Unconfirmed::REASON.to_owned(),
            );
        }
        copy_findings(cluster, instance, running, findings);
        let groups = instance.nics.iter().flat_map(|nic| cluster.groups_of(instance, nic).0);
        let unknown = groups.filter(|name| !cluster.security_groups.contains_key(name));
        if let Some(text) = listed("has security groups that do not exist, and so allow nothing", unknown) {
            findings.error("instance", &instance.name, VerifyCode::InstanceFirewall, text);
        }
        if let Some(text) = listed("violates the instance policy", cluster.policy_violations(instance)) {
            findings.warning("instance", &instance.name, VerifyCode::InstancePolicy, text);
        }
        // These two hold while a job works on the instance, which a restart or a resume often does.
        let io_error = running.io_error(instance);
        if let Some(error) = &io_error {
            findings.error(
                "instance",
                &instance.name,
                VerifyCode::InstanceState,
                io_error_text(instance, error),
            );
        }
        let restart = term.watcher.restart_info(&term.handle, cluster, instance).map(bounded_restart);
        if let Some(restart) = &restart {
            restart_loop_findings(instance, restart, findings);
        }
        if busy.has_instance(instance) {
            let skipped = [VerifyCode::InstanceState, VerifyCode::InstanceWrongNode];
            findings.unchecked.extend(skipped.map(|code| Key::Instance(code, instance.uuid)));
            continue;
        }
        if io_error.is_none() || running.status(cluster, instance) != InstanceStatus::Paused {
            status_findings(cluster, instance, running, restart.as_ref(), findings);
        }
        place_findings(instance, running, findings);
    }
    let known: BTreeSet<String> =
        cluster.instances.values().map(|instance| instance.uuid.to_string()).collect();
    for node in cluster.nodes.keys() {
        let Some((state, _)) = term.handle.nodes.state(node) else { continue };
        let unknown = |guest: &&v1::GuestState| {
            !known.contains(&guest.instance_uuid) && !busy.has_file(&guest.instance_uuid)
        };
        let orphans = state.guests.iter().filter(unknown).map(|guest| &guest.instance_uuid);
        if let Some(text) = listed("guests that belong to no instance", orphans) {
            findings.error("node", node, VerifyCode::NodeOrphan, text);
        }
    }
}

fn status_findings(
    cluster: &Cluster,
    instance: &Instance,
    running: &RunningGuests,
    restart: Option<&v1::RestartInfo>,
    findings: &mut Findings,
) {
    let (status, name) = (running.status(cluster, instance), &instance.name);
    let wanted = if instance.up { "up" } else { "down" };
    let text = || format!("status {status} on {}, but should be {wanted}", instance.primary);
    match status {
        InstanceStatus::Running | InstanceStatus::AdminDown | InstanceStatus::AdminOffline => {}
        InstanceStatus::NodeOffline if !instance.up => {}
        // Somebody in the guest did that on purpose, or it goes on by itself.
        InstanceStatus::UserDown | InstanceStatus::Paused => {
            findings.warning("instance", name, VerifyCode::InstanceState, text())
        }
        InstanceStatus::ErrorDown | InstanceStatus::Crashed => {
            let with_host = running.run_state(instance) == v1::RunState::HostShutdown;
            let cause = with_host
                .then(|| "it was shut down with its host".to_owned())
                .or_else(|| running.crash_cause(instance));
            let cause = cause.map(|cause| format!("; {cause}")).unwrap_or_default();
            let outlook = restart_text(cluster.be_of(instance).on_failure, restart);
            findings.error(
                "instance",
                name,
                VerifyCode::InstanceState,
                format!("{}{cause}; {outlook}", text()),
            );
        }
        InstanceStatus::ErrorUp
        | InstanceStatus::WrongNode
        | InstanceStatus::NodeDown
        | InstanceStatus::NodeOffline => findings.error("instance", name, VerifyCode::InstanceState, text()),
    }
}
