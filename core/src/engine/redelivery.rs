//! Records the post runs that nodes miss, and delivers them later (hook rules B1 to B5).
//!
//! A late run has the ID of the original call. A node that had started the run before it became unreachable therefore joins
//! it or repeats its answer, and nothing runs twice. Each node gets one late run at a time.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    BACKLOG_BYTES_MAX, BACKLOG_RUNS_MAX, Backlog, BacklogPart, CallId, CallStep, Effect, Engine, HooksCall,
    MissedRun, NodeBacklog, Now, hooks_phase::PhaseInput,
};
use crate::{
    edit::Edit,
    hooks::{DELAY_VARIABLE, HookPhase, NodeAnswer, NodeReport},
    name_ranges::name_ranges,
    names::NodeName,
};

/// The volatile state of the backlog, which is rebuilt at a restart.
#[derive(Debug, Clone, Default)]
pub(super) struct Deliveries {
    /// The job whose run each node is getting now.
    in_flight: BTreeMap<NodeName, u64>,
    /// The number of nodes that each run waits for, by job.
    nodes_left: BTreeMap<u64, usize>,
    /// The size of all runs.
    bytes: usize,
    next_order: u64,
}

impl Engine {
    pub(super) fn load_backlog(&mut self, backlog: Backlog) {
        for job in backlog.nodes.values().flat_map(|node| &node.jobs) {
            *self.deliveries.nodes_left.entry(*job).or_default() += 1;
        }
        self.deliveries.bytes = backlog.runs.values().map(|run| run.bytes()).sum();
        self.deliveries.next_order = backlog.runs.values().map(|run| run.order + 1).max().unwrap_or(0);
        self.effect_queue.load(&backlog);
        self.backlog = backlog;
    }

    /// Prepares the post phase of a directory that is redelivered. Nodes that are offline or have older runs waiting are
    /// moved from `nodes` to the backlog. Returns the record for those that turn out to be unreachable.
    pub(super) fn queue_post(
        &mut self,
        id: u64,
        input: &PhaseInput,
        nodes: &mut Vec<NodeName>,
        now: Now,
    ) -> Option<Arc<MissedRun>> {
        let job = &self.jobs[&id];
        let (prepared, _) = job.work();
        let prefix = prepared.hook_prefix.as_ref()?;
        let policy =
            Some(prepared.policy.of(&HookPhase::Post.directory(prefix))).filter(|it| it.redeliver)?;
        let run = self.backlog.runs.get(&id).cloned().unwrap_or_else(|| {
            Arc::new(MissedRun {
                job: id,
                job_uuid: job.submission.uuid,
                order: self.deliveries.next_order,
                committed_ms: job.work_ended_ms.unwrap_or(now.wall_ms),
                prefix: prefix.clone(),
                env: input.env.clone(),
                files: input.files.clone(),
                policy,
            })
        });
        self.deliveries.next_order += 1;
        nodes.retain(|node| self.backlog.jobs_of(node).is_empty());
        let all = prepared.nodes.post.iter().chain(&prepared.post_offline);
        let queued: Vec<NodeName> = all.filter(|node| nodes.binary_search(node).is_err()).cloned().collect();
        for node in &queued {
            self.add_missed(&run, node, now);
            self.deliver(node, now);
        }
        Some(run)
    }

    /// Returns a log line that names the nodes for which a job's post run still waits.
    pub(super) fn queued_line(&self, id: u64) -> Option<String> {
        self.backlog.runs.get(&id)?;
        let nodes = self.backlog.nodes.keys().filter(|node| self.backlog.has(node, id));
        Some(format!("post hooks are queued for redelivery to {}", name_ranges(nodes.map(NodeName::as_str))))
    }

    /// Adds a run to a node's backlog, and drops the oldest runs beyond the bounds.
    pub(super) fn add_missed(&mut self, run: &Arc<MissedRun>, node: &NodeName, now: Now) {
        let is_member = self.cluster.as_ref().is_some_and(|cluster| cluster.nodes.contains_key(node));
        if !is_member || self.backlog.has(node, run.job) {
            return;
        }
        let nodes_left = self.deliveries.nodes_left.entry(run.job).or_default();
        *nodes_left += 1;
        if *nodes_left == 1 {
            self.deliveries.bytes += run.bytes();
            self.backlog.runs.insert(run.job, run.clone());
            self.output.changes.backlog.insert(BacklogPart::Run(run.job));
        }
        let is_older = |job: &u64| self.backlog.runs.get(job).is_none_or(|other| other.order < run.order);
        let position = self.backlog.jobs_of(node).partition_point(is_older);
        let jobs = &mut self.node_backlog_mut(node).jobs;
        jobs.insert(position, run.job);
        if jobs.len() > BACKLOG_RUNS_MAX {
            let oldest = jobs[0];
            self.drop_missed(node, oldest, now);
        }
        while self.deliveries.bytes > BACKLOG_BYTES_MAX {
            let Some(oldest) = self.backlog.runs.keys().next().copied() else { break };
            for node in self.nodes_missing(oldest) {
                self.drop_missed(&node, oldest, now);
            }
        }
    }

    fn nodes_missing(&self, job: u64) -> Vec<NodeName> {
        self.backlog.nodes.keys().filter(|node| self.backlog.has(node, job)).cloned().collect()
    }

    fn node_backlog_mut(&mut self, node: &NodeName) -> &mut NodeBacklog {
        self.output.changes.backlog.insert(BacklogPart::Node(node.clone()));
        if !self.backlog.nodes.contains_key(node) {
            self.backlog.nodes.insert(node.clone(), NodeBacklog::default());
        }
        self.backlog.nodes.get_mut(node).expect("it was just inserted")
    }

