//! Configuration edits. They are the only way to change the configuration, and all edits of a job are applied in one
//! commit.

mod replicas;

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use self::replicas::{lower_state, set_state, settle};
use crate::{
    access,
    calls::{Cleanup, MirrorStatus, Output},
    groups::Group,
    hooks::HookPolicy,
    master_address::MasterAddress,
    model::{
        CleanupId, Client, Cluster, Consistency, CopyState, Defaults, Export, Instance, Node, NodeMode, Roll,
        Tracked, Transition, TrashEntry, Unconfirmed,
        backup::{BackupSchedules, Deletion, ExportChange},
    },
    names::{ClientName, ClusterName, InstanceName, NodeName, OsName, ScheduleName, SecurityGroupName},
    networks::Network,
    node_access::NodeAccess,
    offsite::OffsiteChange,
    os_image::OsImage,
    recovery::GuardRecord,
    security_groups::SecurityGroup,
    storage::Pools,
    tags::{Tagged, Tags},
};

/// One change of the configuration.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "edit")]
pub enum Edit {
    /// The cluster comes to be, with its first node.
    ClusterCreate {
        cluster: Box<Cluster>,
    },
    /// The cluster ceases to be.
    ClusterDestroy,
    HooksSet {
        hooks: HookPolicy,
    },
    DefaultsSet {
        defaults: Box<Defaults>,
    },
    FenceCommandSet {
        fence_command: Option<String>,
    },
    GanetiCompatSet {
        ganeti_compat: bool,
    },
    /// Another limit of [`Cluster::resume_limit_ms`].
    ResumeLimitSet {
        /// In milliseconds.
        ms: u64,
    },
    /// Other commands and files are allowed on nodes.
    AllowedSet {
        allowed: NodeAccess,
    },
    /// The cluster has another name.
    ClusterNameSet {
        /// The new name.
        name: ClusterName,
    },
    /// The master has another address beside its host's own, or none.
    MasterAddressSet {
        address: Option<MasterAddress>,
    },
    /// Another node is the master.
    MasterSet {
        /// The new master.
        node: NodeName,
    },
    /// A node is new or changed; all its fields.
    NodePut {
        node: Node,
    },
    /// A node's certificate was renewed; nothing changes where its step was left out.
    NodePin {
        node: NodeName,
        /// The new certificate, filled in from the step's output.
        fingerprint: Option<String>,
    },
    /// A node enters a mode, or returns to service.
    NodeModeSet {
        node: NodeName,
        mode: Option<NodeMode>,
    },
    /// A roll starts, advances or ends.
    RollSet {
        roll: Option<Arc<Roll>>,
    },
    PoolsSet {
        pools: Arc<Pools>,
    },
    BackupSchedulesSet {
        schedules: Arc<BackupSchedules>,
    },
    /// Records a deletion in a schedule, without its lock.
    BackupsDeleted {
        schedule: ScheduleName,
        deletion: Deletion,
    },
    Offsite {
        change: OffsiteChange,
    },
    /// A move from Ganeti begins, is brought up to date, or ends.
    TransitionSet {
        transition: Option<Arc<Transition>>,
    },
    /// An instance passes between Ganeti and Muster.
    TrackedPut {
        tracked: Tracked,
    },
    /// Parts of a restored configuration are trusted again.
    Confirm {
        parts: Unconfirmed,
    },
    /// A node is gone.
    NodeRemove {
        node: NodeName,
    },
    /// An instance is new or changed; all its fields.
    InstancePut {
        instance: Box<Instance>,
    },
    /// An instance is gone.
    InstanceRemove {
        instance: InstanceName,
    },
    CopySet {
        instance: InstanceName,
        /// DISK_ID, which is unique within the instance.
        mirror: u32,
        /// The new state.
        state: CopyState,
    },
    /// Copies' states follow what their mirrors do: one that is ready is consistent, any other that was is stale.
    CopiesSettle {
        instance: InstanceName,
        /// By the name of the replica's volume; filled in from the step's output, empty where it was left out.
        mirrors: BTreeMap<Uuid, MirrorStatus>,
    },
    /// A replica gets this state, unless it has a worse one.
    ReplicaLost {
        instance: InstanceName,
        replica: Uuid,
        state: CopyState,
    },
    /// A replica's write guard is recorded or released, unless a later record exists.
    GuardSet {
        instance: InstanceName,
        replica: Uuid,
        record: GuardRecord,
    },
    /// An export is new.
    ExportPut {
        export: Box<Export>,
    },
    /// An export's record changes, if it still exists.
    ExportChange {
        export: Uuid,
        change: ExportChange,
    },
    /// An export is gone.
    ExportRemove {
        export: Uuid,
    },
    ImagePut {
        image: OsImage,
    },
    ImageRemove {
        image: OsName,
    },
    /// A client certificate is new.
    ClientPut {
        client: Client,
    },
    /// A client certificate is revoked.
    ClientRemove {
        client: ClientName,
    },
    /// A group of nodes is new or changed; all its fields.
    GroupPut {
        group: Group,
    },
    /// A group of nodes is gone.
    GroupRemove {
        group: Uuid,
    },
    /// A node is in another group.
    NodeGroupSet {
        node: NodeName,
        /// Its new group.
        group: Uuid,
    },
    /// A network is new or changed; all its fields.
    NetworkPut {
        network: Box<Network>,
    },
    /// A network is gone.
    NetworkRemove {
        network: Uuid,
    },
    SecurityGroupPut {
        group: SecurityGroup,
    },
    SecurityGroupRemove {
        group: SecurityGroupName,
    },
    /// Something has other tags.
    TagsChange {
        object: Tagged,
        /// New ones.
        add: Tags,
        /// Ones that it has no more.
        remove: Tags,
    },
    /// Something is to be destroyed, or a try of it failed.
    CleanupPut {
        id: CleanupId,
        /// What is to be done.
        cleanup: Cleanup,
    },
    /// A cleanup is done.
    CleanupRemove {
        id: CleanupId,
    },
    TrashPut {
        entry: Box<TrashEntry>,
    },
    /// An entry follows its instance to another project, unless it is gone.
    TrashMove {
        entry: Uuid,
        project: Uuid,
    },
    /// An entry is gone. The deletions that it still holds back are carried out.
    TrashRemove {
        entry: Uuid,
    },
    AccessPut {
        record: Box<access::Record>,
    },
    AccessRemove {
        key: access::Key,
    },
}

