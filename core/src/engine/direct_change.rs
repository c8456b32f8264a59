//! The guards of a change that is no job, such as a new notification target (hook rule A4).
//!
//! Such a change must work while the queue is paused. It still runs `global-pre.d` and the pre directories of its effects.

use std::collections::BTreeMap;

use super::{CallId, CallStep, GlobalRun, HooksCall, operation_file::direct_file};
use crate::{
    access::Caller,
    hooks::{GLOBAL_PREFIX, Guards, HookPhase, NodeReport, OPERATION_VARIABLE, Rules, Verdict, fold_pre},
    model::Cluster,
    ops::{EffectSummary, JobEffect, direct_env},
};

#[derive(Debug, Clone)]
pub struct DirectChange {
    /// `GANETI_OP_ID`.
    pub op_id: &'static str,
    pub target: String,
    /// The request's fields, without secrets.
    pub request: BTreeMap<String, String>,
    pub reason: String,
    /// The project of the data that it concerns.
    pub project: Option<String>,
    pub effects: Vec<JobEffect>,
}

impl DirectChange {
    fn summary(&self) -> EffectSummary {
        EffectSummary {
            kinds: self.effects.iter().map(|effect| effect.kind).collect(),
            ..EffectSummary::default()
        }
    }

    /// Returns the run for the master's node. Its job has the number 0.
    pub fn call(&self, cluster: &Cluster, caller: &Caller, now_ms: u64) -> HooksCall {
        let (phase, summary) = (HookPhase::Pre, self.summary());
        HooksCall {
            id: CallId { job: 0, step: CallStep::Hooks(phase), attempt: 1 },
            node: cluster.master.clone(),
            phase,
            prefix: String::new(),
            env: direct_env(
                cluster,
                self.op_id,
                &self.target,
                (caller, self.project.as_deref()),
                &self.reason,
            )
            .with(summary.env()),
            policy: cluster.hooks.of(&phase.directory(GLOBAL_PREFIX)),
            probe: false,
            global: Some(GlobalRun::new(phase, &cluster.hooks, summary.kinds.iter().copied())),
            files: [(OPERATION_VARIABLE.to_owned(), direct_file(self, cluster, caller, now_ms))].into(),
        }
    }

    /// Judges the node's answer. Nothing can wait here, so a deferral denies.
    pub fn verdict(&self, cluster: &Cluster, report: &NodeReport) -> Verdict {
        let directories = self.summary().master_prefixes().map(|it| HookPhase::Pre.directory(it)).collect();
        let guards = Guards { node: report.node.clone(), directories, is_exempt: false };
        let rules =
            Rules::global_alone(&cluster.hooks, &HookPhase::Pre.directory(GLOBAL_PREFIX)).with_guards(guards);
        let mut verdict = fold_pre(&rules, &report.node, std::slice::from_ref(report));
        verdict.objections.append(&mut verdict.deferrals);
        verdict
    }
}
