//! The stored backlog of post runs that nodes have missed (hook rules B1 to B5).
//!
//! A run's environment is stored once, however many nodes missed it. Each node has a queue of job IDs.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    hooks::{Env, HookPolicy},
    names::NodeName,
    shared_map::SharedMap,
};

/// The most runs that wait for one node.
pub const BACKLOG_RUNS_MAX: usize = 1_000;
/// The most bytes of variables and files in the whole backlog.
pub const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// The post phase of a job, as at least one node still has to run it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MissedRun {
    pub job: u64,
    pub job_uuid: Uuid,
    /// Its position among all post phases. Job IDs do not have the order of the commits.
    pub order: u64,
    /// The time of the job's commit, in milliseconds since 1970.
    pub committed_ms: u64,
    pub prefix: String,
    pub env: Env,
    pub files: BTreeMap<String, String>,
    /// The directory's policy when the job began.
    pub policy: HookPolicy,
}

impl MissedRun {
    pub(super) fn bytes(&self) -> usize {
        let variables = self.env.iter().map(|(name, value)| name.len() + value.len());
        variables.chain(self.files.values().map(String::len)).sum()
    }
}

/// The backlog of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeBacklog {
    /// The jobs whose post runs wait, the oldest first.
    pub jobs: Vec<u64>,
    /// The number of runs that the node will never get, since it joined.
    pub dropped: u64,
    /// The job of the last of those.
    pub dropped_job: u64,
    /// The time at which that was dropped, in milliseconds since 1970.
    pub dropped_ms: u64,
}

/// The whole backlog. Cloning is cheap.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Backlog {
    /// By job.
    pub runs: SharedMap<u64, Arc<MissedRun>>,
    pub nodes: SharedMap<NodeName, NodeBacklog>,
}

/// A part of the backlog that is one record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum BacklogPart {
    Run(u64),
    Node(NodeName),
}

impl Backlog {
    /// Returns the jobs whose post runs wait for a node, the oldest first.
    pub fn jobs_of(&self, node: &NodeName) -> &[u64] {
        self.nodes.get(node).map_or(&[], |backlog| &backlog.jobs)
    }

    /// Whether a job's post run waits for a node.
    pub fn has(&self, node: &NodeName, job: u64) -> bool {
        self.runs.contains_key(&job) && self.jobs_of(node).contains(&job)
    }

    /// Returns the oldest run that waits for a node.
    pub fn oldest(&self, node: &NodeName) -> Option<&MissedRun> {
        self.runs.get(self.jobs_of(node).first()?).map(Arc::as_ref)
    }
}
