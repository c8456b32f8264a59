//! Another choice after a chosen node's pre hooks have denied (hook rules P1 to P3).

use std::collections::BTreeMap;

use super::PlacingStep;
use crate::{
    engine::{
        CallId, CallStep, Engine, ErrorKind, HooksCall, JobError, Level, LogEntry, Now, Stage,
        deferral::reason_of, ending::ERROR_VARIABLE,
    },
    hooks::{Class, HookPhase, NodeAnswer, NodeReport, Objection, Rules, fold_post, timestamp},
    names::NodeName,
    placement::Nodes,
};

/// The most denials after which a job chooses again.
pub const DENIALS_MAX: u32 = 8;

impl Engine {
    /// Returns the objecting nodes with their reasons, if the job may go on without them.
    fn replaceable(&self, id: u64, objections: &[Objection]) -> Option<BTreeMap<NodeName, String>> {
        let job = &self.jobs[&id];
        let roles = job.placement.as_ref().filter(|placement| placement.denials < DENIALS_MAX)?.roles?;
        let Nodes { primary, secondary } = Nodes::of(job.prepared()?.plan.claim()?);
        let chosen = [roles.has_primary().then_some(primary), secondary.filter(|_| roles.has_secondary())];
        let is_chosen = |node: &NodeName| {
            chosen.iter().flatten().any(|it| it == node.as_str()) && !job.masters.contains(node)
        };
        let reason = |Objection { node, reason, .. }: &Objection| {
            let own: Vec<Objection> = objections.iter().filter(|it| it.node == *node).cloned().collect();
            let why =
                Some(reason_of(&own)).filter(|why| !why.is_empty()).or(reason.clone()).unwrap_or_default();
            is_chosen(node).then(|| (node.clone(), format!("denied: {why}")))
        };
        objections.iter().map(reason).collect()
    }

    /// Gives up a denied choice if only chosen nodes objected and others have room. Returns whether it did.
    pub(in crate::engine) fn retract(&mut self, id: u64, objections: &[Objection], now: Now) -> bool {
        let Some(denied_by) = self.replaceable(id, objections) else { return false };
        if let Err(refusal) = self.survey(id, &denied_by).and_then(|survey| self.best(id, &survey, 1)) {
            self.job_mut(id).log(
                now.wall_ms,
                Level::Warning,
                LogEntry::Text(format!("no other choice is left: {refusal}")),
            );
            return false;
        }
        let job = self.job_mut(id);
        for why in denied_by.values() {
            job.log(now.wall_ms, Level::Warning, LogEntry::Text(format!("{why}; trying another node")));
        }
        let silent = job.pre.iter().filter(|report| !matches!(report.answer, NodeAnswer::Answered(_)));
        let silent: Vec<NodeName> = silent.map(|report| report.node.clone()).collect();
        let env = job.work().0.env_in(HookPhase::Failed).with(job.facts_after().0);
        let env = env.set("JOB_ENDED", timestamp(now.wall_ms)).set("POST_STATUS", "error");
        let error = JobError::of_hooks(ErrorKind::Denied, "denied by hooks", objections.to_vec()).text();
        let placement = job.placement_mut();
        placement.denials += 1;
        placement.denied_by.extend(denied_by);
        placement.unanswered.extend(silent);
        job.enter(Stage::Placing(PlacingStep::Retracting { env, error }));
        self.run_failed_hooks(id, now);
        true
    }

    /// Tells the nodes of the denied choice, so that their scripts can release what they have reserved.
    pub(super) fn run_failed_hooks(&mut self, id: u64, now: Now) {
        let job = &self.jobs[&id];
        let (prepared, Stage::Placing(PlacingStep::Retracting { env, error })) = job.work() else {
            unreachable!("job {id} retracts a choice at another stage")
        };
        let prefix = prepared.hook_prefix.clone().unwrap_or_default();
        let files: BTreeMap<String, String> = prepared
            .files()
            .into_iter()
            .chain(job.facts_after().1)
            .chain([(ERROR_VARIABLE.to_owned(), error.clone())])
            .collect();
        let call = |node: NodeName| HooksCall {
            id: CallId {
                job: id,
                step: CallStep::Retract,
                attempt: job.placement.as_ref().map_or(1, |it| it.denials),
            },
            probe: job.pre.is_unreached(&node),
            node,
            phase: HookPhase::Failed,
            prefix: prefix.clone(),
            env: env.clone(),
            policy: prepared.policy.of(&HookPhase::Failed.directory(&prefix)),
            global: None,
            files: files.clone(),
        };
        let calls = self.own_nodes(prepared, HookPhase::Pre).into_iter().map(call).collect();
        self.ask_nodes(id, CallStep::Retract, calls, now);
    }

    pub(in crate::engine) fn retracted(&mut self, id: u64, reports: &[NodeReport], now: Now) {
        let job = self.job_mut(id);
        let (prepared, _) = job.work();
        let directory = HookPhase::Failed.directory(prepared.hook_prefix.as_deref().unwrap_or_default());
        let lines = fold_post(&Rules::new(&prepared.policy, &directory), &job.silent_nodes(), reports);
        for (_, text) in lines.into_iter().filter(|(class, _)| *class != Class::Success) {
            job.log(now.wall_ms, Level::Warning, LogEntry::Text(text));
        }
        let silent = reports.iter().filter(|report| !matches!(report.answer, NodeAnswer::Answered(_)));
        job.placement_mut().unanswered.extend(silent.map(|report| report.node.clone()));
        // Those nodes have heard of the failure, and must not hear of it again when the job ends.
        job.pre = Default::default();
        self.enter_unplaced(id, PlacingStep::Allocator);
        if !self.stop_if_unwanted(id, now) {
            self.choose_or_refuse(id, now);
        }
    }
}