    /// Removes a run from a node's backlog, and counts it as lost to that node.
    fn drop_missed(&mut self, node: &NodeName, job: u64, now: Now) {
        if self.backlog.has(node, job) {
            let backlog = self.node_backlog_mut(node);
            (backlog.dropped, backlog.dropped_job, backlog.dropped_ms) =
                (backlog.dropped + 1, job, now.wall_ms);
            self.remove_missed(node, job);
        }
    }

    fn remove_missed(&mut self, node: &NodeName, job: u64) {
        if !self.backlog.has(node, job) {
            return;
        }
        let backlog = self.node_backlog_mut(node);
        backlog.jobs.retain(|other| *other != job);
        if *backlog == NodeBacklog::default() {
            self.backlog.nodes.remove(node);
        }
        let nodes_left = self.deliveries.nodes_left.entry(job).or_insert(1);
        *nodes_left -= 1;
        if *nodes_left == 0 {
            self.deliveries.nodes_left.remove(&job);
            self.deliveries.bytes -= self.backlog.runs.remove(&job).map_or(0, |run| run.bytes());
            self.output.changes.backlog.insert(BacklogPart::Run(job));
        }
    }

    /// Discards the runs that an edit makes pointless: those of a removed node, and of a directory that is no longer
    /// redelivered.
    pub(super) fn prune_backlog(&mut self, edit: &Edit) {
        if let Edit::HooksSet { hooks } = edit {
            let is_off = |run: &&Arc<MissedRun>| !hooks.of(&HookPhase::Post.directory(&run.prefix)).redeliver;
            let jobs: Vec<u64> = self.backlog.runs.values().filter(is_off).map(|run| run.job).collect();
            for job in jobs {
                self.nodes_missing(job).iter().for_each(|node| self.remove_missed(node, job));
            }
        } else if let Edit::NodeRemove { node } = edit {
            self.forget_backlog(node);
        } else if let Edit::ClusterDestroy = edit {
            self.backlog.nodes.clone().keys().for_each(|node| self.forget_backlog(node));
            self.forget_effect_runs();
        }
    }

    fn forget_backlog(&mut self, node: &NodeName) {
        let Some(backlog) = self.backlog.nodes.get(node).cloned() else { return };
        backlog.jobs.iter().for_each(|job| self.remove_missed(node, *job));
        self.backlog.nodes.remove(node);
        self.output.changes.backlog.insert(BacklogPart::Node(node.clone()));
    }

    /// Tries the oldest run of every node.
    pub(super) fn deliver_all(&mut self, now: Now) {
        self.backlog.nodes.clone().keys().for_each(|node| self.deliver(node, now));
    }

    /// Sends a node its oldest run, unless it is offline or is getting one.
    fn deliver(&mut self, node: &NodeName, now: Now) {
        let member = self.cluster.as_ref().and_then(|cluster| cluster.nodes.get(node));
        let is_ready = member.is_some_and(|it| !it.offline) && !self.deliveries.in_flight.contains_key(node);
        let Some(run) = self.backlog.oldest(node).filter(|_| is_ready) else { return };
        let delay_s = now.wall_ms.saturating_sub(run.committed_ms) / 1000;
        let call = HooksCall {
            id: CallId { job: run.job, step: CallStep::Hooks(HookPhase::Post), attempt: 1 },
            node: node.clone(),
            phase: HookPhase::Post,
            prefix: run.prefix.clone(),
            env: run.env.clone().set(DELAY_VARIABLE, delay_s.to_string()),
            policy: run.policy.clone(),
            probe: true,
            global: None,
            files: run.files.clone(),
        };
        self.deliveries.in_flight.insert(node.clone(), run.job);
        self.output.effects.push(Effect::Redeliver { job_uuid: run.job_uuid, call: Box::new(call) });
    }

    /// Takes the answer to a late run. An unreachable node is tried again at the next [`super::Input::Retry`].
    pub(super) fn redelivered(&mut self, job: u64, report: &NodeReport, now: Now) {
        let node = &report.node;
        if self.deliveries.in_flight.get(node) != Some(&job) {
            self.stale_answers += 1;
            return;
        }
        self.deliveries.in_flight.remove(node);
        match &report.answer {
            NodeAnswer::NotReached { .. } => return,
            NodeAnswer::Answered(result) if result.failure.is_none() => self.remove_missed(node, job),
            // The node could not run the directory, or does not know how the run ended. It would answer the same again.
            NodeAnswer::Answered(_) | NodeAnswer::Lost => self.drop_missed(node, job, now),
        }
        self.deliver(node, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        hooks::{Env, HookPolicy},
        ops::examples,
    };

    #[test]
    fn b5_the_oldest_runs_are_dropped_for_all_nodes_when_the_backlog_is_too_large() {
        let cluster = examples::cluster();
        let nodes: Vec<NodeName> = cluster.nodes.keys().cloned().collect();
        let mut engine = Engine::new(cluster.master.clone(), Some(cluster));
        for job in 1..=6 {
            let run = Arc::new(MissedRun {
                job,
                job_uuid: uuid::Uuid::nil(),
                order: job,
                committed_ms: 0,
                prefix: "node-add".to_owned(),
                env: Env::new(),
                files: [("FILE".to_owned(), "x".repeat(BACKLOG_BYTES_MAX / 4))].into(),
                policy: HookPolicy::default(),
            });
            nodes.iter().for_each(|node| engine.add_missed(&run, node, Now { wall_ms: 9, mono_ms: 0 }));
        }
        let expected = NodeBacklog { jobs: vec![3, 4, 5, 6], dropped: 2, dropped_job: 2, dropped_ms: 9 };
        assert!(nodes.iter().all(|node| engine.backlog.nodes.get(node) == Some(&expected)));
        assert_eq!(engine.backlog.runs.len(), 4);
    }
}
