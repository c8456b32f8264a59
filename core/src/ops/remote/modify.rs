//! OP_BACKUP_REMOTE_MODIFY: changes a remote, or takes it over. A new retention applies at the next pruning.

use serde::{Deserialize, Serialize};

use super::settings::{self, RemoteSettings};
use crate::{
    calls::RemoteTask,
    edit::Edit,
    locks::Locks,
    model::Cluster,
    names::RemoteName,
    offsite::{OffsiteChange, Remote, TakeOver},
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row,
        SubmitContext, common::plan_parts, examples,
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

fn take_over(given: CheckInput<'_>, remote: &Remote) -> TakeOver {
    let offsite = &given.cluster.offsite;
    let restored = offsite
        .histories
        .values()
        .filter(|it| it.heads.get(&remote.uuid).is_some_and(|head| head.is_restored));
    TakeOver {
        cluster: given.cluster.uuid,
        claim: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
        // A writer that has not noticed the other take-over yet reverses it too.
        is_reversal: remote.state.is_superseded || !remote.is_read_only,
        last_claim: remote.state.claim,
        restored: restored.filter_map(|it| offsite.upload(it.instance, remote.uuid)).collect(),
        now_ms: given.context.now_ms,
    }
}

impl Operation for RemoteModify {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_REMOTE_MODIFY",
        title: "change of remote",
        action: "modify remote",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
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

    fn plan(&self, given: CheckInput<'_>, remote: &Remote) -> Plan {
        let cluster = given.cluster;
        let mut plan =
            Plan::new().edit(Edit::Offsite { change: OffsiteChange::RemotePut(Box::new(remote.clone())) });
        plan.warnings.extend(self.settings.location.as_ref().and_then(|it| it.warning()));
        if self.changes_access() {
            let has_moved = cluster.offsite.remotes[&self.name].location != remote.location;
            let uploads = if has_moved { cluster.offsite.uploads(cluster.uuid, remote) } else { Vec::new() };
            plan = plan.harmless(settings::call(remote, RemoteTask::Open { creates: false, uploads }));
        }
        if self.settings.read_only == Some(false) {
            let request = take_over(given, &cluster.offsite.remotes[&self.name]);
            let change =
                OffsiteChange::TakenOver { remote: self.name.clone(), claim: request.claim, sequence: 0 };
            let settled =
                request.restored.iter().map(|upload| OffsiteChange::uploaded(remote.uuid, upload, false));
            plan.edits.extend(settled.map(|change| Edit::Offsite { change }));
            // A claim whose job fails makes every cluster read-only, until a take-over succeeds.
            plan = plan
                .last(settings::call(remote, RemoteTask::TakeOver { request }))
                .edit(Edit::Offsite { change });
        }
        plan
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let settings =
            RemoteSettings { node: Some(examples::node_name("node3")), ..RemoteSettings::default() };
        let op = RemoteModify { name: examples::remote_name(), settings };
        let settings = RemoteSettings { read_only: Some(false), ..RemoteSettings::default() };
        let take_over = RemoteModify { name: examples::remote_name(), settings };
        let location = crate::offsite::Location::parse("s3:https://s3.example.org/moved").ok();
        let moved = RemoteModify {
            name: examples::remote_name(),
            settings: RemoteSettings { location, ..RemoteSettings::default() },
        };
        [op, take_over, moved].map(|op| (examples::with_remote(), examples::context(), op)).into()
    }
}
