//! The volumes of disks and instances, and what their pools imply.

use super::{Cluster, Disk, Instance};
use crate::{
    disk_template::DiskTemplate,
    names::NodeName,
    storage::{Pool, PoolName, VolumeRef},
};

impl Disk {
    /// Iterates over its volume and those of its replicas, each with its node.
    pub fn volumes<'a>(
        &'a self,
        primary: &'a NodeName,
    ) -> impl Iterator<Item = (&'a NodeName, &'a VolumeRef)> {
        std::iter::once((primary, &self.volume)).chain(self.mirrors.iter().map(|it| (&it.node, &it.volume)))
    }

    /// Whether only one node sees its volume. Only such a disk can have replicas.
    pub fn is_local(&self) -> bool {
        !self.volume.is_shared()
    }

    /// Whether one of its volumes was adopted. After a failover, that is a replica.
    pub fn is_adopted(&self) -> bool {
        self.volume.is_adopted() || self.mirrors.iter().any(|it| it.volume.is_adopted())
    }

    pub fn set_size(&mut self, size_mib: u64) {
        self.size_mib = size_mib;
        self.volume.set_size(size_mib);
        self.mirrors.iter_mut().for_each(|it| it.volume.set_size(size_mib));
    }
}

impl Instance {
    /// Iterates over the volumes of all disks and replicas, each with its node.
    pub fn volumes(&self) -> impl Iterator<Item = (&NodeName, &VolumeRef)> {
        self.disks.iter().flat_map(|disk| disk.volumes(&self.primary))
    }

    /// Says how to rebuild a missing volume of a mirrored disk from its other copy.
    pub fn rebuild_advice(&self, volume: uuid::Uuid) -> Option<String> {
        let (name, disk) =
            (&self.name, self.disks.iter().find(|it| it.has_volume(volume) && !it.mirrors.is_empty())?);
        Some(if disk.volume.name == volume {
            format!(
                "to rebuild it from its replica, shut the instance down and run gnt-instance replace-disks -p {name}"
            )
        } else {
            format!("to rebuild the replica, run gnt-instance replace-disks -s {name}")
        })
    }

    pub fn shared_volumes(&self) -> impl Iterator<Item = &VolumeRef> {
        self.disks.iter().map(|disk| &disk.volume).filter(|volume| volume.is_shared())
    }

    /// Returns the template of one of its disks.
    pub fn template_of(&self, disk: &Disk) -> DiskTemplate {
        if self.template.has_copies() && disk.is_local() {
            self.template
        } else {
            disk.volume.kind().template
        }
    }

    /// Sets the template to that of the disk which restricts its nodes most.
    pub fn derive_template(&mut self) {
        if let Some(disk) = self.disks.iter().min_by_key(|disk| !disk.is_local()) {
            self.template = self.template_of(disk);
        }
    }

    /// Spells its template, or returns `mixed` as Ganeti does if its disks have several.
    pub fn template_name(&self, spell: fn(DiskTemplate) -> &'static str) -> &'static str {
        let is_mixed = self.data_disks().iter().any(|disk| self.template_of(disk) != self.template);
        if is_mixed { "mixed" } else { spell(self.template) }
    }

    /// Whether the storage alone can stop all writes of its guest.
    pub fn is_fenced_by_storage(&self) -> bool {
        !self.disks.is_empty() && self.disks.iter().all(|disk| disk.volume.kind().fences)
    }

    /// Whether a recovery needs the old primary powered off, because neither write guards nor the storage stop its guest.
    pub fn needs_node_fence(&self) -> bool {
        self.disks.is_empty() || self.shared_volumes().any(|volume| !volume.kind().fences)
    }
}

impl Cluster {
    /// Iterates over the instances that have a disk or a snapshot in a pool.
    pub fn instances_in_pool<'a>(&'a self, pool: &'a PoolName) -> impl Iterator<Item = &'a Instance> {
        self.instances
            .values()
            .filter(move |instance| instance.owned_volumes().any(|(_, volume)| volume.pool == *pool))
    }

    /// Iterates over the online nodes that reach a pool.
    pub fn nodes_of<'a>(&'a self, pool: &'a Pool) -> impl Iterator<Item = &'a NodeName> {
        let nodes = self
            .nodes
            .values()
            .filter(|node| !node.offline && !node.hooks_only && pool.is_reached_by(node.group));
        nodes.map(|node| &node.name)
    }

    /// Checks that an instance's nodes reach all its pools.
    ///
    /// # Errors
    /// Names the first node and pool for which that is not so.
    pub fn check_pools(&self, instance: &Instance) -> Result<(), String> {
        for pool in instance.disks.iter().filter_map(|disk| self.pools.get(&disk.volume.pool)) {
            for node in std::iter::once(&instance.primary).chain(instance.replicas().map(|it| &it.node)) {
                if let Some(group) = self.group_of(node).filter(|group| !pool.is_reached_by(group.uuid)) {
                    return Err(format!(
                        "node {node} is in group {}, which does not reach storage pool {}",
                        group.name, pool.name
                    ));
                }
            }
        }
        Ok(())
    }
}
