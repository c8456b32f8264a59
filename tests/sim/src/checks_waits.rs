//! Deferral and redelivery in the simulator: the operator who retries jobs, and the checkers.

use muster_core::engine::{Backlog, Input, Job, LogEntry};
use muster_master::driver::Command;

use super::{
    check::Checker, event::NodeId, mutation::Mutation, process::node_id, witness::has_run, world::Simulation,
};

impl Simulation {
    /// Follows a published job: counts its deferrals, and notes the post runs that nodes are owed.
    pub(crate) fn track_waits(&mut self, job: &Job) {
        let (id, now) = (job.id(), self.context.now());
        if !job.is_deferred() {
            self.tracks.deferred.remove(&id);
        } else if self.tracks.deferred.insert(id) {
            *self.tracks.outcomes.entry("deferred".to_owned()).or_default() += 1;
        }
        let witness = &mut self.context.witness;
        // A node that has left is owed nothing, even if it joins again.
        let uuid_of = |node: NodeId| self.seen.nodes.get(&self.nodes[node].name).map(|member| member.uuid);
        witness.owed.retain(|(_, node), (uuid, _)| uuid_of(*node) == Some(*uuid));
        if job.committed {
            witness.committed_ms.entry(id).or_insert(now);
        }
        let was_cut = |entry: &LogEntry| matches!(entry, LogEntry::Text(text) if text.contains("too often"));
        let is_whole =
            job.done() && job.committed && !job.killed && !job.log.iter().any(|line| was_cut(&line.entry));
        let Some(prepared) = job.prepared().filter(|_| is_whole && self.options.waits) else { return };
        if witness.ended_ms.contains_key(&id) || prepared.hook_prefix.is_none() {
            return;
        }
        for node in prepared.nodes.post.iter().chain(&prepared.post_offline).map(node_id) {
            witness.owed.extend(
                uuid_of(node).filter(|_| !self.nodes[node].lies).map(|uuid| ((id, node), (uuid, now))),
            );
        }
    }

    /// Checks, when all is at rest, that no online node is still owed a run.
    pub(crate) fn check_delivered(&mut self) {
        let witness = &self.context.witness;
        let is_online = |node: NodeId, uuid| {
            self.seen.nodes.get(&self.nodes[node].name).is_some_and(|it| it.uuid == uuid && !it.offline)
        };
        let mut owed = witness.owed.iter().filter(|((_, node), (uuid, _))| is_online(*node, *uuid));
        if let Some(((job, node), _)) = owed.find(|((job, node), _)| !has_run(witness, *job, *node)) {
            let what = format!("node{} has not run the post hooks of job {job} to their end", node + 1);
            self.context.violate(Checker::MissedPostRunIsDelivered, what);
        }
    }

    /// Lets time pass for deferred jobs. An operator retries some jobs, deferred or not.
    pub(crate) fn wake_deferred(&mut self) {
        let Some(process) = &mut self.process else { return };
        for job in process.alive.all.clone() {
            if self.context.fault(300) {
                process.send(
                    Command::RetryJob {
                        job,
                        caller: muster_core::access::Caller::example().into(),
                        reply: Box::new(drop),
                    },
                    &mut self.context,
                );
            }
        }
        process.send(Command::Input(Input::Tick), &mut self.context);
    }

    pub(crate) fn mutate_backlog(&self, mut backlog: Backlog) -> Backlog {
        if self.context.mutated(Mutation::ReversesBacklog) {
            backlog.nodes.update(|node| node.jobs.reverse());
        }
        if self.context.mutated(Mutation::ForgetsBacklog) { Backlog::default() } else { backlog }
    }
}
