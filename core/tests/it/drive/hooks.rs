//! The nodes' hook scripts, as a law wants them.

use muster_core::{
    engine::{CallStep, HooksCall},
    hooks::{
        Captured, HookPhase, HookResult, NodeAnswer, NodeReport, NotReached, ScriptOutcome, ScriptResult,
    },
};

use super::{Drive, HookFault, JOB};

fn script(name: &str, outcome: ScriptOutcome) -> ScriptResult {
    ScriptResult {
        name: name.to_owned(),
        outcome,
        duration_ms: 1,
        stdout: Captured::default(),
        stderr: Captured::default(),
        notes: Vec::new(),
        same_as: None,
        origin: None,
    }
}

impl Drive {
    pub(super) fn run_hooks(&mut self, call: &HooksCall) -> NodeReport {
        if call.id.step == CallStep::Place {
            return self.run_placement_scripts(call);
        }
        let key = (call.id.to_string(), call.node.clone());
        let earlier = self.hook_runs.iter().find(|run| run.id == call.id && run.node == call.node);
        assert!(
            earlier.is_none_or(|run| HooksCall { probe: run.probe, ..call.clone() } == *run),
            "{}: {} is asked something else under {}",
            self.case.name,
            call.node,
            call.id
        );
        if let Some(first) = self.hook_journal.get(&key) {
            return first.clone();
        }
        self.hook_runs.push(call.clone());
        let fault = self.faults.hooks.get(&(call.node.clone(), call.phase)).copied();
        let outcome = match fault {
            _ if self.ended.contains(&call.id.job)
                && !call.id.tells_of_end()
                && call.id.step != CallStep::Effects =>
            {
                ScriptOutcome::Ended
            }
            Some(HookFault::Deny) => ScriptOutcome::Failed { code: 1 },
            Some(HookFault::CannotRun | HookFault::Unreachable | HookFault::LostOnce) | None => {
                ScriptOutcome::Passed
            }
        };
        let mut scripts = vec![script("10-law", outcome)];
        if self.faults.global_denies && call.global.as_ref().is_some_and(|it| it.phase == HookPhase::Pre) {
            scripts.insert(0, script("global-pre.d/10-freeze", ScriptOutcome::Failed { code: 1 }));
        }
        if self.faults.needs_approval
            && call.id.job == JOB
            && call.global.as_ref().is_some_and(|global| global.phase == HookPhase::Pre)
            && !call.files.values().any(|file| file.contains(r#""retry_callers":[{"#))
        {
            scripts.insert(0, script("global-pre.d/20-approval", ScriptOutcome::Failed { code: 75 }));
        }
        let global_post_absent = self.faults.no_global_post && call.global.is_some();
        let result = HookResult { scripts, global_post_absent, ..HookResult::default() };
        let guarded = call.global.iter().filter(|_| self.faults.has_guards);
        let guards = guarded.flat_map(|global| global.directories()).map(|(name, _)| name).collect();
        let answer = match fault {
            Some(HookFault::Unreachable) => NodeAnswer::NotReached {
                why: NotReached { reason: "connection refused".to_owned(), guards },
                partial: HookResult::default(),
            },
            Some(HookFault::CannotRun) => {
                let failure = Some("could not read the directory".to_owned());
                NodeAnswer::Answered(HookResult { failure, ..HookResult::default() })
            }
            Some(HookFault::LostOnce) if call.id.attempt == 1 => NodeAnswer::Lost,
            Some(HookFault::Deny | HookFault::LostOnce) | None => NodeAnswer::Answered(result),
        };
        let report = NodeReport { node: call.node.clone(), answer, duration_ms: 1 };
        self.hook_journal.insert(key, report.clone());
        report
    }

    fn run_placement_scripts(&self, call: &HooksCall) -> NodeReport {
        let veto = |node| ScriptResult {
            stdout: Captured { head: format!("{node} has no licence\n").into(), ..Captured::default() },
            ..script("10-veto", ScriptOutcome::Passed)
        };
        let result =
            HookResult { scripts: self.faults.vetoed.iter().map(veto).collect(), ..HookResult::default() };
        NodeReport { node: call.node.clone(), answer: NodeAnswer::Answered(result), duration_ms: 1 }
    }
}
