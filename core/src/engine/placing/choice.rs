//! The choice of a job's nodes, and the capacity check of every job that puts more on a node.

use std::collections::BTreeMap;

use crate::{
    engine::{Engine, Job, JobPhase, Level, LogEntry, Now, Stage},
    locks::LockName,
    model::{Cluster, Instance},
    names::NodeName,
    ops::{OpenRoles, Prepared, Refusal, Survey},
    placement::{Choice, Guest, Ledger, Model, Nodes},
};

/// The assignments that a dry run shows.
const RANKING_MAX: usize = 10;

impl Job {
    /// Returns the instance that the job is about to commit, if that may take room that it does not have yet.
    fn claim(&self) -> Option<&Instance> {
        self.submission.op.placement().and(self.uncommitted_instance())
    }

    /// Returns the instance that the job is about to commit.
    pub(in crate::engine) fn uncommitted_instance(&self) -> Option<&Instance> {
        self.uncommitted_plan()?.claim()
    }

    pub(in crate::engine) fn uncommitted_plan(&self) -> Option<&crate::ops::Plan> {
        let is_open =
            !self.committed && !self.submission.dry_run && !matches!(self.stage()?, Stage::Placing(_));
        Some(&self.prepared().filter(|_| is_open)?.plan)
    }
}

impl Engine {
    /// Returns the configuration, the ledger, and the claims of all jobs but one.
    pub(super) fn claims(&mut self, except: u64) -> (&Cluster, &mut Ledger, impl Iterator<Item = &Instance>) {
        let others = self.locks.holders().filter(move |(job, _)| *job != except);
        let claims = others.filter_map(|(job, _)| self.jobs[&job].claim());
        (self.cluster.as_ref().expect("instances need a cluster"), &mut self.ledger, claims)
    }

    fn model(&mut self, except: u64) -> &mut Model {
        let (cluster, ledger, claims) = self.claims(except);
        ledger.model(cluster, claims)
    }

    /// Returns the instance that a job brings to nodes which it did not have, their roles, and those nodes.
    pub(super) fn arrivals(
        &self,
        id: u64,
        prepared: &Prepared,
    ) -> Option<(Instance, OpenRoles, Vec<NodeName>)> {
        let after = self.jobs[&id].submission.op.placement().and(prepared.plan.claim())?;
        let before = self.cluster.as_ref()?.instances.get(&after.name);
        let primary = Some(after.primary.clone()).filter(|node| before.is_none_or(|it| it.primary != *node));
        let mut secondaries = after.secondaries();
        secondaries
            .retain(|node| before.is_none_or(|it| it.primary != *node && !it.secondaries().contains(node)));
        let roles = OpenRoles::of(primary.is_some(), !secondaries.is_empty())?;
        Some((after.clone(), roles, primary.into_iter().chain(secondaries).collect()))
    }

    /// Checks that the nodes have room for what a job adds, and returns warnings about the violations that it tolerates.
    pub(in crate::engine) fn check_room(
        &mut self,
        id: u64,
        prepared: &Prepared,
    ) -> Result<Vec<String>, Refusal> {
        let (job, after) = (&self.jobs[&id], prepared.plan.claim());
        let (Some(options), Some(after), Some(cluster)) =
            (job.submission.op.placement(), after, &self.cluster)
        else {
            return Ok(Vec::new());
        };
        if let Some((group, (_, _, nodes))) = options.group.as_ref().zip(self.arrivals(id, prepared))
            && let Some(node) =
                nodes.iter().find(|node| cluster.group_of(node).is_none_or(|own| own.name != *group))
        {
            return Err(Refusal::invalid(format!("node {node} is not in group {group}")));
        }
        let before = cluster.instances.get(&after.name);
        let (guest, nodes) = (Guest::of(cluster, after), Nodes::of(after));
        if before.is_some_and(|before| {
            Nodes::of(before) == nodes && Guest::of(cluster, before).has_same_size(&guest)
        }) {
            return Ok(Vec::new());
        }
        let is_automatic = job.open_roles().is_some() || job.submission.op.is_recovery();
        let tolerated = options.tolerated(cluster, before, &after.primary, is_automatic);
        let is_live = job.submission.op.properties().moves_live && after.up;
        self.model(id).check(&guest, &nodes, is_live, tolerated).map_err(Refusal::no_capacity)
    }

