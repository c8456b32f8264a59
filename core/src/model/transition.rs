//! The state of a move from Ganeti, from `gnt import ganeti cluster` until `finish`.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Cluster, Instance};
use crate::{
    calls::{GanetiRecord, GanetiVolume},
    devices::Mac,
    names::{ClusterName, NodeName},
    shared_map::SharedMap,
    storage::VolumeRef,
};

/// A Ganeti cluster whose instances are being imported.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Transition {
    pub uuid: Uuid,
    pub name: ClusterName,
    /// Ganeti's master node when the cluster was last imported.
    pub master: NodeName,
    /// By the UUID, which is the same in both systems.
    pub instances: SharedMap<Uuid, Tracked>,
}

/// An instance as Ganeti records it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tracked {
    pub record: GanetiRecord,
    pub macs: Vec<Mac>,
    pub ips: Vec<IpAddr>,
    pub custody: Custody,
}

/// The system that may run an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Custody {
    /// Its name and addresses are reserved in Muster.
    Ganeti,
    /// It is offline in Ganeti, and may be given back.
    Imported(Box<Origin>),
    /// There is no way back.
    Finished,
}

/// The storage of an instance at its import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub primary: NodeName,
    pub volumes: Vec<GanetiVolume>,
    pub leftovers: Vec<Leftover>,
}

/// A volume that only Ganeti uses: DRBD's metadata, or the data volume of its secondary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leftover {
    pub node: NodeName,
    pub volume: VolumeRef,
}

impl Tracked {
    pub fn origin(&self) -> Option<&Origin> {
        match &self.custody {
            Custody::Imported(origin) => Some(origin),
            Custody::Ganeti | Custody::Finished => None,
        }
    }

    /// Returns its origin, if Ganeti's record still describes the instance.
    ///
    /// # Errors
    /// Says why it cannot be given back.
    pub fn way_back(&self, instance: &Instance) -> Result<&Origin, String> {
        let origin = self.origin().ok_or("its import was finished")?;
        let nics = || instance.nics.iter();
        if instance.primary != origin.primary {
            Err(format!("its primary node is no longer {}", origin.primary))
        } else if instance
            .disks
            .iter()
            .map(|disk| &disk.volume)
            .ne(origin.volumes.iter().map(|it| &it.volume))
        {
            Err("its disks were added, removed, grown or replaced".to_owned())
        } else if nics().map(|nic| &nic.mac).ne(&self.macs)
            || nics().filter_map(|nic| nic.ip.as_ref()).ne(&self.ips)
        {
            Err("its NICs or their addresses were changed".to_owned())
        } else if nics().any(|nic| !nic.own_groups().is_empty()) {
            Err("it has security groups, which Ganeti would not enforce: detach them first".to_owned())
        } else if !instance.snapshots.is_empty() {
            Err("it has snapshots, which must be removed first".to_owned())
        } else {
            Ok(origin)
        }
    }
}

impl Cluster {
    /// Returns Ganeti's record of an instance, during a move.
    pub fn tracked(&self, instance: Uuid) -> Option<&Tracked> {
        self.transition.as_ref()?.instances.get(&instance)
    }

    /// Iterates over the instances that are still in Ganeti.
    pub fn in_ganeti(&self) -> impl Iterator<Item = &Tracked> {
        self.transition.iter().flat_map(|it| it.instances.values()).filter(|it| it.custody == Custody::Ganeti)
    }

    /// Finds the node that Ganeti calls `name`. Either system may use a host's short name.
    pub fn ganeti_node(&self, name: &NodeName) -> Option<&NodeName> {
        let is_short = |own: &&NodeName| {
            name.as_str().strip_prefix(own.as_str()).is_some_and(|rest| rest.starts_with('.'))
        };
        name.meant(&self.nodes).or_else(|| self.nodes.keys().rfind(is_short))
    }
}
