//! The effects of the edits that concern no instance. Each object that an edit touches has one effect.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{DataKind, DataLocation, EffectKind, JobEffect, narrows, objects::ObjectKey};
use crate::{
    edit::Edit,
    model::{Cluster, backup::BackupSchedules},
    offsite::{OffsiteChange, Remote},
    ops::Plan,
    storage::{PoolName, Pools},
    tags::Tagged,
};

/// Returns them. `new` is the configuration after the commit, if there is one.
pub(super) fn effects(cluster: &Cluster, new: Option<&Cluster>, plan: &Plan) -> Vec<JobEffect> {
    let mut effects: Vec<JobEffect> = Vec::new();
    let mut objects: BTreeMap<(EffectKind, ObjectKey), bool> = BTreeMap::new();
    for edit in &plan.edits {
        if let Edit::Offsite { change: OffsiteChange::RemotePut(remote) } = edit {
            effects.extend(new_destination(cluster, remote));
        }
        if let Edit::ImageRemove { image } = edit
            && let Some(image) = cluster.images.get(image).filter(|it| it.captured_from.is_some())
        {
            effects.push(destruction(DataLocation::of_image(cluster, image)));
        }
        if let Edit::TrashRemove { entry } = edit {
            effects.extend(purge(cluster, plan, *entry));
        }
        let Some((kind, keys)) = classify(cluster, plan, edit) else { continue };
        for key in keys {
            *objects.entry((kind, key)).or_default() |=
                kind == EffectKind::ChangeAccess && !narrows(cluster, edit);
        }
    }
    let creates_cluster = plan.edits.iter().any(|edit| matches!(edit, Edit::ClusterCreate { .. }));
    let old = (!creates_cluster).then_some(cluster);
    for ((kind, key), widens_access) in objects {
        let object = key.change(old, new);
        // A master candidate has the cluster's keys.
        let is_candidate =
            |state: &Option<Value>| state.as_ref().is_some_and(|it| it["master_candidate"] == true);
        let widens_access = widens_access || (is_candidate(&object.after) && !is_candidate(&object.before));
        if object.before.is_some() || object.after.is_some() {
            effects.push(JobEffect { widens_access, ..JobEffect::of_object(kind, object) });
        }
    }
    effects
}

/// Announces the end of an entry of the trash, unless the plan restores it.
fn purge(cluster: &Cluster, plan: &Plan, entry: uuid::Uuid) -> Option<JobEffect> {
    let data = DataLocation::of_trash(cluster, cluster.trash.get(&entry)?);
    (plan.origin.as_deref() != Some(&data)).then(|| destruction(data))
}

fn destruction(data: DataLocation) -> JobEffect {
    let effect = JobEffect::new(EffectKind::DestroyData, format!("destroy {}", data.text()));
    JobEffect { source: Some(data), ..effect }
}

/// Announces a remote that the cluster could not write to before.
fn new_destination(cluster: &Cluster, remote: &Remote) -> Option<JobEffect> {
    let known = cluster.offsite.remotes.get(&remote.name);
    let becomes_writable = known.is_some_and(|it| it.is_read_only && !remote.is_read_only);
    if known.is_some_and(|it| it.location == remote.location) && !becomes_writable {
        return None;
    }
    let destination = DataLocation::new(DataKind::Remote).on_remote(&remote.access());
    let text = format!("make {} a destination of backups", destination.text());
    Some(JobEffect { destination: Some(destination), ..JobEffect::new(EffectKind::SendOffsite, text) })
}

