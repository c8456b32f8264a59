//! Answers runs of pre hooks from the nodes' sandboxes, all runs of a node in one rehearsal.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::join_all;
use muster_core::{
    engine::HooksCall,
    hooks::{Class, Env, HookPhase, HookPolicy, HookResult, NodeAnswer, NodeReport, ScriptResult},
    names::NodeName,
    rehearse::{HookCase, Report},
};
use muster_proto::v1;

use crate::leader::cluster_handle::ClusterHandle;

pub(super) struct Sandboxes<'a> {
    pub(super) handle: &'a ClusterHandle,
    pub(super) user: String,
    /// The scripts and nodes whose real answers are not known. They are taken to allow everything.
    pub(super) doubts: BTreeSet<String>,
}

/// A script's answer to the run with this index.
struct Answer {
    index: u64,
    script: ScriptResult,
    is_blind: bool,
}

/// Lists the directories of a run in their order, each with its variables and policy.
fn directories(call: &HooksCall) -> Vec<(String, Env, &HookPolicy)> {
    let mut all = Vec::new();
    if let Some(global) = &call.global {
        for (directory, policy) in global.directories() {
            let prefix = HookPhase::of_directory(&directory).map_or("", |(prefix, _)| prefix);
            let env = call.env.clone().with(global.env.clone()).set("HOOKS_PATH", prefix);
            all.push((directory, env, policy));
        }
    }
    if !call.prefix.is_empty() {
        all.push((call.phase.directory(&call.prefix), call.env.clone(), &call.policy));
    }
    all
}

fn cases(index: u64, call: &HooksCall) -> Vec<HookCase> {
    let case = |(directory, env, policy): (String, Env, &HookPolicy)| HookCase {
        job: index,
        summary: String::new(),
        time_ms: 0,
        directory,
        master: call.node.clone(),
        env,
        files: call.files.clone(),
        policy: policy.clone(),
        nodes: BTreeMap::from([(call.node.clone(), BTreeMap::new())]),
    };
    directories(call).into_iter().map(case).collect()
}

impl Sandboxes<'_> {
    /// Returns one report for each run, in the same order.
    pub(super) async fn answer(&mut self, calls: &[&HooksCall]) -> Vec<NodeReport> {
        let mut by_node: BTreeMap<&NodeName, Vec<HookCase>> = BTreeMap::new();
        for (index, call) in (0..).zip(calls) {
            by_node.entry(&call.node).or_default().extend(cases(index, call));
        }
        let this = &*self;
        let asked =
            by_node.into_iter().map(|(node, cases)| async move { (node, this.rehearse(node, cases).await) });
        let mut answers: BTreeMap<u64, Vec<Answer>> = BTreeMap::new();
        for (node, result) in join_all(Vec::from_iter(asked)).await {
            match result {
                Ok(found) => found.into_iter().for_each(|it| answers.entry(it.index).or_default().push(it)),
                Err(why) => drop(self.doubts.insert(format!("the scripts on {node} were not run: {why}"))),
            }
        }
        (0..)
            .zip(calls)
            .map(|(index, call)| self.report(call, answers.remove(&index).unwrap_or_default()))
            .collect()
    }

    /// Puts the answers to one run into the order and the form of a real run.
    fn report(&mut self, call: &HooksCall, mut answers: Vec<Answer>) -> NodeReport {
        answers.sort_by(|one, other| one.script.name.cmp(&other.script.name));
        let mut scripts = Vec::new();
        for (directory, _, policy) in directories(call) {
            for Answer { script, is_blind, .. } in
                answers.iter().filter(|it| it.script.directory() == Some(&directory))
            {
                if *is_blind && policy.class(&script.outcome) > Class::Warning {
                    let why = "it failed in the sandbox, which has no network and no daemons";
                    self.doubts.insert(format!("{} on {} cannot be judged: {why}", script.name, call.node));
                    continue;
                }
                let own_name = script.name.strip_prefix(&format!("{}/", call.phase.directory(&call.prefix)));
                scripts.push(ScriptResult {
                    name: own_name.unwrap_or(&script.name).to_owned(),
                    ..script.clone()
                });
            }
        }
        let answer = NodeAnswer::Answered(HookResult { scripts, ..HookResult::default() });
        NodeReport { node: call.node.clone(), answer, duration_ms: 0 }
    }

    async fn rehearse(&self, node: &NodeName, mut cases: Vec<HookCase>) -> Result<Vec<Answer>, String> {
        let client = self.handle.nodes.node(node).map_err(|why| why.to_string())?;
        let listed = client.list_hooks().await.map_err(|why| why.to_string())?;
        // A node without scripts needs no sandbox, and may be unable to make one.
        cases.retain(|case| {
            // An operation's own directory includes the copies only on the master's node.
            let uses_copies = case.env.get("MASTER") == Some(node.as_str());
            let directories = listed.directories.iter().filter(|directory| directory.name == case.directory);
            let mut scripts = directories.flat_map(|directory| &directory.scripts);
            scripts.any(|script| uses_copies || script.copy.is_none())
        });
        if cases.is_empty() {
            return Ok(Vec::new());
        }
        let begin = v1::RehearseBegin { user: self.user.clone(), ..Default::default() };
        let cases = Vec::from_iter(cases.into_iter().map(v1::HookCase::from));
        let mut answers = Vec::new();
        let mut collect = |report: Report| {
            if let Report::Answer { job, script, is_blind, .. } = report {
                answers.push(Answer { index: job, script: *script, is_blind });
            }
        };
        let ended = client.rehearse_answers(begin, Arc::default(), cases, &mut collect).await;
        ended.map_err(|why| why.to_string())?;
        Ok(answers)
    }
}
