//! Projects, which own instances, and the parts of the cluster that each may use.

use std::{collections::BTreeSet, sync::LazyLock};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Quota;
use crate::{
    model::{Cluster, Export},
    names::{self, OsName, ProjectName},
    storage::PoolName,
};

/// The project that every cluster has.
pub const DEFAULT_PROJECT: Uuid = Uuid::nil();

static DEFAULT: LazyLock<Project> = LazyLock::new(|| {
    let name = ProjectName::parse("default").expect("it is a label");
    Project { networks: Allowed::All, ..Project::new(DEFAULT_PROJECT, name) }
});

/// The objects of one kind that a project may use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Allowed<T: Ord> {
    All,
    Only(BTreeSet<T>),
}

impl<T: Ord> Allowed<T> {
    pub fn contains(&self, item: &T) -> bool {
        match self {
            Allowed::All => true,
            Allowed::Only(items) => items.contains(item),
        }
    }

    pub(crate) fn try_map<U: Ord, E>(&self, map: impl Fn(&T) -> Result<U, E>) -> Result<Allowed<U>, E> {
        match self {
            Allowed::All => Ok(Allowed::All),
            Allowed::Only(items) => items.iter().map(map).collect::<Result<_, _>>().map(Allowed::Only),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Project {
    pub uuid: Uuid,
    pub name: ProjectName,
    pub description: String,
    pub quota: Quota,
    pub networks: Allowed<Uuid>,
    pub pools: Allowed<PoolName>,
    /// Images and OS definitions. A name without a variant stands for all variants.
    pub images: Allowed<OsName>,
    pub node_groups: Allowed<Uuid>,
}

/// The project of a job, which may outlive it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectRef {
    pub uuid: Uuid,
    pub name: ProjectName,
}

impl Project {
    /// Returns a project without networks: those reach other teams' guests.
    pub fn new(uuid: Uuid, name: ProjectName) -> Self {
        Project {
            uuid,
            name,
            description: String::new(),
            quota: Quota::new(),
            networks: Allowed::Only(BTreeSet::new()),
            pools: Allowed::All,
            images: Allowed::All,
            node_groups: Allowed::All,
        }
    }

    pub fn allows_os(&self, os: &OsName) -> bool {
        os.is_none() || self.images.contains(os) || self.images.contains(&os.base())
    }

    pub fn to_ref(&self) -> ProjectRef {
        ProjectRef { uuid: self.uuid, name: self.name.clone() }
    }
}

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

    pub fn project_named(&self, name: &ProjectName) -> Result<&Project, String> {
        let known = || self.projects().map(|project| project.name.as_str());
        self.projects()
            .find(|it| it.name == *name)
            .ok_or_else(|| names::unknown("project", name.as_str(), known()))
    }

    /// Returns the project of a backup, if that is known.
    pub fn project_of_export(&self, export: &Export) -> Option<Uuid> {
        export.project.or_else(|| Some(self.owner_of(export)?.project))
    }
}