/// A part of the configuration that a commit changes, and whose records must be written.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigPart {
    /// Cluster-wide fields: name, serial, master, hooks.
    Globals,
    Node(NodeName),
    Instance(InstanceName),
    Export(Uuid),
    Image(OsName),
    Client(ClientName),
    Access(access::Key),
    Cleanup(CleanupId),
    Trash(Uuid),
    Group(Uuid),
    Network(Uuid),
    SecurityGroup(SecurityGroupName),
    /// The record of the cluster's tags.
    ClusterTags,
    Roll,
    Pools,
    BackupSchedules,
    Remotes,
    BackupHistory(Uuid),
    Transition,
    Unconfirmed,
    /// Everything: the cluster came to be.
    All,
    Destroyed,
}

impl ConfigPart {
    /// The node whose record it is.
    pub fn node(&self) -> Option<&NodeName> {
        match self {
            ConfigPart::Node(name) => Some(name),
            ConfigPart::Globals
            | ConfigPart::Instance(_)
            | ConfigPart::Export(_)
            | ConfigPart::Image(_)
            | ConfigPart::Client(_)
            | ConfigPart::Access(_)
            | ConfigPart::Cleanup(_)
            | ConfigPart::Trash(_)
            | ConfigPart::Group(_)
            | ConfigPart::Network(_)
            | ConfigPart::SecurityGroup(_)
            | ConfigPart::ClusterTags
            | ConfigPart::Roll
            | ConfigPart::Pools
            | ConfigPart::BackupSchedules
            | ConfigPart::Remotes
            | ConfigPart::BackupHistory(_)
            | ConfigPart::Transition
            | ConfigPart::Unconfirmed
            | ConfigPart::All
            | ConfigPart::Destroyed => None,
        }
    }
}

