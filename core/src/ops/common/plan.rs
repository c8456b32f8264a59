//! The plan of an operation: steps with their undo calls, then configuration edits, then cleanups.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{planned_trash::PlannedTrash, replica_check::ReplicaCheck};
use crate::{
    calls::{Call, Description},
    edit::Edit,
    hooks::{Env, HookPhase, HookPolicy, OPERATION_VARIABLE},
    model::Instance,
    names::NodeName,
    ops::{Condition, DataLocation, EffectSummary, Op, Refusal},
};

/// The kind of a step, which determines what happens if it fails.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum StepKind {
    /// Changes something; its undo puts it back, also when the step failed half-way.
    Undoable { undo: Call },
    /// Leaves nothing behind.
    Harmless,
    /// Asks what mirrors do: copies that can't be relied on fail the job, and the configuration says from then on what they
    /// are.
    ChecksCopies { check: ReplicaCheck },
    /// One that does not succeed is a warning, and these edits.
    Optional {
        /// What the configuration then says.
        edits: Vec<Edit>,
    },
    /// Like [`StepKind::Kept`], but one that does not succeed is only a warning.
    Attempted { advice: String },
    /// What is done stays and must be committed, so the job only goes forward; one that does not succeed makes an error of
    /// the job's end.
    Kept {
        /// What can be done about it then.
        advice: String,
    },
    /// After it the job only goes forward and can't be canceled.
    Final,
}

/// One call of a plan.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// What is done, and where.
    pub call: Call,
    /// What follows when it does not succeed.
    pub kind: StepKind,
}

impl Step {
    /// The call that takes it back, where there is one.
    pub fn undo(&self) -> Option<&Call> {
        match &self.kind {
            StepKind::Undoable { undo } => Some(undo),
            StepKind::Harmless
            | StepKind::ChecksCopies { .. }
            | StepKind::Optional { .. }
            | StepKind::Attempted { .. }
            | StepKind::Kept { .. }
            | StepKind::Final => None,
        }
    }
}

/// An operation's plan: steps, then one commit of edits, then cleanups.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// In order; the next starts when the one before is done.
    pub steps: Vec<Step>,
    /// Fails the job unless it holds at the commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
    /// Committed together, after all steps.
    pub edits: Vec<Edit>,
    /// Recorded in the commit, done after it; with whether one try is enough.
    pub cleanups: Vec<(Call, bool)>,
    #[serde(default, skip_serializing_if = "PlannedTrash::is_empty")]
    pub trash: PlannedTrash,
    /// Failed undos of other jobs that need not be done any more.
    pub settled: Vec<Call>,
    /// Jobs that come to be with the commit.
    pub follow_ups: Vec<FollowUp>,
    /// Whether the job lasts until its follow-ups have ended, and takes its result from them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_follow_ups: bool,
    /// The work that a workflow leaves undone. It ends with this error even if all its follow-ups succeed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shortfall: Option<String>,
    /// What the job's log says as it begins.
    pub warnings: Vec<String>,
    /// The same for what is no cause for concern, such as the backup that it has chosen.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The backup, instance or upload from which its instance is made. The calls name only files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Box<DataLocation>>,
    /// The backups that it deletes from a remote. The call has only their IDs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pruned: Vec<DataLocation>,
}

/// An operation that a job submits, with the same user and reason.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FollowUp {
    pub op: Op,
    /// The position of an earlier one that must have succeeded before.
    pub after: Option<usize>,
    /// Neighbours with the same number form a stage, which starts when the previous one has succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<u32>,
    /// Whether it runs however the previous stage has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_failure: bool,
    /// Whether it only checks that a later stage could run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Whether a dry run of the workflow leaves it out, because it needs what the job in `after` does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_result: bool,
    /// The UUID that its target must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object: Option<uuid::Uuid>,
    /// See [`crate::ops::SubmitContext::assumes`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assumes: Option<Vec<Op>>,
}

impl FollowUp {
    /// The most that one plan may have.
    pub(crate) const COUNT_MAX: usize = 1_000;

    /// Returns a follow-up that waits for no other.
    pub fn new(op: impl Into<Op>) -> Self {
        FollowUp {
            op: op.into(),
            after: None,
            stage: None,
            follows_failure: false,
            dry_run: false,
            needs_result: false,
            object: None,
            assumes: None,
        }
    }

    /// Splits follow-ups into their stages.
    pub fn stages(all: &[FollowUp]) -> impl Iterator<Item = &[FollowUp]> {
        all.chunk_by(|one, next| one.stage == next.stage)
    }

