//! The volumes of all nodes, and the last write that each disk's guest has made. They are in one place because shared pools
//! and mirrors cross nodes.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{names::NodeName, storage::VolumeRef};
use uuid::Uuid;

/// The data of a disk, identified by its last write. The default is a new volume's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Content {
    pub(crate) disk: Uuid,
    /// Increases with each write to any disk.
    pub(crate) write: u64,
}

impl Content {
    /// Whether this is the same data as `earlier`, or a later state of it.
    pub(crate) fn includes(self, earlier: Content) -> bool {
        earlier == Content::default() || self.write > earlier.write || self == earlier
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Volume {
    /// `None` in a shared pool.
    pub(crate) node: Option<NodeName>,
    pub(crate) size_mib: u64,
    pub(crate) content: Content,
    /// The node that serves it as a replica, and the peer that may write it.
    pub(crate) served: Option<(NodeName, NodeName)>,
    /// Whether a second node may open it, for a migration.
    pub(crate) has_shared_access: bool,
    /// The node whose guest the storage has cut off.
    pub(crate) fenced: Option<NodeName>,
}

impl Volume {
    pub(crate) fn is_served_to(&self, node: &NodeName) -> bool {
        self.served.as_ref().is_some_and(|(_, peer)| peer == node)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Storage {
    pub(crate) volumes: BTreeMap<Uuid, Volume>,
    /// The content that each disk must have.
    pub(crate) newest: BTreeMap<Uuid, Content>,
    /// The guests whose state has left their source completely, and that have not been resumed yet.
    pub(crate) migrated: BTreeSet<Uuid>,
    /// The disks of each backup on the remote, by index.
    pub(crate) uploads: BTreeMap<Uuid, BTreeMap<usize, Content>>,
    writes: u64,
}

impl Storage {
    /// Returns a volume if the node reaches it.
    pub(crate) fn on(&mut self, node: &NodeName, name: Uuid) -> Result<&mut Volume, String> {
        let found = self.volumes.get_mut(&name).filter(|it| it.node.as_ref().is_none_or(|it| it == node));
        found.ok_or_else(|| format!("{node} has no volume {name}"))
    }

    /// Creates a volume, unless it exists.
    pub(crate) fn create(&mut self, node: &NodeName, volume: &VolumeRef, size_mib: u64) -> &mut Volume {
        self.volumes.entry(volume.name).or_insert_with(|| Volume {
            node: (!volume.is_shared()).then(|| node.clone()),
            size_mib,
            content: Content::default(),
            served: None,
            has_shared_access: false,
            fenced: None,
        })
    }

    pub(crate) fn remove(&mut self, node: &NodeName, name: Uuid) {
        if self.on(node, name).is_ok() {
            self.volumes.remove(&name);
        }
    }

    pub(crate) fn content(&self, name: Uuid) -> Option<Content> {
        self.volumes.get(&name).map(|volume| volume.content)
    }

    pub(crate) fn download(&self, backup: Uuid, index: usize) -> Result<Content, String> {
        let disks = self.uploads.get(&backup).ok_or_else(|| format!("the remote has no backup {backup}"))?;
        Ok(disks.get(&index).copied().unwrap_or_default())
    }

    /// Records a write to a disk, and returns the disk's new content.
    pub(crate) fn acknowledge(&mut self, disk: Uuid) -> Content {
        self.writes += 1;
        let content = Content { disk, write: self.writes };
        self.newest.insert(disk, content);
        content
    }
}
