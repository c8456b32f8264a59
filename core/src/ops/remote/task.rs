//! Finds the task of the master that a job performs.

use crate::{
    model::Cluster,
    offsite::{TaskKey, TaskKind},
    ops::Op,
};

impl TaskKey {
    /// Returns the task that a job performs, whoever has submitted it.
    pub fn of(cluster: &Cluster, op: &Op) -> Option<Self> {
        let uuid_of = |name| cluster.instances.get(name).map(|it| it.uuid);
        if let Op::BackupExport(op) = op {
            Some(TaskKey::backup(op.schedule.as_ref()?, uuid_of(&op.instance)?))
        } else if let Op::BackupUpload(op) = op {
            let export = match op.id {
                Some(id) => cluster.exports.get(&id),
                None => op.find(cluster).ok(),
            };
            let owner = export.and_then(|it| it.owner).or(uuid_of(&op.instance))?;
            Some(TaskKey::new(TaskKind::Upload, &op.remote, Some(owner)))
        } else if let Op::BackupDrill(op) = op {
            uuid_of(&op.instance).map(TaskKey::drill)
        } else if let Op::StandbyUpdate(op) = op {
            let standby = op.standby(cluster);
            let remote = op.remote.as_ref().or(standby.map(|(_, held)| &held.remote))?;
            let uuid = standby.map(|(instance, _)| instance.uuid).or(op.source)?;
            Some(TaskKey::new(TaskKind::Standby, remote, Some(uuid)))
        } else if let Op::RemoteSave(op) = op {
            Some(TaskKey::new(TaskKind::Save, &op.name, None))
        } else if let Op::RemoteCheck(op) = op {
            Some(TaskKey::new(TaskKind::Check, &op.name, None))
        } else if let Op::RemotePrune(op) = op {
            op.forget.is_empty().then(|| TaskKey::new(TaskKind::Prune, &op.name, None))
        } else {
            None
        }
    }
}
