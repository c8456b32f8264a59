//! Runs every check on the configuration and the nodes' last reports.

use muster_core::{
    disk_template::Reach,
    model::{Cluster, Instance, InstancesByNode},
    names::{InstanceName, NodeName},
    problems::Owner,
    status::InstanceStatus,
    verify::{GuestCondition, VerifyCode},
};
use muster_host::wall_clock_ms;
use muster_proto::convert::host::task_states;

use super::{
    backlog::backlog_findings,
    backups::backup_findings,
    busy::Busy,
    capacity::capacity_findings,
    cluster::{self, cluster_findings},
    credentials::credential_findings,
    findings::Findings,
    guest_advice::guest_advice,
    host_failures::host_failure_findings,
    instances::instance_findings,
    nodes::node_findings,
    offsite::offsite_findings,
    pools::sharing_findings,
    recovery::{restart_advice, watcher_findings},
    tasks::task_findings,
};
use crate::leader::{
    guests::{recovery::Readiness, running_guests::RunningGuests},
    state::LeaderState,
};

pub(crate) fn check(
    term: &LeaderState,
    cluster: &Cluster,
    running: &RunningGuests,
    busy: &Busy,
    includes: impl Fn(&NodeName) -> bool,
) -> Findings {
    let mut findings = Findings::default();
    cluster_findings(term, cluster, &mut findings);
    super::trash::trash_findings(cluster, &mut findings);
    credential_findings(term, cluster, wall_clock_ms(), &mut findings);
    task_findings(&cluster.master, "master", &task_states(), &mut findings);
    watcher_findings(cluster, term.watcher.paused_for(), &mut findings);
    host_failure_findings(term, cluster, &mut findings);
    backup_findings(term, cluster, &mut findings);
    offsite_findings(term, cluster, &mut findings);
    sharing_findings(term, cluster, &mut findings);
    backlog_findings(&term.handle.view.backlog(), wall_clock_ms(), &mut findings);
    super::backlog::effect_run_findings(cluster, &term.handle.view.backlog(), wall_clock_ms(), &mut findings);
    super::approvals::approval_findings(&term.handle.view, cluster, &mut findings);
    findings.all.extend(term.notifier.findings(cluster));
    findings.all.extend(term.upkeep.guard_audit.get().findings(cluster));
    for node in cluster.nodes.values().filter(|node| node.offline && node.mode().is_none()) {
        let text = "is marked offline: it is not checked, and its hooks are not run".to_owned();
        findings.warning("node", &node.name, VerifyCode::NodeOffline, text);
    }
    capacity_findings(cluster, &term.hosts(), &mut findings);
    let index = InstancesByNode::new(cluster);
    for node in cluster.nodes.values().filter(|node| !node.offline && includes(&node.name)) {
        node_findings(term, cluster, node, index.on(&node.name), busy, &mut findings);
    }
    instance_findings(term, cluster, running, busy, &mut findings);
    let readiness = Readiness::new(&term.recovery, &term.watcher, &term.handle, cluster);
    for finding in findings.all.iter_mut().filter(|it| it.object_type == "instance") {
        let name = InstanceName::parse(&finding.object).ok();
        let Some(instance) = name.and_then(|name| cluster.instances.get(&name)) else { continue };
        let project_name = cluster.project_name(instance.project).to_owned();
        finding.owner = Some(Owner { instance: instance.uuid, project: instance.project, project_name });
        if finding.code == VerifyCode::InstanceState {
            finding.condition = condition(instance, running.status(cluster, instance), &readiness);
        }
    }
    findings
}

fn condition(
    instance: &Instance,
    status: InstanceStatus,
    readiness: &Readiness<'_>,
) -> Option<GuestCondition> {
    let recovers = || readiness.info(instance).is_some_and(|it| it.obstacle.is_none());
    Some(match status {
        InstanceStatus::ErrorDown | InstanceStatus::Crashed | InstanceStatus::UserDown => {
            GuestCondition::Down
        }
        InstanceStatus::ErrorUp => GuestCondition::Up,
        InstanceStatus::Paused => GuestCondition::Paused,
        InstanceStatus::NodeDown | InstanceStatus::NodeOffline if recovers() => GuestCondition::Recovering,
        InstanceStatus::NodeDown => GuestCondition::NodeUnreachable,
        InstanceStatus::NodeOffline if instance.template.reach() == Reach::Primary => {
            GuestCondition::DisksOffline
        }
        InstanceStatus::NodeOffline => GuestCondition::NodeOffline,
        InstanceStatus::Running
        | InstanceStatus::AdminDown
        | InstanceStatus::AdminOffline
        | InstanceStatus::WrongNode => return None,
    })
}

/// Returns the suggestions that are not findings.
pub(crate) fn advice(term: &LeaderState, cluster: &Cluster, running: &RunningGuests) -> Vec<String> {
    let of_cluster = cluster::advice(term, cluster).into_iter().chain(restart_advice(cluster));
    of_cluster.chain(guest_advice(cluster, running)).collect()
}
