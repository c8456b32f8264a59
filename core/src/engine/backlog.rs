//! The stored backlog of post runs: those that nodes have missed (hook rules B1 to B5), and those of effects that wait or
//! have failed (O1 to O5).
//!
//! A missed run's environment is stored once, however many nodes missed it. Each node has a queue of job IDs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    hooks::{Env, HookPolicy},
    names::NodeName,
    ops::EffectKind,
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

/// The post run of a job's effects, until it has ended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct EffectRun {
    pub job: u64,
    pub job_uuid: Uuid,
    /// Its position in the queue.
    pub order: u64,
    /// The time at which the job released its locks, in milliseconds since 1970.
    pub queued_ms: u64,
    pub kinds: BTreeSet<EffectKind>,
    pub env: Env,
    pub files: BTreeMap<String, String>,
    /// The cluster's policy when the job began.
    pub policy: HookPolicy,
    /// From 1.
    pub attempt: u32,
    /// The node on which this attempt may have started.
    pub sent_to: Option<NodeName>,
}

impl EffectRun {
    pub(super) fn bytes(&self) -> usize {
        self.files.values().map(String::len).sum()
    }
}

/// The scripts that have failed in the post run of a job's effects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedRun {
    pub job: u64,
    /// The time at which the job released its locks, in milliseconds since 1970.
    pub queued_ms: u64,
    /// The objects of its effects.
    pub objects: BTreeSet<String>,
    /// By `DIRECTORY/SCRIPT`, or by `DIRECTORY` if its scripts are not known.
    pub scripts: BTreeMap<String, ScriptFailure>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScriptFailure {
    pub text: String,
    /// A later job on one of the same objects, for which the script has succeeded.
    pub overtaken_by: Option<u64>,
}

/// The whole backlog. Cloning is cheap.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Backlog {
    /// By job.
    pub runs: SharedMap<u64, Arc<MissedRun>>,
    pub nodes: SharedMap<NodeName, NodeBacklog>,
    /// By their order.
    pub effect_runs: SharedMap<u64, Arc<EffectRun>>,
    /// By job.
    pub failures: SharedMap<u64, FailedRun>,
}

/// A part of the backlog that is one record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum BacklogPart {
    Run(u64),
    Node(NodeName),
    EffectRun(u64),
    Failure(u64),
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

    /// Returns the post run of effects whose turn it is.
    pub fn next_effect_run(&self) -> Option<&Arc<EffectRun>> {
        self.effect_runs.values().next()
    }

    /// Returns the oldest run that waits for a node.
    pub fn oldest(&self, node: &NodeName) -> Option<&MissedRun> {
        self.runs.get(self.jobs_of(node).first()?).map(Arc::as_ref)
    }
}
