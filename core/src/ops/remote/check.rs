//! OP_BACKUP_REMOTE_CHECK: checks the structure of a repository, that it has the recorded uploads, and on request all its data.

use serde::{Deserialize, Serialize};

use super::settings;
use crate::{
    calls::RemoteTask,
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::RemoteName,
    offsite::{OffsiteChange, Remote},
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row, SubmitContext,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteCheck {
    pub name: RemoteName,
    pub read_data: bool,
    /// Forgets the recorded uploads that the remote has lost, instead of failing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_loss: bool,
}

impl Operation for RemoteCheck {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_REMOTE_CHECK",
        title: "check of remote",
        action: "check remote",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Operator,
        command: "gnt-backup remote check",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Remote;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, needs_admin: self.accept_loss, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().shared(LockName::Remote(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Remote, Refusal> {
        settings::reachable(given.cluster, given.cluster.offsite.remote(&self.name)?)
    }

    fn plan(&self, given: CheckInput<'_>, remote: &Remote) -> Plan {
        let uploads = given.cluster.offsite.uploads(given.cluster.uuid, remote);
        let task = RemoteTask::Check { reads_data: self.read_data, uploads, accepts_loss: self.accept_loss };
        let change = OffsiteChange::Checked {
            remote: self.name.clone(),
            at_ms: given.context.now_ms,
            has_read_data: self.read_data,
        };
        let mut plan = Plan::new().harmless(settings::call(remote, task)).edit(Edit::Offsite { change });
        if let Some(damage) = remote.state.damage.as_ref().filter(|it| it.is_in_data && !self.read_data) {
            plan.warnings.push(format!("only a check with --read-data can disprove this: {}", damage.error));
        }
        plan
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = RemoteCheck { name: examples::remote_name(), read_data: true, accept_loss: false };
        let accepting = RemoteCheck { accept_loss: true, ..op.clone() };
        [op, accepting].map(|op| (examples::with_remote(), examples::context(), op)).into()
    }
}