impl Edit {
    /// Fills in what only a step's output knows (a fingerprint, a path).
    #[expect(clippy::too_many_lines, reason = "an arm for each edit")]
    pub fn fill(&mut self, outputs: &[Output]) {
        match self {
            Edit::ClusterCreate { cluster } => {
                cluster.nodes.update(|node| fill_node(node, outputs));
            }
            Edit::NodePut { node } => fill_node(node, outputs),
            Edit::NodePin { node, fingerprint } => *fingerprint = signed(outputs, Some(node)),
            Edit::ClientPut { client } => {
                if let Some(fingerprint) = signed(outputs, None) {
                    client.fingerprint = fingerprint;
                }
            }
            Edit::ExportPut { export } => fill_export(export, outputs),
            Edit::ImagePut { image } => image.fill(outputs),
            Edit::Offsite { change: OffsiteChange::TakenOver { sequence, .. } } => {
                *sequence = outputs.iter().map(|output| output.highest_sequence).max().unwrap_or(0);
            }
            Edit::InstancePut { instance } => {
                for snapshot in instance.snapshots.iter_mut().filter(|it| was_frozen(it.uuid, outputs)) {
                    Arc::make_mut(snapshot).consistency = Consistency::Frozen;
                }
                instance.record_stop(crate::calls::is_clean_stop(outputs));
                if let Some(standby) = &mut instance.standby {
                    standby.is_applied |= outputs.iter().any(|output| !output.same.is_empty());
                }
            }
            Edit::CopiesSettle { mirrors, .. } => {
                *mirrors = outputs.iter().flat_map(|output| output.mirrors.clone()).collect();
            }
            Edit::ClusterDestroy
            | Edit::HooksSet { .. }
            | Edit::DefaultsSet { .. }
            | Edit::FenceCommandSet { .. }
            | Edit::GanetiCompatSet { .. }
            | Edit::ClusterNameSet { .. }
            | Edit::AllowedSet { .. }
            | Edit::ResumeLimitSet { .. }
            | Edit::MasterAddressSet { .. }
            | Edit::MasterSet { .. }
            | Edit::NodeRemove { .. }
            | Edit::InstanceRemove { .. }
            | Edit::CopySet { .. }
            | Edit::GuardSet { .. }
            | Edit::ReplicaLost { .. }
            | Edit::NodeModeSet { .. }
            | Edit::RollSet { .. }
            | Edit::Confirm { .. }
            | Edit::PoolsSet { .. }
            | Edit::BackupSchedulesSet { .. }
            | Edit::BackupsDeleted { .. }
            | Edit::Offsite { .. }
            | Edit::TransitionSet { .. }
            | Edit::TrackedPut { .. }
            | Edit::ExportChange { .. }
            | Edit::ExportRemove { .. }
            | Edit::ImageRemove { .. }
            | Edit::ClientRemove { .. }
            | Edit::AccessPut { .. }
            | Edit::AccessRemove { .. }
            | Edit::GroupPut { .. }
            | Edit::GroupRemove { .. }
            | Edit::NodeGroupSet { .. }
            | Edit::NetworkPut { .. }
            | Edit::NetworkRemove { .. }
            | Edit::SecurityGroupPut { .. }
            | Edit::SecurityGroupRemove { .. }
            | Edit::TagsChange { .. }
            | Edit::TrashPut { .. }
            | Edit::TrashMove { .. }
            | Edit::TrashRemove { .. }
            | Edit::CleanupPut { .. }
            | Edit::CleanupRemove { .. } => {}
        }
    }

    /// The record that this edit changes.
    pub fn touched(&self) -> ConfigPart {
        match self {
            Edit::ClusterCreate { .. } => ConfigPart::All,
            Edit::ClusterDestroy => ConfigPart::Destroyed,
            Edit::ClusterNameSet { .. }
            | Edit::HooksSet { .. }
            | Edit::DefaultsSet { .. }
            | Edit::FenceCommandSet { .. }
            | Edit::GanetiCompatSet { .. }
            | Edit::AllowedSet { .. }
            | Edit::ResumeLimitSet { .. }
            | Edit::MasterAddressSet { .. }
            | Edit::MasterSet { .. } => ConfigPart::Globals,
            Edit::NodePut { node } => ConfigPart::Node(node.name.clone()),
            Edit::Confirm { .. } => ConfigPart::Unconfirmed,
            Edit::RollSet { .. } => ConfigPart::Roll,
            Edit::PoolsSet { .. } => ConfigPart::Pools,
            Edit::BackupSchedulesSet { .. } | Edit::BackupsDeleted { .. } => ConfigPart::BackupSchedules,
            Edit::Offsite { change } => {
                change.instance().map_or(ConfigPart::Remotes, ConfigPart::BackupHistory)
            }
            Edit::TransitionSet { .. } | Edit::TrackedPut { .. } => ConfigPart::Transition,
            Edit::NodePin { node, .. } | Edit::NodeModeSet { node, .. } | Edit::NodeRemove { node } => {
                ConfigPart::Node(node.clone())
            }
            Edit::InstancePut { instance } => ConfigPart::Instance(instance.name.clone()),
            Edit::InstanceRemove { instance }
            | Edit::CopySet { instance, .. }
            | Edit::GuardSet { instance, .. }
            | Edit::ReplicaLost { instance, .. }
            | Edit::CopiesSettle { instance, .. } => ConfigPart::Instance(instance.clone()),
            Edit::ExportPut { export } => ConfigPart::Export(export.uuid),
            Edit::ExportChange { export, .. } | Edit::ExportRemove { export } => ConfigPart::Export(*export),
            Edit::ImagePut { image } => ConfigPart::Image(image.name.clone()),
            Edit::ImageRemove { image } => ConfigPart::Image(image.clone()),
            Edit::ClientPut { client } => ConfigPart::Client(client.name.clone()),
            Edit::ClientRemove { client } => ConfigPart::Client(client.clone()),
            Edit::AccessPut { record } => ConfigPart::Access(record.key()),
            Edit::AccessRemove { key } => ConfigPart::Access(key.clone()),
            Edit::GroupPut { group } => ConfigPart::Group(group.uuid),
            Edit::GroupRemove { group } => ConfigPart::Group(*group),
            Edit::NodeGroupSet { node, .. } => ConfigPart::Node(node.clone()),
            Edit::NetworkPut { network } => ConfigPart::Network(network.uuid),
            Edit::NetworkRemove { network } => ConfigPart::Network(*network),
            Edit::SecurityGroupPut { group } => ConfigPart::SecurityGroup(group.name.clone()),
            Edit::SecurityGroupRemove { group } => ConfigPart::SecurityGroup(group.clone()),
            Edit::TagsChange { object, .. } => match object {
                Tagged::Cluster => ConfigPart::ClusterTags,
                Tagged::Node(node) => ConfigPart::Node(node.clone()),
                Tagged::Instance(instance) => ConfigPart::Instance(instance.clone()),
                Tagged::Group(group) => ConfigPart::Group(*group),
                Tagged::Network(network) => ConfigPart::Network(*network),
            },
            Edit::CleanupPut { id, .. } | Edit::CleanupRemove { id } => ConfigPart::Cleanup(*id),
            Edit::TrashPut { entry } => ConfigPart::Trash(entry.uuid),
            Edit::TrashMove { entry, .. } | Edit::TrashRemove { entry } => ConfigPart::Trash(*entry),
        }
    }

