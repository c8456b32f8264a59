//! OP_BACKUP_REMOTE_ADD: creates a repository, or opens an existing one.

use serde::{Deserialize, Serialize};

use super::settings::{self, RemoteSettings};
use crate::{
    calls::RemoteTask,
    edit::Edit,
    locks::Locks,
    model::{
        Cluster,
        backup::{DAY_MS, Retention},
    },
    names::RemoteName,
    offsite::{Backend, OffsiteChange, Remote, RemoteState},
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row,
        SubmitContext, common::plan_parts, examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteAdd {
    pub name: RemoteName,
    /// Creates the repository. An existing one is read-only by default.
    pub create: bool,
    pub settings: RemoteSettings,
}

/// All remotes are one record.
const REMOTES_MAX: usize = 16;

impl Operation for RemoteAdd {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_REMOTE_ADD",
        title: "addition of remote",
        action: "add remote",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-backup remote add",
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
        let (cluster, remotes) = (given.cluster, &given.cluster.offsite.remotes);
        if remotes.contains_key(&self.name) {
            return Err(Refusal::already_exists(format!("remote {} already exists", self.name)));
        }
        if remotes.len() >= REMOTES_MAX {
            return Err(Refusal::no_capacity(format!("a cluster can have at most {REMOTES_MAX} remotes")));
        }
        let Some((location, secrets_id)) = self.settings.location.clone().zip(self.settings.secrets_id)
        else {
            return Err(Refusal::invalid("specify its location and its key".to_owned()));
        };
        let defaults = Remote {
            uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
            name: self.name.clone(),
            location,
            secrets_id,
            node: cluster.master.clone(),
            retention: Retention { last: 7, daily: 14, weekly: 8, monthly: 6 },
            bandwidth: 0,
            parallel: 1,
            window_ms: DAY_MS,
            is_append_only: false,
            is_read_only: !self.create,
            added_ms: given.context.now_ms,
            saved_ms: None,
            pruned_ms: None,
            state: RemoteState::default(),
        };
        settings::reachable(cluster, &self.settings.apply(cluster, defaults)?)
    }

    fn plan(&self, _given: CheckInput<'_>, remote: &Remote) -> Plan {
        let (mut plan, name) = (Plan::new(), &self.name);
        plan.warnings.extend(remote.location.warning());
        if remote.location.backend() == Backend::Rest && self.settings.append_only.is_none() {
            plan.warnings.push(format!(
                "if its server is append-only, run gnt-backup remote modify --append-only yes {name}"
            ));
        }
        if remote.is_read_only {
            plan.warnings
                .push(format!("this cluster only reads it until you run gnt-backup remote take-over {name}"));
        }
        plan.harmless(settings::call(remote, RemoteTask::Open { creates: self.create, uploads: Vec::new() }))
            .edit(Edit::Offsite { change: OffsiteChange::RemotePut(Box::new(remote.clone())) })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        vec![(examples::cluster(), examples::context(), examples::remote_add())]
    }
}