    /// Returns a workflow's dry runs. They end with the first real stage, whose effects later ones need.
    pub fn dry_runs(all: &[FollowUp]) -> Vec<FollowUp> {
        let checks = Self::stages(all).take_while(|stage| stage.iter().all(|job| job.dry_run)).count();
        let jobs = Self::stages(all).take(checks + 1).flatten().filter(|job| !job.needs_result);
        jobs.map(|job| FollowUp { dry_run: true, ..job.clone() }).collect()
    }

    /// Refuses more follow-ups than one commit may create.
    pub(crate) fn check_count(count: usize) -> Result<(), Refusal> {
        if count > Self::COUNT_MAX {
            return Err(Refusal::invalid(format!(
                "{count} jobs would be needed, but at most {} can be submitted at once",
                Self::COUNT_MAX
            )));
        }
        Ok(())
    }
}

impl Plan {
    pub fn new() -> Self {
        Plan::default()
    }

    /// Returns the plan of a job that only runs these jobs and waits for them.
    pub fn workflow(follow_ups: Vec<FollowUp>) -> Self {
        Plan { follow_ups, awaits_follow_ups: true, ..Plan::new() }
    }

    /// Whether a final step, or one whose effect stays, is done or going at step `index`: the job only goes forward.
    pub(crate) fn is_past_final(&self, index: usize) -> bool {
        let mut begun = self.steps.iter().take(index + 1);
        begun.any(|step| {
            matches!(step.kind, StepKind::Final | StepKind::Attempted { .. } | StepKind::Kept { .. })
        })
    }

    /// Lists the nodes whose reports are awaited after a step that has changed a guest. A paused guest must not wait for
    /// a report, so those of the whole pause follow its end.
    pub fn nodes_to_refresh(&self, index: usize) -> BTreeSet<&NodeName> {
        let find = |test: fn(&Description<'_>) -> bool| {
            self.steps.iter().position(|it| matches!(&it.call, Call::Node(_, call) if test(&call.describe())))
        };
        let first = match find(|it| it.pauses).zip(find(|it| it.resumes)) {
            Some((start, end)) if (start..end).contains(&index) => return BTreeSet::new(),
            Some((start, end)) if index == end => start,
            Some(_) | None => index,
        };
        self.steps.iter().take(index + 1).skip(first).filter_map(|step| step.call.node()).collect()
    }

    /// Returns the instance that it commits.
    pub fn claim(&self) -> Option<&Instance> {
        self.claims().next()
    }

    /// Whether its commit removes the instance that it adds.
    pub(crate) fn has_temporary_instance(&self) -> bool {
        let Some(added) = self.claim() else { return false };
        let mut later = self.edits.iter().skip_while(|edit| !matches!(edit, Edit::InstancePut { .. }));
        later.any(|edit| matches!(edit, Edit::InstanceRemove { instance } if *instance == added.name))
    }

    /// Iterates over all instances that it commits. Only a reconciliation has several.
    pub fn claims(&self) -> impl Iterator<Item = &Instance> {
        self.edits.iter().filter_map(|edit| {
            if let Edit::InstancePut { instance } = edit { Some(&**instance) } else { None }
        })
    }

    /// The nodes without which it can't be carried out.
    pub fn needs(&self) -> BTreeSet<&NodeName> {
        let is_needed = |step: &&Step| match step.kind {
            StepKind::Undoable { .. }
            | StepKind::Harmless
            | StepKind::ChecksCopies { .. }
            | StepKind::Final => true,
            StepKind::Optional { .. } | StepKind::Attempted { .. } | StepKind::Kept { .. } => false,
        };
        self.steps.iter().filter(is_needed).filter_map(|step| step.call.node()).collect()
    }

    /// Adds a step whose undo stands beside it.
    #[must_use]
    pub fn step(mut self, call: Call, undo: Call) -> Self {
        self.steps.push(Step { call, kind: StepKind::Undoable { undo } });
        self
    }

    /// Adds a step that leaves nothing behind.
    #[must_use]
    pub fn harmless(mut self, call: Call) -> Self {
        self.steps.push(Step { call, kind: StepKind::Harmless });
        self
    }

    /// Adds a step whose output must say that copies can be relied on.
    #[must_use]
    pub fn check_copies(mut self, call: Call, check: ReplicaCheck) -> Self {
        self.steps.push(Step { call, kind: StepKind::ChecksCopies { check } });
        self
    }

    /// Adds a step without which the job goes on, with these edits more.
    #[must_use]
    pub fn optional(mut self, call: Call, edits: Vec<Edit>) -> Self {
        self.steps.push(Step { call, kind: StepKind::Optional { edits } });
        self
    }

