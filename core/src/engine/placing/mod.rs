//! Placement within a job (hook rules P1 to P5).
//!
//! ```text
//!  locks ---> Scripts ---> Allocator ---> choice ---> check, claim ---> PreHooks ---> ...
//!    ^                        ^             |                              |
//!    +-- a chosen node is locked -----------+                              | a chosen node denies
//!                             +--------------------- Retracting <----------+
//! ```
//!
//! The job holds its instance's lock throughout, and adds those of the chosen nodes without waiting. Choice, check and claim
//! happen in one input, and the claim is the job's stored plan, so no two jobs can be promised the same room, whichever
//! master runs them.

mod allocator;
mod choice;
mod present_nodes;
mod query;
mod retry;
mod scripts;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::{allocator::AllocatorCall, query::PlaceQuery, retry::DENIALS_MAX};
pub(super) use self::{present_nodes::vetoes_of, scripts::candidate_files};
use super::{CallId, CallStep, Effect, Engine, Job, JobPhase, Now, Outcome, Stage};
use crate::{
    hooks::Env,
    model::Instance,
    names::NodeName,
    ops::{OpenRoles, Plan, Prepared, Refusal, Survey, job_env},
    tags::Tag,
};

/// The record of a job's placement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobPlacement {
    /// The roles that the request left open. The job's operation has the nodes that were last chosen for them.
    pub roles: Option<OpenRoles>,
    /// The number of calls to the placement scripts and to the allocator.
    pub calls: u32,
    /// The number of pre phases that chosen nodes denied.
    pub denials: u32,
    /// Those nodes, with their reasons.
    pub denied_by: BTreeMap<NodeName, String>,
    /// The nodes that the last run of the placement scripts ruled out, with the reasons.
    pub vetoes: BTreeMap<NodeName, String>,
    /// The nodes on which a script of an earlier call may still run. It is ended with the job.
    pub unanswered: BTreeSet<NodeName>,
}

/// The progress of a job that is looking for nodes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlacingStep {
    /// `instance-place.d` runs on the master's node.
    Scripts { env: Env, candidates: Vec<NodeName> },
    /// It waits for the site's allocator.
    Allocator,
    /// The nodes of a denied choice run their failed hooks.
    Retracting { env: Env, error: String },
}

impl PlacingStep {
    pub(super) fn call_step(&self) -> CallStep {
        match self {
            PlacingStep::Scripts { .. } => CallStep::Place,
            PlacingStep::Allocator => CallStep::Allocator,
            PlacingStep::Retracting { .. } => CallStep::Retract,
        }
    }
}

impl Job {
    fn placement_mut(&mut self) -> &mut JobPlacement {
        self.placement.get_or_insert_default()
    }

    fn open_roles(&self) -> Option<OpenRoles> {
        self.placement.as_ref()?.roles
    }

    /// Returns its latest runs of the placement scripts, and of the failed hooks of a denied choice.
    pub(super) fn placing_calls(&self) -> impl Iterator<Item = CallId> {
        let latest = self
            .placement
            .iter()
            .flat_map(|it| [(CallStep::Place, it.calls), (CallStep::Retract, it.denials)]);
        latest.filter(|(_, attempt)| *attempt > 0).map(|(step, attempt)| CallId {
            job: self.id(),
            step,
            attempt,
        })
    }

    /// Whether the job has asked no pre script yet, or is asking them.
    pub fn is_before_steps(&self) -> bool {
        matches!(self.stage(), Some(Stage::Placing(_) | Stage::PreHooks))
    }
}

/// Gives the temporary instance of a drill the name and the tags of the instance whose data it holds.
fn as_original(mut instance: Instance, plan: &Plan) -> Instance {
    if let Some(origin) = plan.origin.as_ref().filter(|_| plan.has_temporary_instance()) {
        instance.name = origin.instance.clone().unwrap_or(instance.name);
        instance.tags = origin.tags.iter().filter_map(|tag| Tag::parse(tag).ok()).collect();
    }
    instance
}

