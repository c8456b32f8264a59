//! The nodes' reports on one instance.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::{
    calls::MirrorStatus,
    names::NodeName,
    storage::{VolumeRef, VolumeUse},
};

/// A volume that exists and holds a disk of the instance, by its label or by the configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundCopy {
    pub node: NodeName,
    pub disk: Uuid,
    pub volume: VolumeRef,
    /// 0 if it is not known.
    pub size_mib: u64,
    pub last_use: VolumeUse,
}

/// A guest that a node has started and not been told to stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundGuest {
    pub node: NodeName,
    pub generation: u64,
    /// Whether it is running or paused.
    pub is_up: bool,
}

/// Everything that is known about an instance without the configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Evidence {
    pub copies: Vec<FoundCopy>,
    pub guests: Vec<FoundGuest>,
    /// A node's record of the mirror from its own copy to a volume.
    pub mirrors: BTreeMap<(NodeName, Uuid), MirrorStatus>,
    /// The volumes without which a node has promised to complete no write.
    pub guards: BTreeSet<(NodeName, Uuid)>,
    /// The nodes that are offline or gave no usable answer, each with the reason.
    pub silent: BTreeMap<NodeName, String>,
}

impl Evidence {
    pub(super) fn is_up_on(&self, node: &NodeName) -> bool {
        self.guests.iter().any(|it| it.is_up && it.node == *node)
    }

    pub(super) fn mirror(&self, from: &FoundCopy, to: &VolumeRef) -> Option<MirrorStatus> {
        self.mirrors.get(&(from.node.clone(), to.name)).copied()
    }

    /// Whether every acknowledged write to one copy has provably reached another.
    pub(super) fn is_contained(&self, copy: &FoundCopy, within: &FoundCopy) -> bool {
        !self.is_up_on(&copy.node)
            && (self.mirror(copy, &within.volume) == Some(MirrorStatus::Ready)
                || self.guards.contains(&(copy.node.clone(), within.volume.name)))
    }
}

impl FoundCopy {
    /// Returns the latest generation of the instance that has used it.
    pub(super) fn generation(&self) -> u64 {
        match self.last_use {
            VolumeUse::Primary { generation } | VolumeUse::Replica { generation } => generation,
            VolumeUse::Unknown | VolumeUse::Host => 0,
        }
    }

    /// Whether it may have writes of its own from this generation on.
    pub(super) fn is_written_since(&self, since: u64) -> bool {
        match self.last_use {
            VolumeUse::Primary { generation } => generation >= since,
            VolumeUse::Host => true,
            VolumeUse::Unknown | VolumeUse::Replica { .. } => false,
        }
    }

    pub(super) fn describe(&self) -> String {
        let last_use = match self.last_use {
            VolumeUse::Unknown => "no record of its use".to_owned(),
            VolumeUse::Replica { .. } => "a replica, which may be incomplete".to_owned(),
            VolumeUse::Primary { generation } => format!("written in generation {generation}"),
            VolumeUse::Host => "activated on the host".to_owned(),
        };
        format!("{} has {} ({last_use})", self.node, self.volume.id())
    }
}
