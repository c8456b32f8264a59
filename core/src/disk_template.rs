//! Disk templates: how an instance's disks are stored, and which moves each template supports.

use serde::{Deserialize, Serialize};

/// The storage type of an instance's disks. In a request it selects the default pool; an instance's own follows from its pools.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskTemplate {
    /// No disks.
    Diskless,
    /// Raw files on the primary node.
    File,
    /// Volumes in local pools of the primary, with replicas on the secondary.
    Mirror,
    /// Raw files in a directory that all nodes see.
    SharedFile,
    /// Block devices on the primary node.
    Plain,
    /// Ceph images.
    Rbd,
    /// Shared block devices.
    Ext,
}

/// The nodes on which an instance can run without copying its disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// On its primary node alone: only that has them.
    Primary,
    /// On its secondary node, too, which has copies.
    Secondary,
    /// On any node: all see the same, or there is nothing to see.
    AnyNode,
}

impl DiskTemplate {
    /// All there are.
    pub const ALL: [DiskTemplate; 7] = [
        DiskTemplate::Diskless,
        DiskTemplate::File,
        DiskTemplate::Mirror,
        DiskTemplate::SharedFile,
        DiskTemplate::Plain,
        DiskTemplate::Rbd,
        DiskTemplate::Ext,
    ];

    /// The canonical name, as scripts see it.
    pub fn as_str(self) -> &'static str {
        match self {
            DiskTemplate::Diskless => "diskless",
            DiskTemplate::File => "file",
            DiskTemplate::Mirror => "mirror",
            DiskTemplate::SharedFile => "sharedfile",
            DiskTemplate::Plain => "plain",
            DiskTemplate::Rbd => "rbd",
            DiskTemplate::Ext => "ext",
        }
    }

    /// Returns the name under which Ganeti's scripts and tools know it.
    pub fn ganeti_name(self) -> &'static str {
        if self.has_copies() { "drbd" } else { self.as_str() }
    }

    /// Whether its instances have disks.
    pub fn has_disks(self) -> bool {
        self != DiskTemplate::Diskless
    }

    /// Where its instances can go on with their disks as they are.
    pub fn reach(self) -> Reach {
        match self {
            DiskTemplate::Diskless | DiskTemplate::SharedFile | DiskTemplate::Rbd | DiskTemplate::Ext => {
                Reach::AnyNode
            }
            DiskTemplate::File | DiskTemplate::Plain => Reach::Primary,
            DiskTemplate::Mirror => Reach::Secondary,
        }
    }

    /// Whether all nodes see the same disks.
    pub fn is_shared(self) -> bool {
        self.has_disks() && self.reach() == Reach::AnyNode
    }

    /// Whether a secondary node has copies of the disks.
    pub fn has_copies(self) -> bool {
        self.reach() == Reach::Secondary
    }

    /// Parses a name; `remote_raid1` and `drbd` mean `mirror`.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "remote_raid1" | "drbd" => Some(DiskTemplate::Mirror),
            _ => DiskTemplate::ALL.into_iter().find(|template| template.as_str() == text),
        }
    }
}