    /// Returns the best choice. The node that an evacuation has proposed is kept if it has room, because the places of the
    /// other instances were planned around it.
    pub(super) fn best(&mut self, id: u64, survey: &Survey, count: usize) -> Result<Choice, Refusal> {
        let is_proposal = self.jobs[&id].submission.op.placement().is_some_and(|options| options.is_proposal);
        let proposed = is_proposal.then(|| self.prepare(id).ok()?.plan.claim().map(Nodes::of)).flatten();
        let model = self.model(id);
        let kept = proposed.and_then(|nodes| model.choose(&survey.request.narrowed_to(&nodes), 1).ok());
        kept.map_or_else(|| model.choose(&survey.request, count).map_err(Refusal::no_capacity), Ok)
    }

    /// Chooses with the built-in allocator. Nodes that another job has locked for itself are taken only as a last resort.
    pub(super) fn choose(&mut self, id: u64, now: Now) -> Result<(), Refusal> {
        let count = if self.jobs[&id].submission.dry_run { RANKING_MAX } else { 1 };
        let first = self.best(id, &self.survey(id, &BTreeMap::new())?, count)?;
        let (mut choice, mut locked) = (first.clone(), BTreeMap::new());
        while let Some(node) = self.locked_node(&choice.nodes) {
            let is_new = locked.insert(node, "is locked".to_owned()).is_none();
            match self.survey(id, &locked).and_then(|survey| self.best(id, &survey, count)) {
                Ok(next) if is_new => choice = next,
                Ok(_) | Err(_) => {
                    choice = first;
                    break;
                }
            }
        }
        for (rank, (nodes, score)) in (1..).zip(&choice.ranking).filter(|_| count > 1) {
            let text = format!("rank {rank}: {nodes}, cluster score {score:.4}");
            self.job_mut(id).log(now.wall_ms, Level::Info, LogEntry::Text(text));
        }
        self.take_nodes(id, &choice.nodes, now)
    }

    fn locked_node(&self, nodes: &Nodes) -> Option<NodeName> {
        let mut names = std::iter::once(&nodes.primary)
            .chain(&nodes.secondary)
            .filter_map(|name| NodeName::parse(name).ok());
        names.find(|node| !self.locks.is_shareable(&LockName::Node(node).to_string()))
    }

    /// Fills the job's open roles and starts its pre hooks. If a node's lock is not free, the job gives up its own locks and
    /// queues for all of them, because waiting with locks held could deadlock.
    pub(super) fn take_nodes(&mut self, id: u64, nodes: &Nodes, now: Now) -> Result<(), Refusal> {
        let job = self.job_mut(id);
        let roles = job.open_roles().expect("nodes are chosen for open roles");
        job.submission.op.fill_roles(roles, nodes);
        let locks = job.submission.locks();
        let slot = self.slot(&self.jobs[&id].submission, &locks);
        if !self.locks.widen(id, &locks, slot) {
            self.locks.release(id);
            let job = self.job_mut(id);
            let masters = job.masters.split_last().map(|(_, former)| former.to_vec()).unwrap_or_default();
            job.placement_mut().unanswered.extend(masters);
            (job.phase, job.started_ms) = (JobPhase::Waiting, None);
            self.request_locks(id, now);
            return Ok(());
        }
        let secondary = nodes.secondary.as_deref().unwrap_or_default();
        let text = match roles {
            OpenRoles::Primary => format!("selected {} as the primary node", nodes.primary),
            OpenRoles::Secondary => format!("selected {secondary} as the secondary node"),
            OpenRoles::Both => {
                format!("selected {} as the primary node and {secondary} as the secondary", nodes.primary)
            }
        };
        self.job_mut(id).log_once(now.wall_ms, Level::Info, text);
        self.start_round(id, self.prepare(id)?, now)
    }
}
