//! OP_BACKUP_REMOTE_MODIFY: changes a remote, or takes it over. A new retention applies at the next pruning.

use serde::{Deserialize, Serialize};

use super::settings::{self, RemoteSettings};
use crate::{
    calls::RemoteTask,
    edit::Edit,
    locks::Locks,
    model::Cluster,
    names::RemoteName,
    offsite::{OffsiteChange, Remote},
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, Row, SubmitContext,
        Submitter, examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteModify {
    pub name: RemoteName,
    pub settings: RemoteSettings,
}

impl RemoteModify {
    fn changes_access(&self) -> bool {
        let RemoteSettings { location, secrets_id, node, read_only, .. } = &self.settings;
        location.is_some() || secrets_id.is_some() || node.is_some() || *read_only == Some(false)
    }
}

impl Operation for RemoteModify {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_REMOTE_MODIFY",
        title: "change of remote",
        action: "modify remote",
        object: ObjectKind::Cluster,
        submitter: Submitter::Admin,
        command: "gnt-backup remote modify, gnt-backup remote take-over",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Remote;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        Vec::from_iter(self.settings.node.as_mut().map(KnownName::Node))
    }

    fn locks(&self) -> Locks {
        self.settings.locks()
    }

    fn properties(&self) -> Properties {
        Properties { remote_secrets: self.settings.secrets_id, ..Properties::default() }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Remote, Refusal> {
        let before = given.cluster.offsite.remote(&self.name)?;
        if self.settings == RemoteSettings::default() {
            return Err(Refusal::invalid("nothing to change: specify a setting".to_owned()));
        }
        let after = self.settings.apply(given.cluster, before.clone())?;
        if self.changes_access() { settings::reachable(given.cluster, &after) } else { Ok(after) }
    }

    fn plan(&self, _given: CheckInput<'_>, remote: &Remote) -> Plan {
        let test = self.changes_access().then(|| settings::call(remote, RemoteTask::Open { creates: false }));
        let change = OffsiteChange::RemotePut(Box::new(remote.clone()));
        test.into_iter().fold(Plan::new(), Plan::harmless).edit(Edit::Offsite { change })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let settings =
            RemoteSettings { node: Some(examples::node_name("node3")), ..RemoteSettings::default() };
        let op = RemoteModify { name: examples::remote_name(), settings };
        vec![(examples::with_remote(), examples::context(), op)]
    }
}
