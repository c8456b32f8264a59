//! The master's queries to nodes for a job, and their results.

use std::collections::BTreeMap;

use crate::{
    catalogue::Purpose,
    facts::NodeFacts,
    ganeti::{SourceCluster, SourceInstance},
    names::{InstanceName, NodeName},
    ops::{
        BackupPromote, ClusterReconcile, ExportContext, ImportSource, InstanceAdd, PendingNode, RemotePrune,
        SiteRestore, StandbyUpdate, SubmitContext,
    },
    storage::VolumeId,
};

/// Something to read before an operation can be locked and planned, with the place for the answer.
#[derive(Debug)]
pub enum Inquiry<'a> {
    /// The backups of an instance on a node. Their records are brought up to date.
    Backups {
        node: &'a NodeName,
        instance: &'a InstanceName,
        context: Option<&'a mut ExportContext>,
    },
    /// The export from which a new instance is restored.
    Source(&'a mut InstanceAdd),
    /// A backup of an existing instance on a remote.
    RemoteBackup(&'a mut ImportSource, Purpose),
    /// Ganeti's configuration, found through this node or the last known master.
    GanetiCluster {
        node: Option<&'a NodeName>,
        found: &'a mut Option<Box<SourceCluster>>,
        advice: &'static str,
    },
    /// An instance of Ganeti, and its full name.
    GanetiInstance {
        name: &'a mut InstanceName,
        found: &'a mut Option<Box<SourceInstance>>,
    },
    GanetiMaster(&'a mut Option<NodeName>),
    /// The differences between the configuration and the nodes.
    Comparison(&'a mut ClusterReconcile),
    /// An inventory of all instances, from the nodes and a remote.
    Site(&'a mut SiteRestore),
    /// The backup on a followed remote that a standby instance should have.
    Offer(&'a mut StandbyUpdate),
    /// The backups on followed remotes that are newer than the standby instances.
    Promotion(&'a mut BackupPromote),
    /// The backups that are to be deleted from a remote.
    Pruning(&'a mut RemotePrune),
}

/// The parts of a [`SubmitContext`] that admission finds.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AdmissionFacts {
    pub pending: Option<PendingNode>,
    pub node_facts: Option<NodeFacts>,
    pub unfit_nodes: BTreeMap<NodeName, String>,
    pub adopted_mib: BTreeMap<VolumeId, u64>,
}

impl SubmitContext {
    /// Returns the context of a job that has been admitted.
    #[must_use]
    pub fn admitted(self, findings: AdmissionFacts) -> Self {
        let AdmissionFacts { pending, node_facts, unfit_nodes, adopted_mib } = findings;
        SubmitContext { pending, node_facts, unfit_nodes, adopted_mib, awaits_admission: false, ..self }
    }
}
