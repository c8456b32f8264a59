//! Turns instances into the cases that each node's sandbox is to answer, a bounded chunk at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use muster_core::{
    engine::{PresentState, UsageTotals},
    model::{Cluster, Instance},
    names::{InstanceName, NodeName},
    rehearse::HookCase,
};
use muster_proto::v1;
use prost::Message;

/// The most instances of a chunk. A node starts a rehearsal for each chunk, and lets other rehearsals in between.
const CHUNK_INSTANCES_MAX: usize = 500;
/// A chunk ends once its cases have this size, which is a quarter of what a node accepts.
const CHUNK_BYTES_MAX: usize = 16 << 20;

/// The instances of an audit, in the configuration as it was at the start. A case has its instance's index as its job.
pub(super) struct Subjects {
    pub(super) cluster: Arc<Cluster>,
    names: Vec<InstanceName>,
}

/// The known scripts of a node.
#[derive(Clone)]
pub(super) enum NodeScripts {
    /// The directories that may have a script to audit.
    In(BTreeSet<String>),
    /// The reason why the node cannot run them.
    Unavailable(String),
}

pub(super) struct Chunk {
    /// The index of the first instance that is not in it.
    pub(super) end: usize,
    pub(super) cases: BTreeMap<NodeName, Vec<v1::HookCase>>,
}

impl Subjects {
    /// Takes names that the configuration has.
    pub(super) fn new(cluster: Arc<Cluster>, mut names: Vec<InstanceName>) -> Self {
        // In this order, a chunk involves few nodes.
        names.sort_by_cached_key(|name| (cluster.instances[name].primary.clone(), name.clone()));
        names.dedup();
        Subjects { cluster, names }
    }

    pub(super) fn count(&self) -> usize {
        self.names.len()
    }

    pub(super) fn of_case(&self, job: u64) -> Option<&Instance> {
        self.cluster.instances.get(self.names.get(usize::try_from(job).ok()?)?)
    }

    /// Returns the master's node and the nodes of the instances.
    pub(super) fn nodes(&self) -> BTreeSet<NodeName> {
        let mut nodes = BTreeSet::from([self.cluster.master.clone()]);
        for name in &self.names {
            nodes.extend(self.state(name).nodes());
        }
        nodes
    }

    fn state(&self, name: &InstanceName) -> PresentState<'_> {
        PresentState { cluster: &self.cluster, instance: &self.cluster.instances[name] }
    }

    /// Builds the cases of the instances from `start` on. Nodes that are not in `nodes` get none. Takes CPU time.
    pub(super) fn chunk(
        &self,
        start: usize,
        nodes: &BTreeMap<NodeName, NodeScripts>,
        only_directory: Option<&str>,
        now_ms: u64,
    ) -> Chunk {
        let mut chunk = Chunk { end: start, cases: BTreeMap::new() };
        let (mut bytes, mut totals) = (0, UsageTotals::default());
        for (job, name) in (0_u64..).zip(&self.names).skip(start).take(CHUNK_INSTANCES_MAX) {
            for run in self.state(name).guard_runs(now_ms, &mut totals) {
                let directory = run.phase.directory(&run.prefix);
                if only_directory.is_some_and(|only| only != directory) {
                    continue;
                }
                for node in &run.nodes {
                    if !nodes.get(node).is_some_and(|scripts| scripts.may_have(&directory)) {
                        continue;
                    }
                    let case = v1::HookCase::from(HookCase {
                        job,
                        summary: String::new(),
                        time_ms: now_ms,
                        directory: directory.clone(),
                        master: self.cluster.master.clone(),
                        env: run.env.clone(),
                        files: run.files.clone(),
                        policy: run.policy.clone(),
                        nodes: BTreeMap::new(),
                    });
                    bytes += case.encoded_len();
                    chunk.cases.entry(node.clone()).or_default().push(case);
                }
            }
            chunk.end += 1;
            if bytes >= CHUNK_BYTES_MAX {
                break;
            }
        }
        chunk
    }
}

impl NodeScripts {
    fn may_have(&self, directory: &str) -> bool {
        match self {
            NodeScripts::In(directories) => directories.contains(directory),
            NodeScripts::Unavailable(_) => true,
        }
    }
}
