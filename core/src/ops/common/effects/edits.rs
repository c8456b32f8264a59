//! The effects of the edits that concern no instance.

use super::{DataKind, DataLocation, EffectKind, JobEffect};
use crate::{
    access::Key,
    edit::Edit,
    model::Cluster,
    offsite::{OffsiteChange, Remote},
    ops::Plan,
    tags::Tagged,
};

pub(super) fn effects(cluster: &Cluster, plan: &Plan) -> Vec<JobEffect> {
    let mut effects: Vec<JobEffect> = Vec::new();
    for edit in &plan.edits {
        if let Edit::Offsite { change: OffsiteChange::RemotePut(remote) } = edit {
            effects.extend(new_destination(cluster, remote));
        }
        if let Edit::TrashRemove { entry } = edit {
            effects.extend(purge(cluster, plan, *entry));
        }
        let Some((kind, text)) = classify(cluster, plan, edit) else { continue };
        if effects.iter().all(|it| it.text != text) {
            effects.push(JobEffect::new(kind, text));
        }
    }
    effects
}

/// Announces the end of an entry of the trash, unless the plan restores it.
fn purge(cluster: &Cluster, plan: &Plan, entry: uuid::Uuid) -> Option<JobEffect> {
    let data = DataLocation::of_trash(cluster, cluster.trash.get(&entry)?);
    if plan.origin.as_deref() == Some(&data) {
        return None;
    }
    let effect = JobEffect::new(EffectKind::DestroyData, format!("destroy {}", data.text()));
    Some(JobEffect { source: Some(data), ..effect })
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

fn access(key: &Key) -> &'static str {
    match key {
        Key::Project(_) => "a project",
        Key::User(_) => "a user",
        Key::Token(_) => "a token",
        Key::Grants(_) => "grants",
        Key::Oidc => "the identity provider",
        Key::LoginPolicy => "the login policy",
    }
}

/// Returns the kind and the text of an edit's effect. It has none if the comparison of instances or a call covers it, or if it
/// only records what the job has found.
fn classify(cluster: &Cluster, plan: &Plan, edit: &Edit) -> Option<(EffectKind, String)> {
    let of_access = |text: String| Some((EffectKind::ChangeAccess, text));
    let text = match edit {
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
        Edit::ExportPut { .. } | Edit::ExportRemove { .. } => "change the list of backups".to_owned(),
        Edit::AccessPut { record } => return of_access(format!("add or change {}", access(&record.key()))),
        Edit::AccessRemove { key } => return of_access(format!("remove {}", access(key))),
        Edit::ClientPut { client } => return of_access(format!("add client certificate {}", client.name)),
        Edit::ClientRemove { client } => return of_access(format!("revoke client certificate {client}")),
        Edit::HooksSet { hooks } if *hooks == cluster.hooks => return None,
        Edit::HooksSet { .. } => return of_access("change the hook policy".to_owned()),
        Edit::AllowedSet { .. } => {
            return of_access("change the allowed commands and directories".to_owned());
        }
        Edit::Offsite { change } => offsite(change)?,
        Edit::ClusterCreate { cluster } => format!("create cluster {}", cluster.name),
        Edit::ClusterDestroy => format!("destroy cluster {}", cluster.name),
        Edit::DefaultsSet { .. } => "change the cluster's defaults".to_owned(),
        Edit::FenceCommandSet { .. }
        | Edit::GanetiCompatSet { .. }
        | Edit::ResumeLimitSet { .. }
        | Edit::ClusterNameSet { .. }
        | Edit::MasterAddressSet { .. } => "change the cluster's settings".to_owned(),
        Edit::MasterSet { node } => format!("make {node} the master"),
        Edit::NodePut { node } if !cluster.nodes.contains_key(&node.name) => {
            format!("add node {}", node.name)
        }
        Edit::NodePut { node } => format!("change node {}", node.name),
        Edit::NodePin { node, .. } | Edit::NodeModeSet { node, .. } | Edit::NodeGroupSet { node, .. } => {
            format!("change node {node}")
        }
        Edit::NodeRemove { node } => format!("remove node {node}"),
        Edit::RollSet { .. } => "change the state of the roll".to_owned(),
        Edit::PoolsSet { .. } => "change the storage pools".to_owned(),
        Edit::BackupSchedulesSet { .. } => "change the backup schedules".to_owned(),
        Edit::TransitionSet { .. } | Edit::TrackedPut { .. } => {
            "change the state of the move from Ganeti".to_owned()
        }
        Edit::Confirm { .. } => "confirm parts of a restored configuration".to_owned(),
        Edit::ImagePut { image } => format!("add image {}", image.name),
        Edit::ImageRemove { image } => format!("remove image {image}"),
        Edit::GroupPut { group } => format!("add or change group {}", group.name),
        Edit::GroupRemove { .. } => "remove a node group".to_owned(),
        Edit::NetworkPut { network } => format!("add or change network {}", network.name),
        Edit::NetworkRemove { .. } => "remove a network".to_owned(),
        Edit::TagsChange { .. } => "change tags".to_owned(),
    };
    Some((EffectKind::ChangeCluster, text))
}

fn offsite(change: &OffsiteChange) -> Option<String> {
    match change {
        OffsiteChange::RemotePut(remote) => Some(format!("add or change remote {}", remote.name)),
        OffsiteChange::RemoteRemove(name) => Some(format!("remove remote {name}")),
        OffsiteChange::TakenOver { remote, .. } => Some(format!("take remote {remote} over")),
        OffsiteChange::Follow(remote, Some(_)) => Some(format!("follow remote {remote}")),
        OffsiteChange::Follow(remote, None) => Some(format!("stop following remote {remote}")),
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
