//! The placement options of operations that put more on a node.

use serde::{Deserialize, Serialize};

use crate::{
    disk_template::Reach,
    model::{Cluster, Instance},
    names::{AllocatorName, BUILT_IN_ALLOCATOR, GroupName, InstanceName, NodeName},
    placement::Severity,
};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlacementOptions {
    /// The allocator. Operations that have a default node choose another one only if this is set.
    pub allocator: Option<AllocatorName>,
    /// The group to choose from. By default, a new instance may go to any group and an existing one stays in its own.
    pub group: Option<GroupName>,
    /// Turns every violation into a warning.
    pub ignore_capacity: bool,
    /// Turns violations of N+1, vCPU limits and tag rules into warnings.
    pub ignore_soft_errors: bool,
    /// Treats chosen nodes like named ones: where capacity is not enforced, a lack of room is only a warning.
    pub best_effort: bool,
    /// Replaces the named node if it has no room or its hooks deny.
    pub is_proposal: bool,
}

/// The roles for which an operation leaves the choice of a node to placement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OpenRoles {
    Primary,
    Secondary,
    Both,
}

impl OpenRoles {
    pub(crate) fn of(primary: bool, secondary: bool) -> Option<Self> {
        match (primary, secondary) {
            (true, true) => Some(OpenRoles::Both),
            (true, false) => Some(OpenRoles::Primary),
            (false, true) => Some(OpenRoles::Secondary),
            (false, false) => None,
        }
    }

    pub(crate) fn has_primary(self) -> bool {
        self != OpenRoles::Secondary
    }

    pub(crate) fn has_secondary(self) -> bool {
        self != OpenRoles::Primary
    }

    /// Returns the roles as scripts see them.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            OpenRoles::Primary => "primary",
            OpenRoles::Secondary => "secondary",
            OpenRoles::Both => "primary secondary",
        }
    }
}

impl PlacementOptions {
    pub fn is_default(&self) -> bool {
        *self == PlacementOptions::default()
    }

    /// Returns the options that ask for the built-in allocator.
    pub fn built_in() -> Self {
        let allocator = AllocatorName::parse(BUILT_IN_ALLOCATOR).expect("it is a valid name");
        PlacementOptions { allocator: Some(allocator), ..PlacementOptions::default() }
    }

    /// Returns the site's allocator program, if one is to be used.
    pub fn program(&self) -> Option<&AllocatorName> {
        self.allocator.as_ref().filter(|name| name.as_str() != BUILT_IN_ALLOCATOR)
    }

    /// Returns the open role of a migration or a failover. Only an instance that can run on any node has one.
    pub(in crate::ops) fn open_target(
        &self,
        cluster: &Cluster,
        instance: &InstanceName,
        node: Option<&NodeName>,
    ) -> Option<OpenRoles> {
        let floats = cluster.instances.get(instance)?.template.reach() == Reach::AnyNode;
        OpenRoles::of(floats && (node.is_none() || self.is_proposal), false)
    }

    /// Returns the worst violation that is only a warning for an instance that will have this primary node.
    ///
    /// Soft rules never keep an instance on an offline or drained node: the N+1 reserve exists to be used then.
    pub(crate) fn tolerated(
        &self,
        cluster: &Cluster,
        before: Option<&Instance>,
        primary: &NodeName,
        is_chosen: bool,
    ) -> Severity {
        let is_closed =
            |name: &NodeName| cluster.nodes.get(name).is_some_and(|node| node.offline || node.drained);
        let escapes =
            before.is_some_and(|it| is_closed(&it.primary) || it.secondaries().iter().any(is_closed));
        if self.ignore_capacity {
            Severity::Required
        } else if (self.best_effort || !is_chosen) && !cluster.ipolicy_on(primary).enforces_capacity() {
            Severity::Capacity
        } else if self.ignore_soft_errors || escapes {
            Severity::Soft
        } else {
            Severity::None
        }
    }
}
