//! The resources and the reachability of the nodes, which are not part of the configuration.

use std::{collections::BTreeSet, sync::Arc};

use crate::{facts::NodeFacts, names::NodeName, shared_map::SharedMap};

/// The resources that a node last reported.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    pub facts: NodeFacts,
    /// The size of the file system for disks.
    pub disk_mib: Option<u64>,
    /// Whether it has no directory for shared disks.
    pub lacks_shared_storage: bool,
}

/// The hosts of all nodes. Cloning is cheap.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Hosts {
    pub known: SharedMap<NodeName, Arc<Host>>,
    /// The nodes that do not answer, but are not marked offline.
    pub unreachable: BTreeSet<NodeName>,
}
