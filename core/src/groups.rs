//! Node groups. Each node is in exactly one.
//!
//! Nodes and networks refer to a group by UUID, so renaming it changes one record. The UUID of a cluster's first group is
//! derived from the cluster's UUID. A configuration that predates groups therefore has that group too, with all nodes in
//! it, although it has no record.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{ipolicy::InstancePolicy, names::GroupName, tags::Tags};

/// The name of a cluster's first group, until somebody gives it another.
const FIRST_GROUP_NAME: &str = "default";

/// The policy for placing new instances on a group's nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AllocPolicy {
    #[default]
    Preferred,
    /// They are, where there is no better place: for whoever chooses the place.
    LastResort,
    Unallocable,
}

impl AllocPolicy {
    /// `preferred`, `last_resort` or `unallocable`.
    pub fn as_str(self) -> &'static str {
        match self {
            AllocPolicy::Preferred => "preferred",
            AllocPolicy::LastResort => "last_resort",
            AllocPolicy::Unallocable => "unallocable",
        }
    }

    /// Parses one of these words.
    pub fn parse(text: &str) -> Option<Self> {
        let all = [AllocPolicy::Preferred, AllocPolicy::LastResort, AllocPolicy::Unallocable];
        all.into_iter().find(|policy| policy.as_str() == text)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Stays when the name is a label only.
    pub uuid: Uuid,
    pub name: GroupName,
    /// Whether its nodes get new instances.
    pub alloc_policy: AllocPolicy,
    pub tags: Tags,
    /// The parts of the instance policy that differ from the cluster's.
    #[serde(default, skip_serializing_if = "InstancePolicy::is_empty")]
    pub ipolicy: InstancePolicy,
}

impl Group {
    /// The first group of the cluster with this uuid.
    pub fn first(cluster: Uuid) -> Self {
        Group {
            uuid: first_uuid(cluster),
            name: GroupName::parse(FIRST_GROUP_NAME).expect("it is a label"),
            alloc_policy: AllocPolicy::default(),
            tags: Tags::default(),
            ipolicy: InstancePolicy::default(),
        }
    }
}

/// The uuid of a cluster's first group.
pub fn first_uuid(cluster: Uuid) -> Uuid {
    Uuid::from_u128(cluster.as_u128() ^ 1)
}
