//! Builds a standby instance from a backup of another cluster, with this cluster's networks, pools and projects.

use std::sync::Arc;

use uuid::Uuid;

use crate::{
    access::DEFAULT_PROJECT,
    devices::{DiskSettings, NicSettings},
    disk_template::DiskTemplate,
    model::{Cluster, Disk, Export, ExportedDisk, ExportedNic, Instance},
    names::{NodeName, ProjectName, RemoteName, SecurityGroupName},
    offsite::Following,
    ops::{CheckInput, ImportSource, InstanceAdd, IpChange, Operation, Refusal, common::allocation},
    params::{GroupNames, ParamValue},
    storage::{PoolName, VolumeRequest},
};

pub(super) struct Mapping<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) remote: &'a RemoteName,
    pub(super) following: &'a Following,
}

impl Mapping<'_> {
    fn lacks(&self, kind: &str, name: &str, at_source: &str) -> Refusal {
        Refusal::not_found(format!(
            "this cluster has no {kind} {name}: add it, or run gnt-backup standby follow --map-{kind} {at_source}=NAME {}",
            self.remote
        ))
    }

    /// Renames the security groups of mapped projects, which have the form `PROJECT.NAME`.
    fn groups(&self, groups: &GroupNames) -> GroupNames {
        let renamed = |group: &SecurityGroupName| {
            let project = self.following.projects.get(&group.project()?)?;
            SecurityGroupName::parse(&format!("{project}.{}", group.as_str().rsplit_once('.')?.1)).ok()
        };
        groups.iter().map(|group| renamed(group).unwrap_or_else(|| group.clone())).collect()
    }

    fn translate_nic(&self, nic: &mut ExportedNic) -> Result<(), Refusal> {
        if let Some((uuid, name)) = &mut nic.network {
            let mapped = self.following.networks.get(name).unwrap_or(name);
            let network = self.cluster.network_named(mapped);
            let network = network.ok_or_else(|| self.lacks("network", mapped.as_str(), name.as_str()))?;
            (*uuid, *name) = (network.uuid, network.name.clone());
        }
        if let Some(own) =
            nic.params.get("security_groups").and_then(GroupNames::parse).filter(|it| !it.is_empty())
        {
            nic.params = nic.params.with_groups(&self.groups(&own));
        }
        nic.inherited_groups = self.groups(&nic.inherited_groups);
        Ok(())
    }

    /// Gives a backup this cluster's networks and project. Release 0.3.0 did not record the name of the project.
    pub(super) fn translate(
        &self,
        export: &mut Export,
        project: Option<&ProjectName>,
    ) -> Result<(), Refusal> {
        let default = self.cluster.project(DEFAULT_PROJECT).expect("it always exists");
        let name = project.unwrap_or(&default.name);
        let mapped = self.following.projects.get(name).unwrap_or(name);
        // The members of another project must not get the data, so there is no fallback.
        let project = self.cluster.project_named(mapped);
        export.project =
            Some(project.map_err(|_| self.lacks("project", mapped.as_str(), name.as_str()))?.uuid);
        export.nics.iter_mut().flatten().try_for_each(|nic| self.translate_nic(nic))
    }

    /// Returns the pool of a disk. One that the standby instance has already stays where it is.
    fn pool(&self, saved: &ExportedDisk, before: Option<&Instance>) -> Result<PoolName, Refusal> {
        if let Some(disk) = before.and_then(|it| it.disks.iter().find(|disk| disk.slot == saved.slot)) {
            return Ok(disk.volume.pool.clone());
        }
        let name = saved.pool.clone().unwrap_or(PoolName::FILE);
        let mapped = self.following.pools.get(&name).or(self.following.pool.as_ref()).unwrap_or(&name);
        match self.cluster.pools.get(mapped) {
            Some(_) => Ok(mapped.clone()),
            None => Err(self.lacks("pool", mapped.as_str(), name.as_str())),
        }
    }

    /// Replaces an address that is not in the NIC's network here by one from its pool, which then stays.
    fn nic_settings(&self, saved: &ExportedNic, before: Option<&Instance>) -> NicSettings {
        let network = saved.network.as_ref().and_then(|(uuid, _)| self.cluster.networks.get(uuid));
        let Some((network, ip)) = network.zip(saved.ip) else { return NicSettings::default() };
        if allocation::fits(network, ip).is_ok() {
            return NicSettings::default();
        }
        let mut nics = before.iter().flat_map(|it| &it.nics);
        let held = nics
            .find(|nic| nic.slot == saved.slot && nic.network == Some(network.uuid))
            .and_then(|nic| nic.ip);
        NicSettings { ip: Some(held.map_or(IpChange::Pool, IpChange::Set)), ..NicSettings::default() }
    }

    /// Describes the standby instance as the import of a translated backup.
    fn import(
        &self,
        source: &ImportSource,
        export: &Export,
        before: Option<&Instance>,
    ) -> Result<InstanceAdd, Refusal> {
        let mut disks = Vec::new();
        for saved in export.disks.iter().filter(|disk| !disk.slot.is_store()) {
            let volume = VolumeRequest::in_pool(Some(self.pool(saved, before)?));
            disks.push(DiskSettings { volume, ..DiskSettings::default() });
        }
        let template = match disks.first().and_then(|disk| disk.volume.pool.as_ref()) {
            Some(pool) => self.cluster.pools.named(pool)?.kind.template,
            None => DiskTemplate::Diskless,
        };
        Ok(InstanceAdd {
            disks,
            nics: export.nics.iter().flatten().map(|nic| self.nic_settings(nic, before)).collect(),
            os: None,
            hv: self.following.hv.clone().into(),
            be: self.following.be.clone().into(),
            project: export.project.and_then(|uuid| self.cluster.project(uuid)).map(|it| it.name.clone()),
            source: Some(source.clone()),
            ..InstanceAdd::new(export.instance.clone(), template, 0)
        })
    }

    /// Returns the instance that a translated backup describes, with the volumes of `before` that it can keep, and warnings.
    pub(super) fn build(
        &self,
        given: CheckInput<'_>,
        (source, export): (&ImportSource, &Export),
        before: Option<&Instance>,
        primary: &NodeName,
    ) -> Result<(Instance, Vec<String>), Refusal> {
        // Its own name and addresses are free for its next state.
        let mut others = self.cluster.clone();
        if let Some(before) = before {
            others.instances.remove(&before.name);
        }
        let import = InstanceAdd { primary: Some(primary.clone()), ..self.import(source, export, before)? };
        let imported = import.check(CheckInput { cluster: &others, ..given })?;
        let mut after = imported.instance;
        for disk in &mut after.disks {
            let saved = export.disks.iter().find(|saved| saved.slot == disk.slot);
            keep_serial(disk, saved.and_then(|it| it.serial), &others);
        }
        if let Some(before) = before {
            after = continuing(before, after);
        }
        Ok((after, imported.warnings))
    }
}

