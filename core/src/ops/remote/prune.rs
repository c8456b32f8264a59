//! OP_BACKUP_REMOTE_PRUNE: deletes expired or named backups from a remote, and frees their space.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::settings;
use crate::{
    calls::RemoteTask,
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Export},
    names::{InstanceName, RemoteName},
    offsite::{Label, Listing, OffsiteChange, Remote, RemoteBackup},
    ops::{
        CheckInput, DataKind, DataLocation, Inquiry, ObjectKind, Operation, Plan, Properties, Refusal,
        RequiredRole, Row, SubmitContext, examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemotePrune {
    pub name: RemoteName,
    /// The backups to delete instead of the expired ones.
    pub forget: Vec<Uuid>,
    /// The backups that it means, which the master reads from the remote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Doomed>,
}

/// The backups that one job deletes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doomed {
    labels: Vec<Label>,
    /// Whether more have expired.
    has_more: bool,
}

/// The most expired backups that one job shows to its guards. A follow-up job takes the rest.
const EXPIRED_MAX: usize = 1_000;

impl RemotePrune {
    pub fn new(name: RemoteName, forget: Vec<Uuid>) -> Self {
        RemotePrune { name, forget, found: None }
    }

    fn prunable(&self, cluster: &Cluster) -> Result<Remote, Refusal> {
        let remote = cluster.offsite.writable(&self.name)?;
        if remote.is_append_only {
            return Err(Refusal::wrong_state(format!(
                "remote {} is append-only, so only its owner can prune it, on the server",
                self.name
            )));
        }
        if let Some(damage) = remote.state.damage.as_ref().filter(|_| self.forget.is_empty()) {
            return Err(Refusal::wrong_state(format!(
                "an expired backup may be the last one that is whole, until gnt-backup remote check disproves this: {}",
                damage.error
            )));
        }
        settings::reachable(cluster, remote)
    }

    /// Finds the backups that it means in the remote's listing.
    pub fn choose(&mut self, cluster: &Cluster, remote: &Remote, listing: &Listing) {
        let mut meant = BTreeSet::from_iter(self.forget.iter().copied());
        let mut has_more = false;
        if meant.is_empty() {
            let uploads = cluster.offsite.uploads(cluster.uuid, remote);
            let expired = RemoteBackup::expired(&listing.backups, cluster.uuid, remote.retention, &uploads);
            has_more = expired.len() > EXPIRED_MAX;
            meant.extend(expired.into_iter().take(EXPIRED_MAX));
        }
        let all =
            listing.backups.iter().map(|it| &it.label).chain(&listing.broken).chain(&listing.unrecorded);
        let labels = all.filter(|label| meant.remove(&label.id)).cloned().collect();
        self.found = Some(Doomed { labels, has_more });
    }
}

/// Describes backups with their owners. A label has no tags, so those come from all that the cluster still has of the owner.
fn locations(cluster: &Cluster, remote: &Remote, labels: &[Label]) -> Vec<DataLocation> {
    let trashed = cluster.trash.values().filter_map(|entry| Some(&entry.saved()?.instance));
    let owners = BTreeMap::from_iter(trashed.chain(cluster.instances.values()).map(|it| (it.uuid, it)));
    let mut local: BTreeMap<Uuid, Vec<&Export>> = BTreeMap::new();
    for export in cluster.exports.values().chain(cluster.trash.values().flat_map(|entry| entry.backups())) {
        local.entry(export.owner.unwrap_or_default()).or_default().push(export);
    }
    let describe = |label: &Label| {
        let name = Some(label.id.to_string());
        if label.owner == label.cluster {
            return DataLocation { name, ..DataLocation::new(DataKind::Configuration) };
        }
        let owner = owners.get(&label.owner);
        let exports = local.get(&label.owner).into_iter().flatten();
        let exports = exports.filter(|export| owner.is_none() || export.uuid == label.id);
        let tags = owner.map(|it| &it.tags).into_iter().chain(exports.map(|it| &it.tags));
        let project = owner.map(|it| it.project).or(label.project).and_then(|uuid| cluster.project(uuid));
        DataLocation {
            instance: owner.map(|it| it.name.clone()).or_else(|| InstanceName::parse(&label.name).ok()),
            instance_uuid: Some(label.owner),
            project: project.map(|it| &it.name).or(label.project_name.as_ref()).map(ToString::to_string),
            tags: tags.flat_map(|tags| tags.to_texts()).collect(),
            os: owner.map(|it| it.os.clone()),
            name,
            generation: Some(label.generation),
            ..DataLocation::new(DataKind::Backup)
        }
    };
    let access = remote.access();
    labels.iter().map(|label| describe(label).on_remote(&access)).collect()
}

impl Operation for RemotePrune {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_REMOTE_PRUNE",
        title: "pruning of remote",
        action: "prune remote",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-backup remote prune",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Remote;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {
        self.found = None;
    }

    fn inquiry(&mut self, cluster: &Cluster) -> Option<Inquiry<'_>> {
        // The job reports why it cannot prune, and a node of the previous release could not keep to a list.
        let is_wanted = !cluster.is_upgrading && self.prunable(cluster).is_ok();
        is_wanted.then_some(Inquiry::Pruning(self))
    }

    fn properties(&self) -> Properties {
        Properties { is_copy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Remote(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Remote, Refusal> {
        let remote = self.prunable(given.cluster)?;
        let is_found =
            |id: &&Uuid| self.found.as_ref().is_none_or(|it| it.labels.iter().any(|label| label.id == **id));
        match self.forget.iter().find(|id| !is_found(id)) {
            Some(id) => Err(Refusal::not_found(format!("it has no backup {id}"))),
            None => Ok(remote),
        }
    }

    fn plan(&self, given: CheckInput<'_>, remote: &Remote) -> Plan {
        let (cluster, now_ms) = (given.cluster.uuid, given.context.now_ms);
        let task = RemoteTask::Prune {
            cluster,
            retention: remote.retention,
            forget: self.forget.clone(),
            only: self.found.as_ref().map(|found| found.labels.iter().map(|it| it.id).collect()),
            now_ms,
            claim: remote.state.claim,
            uploads: given.cluster.offsite.uploads(cluster, remote),
        };
        let mut plan = Plan::new().harmless(settings::call(remote, task));
        if let Some(found) = &self.found {
            plan.pruned = locations(given.cluster, remote, &found.labels);
            if found.has_more {
                plan = plan.then(RemotePrune::new(self.name.clone(), Vec::new()));
            }
        }
        let change = OffsiteChange::Pruned(self.name.clone(), now_ms);
        if self.forget.is_empty() { plan.edit(Edit::Offsite { change }) } else { plan }
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = RemotePrune::new(examples::remote_name(), Vec::new());
        vec![(examples::with_remote(), examples::context(), op)]
    }
}