/// Returns the kind and the objects of an edit's effects. It has none if the comparison of instances or a call covers it, or if it
/// only records what the job has found.
fn classify(cluster: &Cluster, plan: &Plan, edit: &Edit) -> Option<(EffectKind, Vec<ObjectKey>)> {
    let of_access = |key| Some((EffectKind::ChangeAccess, vec![key]));
    let key = match edit {
        Edit::InstancePut { .. }
        | Edit::InstanceRemove { .. }
        | Edit::CopySet { .. }
        | Edit::CopiesSettle { .. }
        | Edit::ReplicaLost { .. }
        | Edit::GuardSet { .. }
        | Edit::ExportChange { .. }
        | Edit::BackupsDeleted { .. }
        | Edit::CleanupPut { .. }
        | Edit::CleanupRemove { .. }
        | Edit::TrashPut { .. }
        | Edit::TrashMove { .. }
        | Edit::TrashRemove { .. }
        | Edit::SecurityGroupPut { .. }
        | Edit::SecurityGroupRemove { .. }
        | Edit::TagsChange { object: Tagged::Instance(_), .. } => return None,
        // Without a call, these record a backup that was found or is gone.
        Edit::ExportPut { export } if export.path.is_empty() => return None,
        Edit::ExportRemove { .. } if !plan.cleanups.is_empty() => return None,
        Edit::ExportPut { export } => ObjectKey::Backup(export.uuid),
        Edit::ExportRemove { export } => ObjectKey::Backup(*export),
        Edit::AccessPut { record } => return of_access(ObjectKey::of_access(&record.key())),
        Edit::AccessRemove { key } => return of_access(ObjectKey::of_access(key)),
        Edit::ClientPut { client } => return of_access(ObjectKey::ClientCertificate(client.name.clone())),
        Edit::ClientRemove { client } => return of_access(ObjectKey::ClientCertificate(client.clone())),
        Edit::HooksSet { hooks } if *hooks == cluster.hooks => return None,
        Edit::HooksSet { .. } => return of_access(ObjectKey::HookPolicy),
        Edit::AllowedSet { .. } => return of_access(ObjectKey::NodeAccess),
        Edit::Offsite { change } => offsite(change)?,
        Edit::ClusterCreate { .. }
        | Edit::ClusterDestroy
        | Edit::DefaultsSet { .. }
        | Edit::FenceCommandSet { .. }
        | Edit::GanetiCompatSet { .. }
        | Edit::ResumeLimitSet { .. }
        | Edit::ClusterNameSet { .. }
        | Edit::MasterAddressSet { .. }
        | Edit::MasterSet { .. }
        | Edit::TagsChange { object: Tagged::Cluster, .. } => ObjectKey::Cluster,
        Edit::NodePut { node } => ObjectKey::Node(node.name.clone()),
        Edit::NodePin { node, .. }
        | Edit::NodeModeSet { node, .. }
        | Edit::NodeGroupSet { node, .. }
        | Edit::NodeRemove { node }
        | Edit::TagsChange { object: Tagged::Node(node), .. } => ObjectKey::Node(node.clone()),
        Edit::RollSet { .. } => ObjectKey::Roll,
        Edit::PoolsSet { pools } => return Some((EffectKind::ChangeCluster, changed_pools(cluster, pools))),
        Edit::BackupSchedulesSet { schedules } => {
            return Some((EffectKind::ChangeCluster, changed_schedules(cluster, schedules)));
        }
        Edit::TransitionSet { .. } | Edit::TrackedPut { .. } => ObjectKey::GanetiMove,
        Edit::Confirm { .. } => ObjectKey::Unconfirmed,
        Edit::ImagePut { image } => ObjectKey::Image(image.name.clone()),
        Edit::ImageRemove { image } => ObjectKey::Image(image.clone()),
        Edit::GroupPut { group } => ObjectKey::Group(group.uuid),
        Edit::GroupRemove { group } | Edit::TagsChange { object: Tagged::Group(group), .. } => {
            ObjectKey::Group(*group)
        }
        Edit::NetworkPut { network } => ObjectKey::Network(network.uuid),
        Edit::NetworkRemove { network } | Edit::TagsChange { object: Tagged::Network(network), .. } => {
            ObjectKey::Network(*network)
        }
    };
    Some((EffectKind::ChangeCluster, vec![key]))
}

fn changed_pools(cluster: &Cluster, new: &Pools) -> Vec<ObjectKey> {
    let old = &*cluster.pools;
    let names = BTreeSet::from_iter(old.iter().chain(new.iter()).map(|pool| &pool.name));
    let differs =
        |name: &&PoolName| old.get(name) != new.get(name) || old.defaults_of(name).ne(new.defaults_of(name));
    names.into_iter().filter(differs).cloned().map(ObjectKey::Pool).collect()
}

fn changed_schedules(cluster: &Cluster, new: &BackupSchedules) -> Vec<ObjectKey> {
    let old = &*cluster.backup_schedules;
    let differing = old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name));
    differing.cloned().map(ObjectKey::Schedule).collect()
}

fn offsite(change: &OffsiteChange) -> Option<ObjectKey> {
    match change {
        OffsiteChange::RemotePut(remote) => Some(ObjectKey::Remote(remote.name.clone())),
        OffsiteChange::RemoteRemove(remote)
        | OffsiteChange::TakenOver { remote, .. }
        | OffsiteChange::Follow(remote, _) => Some(ObjectKey::Remote(remote.clone())),
        OffsiteChange::SourceEnded(..)
        | OffsiteChange::Saved(..)
        | OffsiteChange::Pruned(..)
        | OffsiteChange::Checked { .. }
        | OffsiteChange::Damaged(..)
        | OffsiteChange::Superseded(_)
        | OffsiteChange::Unsaved(_)
        | OffsiteChange::Uploaded { .. }
        | OffsiteChange::Proven(..)
        | OffsiteChange::InstanceFailure(..)
        | OffsiteChange::RemoteFailure(..)
        | OffsiteChange::AwaitsStart(..)
        | OffsiteChange::HistoryPut(_)
        | OffsiteChange::HistoryRemove(_) => None,
    }
}
