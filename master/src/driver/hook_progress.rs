//! Per-node progress of the hook scripts in a job's current phase. It is sent to watchers and never stored.

use std::{collections::BTreeMap, time::Instant};

use muster_core::{
    hooks::{Captured, HookPhase, HookResult, NodeAnswer, NodeReport, SCRIPTS_MAX, ScriptResult},
    names::NodeName,
};
use muster_proto::v1;

/// The progress of a hook phase that is running or has just finished.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HookProgress {
    phase: HookPhase,
    nodes: BTreeMap<NodeName, NodeGoing>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct NodeGoing {
    /// In the order in which they run.
    scripts: Vec<String>,
    ended: Vec<ScriptResult>,
    /// When the script began that runs now.
    began: Option<Instant>,
    is_over: bool,
}

/// A progress report from one node during a hook phase.
#[derive(Debug)]
pub enum HookUpdate<'a> {
    /// The scripts that it runs.
    Scripts(Vec<String>),
    /// One of them has ended; said once of each.
    Ended(&'a ScriptResult),
    /// The node has ended, or is not waited for any more.
    Over(&'a NodeReport),
}

impl HookProgress {
    pub fn new(phase: HookPhase) -> Self {
        Self { phase, nodes: BTreeMap::new() }
    }

    pub fn phase(&self) -> HookPhase {
        self.phase
    }

    pub fn hear(&mut self, node: &NodeName, news: HookUpdate<'_>) {
        let known = self.nodes.entry(node.clone()).or_default();
        match news {
            // A run that is joined after a restart of the node's daemon names none.
            HookUpdate::Scripts(scripts) if scripts.is_empty() => {}
            HookUpdate::Scripts(mut scripts) => {
                // The operation's directory, and the global one.
                scripts.truncate(2 * SCRIPTS_MAX);
                known.scripts = scripts;
                // They are named again every few seconds.
                known.began.get_or_insert_with(Instant::now);
            }
            HookUpdate::Ended(script) => {
                known.ended.push(without_output(script));
                known.began = Some(Instant::now());
            }
            HookUpdate::Over(report) => {
                known.is_over = true;
                known.ended = scripts_of(&report.answer).iter().map(without_output).collect();
            }
        }
    }
}

fn scripts_of(answer: &NodeAnswer) -> &[ScriptResult] {
    match answer {
        NodeAnswer::Answered(HookResult { scripts, .. })
        | NodeAnswer::NotReached { partial: HookResult { scripts, .. }, .. } => scripts,
        NodeAnswer::Lost => &[],
    }
}

fn without_output(script: &ScriptResult) -> ScriptResult {
    ScriptResult {
        name: script.name.clone(),
        outcome: script.outcome.clone(),
        duration_ms: script.duration_ms,
        stdout: Captured::default(),
        stderr: Captured::default(),
        notes: Vec::new(),
        same_as: None,
        origin: script.origin.clone(),
    }
}

impl From<&HookProgress> for v1::HooksGoing {
    fn from(going: &HookProgress) -> Self {
        let nodes = going.nodes.iter().map(|(name, node)| v1::NodeGoing {
            node: name.to_string(),
            scripts: node.scripts.clone(),
            ended: node.ended.iter().cloned().map(Into::into).collect(),
            over: node.is_over,
            running_ms: node
                .began
                .map_or(0, |began| u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX)),
        });
        Self { phase: v1::HookPhase::from(going.phase).into(), nodes: nodes.collect() }
    }
}
