//! The resources and the reachability of the nodes, which are not part of the configuration.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    cpu::HostCpu, facts::NodeFacts, firewall::TapModes, names::NodeName, shared_map::SharedMap,
    storage::PoolName,
};

/// The resources that a node last reported.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    pub facts: NodeFacts,
    /// The size of the file system for disks.
    pub disk_mib: Option<u64>,
    /// Whether that file system is so full that the node frees all trash in it.
    pub is_too_full_for_trash: bool,
    /// Whether it has no directory for shared disks.
    pub lacks_shared_storage: bool,
    /// The modes in which it cannot enforce security groups.
    pub lacks_firewall: TapModes,
    /// The added pools that it has reported on.
    pub pools: BTreeMap<PoolName, PoolState>,
    pub cpu: Option<Arc<HostCpu>>,
}

/// A node's report on a storage pool, without the figures that change with every write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PoolState {
    /// The space that is free or in the cluster's own volumes, if the pool tells.
    pub capacity_mib: Option<u64>,
    /// Whether volumes take space only as they are written.
    pub is_thin: bool,
    /// Whether it takes no new volumes.
    pub is_full: bool,
    /// Whether the node frees all trash in it.
    pub is_too_full_for_trash: bool,
    /// The reason why the node cannot use it.
    pub problem: Option<String>,
}

/// The hosts of all nodes. Cloning is cheap.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Hosts {
    pub known: SharedMap<NodeName, Arc<Host>>,
    /// The nodes that do not answer, but are not marked offline.
    pub unreachable: BTreeSet<NodeName>,
}
