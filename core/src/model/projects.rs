//! Lookups of projects, and what their instances use.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use uuid::Uuid;

use super::{Cluster, Export, Instance};
use crate::{
    access::{Allowed, DEFAULT_PROJECT, Project, Resource, Usage},
    names::{OsName, ProjectName},
    os_image::OsImage,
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

    /// Returns the committed usage of a project, without that of its backups: see [`Cluster::backup_usage`].
    pub fn usage(&self, project: Uuid) -> Usage {
        self.instances
            .in_project(project)
            .map(|instance| Usage::of(self, instance))
            .chain([self.image_usage(project)])
            .sum()
    }

    pub(crate) fn image_usage(&self, project: Uuid) -> Usage {
        Usage::only(Resource::ImageMib, self.images_of(project).map(|it| it.content.file_mib()).sum())
    }

    /// Returns the MiB that some backups count in each project. Pruning merges generations without recording their new sizes,
    /// so the oldest of a chain counts as its full disks.
    pub fn backup_usage<'a>(&self, exports: impl Iterator<Item = &'a Export>) -> BTreeMap<Uuid, u64> {
        let is_counted =
            |it: &&Export| !it.is_missing && it.generation.as_ref().is_none_or(|it| it.schedule.is_none());
        let mut counted = Vec::from_iter(exports.filter(is_counted));
        counted.sort_by_key(|it| it.number());
        let (mut chains, mut usage) = (BTreeSet::new(), BTreeMap::new());
        for export in counted {
            let Some(project) = self.project_of_export(export) else { continue };
            let is_oldest = chains.insert(export.directory());
            *usage.entry(project).or_default() += match export.generation.as_ref().filter(|_| !is_oldest) {
                Some(generation) => generation.stored_bytes.div_ceil(1 << 20).max(1),
                None => export.disks.iter().map(|disk| disk.size_mib).sum(),
            };
        }
        usage
    }

    /// Iterates over a project's own images.
    pub fn images_of(&self, project: Uuid) -> impl Iterator<Item = &OsImage> {
        self.images.values().filter(move |image| image.project == Some(project))
    }

    /// Returns the MiB that a project's quota leaves for images, if it has one.
    pub fn image_room_mib(&self, project: &Project) -> Option<u64> {
        let limit = project.quota.get(&Resource::ImageMib)?;
        Some(limit.saturating_sub(self.images_of(project.uuid).map(|it| it.content.file_mib()).sum()))
    }

    /// Whether a project may use an image or OS definition: one of its own, or one of the site's that it has on its list.
    pub fn may_use_os(&self, project: &Project, os: &OsName) -> bool {
        match self.images.get(&os.base()).and_then(|image| image.project) {
            Some(owner) => owner == project.uuid,
            None => project.allows_os(os),
        }
    }
}

impl Usage {
    pub(crate) fn of(cluster: &Cluster, instance: &Instance) -> Self {
        let be = cluster.be_of(instance);
        let disks = instance.disks.iter().chain(instance.snapshot_disks().map(|(_, disk)| disk));
        let disk_mib = disks.filter(|disk| !disk.slot.is_store()).map(|disk| disk.size_mib).sum();
        Usage([1, be.vcpus.0.into(), be.memory_mib(), disk_mib, 0, 0])
    }

    /// Returns what a change adds to the instance's project. What it frees counts only once it is committed.
    pub(crate) fn growth(cluster: &Cluster, before: Option<&Instance>, after: &Instance) -> Self {
        let before = before.filter(|it| it.project == after.project).map(|it| Usage::of(cluster, it));
        let (before, after) = (before.unwrap_or_default(), Usage::of(cluster, after));
        Usage(Resource::ALL.map(|it| after.get(it).saturating_sub(before.get(it))))
    }
}
