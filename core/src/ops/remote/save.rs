//! OP_BACKUP_REMOTE_SAVE: uploads a configuration backup and the hook set.

use serde::{Deserialize, Serialize};

use super::settings;
use crate::{
    calls::{Call, MasterCall, OffsiteCall, RemoteTask},
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::RemoteName,
    offsite::{Label, OffsiteChange, Remote},
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row, SubmitContext,
        common::plan_parts, examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteSave {
    pub name: RemoteName,
}

impl Operation for RemoteSave {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_REMOTE_SAVE",
        title: "upload of the configuration to remote",
        action: "upload the configuration to remote",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-backup remote save-config",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Remote;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster()
            .shared(LockName::Remote(&self.name))
            .exclusive(LockName::Upload(&self.name, None))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Remote, Refusal> {
        settings::reachable(given.cluster, given.cluster.offsite.writable(&self.name)?)
    }

    fn plan(&self, given: CheckInput<'_>, remote: &Remote) -> Plan {
        let (cluster, created_ms) = (given.cluster.uuid, given.context.now_ms);
        let id = plan_parts::fresh_uuid(given, plan_parts::OBJECT);
        let label = Label {
            created_ms,
            claim: remote.state.claim,
            ..Label::new(cluster, id, cluster, given.cluster.name.as_str())
        };
        let send = OffsiteCall::SendConfiguration { node: remote.node.clone(), remote: self.name.clone() };
        Plan::new()
            .harmless(Call::Master(MasterCall::Offsite(send)))
            .harmless(settings::call(remote, RemoteTask::SaveConfiguration { label }))
            .edit(Edit::Offsite { change: OffsiteChange::Saved(self.name.clone(), created_ms) })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = RemoteSave { name: examples::remote_name() };
        vec![(examples::with_remote(), examples::context(), op)]
    }
}