/// Gives a disk the UUID of its source, from which the serial number follows. A guest may mount its disks by that.
fn keep_serial(disk: &mut Disk, serial: Option<Uuid>, others: &Cluster) {
    let id = serial.unwrap_or(disk.identity());
    if others.instances.values().flat_map(|it| &it.disks).any(|other| other.id == id) {
        return;
    }
    disk.id = id;
    if let Some(info) = disk.volume.info.as_mut().map(Arc::make_mut) {
        info.serial = id;
    }
}

/// Gives a new state of a standby instance the identity of the old one, and the volumes that an update can write to.
fn continuing(before: &Instance, mut after: Instance) -> Instance {
    let is_held = |disk: &Disk| before.standby.as_ref().is_some_and(|it| it.segments.contains_key(&disk.id));
    for disk in &mut after.disks {
        let Some(old) = before.disks.iter().find(|old| old.slot == disk.slot && old.origin == disk.origin)
        else {
            continue;
        };
        disk.id = old.id;
        // No pool shrinks a volume.
        if old.size_mib <= disk.size_mib && is_held(old) {
            disk.volume = old.volume.clone();
            disk.set_size(disk.size_mib);
        }
    }
    for nic in &mut after.nics {
        nic.id = before.nics.iter().find(|old| old.slot == nic.slot).map_or(nic.id, |old| old.id);
    }
    after.derive_template();
    Instance {
        uuid: before.uuid,
        created_ms: before.created_ms,
        modified_ms: before.modified_ms,
        serial: before.serial,
        generation: before.generation,
        snapshots: before.snapshots.clone(),
        notes: before.notes.clone(),
        ..after
    }
}