    /// Whether it notes no more than what is still to be destroyed.
    pub(crate) fn is_bookkeeping(&self) -> bool {
        matches!(self, Edit::CleanupPut { .. } | Edit::CleanupRemove { .. })
    }

    /// Applies the edit. The serial is the commit's business.
    #[expect(clippy::too_many_lines, reason = "an arm for each edit")]
    pub fn apply(self, slot: &mut Option<Cluster>) {
        if let Edit::ClusterCreate { cluster } = self {
            *slot = Some(*cluster);
            return;
        }
        let cluster = slot.as_mut().expect("only a cluster's creation is committed without one");
        match self {
            Edit::ClusterCreate { .. } => {}
            Edit::ClusterDestroy => *slot = None,
            Edit::HooksSet { hooks } => cluster.hooks = hooks,
            Edit::DefaultsSet { defaults } => cluster.defaults = *defaults,
            Edit::FenceCommandSet { fence_command } => cluster.fence_command = fence_command,
            Edit::GanetiCompatSet { ganeti_compat } => cluster.ganeti_compat = ganeti_compat,
            Edit::AllowedSet { allowed } => cluster.allowed = allowed,
            Edit::ResumeLimitSet { ms } => cluster.resume_limit_ms = ms,
            Edit::ClusterNameSet { name } => cluster.name = name,
            Edit::MasterAddressSet { address } => cluster.master_address = address,
            Edit::MasterSet { node } => cluster.master = node,
            Edit::NodePut { node } => cluster.nodes.insert(node.name.clone(), node),
            Edit::NodePin { node, fingerprint } => {
                if let (Some(node), Some(fingerprint)) = (cluster.nodes.get_mut(&node), fingerprint) {
                    node.fingerprints = vec![fingerprint];
                }
            }
            Edit::NodeRemove { node } => drop(cluster.nodes.remove(&node)),
            Edit::InstancePut { instance } => cluster.instances.insert(instance.name.clone(), *instance),
            Edit::InstanceRemove { instance } => drop(cluster.instances.remove(&instance)),
            Edit::CopySet { instance, mirror, state } => set_state(cluster, &instance, mirror, state),
            Edit::ReplicaLost { instance, replica, state } => lower_state(cluster, &instance, replica, state),
            Edit::CopiesSettle { instance, mirrors } => settle(cluster, &instance, &mirrors),
            Edit::GuardSet { instance, replica, record } => {
                cluster.instances.get_mut(&instance).map_or((), |it| it.record_guard(replica, record))
            }
            Edit::NodeModeSet { node, mode } => {
                cluster.nodes.get_mut(&node).map_or((), |it| it.set_mode(mode))
            }
            Edit::Confirm { parts } => Arc::make_mut(&mut cluster.unconfirmed).remove(&parts),
            Edit::RollSet { roll } => cluster.roll = roll,
            Edit::PoolsSet { pools } => cluster.pools = pools,
            Edit::BackupSchedulesSet { schedules } => cluster.backup_schedules = schedules,
            Edit::BackupsDeleted { schedule, deletion } => cluster.note_deletion(&schedule, deletion),
            Edit::Offsite { change } => change
                .apply(&mut cluster.offsite, |uuid| cluster.instances.values().any(|it| it.uuid == uuid)),
            Edit::TransitionSet { transition } => cluster.transition = transition,
            Edit::TrackedPut { tracked } => track(cluster, tracked),
            Edit::ExportPut { export } => cluster.exports.insert(export.uuid, *export),
            Edit::ExportChange { export, change } => change_export(cluster, export, change),
            Edit::ExportRemove { export } => drop(cluster.exports.remove(&export)),
            Edit::ImagePut { image } => cluster.images.insert(image.name.clone(), image),
            Edit::ImageRemove { image } => drop(cluster.images.remove(&image)),
            Edit::ClientPut { client } => drop(cluster.clients.insert(client.name.clone(), client)),
            Edit::ClientRemove { client } => drop(cluster.clients.remove(&client)),
            Edit::AccessPut { record } => cluster.access.put(*record),
            Edit::AccessRemove { key } => cluster.access.remove(&key),
            Edit::GroupPut { group } => drop(cluster.groups.insert(group.uuid, group)),
            Edit::GroupRemove { group } => drop(cluster.groups.remove(&group)),
            Edit::NodeGroupSet { node, group } => {
                cluster.nodes.get_mut(&node).map_or((), |it| it.group = group)
            }
            Edit::NetworkPut { network } => drop(cluster.networks.insert(network.uuid, *network)),
            Edit::NetworkRemove { network } => drop(cluster.networks.remove(&network)),
            Edit::SecurityGroupPut { group } => cluster.security_groups.insert(group.name.clone(), group),
            Edit::SecurityGroupRemove { group } => drop(cluster.security_groups.remove(&group)),
            Edit::TagsChange { object, add, remove } => {
                if let Some(tags) = cluster.tags_mut(&object) {
                    tags.change(&add, &remove);
                }
            }
            Edit::CleanupPut { id, cleanup } => cluster.cleanups.insert(id, cleanup),
            Edit::TrashPut { entry } => cluster.trash.insert(entry.uuid, *entry),
            Edit::TrashMove { entry, project } => {
                cluster.trash.get_mut(&entry).map_or((), |it| it.move_to(project))
            }
            Edit::TrashRemove { entry } => drop(cluster.trash.remove(&entry)),
            Edit::CleanupRemove { id } => drop(cluster.cleanups.remove(&id)),
        }
    }
}

