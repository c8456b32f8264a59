//! Reports uploads, drills, updates of standby instances and upkeep of remotes that have failed or are overdue.

use std::collections::BTreeSet;

use muster_core::{model::Cluster, offsite::TaskKind, problems::Key, verify::VerifyCode};

use super::findings::Findings;
use crate::leader::{
    backup_tasks::{self, BackupStatus, Decided, Scope},
    state::LeaderState,
};

pub(super) fn offsite_findings(term: &LeaderState, cluster: &Cluster, findings: &mut Findings) {
    for Decided { task, status, detail, .. } in backup_tasks::survey(term, cluster, Scope::Offsite) {
        // The check's finding covers all uploads that only wait for the remote's repair.
        let is_damaged =
            task.key.remote.as_ref().is_some_and(|name| cluster.offsite.remotes[name].state.damage.is_some());
        if is_damaged && task.key.kind == TaskKind::Upload && task.next.is_none() {
            continue;
        }
        let remote = task.remote.as_ref().map_or("", |it| it.as_str());
        // The backup of a removed instance must not be reported to the team of a namesake.
        let instance = task
            .instance
            .as_ref()
            .and_then(|it| cluster.instances.get(it))
            .filter(|it| Some(it.uuid) == task.key.instance);
        let (code, what) = match (task.key.kind, &task.instance) {
            (TaskKind::Upload, Some(name)) if instance.is_none() => (
                VerifyCode::ClusterRemote,
                format!("the upload of the removed instance {name} to remote {remote}"),
            ),
            (TaskKind::Upload, _) => (VerifyCode::InstanceUpload, format!("the upload to remote {remote}")),
            (TaskKind::Drill, _) => (VerifyCode::InstanceDrill, "the restore drill".to_owned()),
            (TaskKind::Save, _) => {
                (VerifyCode::ClusterRemote, format!("the upload of the configuration to remote {remote}"))
            }
            (TaskKind::Backup, _) => continue,
            (TaskKind::Follow, _) => (VerifyCode::ClusterRemote, format!("the listing of remote {remote}")),
            (TaskKind::Standby, Some(name)) if instance.is_none() => (
                VerifyCode::ClusterRemote,
                format!("the creation of standby instance {name} from remote {remote}"),
            ),
            (TaskKind::Standby, _) => (VerifyCode::InstanceStandby, format!("following remote {remote}")),
            (TaskKind::Check, _) => (VerifyCode::ClusterRemote, format!("the check of remote {remote}")),
            (TaskKind::Prune, _) => (VerifyCode::ClusterRemote, format!("the pruning of remote {remote}")),
        };
        let text = match status {
            BackupStatus::Failed => format!("{what} has failed: {detail}"),
            BackupStatus::Missed => format!("{what} is overdue: {detail}"),
            BackupStatus::Ok | BackupStatus::New => continue,
            BackupStatus::Waiting | BackupStatus::Running => {
                // An overdue task has not recovered yet when its job starts.
                findings
                    .unchecked
                    .insert(instance.map_or(Key::Cluster(code), |it| Key::Instance(code, it.uuid)));
                continue;
            }
        };
        match instance {
            Some(instance) => findings.error("instance", &instance.name, code, text),
            None => findings.error("cluster", &cluster.name, code, text),
        }
        findings.last().depends_on = task.next.map(|it| it.node);
    }
    let used = BTreeSet::from_iter(cluster.backup_schedules.values().filter_map(|it| it.remote.as_ref()));
    for remote in cluster.offsite.remotes.values() {
        let Err(why) = cluster.offsite.writable(&remote.name) else { continue };
        if remote.state.is_superseded {
            findings.error("cluster", &cluster.name, VerifyCode::ClusterRemote, why.message);
        } else if used.contains(&remote.name) {
            findings.warning("cluster", &cluster.name, VerifyCode::ClusterRemote, why.message);
        }
    }
}
