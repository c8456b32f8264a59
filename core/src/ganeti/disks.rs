//! Translates Ganeti's disks into volumes that Muster's pools can adopt.

use std::path::Path;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Assessment,
    config::{self, GanetiConfig, LogicalId},
    params,
};
use crate::{
    devices::DeviceName,
    disk_template::DiskTemplate,
    names::NodeName,
    node_access::FilePath,
    storage::{PoolKind, PoolParams, VolumeId},
};

/// A place where Ganeti keeps volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourcePool {
    pub kind: PoolKind,
    /// The value of the kind's first parameter: a directory, a volume group, a Ceph pool or a provider.
    pub place: String,
}

impl SourcePool {
    pub(super) fn new(template: DiskTemplate, place: &str) -> Option<Self> {
        let kind = PoolKind::all().find(|kind| kind.template == template)?;
        Some(SourcePool { kind, place: place.to_owned() })
    }

    /// Returns the name of the parameter that holds `place`.
    pub fn key(&self) -> &'static str {
        self.kind.params[0].name
    }
}

/// A file, logical volume, RBD image or ExtStorage volume of Ganeti.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceVolume {
    pub pool: SourcePool,
    pub id: VolumeId,
    /// Set for a file.
    pub path: Option<FilePath>,
    /// For an ExtStorage provider.
    pub params: PoolParams,
}

/// A disk of an instance of Ganeti.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceDisk {
    pub id: Uuid,
    pub name: Option<DeviceName>,
    /// The name by which an ExtStorage provider knows it.
    pub label: Option<String>,
    pub size_mib: u64,
    /// For DRBD, the data volume, which has the same name on both nodes.
    pub volume: SourceVolume,
    pub drbd: Option<SourceDrbd>,
}

/// The DRBD device on top of a disk's volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceDrbd {
    pub secondary: NodeName,
    /// On the primary node.
    pub minor: u32,
    pub metadata: SourceVolume,
}

impl GanetiConfig {
    pub(super) fn disk(
        &self,
        (index, id): (usize, Uuid),
        primary: Uuid,
        found: &mut Assessment,
    ) -> Option<SourceDisk> {
        let disk = self.disks.get(&id)?;
        if disk.mode != "rw" {
            found.refuse(
                format!("disk {index} is read-only"),
                format!("change it in Ganeti: gnt-instance modify --disk {index}:modify,mode=rw"),
            );
        }
        if disk.spindles.is_some() {
            found.note(
                format!("the spindles of disk {index} are not imported"),
                "Muster has no exclusive storage",
            );
        }
        let remedy = "convert it in Ganeti with gnt-instance modify -t TEMPLATE, or move it with an export and an import";
        let (volume, drbd) = self
            .storage(disk, primary)
            .map_err(|why| found.refuse(format!("disk {index}: {why}"), remedy))
            .ok()?;
        if let Some(drbd) = &drbd {
            found.reboot(
                "DRBD must be shut down before its data volumes can be opened",
                "import it with a reboot",
            );
            found.note(
                format!(
                    "it has no redundancy until its disks are copied to new volumes on {}",
                    drbd.secondary
                ),
                "gnt instance sync-mirrors --wait waits for that",
            );
        }
        if volume.pool.kind.template == DiskTemplate::Ext {
            found.reboot(
                "Ganeti detaches ExtStorage volumes when it gives a guest up",
                "import it with a reboot",
            );
        }
        Some(SourceDisk {
            id,
            name: found.device_name(disk.name.as_deref()),
            label: disk.name.clone(),
            size_mib: disk.size,
            volume,
            drbd,
        })
    }

    fn storage(
        &self,
        disk: &config::Disk,
        primary: Uuid,
    ) -> Result<(SourceVolume, Option<SourceDrbd>), String> {
        if !(1..=crate::amounts::DISK_MIB_MAX).contains(&disk.size) {
            return Err(format!("its size of {} MiB is not supported", disk.size));
        }
        let (Some(LogicalId::Drbd(a, b, _, minor_a, minor_b, _)), Some([data, metadata])) =
            (&disk.logical_id, disk.children.as_deref())
        else {
            return Ok((self.volume(disk, primary)?, None));
        };
        let (own, minor, peer) = if *a == primary { (a, *minor_a, b) } else { (b, *minor_b, a) };
        let secondary = self
            .nodes
            .get(peer)
            .filter(|_| *own == primary && own != peer)
            .ok_or("its DRBD nodes are not those of the instance")?;
        let drbd = SourceDrbd {
            secondary: secondary.name.clone(),
            minor,
            metadata: self.volume(metadata, primary)?,
        };
        Ok((self.volume(data, primary)?, Some(drbd)))
    }

    fn volume(&self, disk: &config::Disk, primary: Uuid) -> Result<SourceVolume, String> {
        let unsupported = || format!("the disk template {} is not supported", disk.dev_type);
        let template = DiskTemplate::parse(&disk.dev_type).ok_or_else(unsupported)?;
        let Some(LogicalId::Named(first, name)) = &disk.logical_id else {
            return Err("its record names no volume".to_owned());
        };
        let group = self.nodes.get(&primary).and_then(|node| self.nodegroups.get(&node.group));
        let inherited = std::iter::once(&self.cluster.diskparams).chain(group.map(|it| &it.diskparams));
        let mut values =
            params::merge(inherited.filter_map(|all| all.get(&disk.dev_type)).chain(&disk.params));
        let (mut id, mut path) = (name.as_str(), None);
        let place = match template {
            DiskTemplate::File | DiskTemplate::SharedFile => {
                path = Some(name.parse::<FilePath>().map_err(|why| why.to_string())?);
                let (directory, file) = name.rsplit_once('/').unwrap_or_default();
                id = file;
                let root = if template.is_shared() {
                    &self.cluster.shared_file_storage_dir
                } else {
                    &self.cluster.file_storage_dir
                };
                let root =
                    root.as_deref().filter(|root| !root.is_empty() && Path::new(name).starts_with(root));
                // Each instance has a directory of its own.
                root.unwrap_or(directory.rsplit_once('/').unwrap_or_default().0).to_owned()
            }
            DiskTemplate::Rbd => values.remove("pool").unwrap_or_else(|| "rbd".to_owned()),
            DiskTemplate::Plain | DiskTemplate::Ext | DiskTemplate::Mirror | DiskTemplate::Diskless => {
                first.clone()
            }
        };
        let pool = SourcePool::new(template, &place).ok_or_else(unsupported)?;
        values.retain(|name, _| pool.kind.passes_params && name != pool.key());
        let params = PoolParams::from_pairs(values).map_err(|why| why.0)?;
        Ok(SourceVolume { pool, id: VolumeId::try_from(id.to_owned()).map_err(|why| why.0)?, path, params })
    }
}
