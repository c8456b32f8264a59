//! A security group, its rules and its owner. `firewall` applies the groups to a cluster.

mod rule;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub use self::rule::{Direction, Peer, PortRange, Protocol, Rule, RuleError, Service};
use crate::{
    names::{ProjectName, SecurityGroupName},
    params::GroupNames,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecurityGroup {
    pub uuid: Uuid,
    /// It never changes, and it determines the owner.
    pub name: SecurityGroupName,
    pub rules: BTreeSet<Rule>,
    /// Starts at 1, and grows with each job that changes the group.
    pub serial: u32,
}

/// The kind of a group's owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    Cluster,
    Project,
}

impl Tier {
    pub const ALL: [Self; 2] = [Tier::Cluster, Tier::Project];

    pub fn as_str(self) -> &'static str {
        match self {
            Tier::Cluster => "cluster",
            Tier::Project => "project",
        }
    }
}

impl SecurityGroupName {
    /// Returns the project of a name of the form `PROJECT.NAME`. Any other group belongs to the cluster.
    pub fn project(&self) -> Option<ProjectName> {
        ProjectName::parse(self.as_str().rsplit_once('.')?.0).ok()
    }

    pub fn tier(&self) -> Tier {
        if self.as_str().contains('.') { Tier::Project } else { Tier::Cluster }
    }

    /// Whether the group belongs to the cluster or to this project.
    pub fn is_usable_in(&self, project: &str) -> bool {
        self.as_str().rsplit_once('.').is_none_or(|(owner, _)| owner == project)
    }
}

impl GroupNames {
    #[must_use]
    pub fn in_tier(&self, tier: Tier) -> Self {
        self.iter().filter(|name| name.tier() == tier).cloned().collect()
    }
}
