//! Exports of instances.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::InstanceParams;
use crate::{
    cloud_init::CloudInit,
    devices::{DeviceName, Mac, Slot},
    model::backup::Generation,
    names::{InstanceName, NetworkName, NodeName, OsName},
    params::{DiskParams, GroupNames, NicParams, Overrides},
    storage::PoolName,
    tags::Tags,
};

/// A saved copy of an instance's disks on a node, with the description that an import restores.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    /// Names the directory of a plain export.
    pub uuid: Uuid,
    /// The name that the instance had at the time. Another may have it now, so decisions go by `owner`.
    pub instance: InstanceName,
    /// The UUID of the exported instance, or of the one that was restored in its place. Releases before 0.3.0 wrote it only
    /// to the manifest, so it is `None` until the master has read that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Uuid>,
    /// Whether its node lacked its files when it was last asked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_missing: bool,
    /// Whether it has failed a checksum, and passed no verification since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
    /// The node that has it.
    pub node: NodeName,
    /// The directory on that node.
    pub path: String,
    pub disks: Vec<ExportedDisk>,
    /// The instance's own parameters, and its effective `maxmem` and `vcpus`.
    pub params: InstanceParams,
    pub os: OsName,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// Its [place in the lineage](super::backup::sequences); `None` if it is from before 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sequence: Option<u64>,
    /// Whether the guest was down while it was copied.
    pub did_shutdown: bool,
    /// `None` in exports of releases before 0.2.0, which saved neither NICs nor tags.
    #[serde(default)]
    pub nics: Option<Vec<ExportedNic>>,
    #[serde(default)]
    pub tags: Tags,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub os_is_image: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cloud_init: Option<Box<CloudInit>>,
    /// `None` for a plain export, which the next plain one replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<Generation>,
    /// `None` if it is from before 0.3.0 or was found on a node. It is then in its owner's project, while that exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<Uuid>,
}

impl Export {
    /// Names it in a message, such as `generation 2 of db`.
    pub fn describe(&self) -> String {
        match self.number() {
            Some(number) => format!("generation {number} of {}", self.instance),
            None => format!("the plain export of {}", self.instance),
        }
    }

    /// Returns the image file of the disk at an index: `sda.raw`, `sdb.raw` and so on.
    pub fn image(index: usize) -> String {
        format!("{}.raw", Export::disk_name(index))
    }

    /// Returns the name of the disk at an index in file names.
    pub fn disk_name(index: usize) -> String {
        format!("sd{}", ('a'..='z').nth(index).expect("an instance has at most 17 volumes"))
    }
}

/// A disk of an exported instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedDisk {
    /// The disk's [`identity`](super::Disk::identity); `None` if the backup is from before 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<Uuid>,
    /// The UUID from which its serial number follows, if an import has given it another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<Uuid>,
    pub name: Option<DeviceName>,
    pub slot: Slot,
    pub size_mib: u64,
    /// `None` if the backup is from before 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<PoolName>,
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub params: Overrides<DiskParams>,
    /// Whether it had been recreated and was still empty. Until the export's commit, only the first is known.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_blank: bool,
}

/// A NIC of an exported instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedNic {
    pub name: Option<DeviceName>,
    pub slot: Slot,
    pub mac: Mac,
    pub ip: Option<IpAddr>,
    /// The UUID finds a network that was renamed since, and the name one that was recreated.
    pub network: Option<(Uuid, NetworkName)>,
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub params: Overrides<NicParams>,
    /// The security groups that it had from its network. A copy that does not get them is warned.
    #[serde(default, skip_serializing_if = "GroupNames::is_empty")]
    pub inherited_groups: GroupNames,
}
