//! Reports scheduled backups that have failed, are overdue, or share a node with their instance.

use std::collections::BTreeSet;

use muster_core::{hooks::timestamp, model::Cluster, problems::Key, verify::VerifyCode};

use super::findings::{Findings, listed};
use crate::leader::{backups::BackupStatus, state::LeaderState};

pub(super) fn backup_findings(term: &LeaderState, cluster: &Cluster, findings: &mut Findings) {
    for entry in term.backups.survey(&term.handle, &term.watcher, cluster) {
        let problem = match entry.status {
            BackupStatus::Failed => "has failed".to_owned(),
            BackupStatus::Missed => {
                format!("has been due since {}", timestamp(entry.due_ms).replace(".000", ""))
            }
            BackupStatus::Ok | BackupStatus::New => continue,
            BackupStatus::Waiting | BackupStatus::Running => {
                // A new master does not know that earlier attempts have failed.
                findings.unchecked.insert(Key::Instance(VerifyCode::InstanceBackup, entry.instance.uuid));
                continue;
            }
        };
        findings.error(
            "instance",
            &entry.instance.name,
            VerifyCode::InstanceBackup,
            format!("the backup of schedule {} {problem}: {}", entry.name, entry.detail),
        );
        findings.last().depends_on = Some(cluster.backup_schedules[entry.name].node.clone());
    }
    for instance in cluster.instances.values() {
        if let Some(text) = cluster.colocated_backups(instance) {
            findings.warning("instance", &instance.name, VerifyCode::BackupNode, text);
        }
    }
    for (name, schedule) in cluster.backup_schedules.iter() {
        let uuids = BTreeSet::from_iter(schedule.selected(cluster).map(|instance| instance.uuid));
        let gone = schedule
            .instances
            .iter()
            .filter(|(name, uuid)| !uuids.contains(uuid) && !cluster.instances.contains_key(*name));
        let gone = listed(
            &format!("backup schedule {name} names instances that do not exist"),
            gone.map(|(name, _)| name),
        );
        if let Some(text) =
            gone.or_else(|| uuids.is_empty().then(|| format!("backup schedule {name} selects no instance")))
        {
            findings.warning("cluster", &cluster.name, VerifyCode::ClusterBackup, text);
        }
    }
}