fn change_export(cluster: &mut Cluster, export: Uuid, change: ExportChange) {
    if let Some(export) = cluster.exports.get_mut(&export) {
        export.change(change);
    }
}

fn track(cluster: &mut Cluster, tracked: Tracked) {
    if let Some(transition) = &mut cluster.transition {
        Arc::make_mut(transition).instances.insert(tracked.record.uuid, tracked);
    }
}

/// The fingerprint that was signed for a node, or for a client where no node is named.
fn signed(outputs: &[Output], node: Option<&NodeName>) -> Option<String> {
    outputs.iter().filter(|output| output.node.as_ref() == node).find_map(|output| output.fingerprint.clone())
}

/// A new node has the certificate that was signed for it.
fn fill_node(node: &mut Node, outputs: &[Output]) {
    if let Some(fingerprint) = signed(outputs, Some(&node.name)) {
        node.fingerprints = vec![fingerprint];
    }
}

fn was_frozen(saved: Uuid, outputs: &[Output]) -> bool {
    outputs.iter().any(|output| output.frozen_for == Some(saved))
}

fn fill_export(export: &mut Export, outputs: &[Output]) {
    // An export that was found on its node is complete already.
    if !export.path.is_empty() {
        return;
    }
    if let Some(path) = outputs.iter().find_map(|output| output.path.clone()) {
        export.path = path;
    }
    export.did_shutdown |= crate::calls::is_clean_stop(outputs) == Some(true);
    export.settle_blank_disks(|index| outputs.iter().any(|output| output.empty_disks.contains(&index)));
    if let Some(generation) = &mut export.generation {
        generation.is_incremental = outputs.iter().any(|output| output.continues_chain);
        generation.stored_bytes = outputs.iter().find_map(|output| output.stored_bytes).unwrap_or(0);
        generation.was_frozen = was_frozen(export.uuid, outputs);
    }
}