    /// Adds a step whose effect stays, and without which the job goes on; the advice is for whoever reads that it failed.
    #[must_use]
    pub fn kept(mut self, call: Call, advice: String) -> Self {
        self.steps.push(Step { call, kind: StepKind::Kept { advice } });
        self
    }

    /// Adds a step whose effect stays, and whose failure is a warning with this advice.
    #[must_use]
    pub fn attempt(mut self, call: Call, advice: String) -> Self {
        self.steps.push(Step { call, kind: StepKind::Attempted { advice } });
        self
    }

    /// Adds a step after which there is no way back.
    #[must_use]
    pub fn last(mut self, call: Call) -> Self {
        self.steps.push(Step { call, kind: StepKind::Final });
        self
    }

    #[must_use]
    pub fn edit(mut self, edit: Edit) -> Self {
        self.edits.push(edit);
        self
    }

    /// Adds a follow-up job, which waits for the success of the previous one.
    #[must_use]
    pub fn then(mut self, op: impl Into<Op>) -> Self {
        let after = self.follow_ups.len().checked_sub(1);
        self.follow_ups.push(FollowUp { after, ..FollowUp::new(op) });
        self
    }

    /// Adds a cleanup that is retried until it succeeds.
    #[must_use]
    pub fn cleanup(mut self, call: Call) -> Self {
        self.cleanups.push((call, false));
        self
    }

    /// Adds a cleanup that is tried once.
    #[must_use]
    pub fn cleanup_once(mut self, call: Call) -> Self {
        self.cleanups.push((call, true));
        self
    }
}

/// The nodes that run the pre and post hooks (`docs/hooks/rules.md`, table of operations).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookNodes {
    /// Asked before.
    pub pre: Vec<NodeName>,
    /// Told after.
    pub post: Vec<NodeName>,
}

impl HookNodes {
    /// The same nodes in both phases.
    pub fn both(nodes: Vec<NodeName>) -> Self {
        HookNodes { pre: nodes.clone(), post: nodes }
    }
}

/// A prepared operation: everything that is computed once, after locks and checks, and stored with the job (hook rule
/// E4).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Prepared {
    /// The directory prefix, or `None` for an operation without hooks.
    pub hook_prefix: Option<String>,
    /// What scripts see, without `HOOKS_PHASE`; of an operation without hooks of its own, the global scripts.
    pub env: Env,
    /// Version 2: what post scripts see beside that, the object as the plan leaves it (`POST_NAME`).
    pub env_post: Env,
    /// The cluster's hook parameters when the job began.
    pub policy: HookPolicy,
    /// The value of `MASTER` in post (differs in OP_MASTER_FAILOVER alone).
    pub master_post: NodeName,
    /// Each node once, offline ones left out (hook rules E5, R6).
    pub nodes: HookNodes,
    /// The offline nodes that would be in the post set, if its directory is redelivered (hook rule B1).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub post_offline: Vec<NodeName>,
    pub plan: Plan,
    #[serde(default, skip_serializing_if = "EffectSummary::is_empty")]
    pub effects: EffectSummary,
    /// The operation as JSON (hook rule E6), which the engine adds. Jobs that release 0.1.0 started have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation_file: Option<Arc<str>>,
}

impl Prepared {
    /// Describes a job that has no nodes yet, and so no plan and no hooks of its own.
    pub(crate) fn unplaced(env: Env, policy: HookPolicy, master: NodeName) -> Self {
        Prepared {
            hook_prefix: None,
            env,
            env_post: Env::new(),
            policy,
            master_post: master,
            nodes: HookNodes::default(),
            post_offline: Vec::new(),
            plan: Plan::new(),
            effects: EffectSummary::default(),
            operation_file: None,
        }
    }

    /// Whether it comes from [`Prepared::unplaced`]. Even the summary of an empty plan says that it changes nothing.
    pub(crate) fn is_unplaced(&self) -> bool {
        self.effects.is_empty() && self.plan == Plan::new()
    }

    /// Returns the files that the scripts of every phase get, by variable.
    pub fn files(&self) -> BTreeMap<String, String> {
        self.operation_file.iter().map(|text| (OPERATION_VARIABLE.to_owned(), text.to_string())).collect()
    }

    /// A phase's environment, without what each node adds: only HOOKS_PHASE and MASTER differ between the phases, and
    /// in version 2 post has the state afterwards beside the one before (hook rule E4).
    pub fn env_in(&self, phase: HookPhase) -> Env {
        let env = self.env.clone().set("HOOKS_PHASE", self.policy.version.phase(phase));
        match phase {
            HookPhase::Pre | HookPhase::Failed => env,
            HookPhase::Post => env.set("MASTER", self.master_post.as_str()).with(self.env_post.clone()),
        }
    }
}
