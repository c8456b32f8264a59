//! OP_BACKUP_REMOTE_REMOVE: forgets a remote and its key. The repository stays as it is.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::RemoteName,
    offsite::{OffsiteChange, Remote},
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteRemove {
    pub name: RemoteName,
}

impl Operation for RemoteRemove {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_REMOTE_REMOVE",
        title: "removal of remote",
        action: "remove remote",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-backup remote remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Remote;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::ClusterParameters).exclusive(LockName::Remote(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Remote, Refusal> {
        let is_standby = |it: &&Instance| it.standby.as_ref().is_some_and(|it| it.remote == self.name);
        if let Some(instance) = given.cluster.instances.values().find(is_standby) {
            return Err(Refusal::in_use(format!(
                "standby instance {} follows it: promote or remove that first",
                instance.name
            )));
        }
        match given.cluster.backup_schedules.iter().find(|(_, it)| it.remote.as_ref() == Some(&self.name)) {
            Some((schedule, _)) => Err(Refusal::in_use(format!(
                "backup schedule {schedule} uses it: gnt-backup schedule modify --remote none {schedule}"
            ))),
            None => given.cluster.offsite.remote(&self.name).cloned(),
        }
    }

    fn plan(&self, given: CheckInput<'_>, &Remote { uuid: remote, .. }: &Remote) -> Plan {
        let used = given.cluster.offsite.histories.values().filter(|it| it.uploaded_ms.contains_key(&remote));
        used.map(|it| OffsiteChange::forgotten(it.instance, remote))
            .chain([OffsiteChange::RemoteRemove(self.name.clone())])
            .fold(Plan::new(), |plan, change| plan.edit(Edit::Offsite { change }))
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = RemoteRemove { name: examples::remote_name() };
        vec![(examples::with_remote(), examples::context(), op)]
    }
}
