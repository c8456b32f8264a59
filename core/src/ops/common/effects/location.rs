//! The source or destination of data, resolved to its owner. Scripts read these fields in the operation file.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    model::{Cluster, Export, Instance, TrashEntry},
    names::{InstanceName, NodeName, OsName},
    offsite::RemoteAccess,
    os_image::{OsImage, Sha256Hex},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataKind {
    /// The disks of an instance.
    Disk,
    /// The writes to a disk that its replica has missed.
    Writes,
    Snapshot,
    /// A backup on a node or a remote.
    Backup,
    /// An export in a directory that the cluster does not manage.
    Directory,
    /// A file that a client has sent, such as a disk of an OVF package.
    Upload,
    /// An image that was made of a disk. Without a project, it is the site's.
    Image,
    /// A volume that belongs to no instance.
    Volume,
    /// The temporary guest of a restore drill.
    Drill,
    /// A backup of the cluster's configuration.
    Configuration,
    Remote,
    /// A notification target.
    Notification,
    /// The client that reads files from a backup.
    Client,
    /// An entry of the trash.
    Trash,
}

/// A place that holds data. Fields that do not apply, or are not known, are empty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataLocation {
    pub kind: DataKind,
    /// The owner's present name, or its last known one.
    pub instance: Option<InstanceName>,
    pub instance_uuid: Option<Uuid>,
    pub project: Option<String>,
    /// The owner's tags. A backup also has those that its owner had at the time.
    pub tags: BTreeSet<String>,
    /// The image or OS definition from which the data was installed.
    pub os: Option<OsName>,
    /// The disk, snapshot, image, volume or target, or the ID of the backup.
    pub name: Option<String>,
    pub generation: Option<u32>,
    pub node: Option<NodeName>,
    pub remote: Option<String>,
    /// The location of the remote, the path of the directory, or the receiver of notifications.
    pub address: Option<String>,
    /// The SHA-256 of an image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<Sha256Hex>,
}

impl DataLocation {
    pub fn new(kind: DataKind) -> Self {
        DataLocation {
            kind,
            instance: None,
            instance_uuid: None,
            project: None,
            tags: BTreeSet::new(),
            os: None,
            name: None,
            generation: None,
            node: None,
            remote: None,
            address: None,
            digest: None,
        }
    }

    pub(in crate::ops) fn of_instance(
        kind: DataKind,
        cluster: &Cluster,
        owner: &Instance,
        node: &NodeName,
    ) -> Self {
        DataLocation {
            instance: Some(owner.name.clone()),
            instance_uuid: Some(owner.uuid),
            project: Some(cluster.project_name(owner.project).to_owned()),
            tags: owner.tags.to_texts().into_iter().collect(),
            os: Some(owner.os.clone()),
            node: Some(node.clone()),
            ..DataLocation::new(kind)
        }
    }

    /// Describes a backup on its node.
    pub(in crate::ops) fn of_backup(cluster: &Cluster, export: &Export) -> Self {
        let owner = cluster.owner_of(export);
        let project = export.project.or(owner.map(|it| it.project)).and_then(|uuid| cluster.project(uuid));
        let present_tags = owner.iter().flat_map(|it| it.tags.to_texts());
        DataLocation {
            instance: Some(owner.map_or(&export.instance, |it| &it.name).clone()),
            instance_uuid: export.owner,
            project: project.map(|it| it.name.to_string()),
            tags: present_tags.chain(export.tags.to_texts()).collect(),
            os: Some(export.os.clone()),
            name: Some(export.uuid.to_string()),
            generation: export.number(),
            node: Some(export.node.clone()),
            ..DataLocation::new(DataKind::Backup)
        }
    }

    /// Describes an image. Like a backup, a captured one has the tags that its source had, and those that it has now.
    pub(in crate::ops) fn of_image(cluster: &Cluster, image: &OsImage) -> Self {
        let source = image.captured_from.as_deref();
        let owner = source.and_then(|source| cluster.instances.values().find(|it| it.uuid == source.uuid));
        let tags = source.map(|it| &it.tags).into_iter().chain(owner.map(|it| &it.tags));
        DataLocation {
            instance: owner.map(|it| &it.name).or(source.map(|it| &it.instance)).cloned(),
            instance_uuid: source.map(|it| it.uuid),
            project: image.project.map(|uuid| cluster.project_name(uuid).to_owned()),
            tags: tags.flat_map(|tags| tags.to_texts()).collect(),
            os: Some(image.name.clone()),
            name: Some(image.name.to_string()),
            digest: image.digest().cloned(),
            ..DataLocation::new(DataKind::Image)
        }
    }

    /// Describes an entry of the trash, with the tags that its owner had.
    pub(in crate::ops) fn of_trash(cluster: &Cluster, entry: &TrashEntry) -> Self {
        let owner = match entry.saved() {
            Some(saved) => Self::of_instance(DataKind::Trash, cluster, &saved.instance, &entry.node),
            None => Self::of_backup(cluster, &entry.backups()[0]),
        };
        DataLocation { kind: DataKind::Trash, name: Some(entry.id()), generation: None, ..owner }
    }

    /// Returns the same data on a remote.
    pub(in crate::ops) fn on_remote(self, remote: &RemoteAccess) -> Self {
        let address = Some(String::from(remote.location.clone()));
        DataLocation { node: None, remote: Some(remote.name.to_string()), address, ..self }
    }

    /// Describes it for people, such as `generation 2 of db1 on node3`.
    pub fn text(&self) -> String {
        let name = self.name.as_deref().unwrap_or_default();
        let what = match (self.kind, self.generation) {
            (DataKind::Disk, _) if name.is_empty() => "the disks".to_owned(),
            (DataKind::Disk, _) => format!("disk {name}"),
            (DataKind::Writes, _) => format!("the latest writes to disk {name}"),
            (DataKind::Snapshot, _) => format!("snapshot {name}"),
            (DataKind::Backup, Some(number)) => format!("generation {number}"),
            (DataKind::Backup, None) if self.instance.is_some() => "the plain export".to_owned(),
            (DataKind::Backup, None) if name.is_empty() => "expired backups".to_owned(),
            (DataKind::Backup, None) => format!("backup {name}"),
            (DataKind::Directory, _) => {
                format!("the export in {}", self.address.as_deref().unwrap_or_default())
            }
            (DataKind::Upload, _) => "an uploaded file".to_owned(),
            (DataKind::Image, _) => format!("image {name}"),
            (DataKind::Volume, _) => format!("volume {name}"),
            (DataKind::Trash, _) => format!("trash entry {name}"),
            (DataKind::Client, _) => "the caller".to_owned(),
            (DataKind::Drill, _) => "a temporary guest".to_owned(),
            (DataKind::Configuration, _) => "the configuration".to_owned(),
            (DataKind::Remote, _) => return format!("remote {}", self.remote.as_deref().unwrap_or_default()),
            (DataKind::Notification, _) => format!("notification target {name}"),
        };
        let has_owner = !matches!(self.kind, DataKind::Directory | DataKind::Drill | DataKind::Image);
        let owner = self.instance.as_ref().filter(|_| has_owner).map(|name| format!(" of {name}"));
        let place = match (&self.remote, &self.node) {
            (Some(remote), _) => format!(" on remote {remote}"),
            (None, Some(node)) => format!(" on {node}"),
            (None, None) => String::new(),
        };
        format!("{what}{}{place}", owner.unwrap_or_default())
    }
}
