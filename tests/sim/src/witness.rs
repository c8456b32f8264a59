//! What was seen on the nodes and on the way to them, whatever the master says of it.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    engine::{CallId, CallStep, HooksCall, ROUND_ATTEMPTS},
    hooks::{DELAY_VARIABLE, Env, HookPhase},
};
use uuid::Uuid;

use super::{
    check::Checker,
    event::{Context, NodeId},
};

/// A phase of a job on a node, all attempts together: job, step, node.
pub(crate) type Place = (u64, String, NodeId);

/// Returns the place of a hook call. Each round of a job that is deferred or chooses again has its own.
pub(crate) fn place_of(call: &HooksCall, node: NodeId) -> Place {
    let CallId { step, attempt, .. } = call.id;
    let step = if step == CallStep::Hooks(HookPhase::Pre) {
        pre_step((attempt - 1) / ROUND_ATTEMPTS)
    } else if matches!(step, CallStep::Place | CallStep::Retract) {
        format!("{step} {attempt}")
    } else {
        step.to_string()
    };
    (call.id.job, step, node)
}

pub(crate) fn pre_step(round: u32) -> String {
    format!("pre of round {round}")
}

/// Whether a call is the redelivery of a missed run.
pub(crate) fn is_late(call: &HooksCall) -> bool {
    call.env.get(DELAY_VARIABLE).is_some()
}

/// Returns a call's environment without the variable that may differ in a repeat.
pub(crate) fn fixed_env(call: &HooksCall) -> Env {
    call.env.clone().set(DELAY_VARIABLE, "")
}

/// What a node said of a job's pre phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Said {
    Allowed,
    Denied,
    Lost,
}

/// Facts that checkers compare the master's doings with.
#[derive(Default)]
pub(crate) struct Witness {
    /// The number of successful calls by name, if they are counted.
    pub(crate) calls: Option<BTreeMap<String, u64>>,
    /// The jobs whose post runs were redelivered, with the nodes.
    pub(crate) late: BTreeSet<(u64, NodeId)>,
    /// The environment that scripts had.
    pub(crate) environments: BTreeMap<Place, Env>,
    /// Scripts that run, daemons without a node to watch them included.
    pub(crate) running: BTreeMap<Place, String>,
    /// Calls that a node has begun and not lost, and those that it has answered.
    pub(crate) begun: BTreeSet<(NodeId, String)>,
    pub(crate) answered: BTreeSet<(NodeId, String)>,
    /// The last word of each node.
    pub(crate) said: BTreeMap<Place, Said>,
    /// Places whose node the master did not reach.
    pub(crate) unreached: BTreeSet<Place>,
    /// Steps that were carried out: job and step.
    pub(crate) done: BTreeSet<(u64, String)>,
    /// Calls that a node has confirmed not to begin any more.
    pub(crate) withdrawn: BTreeSet<(NodeId, String)>,
    /// The redelivered post runs that a node must get: by job and node, with the node's UUID and the time of the job's end.
    pub(crate) owed: BTreeMap<(u64, NodeId), (Uuid, u64)>,
    /// When the commit of a job was first seen.
    pub(crate) committed_ms: BTreeMap<u64, u64>,
    /// The number of late runs that have started.
    pub(crate) redelivered: u64,
    /// When the end of a job was published.
    pub(crate) ended_ms: BTreeMap<u64, u64>,
}

/// Whether a node has run a job's post directory to its end, or has lost the run.
pub(crate) fn has_run(witness: &Witness, job: u64, node: NodeId) -> bool {
    witness.said.get(&(job, "post".to_owned(), node)).is_some_and(|said| *said != Said::Denied)
}

/// Checks a run that starts on a node against the runs that the node is owed.
pub(crate) fn check_order(call: &HooksCall, node: NodeId, context: &mut Context) {
    let witness = &context.witness;
    let Some(committed_ms) = witness.committed_ms.get(&call.id.job).filter(|_| call.policy.redeliver) else {
        return;
    };
    let mut older =
        witness.owed.iter().filter(|((_, of), (_, ended_ms))| *of == node && ended_ms < committed_ms);
    if let Some(((job, _), _)) = older.find(|((job, _), _)| !has_run(witness, *job, node)) {
        let what =
            format!("node{} starts the post run of job {} before that of job {job}", node + 1, call.id.job);
        context.violate(Checker::PostRunsKeepTheirOrder, what);
    }
}

impl Witness {
    /// Counts a successful call under its serialized tags.
    pub(crate) fn count(&mut self, call: &impl serde::Serialize) {
        let Some(calls) = &mut self.calls else { return };
        let value = serde_json::to_value(call).expect("calls are plain data");
        let tags = ["call", "action", "mirror", "migration", "host"]
            .into_iter()
            .filter_map(|tag| value[tag].as_str());
        *calls.entry(format!("call {}", Vec::from_iter(tags).join(" "))).or_default() += 1;
    }
}
