//! Projects, which own instances, and the parts of the cluster that each may use.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Quota;
use crate::{
    names::{OsName, ProjectName},
    refusal::Refusal,
    storage::PoolName,
};

/// The project that every cluster has.
pub const DEFAULT_PROJECT: Uuid = Uuid::nil();

/// The objects of one kind that a project may use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Allowed<T: Ord> {
    All,
    Only(BTreeSet<T>),
}

impl<T: Ord> Allowed<T> {
    pub fn none() -> Self {
        Allowed::Only(BTreeSet::new())
    }

    pub fn is_none(&self) -> bool {
        matches!(self, Allowed::Only(items) if items.is_empty())
    }

    pub fn contains(&self, item: &T) -> bool {
        match self {
            Allowed::All => true,
            Allowed::Only(items) => items.contains(item),
        }
    }

    /// Whether it allows everything that the other does.
    pub fn includes(&self, other: &Self) -> bool {
        match other {
            Allowed::All => matches!(self, Allowed::All),
            Allowed::Only(items) => items.iter().all(|item| self.contains(item)),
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
    /// The remotes to which its members may upload, and from which they may restore.
    #[serde(default = "Allowed::none", skip_serializing_if = "Allowed::is_none")]
    pub remotes: Allowed<Uuid>,
    #[serde(default = "Allowed::none", skip_serializing_if = "Allowed::is_none")]
    pub abilities: Allowed<Ability>,
}

/// A use of the site's storage that a project's members have only if an admin allows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ability {
    Drills,
    /// Adding images of its own.
    Images,
}

impl Ability {
    pub const EXPECTED: &str = "expected drills or images";

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Drills => "drills",
            Self::Images => "images",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        [Self::Drills, Self::Images].into_iter().find(|it| it.as_str() == text)
    }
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
            networks: Allowed::none(),
            remotes: Allowed::none(),
            abilities: Allowed::none(),
            pools: Allowed::All,
            images: Allowed::All,
            node_groups: Allowed::All,
        }
    }

    /// Whether its list has an OS. See [`Cluster::may_use_os`](crate::model::Cluster::may_use_os).
    pub fn allows_os(&self, os: &OsName) -> bool {
        os.is_none() || self.images.contains(os) || self.images.contains(&os.base())
    }

    /// Refuses a member what the project has not been allowed.
    pub fn require(&self, ability: Ability) -> Result<(), Refusal> {
        if self.abilities.contains(&ability) {
            return Ok(());
        }
        let (name, ability) = (&self.name, ability.as_str());
        let why = format!(
            "project {name} may not have {ability} of its own: an admin allows that with gnt-project modify --allow"
        );
        Err(Refusal::policy_violation(why).about("project", name))
    }

    /// Whether a name has the form of those of its own users and images, `PROJECT.NAME`. No other team can take such a name,
    /// and none of the site's is shadowed by one.
    pub fn is_prefix_of(&self, name: &str) -> bool {
        name.strip_prefix(self.name.as_str()).is_some_and(|rest| rest.starts_with('.'))
    }

    pub fn to_ref(&self) -> ProjectRef {
        ProjectRef { uuid: self.uuid, name: self.name.clone() }
    }
}