impl Engine {
    /// Starts a job that has its locks: with the placement scripts if an instance gets a new node, and else with its pre hooks.
    pub(super) fn place(&mut self, id: u64, now: Now) -> Result<(), Refusal> {
        let job = &self.jobs[&id];
        let open = job.open_roles().or_else(|| job.submission.op.open_roles(self.cluster.as_ref()?));
        let Some(roles) = open else {
            let prepared = self.prepare(id)?;
            return match self.arrivals(id, &prepared) {
                Some((instance, roles, nodes)) => {
                    self.ask_scripts(id, &as_original(instance, &prepared.plan), roles, nodes, now);
                    Ok(())
                }
                None => self.start_round(id, prepared, now),
            };
        };
        let placement = self.job_mut(id).placement_mut();
        placement.roles = Some(roles);
        placement.vetoes.clear();
        let survey = self.survey(id, &BTreeMap::new())?;
        self.ask_scripts(id, &survey.instance, roles, survey.nodes(), now);
        Ok(())
    }

    /// Finds the candidates of a job with open roles, without the nodes that scripts or the caller have ruled out.
    fn survey(&self, id: u64, more: &BTreeMap<NodeName, String>) -> Result<Survey, Refusal> {
        let job = &self.jobs[&id];
        let placement = job.placement.as_ref().expect("a job with open roles has a placement record");
        let ruled_out = [&placement.vetoes, &placement.denied_by, more].into_iter().flatten();
        let ruled_out = ruled_out.map(|(node, why)| (node.clone(), why.clone())).collect();
        let roles = placement.roles.expect("only a job with open roles is surveyed");
        self.with_input(id, |given| Survey::of(&job.submission.op, roles, given, &ruled_out))
    }

    /// Enters a step in which the job has no nodes.
    fn enter_unplaced(&mut self, id: u64, step: PlacingStep) {
        let (job, cluster) = (&self.jobs[&id], self.cluster.as_ref().expect("instances need a cluster"));
        let env = job_env(&job.submission.op, Some(cluster), &job.facts());
        let prepared = Prepared::unplaced(env, cluster.hooks.clone(), cluster.master.clone());
        self.enter_work(id, prepared, Stage::Placing(step));
    }

    /// Continues with the nodes that the scripts have left.
    fn choose_or_refuse(&mut self, id: u64, now: Now) {
        if self.jobs[&id].submission.op.placement().is_some_and(|options| options.program().is_some()) {
            self.enter_unplaced(id, PlacingStep::Allocator);
            return self.allocations.push_back(id);
        }
        if let Err(refusal) = self.choose(id, now) {
            self.refuse(id, &refusal, now);
        }
    }

    /// Ends a job whose step is over if it was canceled or interrupted meanwhile, and returns whether it did.
    fn stop_if_unwanted(&mut self, id: u64, now: Now) -> bool {
        let job = &self.jobs[&id];
        let interrupted = job.interrupted_too_often().then(|| job.interrupted());
        let Some(outcome) = job.canceling.then_some(Outcome::Canceled).or(interrupted) else { return false };
        self.finish(id, outcome, now);
        true
    }

    /// Tells the scripts of the present step to end. An allocator is not waited for.
    pub(super) fn stop_placing(&mut self, id: u64, now: Now) {
        match self.awaited.get(&id).filter(|awaited| !awaited.nodes.is_empty()) {
            Some(awaited) => {
                let calls =
                    awaited.nodes.values().next().map(|attempt| CallId { attempt: *attempt, ..awaited.call });
                let nodes = awaited.nodes.keys().cloned().collect();
                self.output.effects.push(Effect::EndJob {
                    job: id,
                    nodes,
                    calls: calls.into_iter().collect(),
                });
            }
            None => _ = self.stop_if_unwanted(id, now),
        }
    }

    /// Repeats the calls of the present step after a restart.
    pub(super) fn resume_placing(&mut self, id: u64, now: Now) {
        let job = &self.jobs[&id];
        let is_unwanted = job.canceling || job.interrupted_too_often();
        match job.stage().map(Stage::call_step) {
            Some(CallStep::Place) => self.run_scripts(id, now),
            Some(CallStep::Retract) => self.run_failed_hooks(id, now),
            Some(_) | None => self.allocations.push_back(id),
        }
        if is_unwanted && matches!(self.jobs[&id].phase, JobPhase::Working { .. }) {
            self.stop_placing(id, now);
        }
    }
}
