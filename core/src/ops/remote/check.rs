//! OP_BACKUP_REMOTE_CHECK: checks the structure of a repository, and on request all its data.

use serde::{Deserialize, Serialize};

use super::settings;
use crate::{
    calls::RemoteTask,
    locks::{LockName, Locks},
    model::Cluster,
    names::RemoteName,
    offsite::Remote,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, Row, SubmitContext, Submitter, examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteCheck {
    pub name: RemoteName,
    pub read_data: bool,
}

impl Operation for RemoteCheck {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_REMOTE_CHECK",
        title: "check of remote",
        action: "check remote",
        object: ObjectKind::Cluster,
        submitter: Submitter::Operator,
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
        Properties { is_copy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().shared(LockName::Remote(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Remote, Refusal> {
        settings::reachable(given.cluster, given.cluster.offsite.remote(&self.name)?)
    }

    fn plan(&self, _given: CheckInput<'_>, remote: &Remote) -> Plan {
        Plan::new().harmless(settings::call(remote, RemoteTask::Check { reads_data: self.read_data }))
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = RemoteCheck { name: examples::remote_name(), read_data: true };
        vec![(examples::with_remote(), examples::context(), op)]
    }
}
