//! Lookups of projects, and what their instances use.

use std::sync::LazyLock;

use uuid::Uuid;

use super::{Cluster, Export, Instance};
use crate::{
    access::{Allowed, DEFAULT_PROJECT, Project, Resource, Usage},
    names::ProjectName,
    refusal::Refusal,
};

static DEFAULT: LazyLock<Project> = LazyLock::new(|| {
    let name = ProjectName::parse("default").expect("it is a label");
    Project { networks: Allowed::All, ..Project::new(DEFAULT_PROJECT, name) }
});

impl Cluster {
    /// Iterates over all projects, the default one first.
    pub fn projects(&self) -> impl Iterator<Item = &Project> {
        let stored = &self.access.projects;
        (!stored.contains_key(&DEFAULT_PROJECT)).then(|| &*DEFAULT).into_iter().chain(stored.values())
    }

    pub fn project(&self, uuid: Uuid) -> Option<&Project> {
        self.access.projects.get(&uuid).or_else(|| (uuid == DEFAULT_PROJECT).then(|| &*DEFAULT))
    }

    /// Returns a project's name. It is empty if a restore of the configuration has lost the project.
    pub fn project_name(&self, uuid: Uuid) -> &str {
        self.project(uuid).map_or("", |project| project.name.as_str())
    }

    pub fn project_named(&self, name: &ProjectName) -> Result<&Project, Refusal> {
        let known = || self.projects().map(|project| project.name.as_str());
        self.projects()
            .find(|it| it.name == *name)
            .ok_or_else(|| Refusal::unknown("project", name.as_str(), known()))
    }

    /// Returns the project of a backup, if that is known.
    pub fn project_of_export(&self, export: &Export) -> Option<Uuid> {
        export.project.or_else(|| Some(self.owner_of(export)?.project))
    }

    /// Returns the committed usage of a project.
    pub fn usage(&self, project: Uuid) -> Usage {
        self.instances.in_project(project).map(|instance| Usage::of(self, instance)).sum()
    }
}

impl Usage {
    pub(crate) fn of(cluster: &Cluster, instance: &Instance) -> Self {
        let be = cluster.be_of(instance);
        let disks = instance.disks.iter().chain(instance.snapshot_disks().map(|(_, disk)| disk));
        let disk_mib = disks.filter(|disk| !disk.slot.is_store()).map(|disk| disk.size_mib).sum();
        Usage([1, be.vcpus.0.into(), be.memory_mib(), disk_mib])
    }

    /// Returns what a change adds to the instance's project. What it frees counts only once it is committed.
    pub(crate) fn growth(cluster: &Cluster, before: Option<&Instance>, after: &Instance) -> Self {
        let before = before.filter(|it| it.project == after.project).map(|it| Usage::of(cluster, it));
        let (before, after) = (before.unwrap_or_default(), Usage::of(cluster, after));
        Usage(Resource::ALL.map(|it| after.get(it).saturating_sub(before.get(it))))
    }
}
