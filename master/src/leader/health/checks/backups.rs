//! Reports scheduled backups that have failed, are overdue, or share a node with their instance.

use std::collections::BTreeSet;

use muster_core::{
    hooks::timestamp,
    model::{
        Cluster,
        backup::{BackupSchedule, Deletion},
    },
    names::ScheduleName,
    problems::Key,
    text::counted,
    verify::VerifyCode,
};
use muster_host::wall_clock_ms;

use super::findings::{Findings, listed};
use crate::leader::{
    backup_tasks::{self, BackupStatus, Decided, Scope},
    state::LeaderState,
};

pub(super) fn backup_findings(term: &LeaderState, cluster: &Cluster, findings: &mut Findings) {
    for Decided { task, status, detail, .. } in backup_tasks::survey(term, cluster, Scope::Schedules) {
        let (Some(name), Some(instance), Some(uuid)) =
            (&task.key.schedule, &task.instance, task.key.instance)
        else {
            continue;
        };
        let problem = match status {
            BackupStatus::Failed => "has failed".to_owned(),
            BackupStatus::Missed => {
                format!("has been due since {}", timestamp(task.due_ms.unwrap_or(0)).replace(".000", ""))
            }
            BackupStatus::Ok | BackupStatus::New => continue,
            BackupStatus::Waiting | BackupStatus::Running => {
                // An overdue backup has not recovered yet when its job starts.
                findings.unchecked.insert(Key::Instance(VerifyCode::InstanceBackup, uuid));
                continue;
            }
        };
        findings.error(
            "instance",
            instance,
            VerifyCode::InstanceBackup,
            format!("the backup of schedule {name} {problem}: {detail}"),
        );
        findings.last().depends_on = Some(cluster.backup_schedules[name].node.clone());
    }
    super::exports::recorded_damage(cluster, findings);
    for instance in cluster.instances.values() {
        if let Some(text) = cluster.colocated_backups(instance) {
            findings.warning("instance", &instance.name, VerifyCode::BackupNode, text);
        }
    }
    for (name, schedule) in cluster.backup_schedules.iter() {
        deletion_findings(cluster, name, schedule, findings);
        let uuids = BTreeSet::from_iter(schedule.selected(cluster).map(|instance| instance.uuid));
        let gone = schedule
            .instances
            .iter()
            .filter(|(name, uuid)| !uuids.contains(uuid) && !cluster.instances.contains_key(*name));
        let gone = listed(
            &format!("backup schedule {name} names instances that do not exist"),
            gone.map(|(name, _)| name),
        );
        if let Some(text) = gone.or_else(|| {
            (uuids.is_empty() && schedule.offer.is_none())
                .then(|| format!("backup schedule {name} selects no instance"))
        }) {
            findings.warning("cluster", &cluster.name, VerifyCode::ClusterBackup, text);
        }
    }
}

fn deletion_findings(
    cluster: &Cluster,
    name: &ScheduleName,
    schedule: &BackupSchedule,
    findings: &mut Findings,
) {
    for deletion in schedule.deletions.iter().filter(|it| it.is_recent(wall_clock_ms())) {
        let Deletion { caller, instance, count, .. } = deletion;
        let at = timestamp(deletion.at_ms / 1000 * 1000).replace(".000", "");
        let text = format!(
            "{caller} deleted {} of {instance} in schedule {name} at {at}",
            counted(*count, "generation")
        );
        match cluster.instances.values().find(|it| Some(it.uuid) == deletion.owner) {
            Some(owner) => findings.error("instance", &owner.name, VerifyCode::InstanceBackup, text),
            None => findings.error("cluster", &cluster.name, VerifyCode::ClusterBackup, text),
        }
    }
}
