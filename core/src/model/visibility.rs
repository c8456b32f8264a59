//! The part of the configuration that a confined caller sees.
//!
//! Queries and name lookups run on a reduced copy, so that not even a suggestion for a typo can name anything else.

use std::{collections::BTreeSet, sync::Arc};

use uuid::Uuid;

use super::{Cluster, Export, Instance, Instances};
use crate::{
    access::{Access, Project, Record, Rights},
    names::{ProjectName, SecurityGroupName},
    networks::Network,
    offsite::Offsite,
    refusal::Refusal,
    shared_map::SharedMap,
};

/// Stands for an instance whose name a message must not have.
pub const FOREIGN_INSTANCE: &str = "an instance of another project";

impl Instance {
    /// Names it in a message about an instance of `project`, whose members may read that whoever has caused it.
    pub fn named_for(&self, project: Uuid) -> String {
        if self.project == project { format!("instance {}", self.name) } else { FOREIGN_INSTANCE.to_owned() }
    }
}

impl Cluster {
    pub fn projects_of<'a>(&'a self, rights: &Rights) -> impl Iterator<Item = &'a Project> {
        self.projects().filter(|project| rights.role_in(project.uuid).is_some())
    }

    /// Looks a project up among those of a caller.
    pub fn visible_project(&self, rights: &Rights, name: &ProjectName) -> Result<&Project, Refusal> {
        let known = || self.projects_of(rights).map(|project| project.name.as_str());
        let found = self.projects_of(rights).find(|project| project.name == *name);
        found.ok_or_else(|| Refusal::unknown("project", name.as_str(), known()))
    }

    /// Returns a copy with some projects' objects, but without backups: see [`Cluster::exports_in`].
    ///
    /// Nodes, groups, pools and defaults stay, because instances are resolved with them.
    #[must_use]
    pub fn reduced_to(&self, projects: &BTreeSet<Uuid>) -> Cluster {
        let instances = projects.iter().flat_map(|project| self.instances.in_project(*project));
        let instances = Instances::from_iter(instances.map(|it| (it.name.clone(), it.clone())));
        let trash = self.trash.values().filter(|entry| projects.contains(&entry.project));
        let projects = Vec::from_iter(projects.iter().filter_map(|uuid| self.project(*uuid)));
        let used =
            BTreeSet::from_iter(instances.values().flat_map(|it| &it.nics).filter_map(|nic| nic.network));
        let is_usable = |uuid| used.contains(uuid) || projects.iter().any(|it| it.networks.contains(uuid));
        let is_visible =
            |name: &SecurityGroupName| projects.iter().any(|it| name.is_usable_in(it.name.as_str()));
        let networks = self.networks.values().filter(|it| is_usable(&it.uuid)).map(|network| Network {
            security_groups: network
                .security_groups
                .iter()
                .filter(|name| is_visible(name))
                .cloned()
                .collect(),
            ..network.clone()
        });
        let security_groups = self.security_groups.values().filter(|it| is_visible(&it.name));
        let images =
            self.images.iter().filter(|(name, _)| projects.iter().any(|it| self.may_use_os(it, name)));
        let remotes = self
            .offsite
            .remotes
            .iter()
            .filter(|(_, remote)| projects.iter().any(|it| it.remotes.contains(&remote.uuid)));
        let remotes = remotes.map(|(name, remote)| (name.clone(), remote.clone()));
        Cluster {
            uuid: self.uuid,
            name: self.name.clone(),
            serial: self.serial,
            master: self.master.clone(),
            hooks: self.hooks.clone(),
            hypervisor: self.hypervisor,
            defaults: self.defaults.clone(),
            ganeti_compat: self.ganeti_compat,
            fence_command: self.fence_command.clone(),
            master_address: None,
            allowed: self.allowed.clone(),
            resume_limit_ms: self.resume_limit_ms,
            tags: Default::default(),
            groups: self.groups.clone(),
            networks: networks.map(|network| (network.uuid, network)).collect(),
            security_groups: security_groups.map(|it| (it.name.clone(), it.clone())).collect(),
            nodes: self.nodes.clone(),
            instances,
            exports: Default::default(),
            images: images.map(|(name, image)| (name.clone(), image.clone())).collect(),
            clients: Default::default(),
            cleanups: Default::default(),
            trash: trash.map(|entry| (entry.uuid, entry.clone())).collect(),
            roll: None,
            pools: self.pools.clone(),
            backup_schedules: Default::default(),
            offsite: Offsite {
                histories: self.offsite.histories.clone(),
                remotes: Arc::new(remotes.collect()),
            },
            transition: None,
            unconfirmed: self.unconfirmed.clone(),
            is_upgrading: self.is_upgrading,
            access: Access::from(Vec::from_iter(projects.iter().map(|it| Record::Project((*it).clone())))),
        }
    }

    /// Returns the backups of some projects.
    pub fn exports_in(&self, projects: &BTreeSet<Uuid>) -> SharedMap<Uuid, Export> {
        let instances = projects.iter().flat_map(|project| self.instances.in_project(*project));
        let owners = BTreeSet::from_iter(instances.map(|instance| instance.uuid));
        let is_own = |export: &&Export| match export.project {
            Some(project) => projects.contains(&project),
            None => export.owner.is_some_and(|owner| owners.contains(&owner)),
        };
        self.exports.values().filter(is_own).map(|export| (export.uuid, export.clone())).collect()
    }
}
