//! Combines the nodes' reports into a verdict (hook rules R1-R10).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{
    Class, HookPolicy, NodeAnswer, NodeReport, OnUnreachable, ScriptMode, ScriptResult, group_identical,
};
use crate::{name_ranges::name_ranges, names::NodeName, text::duration};

/// Unreachable nodes that get a log line each, with the cause. The others share one line, so that the log has room left.
const UNREACHED_LINES_MAX: usize = 50;

/// One reason to deny: a script's error, or a node that could not run its scripts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Objection {
    /// The node that objects.
    pub node: NodeName,
    /// The script, or `None` where the node as a whole failed.
    pub script: Option<ScriptResult>,
    /// In words, where no script's result says it.
    pub reason: Option<String>,
}

/// The outcome of a pre phase.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Everything that denies; empty means allowed (R1: all are named, not only the first).
    pub objections: Vec<Objection>,
    /// The scripts that ask for the job to be deferred (W1).
    pub deferrals: Vec<Objection>,
    /// The scripts whose denial a member of a group can overrule (G2), each with that group.
    pub approvals: Vec<(Objection, String)>,
    /// Set when the executing master's own node gave no answer (R5): a failure, unless R11 makes it an objection too.
    pub master_unasked: Option<String>,
    /// Lines for the job's log.
    pub warnings: Vec<String>,
}

/// The policies of a phase: for the operation's own directory, and for those that only the master runs.
#[derive(Debug, Clone)]
pub struct Rules {
    own: HookPolicy,
    /// With the settings of all directories.
    cluster: HookPolicy,
    /// A node outside of the operation's set, which runs the master's directories alone.
    outside: Option<NodeName>,
    guards: Option<Guards>,
    submitter: Submitter,
    /// Whether the request can wait for an approval.
    can_wait: bool,
}

/// The origin of a request, as far as guards treat it differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Submitter {
    User,
    /// The cluster, for routine work such as a scheduled backup.
    Routine,
    Repair,
}

/// The meaning of one pre script's result.
enum Judgment {
    Allows,
    /// With the reason why it does not deny, if its class says otherwise.
    Warns(Option<String>),
    Defers,
    /// Asks a member of this group.
    Asks(String),
    /// With a remark.
    Denies(Option<String>),
}

/// The directories that only the master's node runs, and that its silence may therefore not skip (hook rule R11).
#[derive(Debug, Clone)]
pub struct Guards {
    pub node: NodeName,
    pub directories: Vec<String>,
    /// Whether the job goes on without them, unless a directory has `unreachable=deny`.
    pub is_exempt: bool,
}

impl Rules {
    pub fn new(policy: &HookPolicy, own: &str) -> Self {
        Rules {
            own: policy.of(own),
            cluster: policy.clone(),
            outside: None,
            guards: None,
            submitter: Submitter::User,
            can_wait: false,
        }
    }

    /// Returns the rules of a directory that only the master runs, for an operation that has none of its own. Silence denies
    /// only through [`Rules::with_guards`].
    pub fn global_alone(policy: &HookPolicy, global: &str) -> Self {
        let own =
            HookPolicy { master_required: false, unreachable: OnUnreachable::Allow, ..policy.of(global) };
        Rules { own, ..Rules::new(policy, global) }
    }

    /// The same where a node outside of the operation's set runs the global directory alone: its silence denies nothing.
    #[must_use]
    pub fn with_outside(self, node: &NodeName) -> Self {
        Rules { outside: Some(node.clone()), ..self }
    }

    #[must_use]
    pub fn with_guards(self, guards: Guards) -> Self {
        Rules { guards: Some(guards), ..self }
    }

    #[must_use]
    pub fn with_submitter(self, submitter: Submitter) -> Self {
        Rules { submitter, ..self }
    }

    /// Lets scripts in the mode `approve` ask. Otherwise they deny.
    #[must_use]
    pub fn with_approvals(self) -> Self {
        Rules { can_wait: true, ..self }
    }

    fn judge(&self, script: &ScriptResult) -> Judgment {
        let policy = self.of(script);
        let class = policy.class(&script.outcome);
        let excused = |why: &str| Judgment::Warns(Some(why.to_owned()));
        match (class, policy.mode(&script.name)) {
            (Class::Success, _) => Judgment::Allows,
            (Class::Warning, _) => Judgment::Warns(None),
            (Class::Deferred | Class::Error, ScriptMode::Warn) => excused("its mode is warn"),
            (Class::Deferred | Class::Error, ScriptMode::Approve(_))
                if self.submitter != Submitter::User && script.outcome.is_decision() =>
            {
                excused("the cluster's own jobs need no approval")
            }
            (Class::Deferred, _) => Judgment::Defers,
            (Class::Error, ScriptMode::Approve(group)) if script.outcome.is_decision() => match self.can_wait
            {
                true => Judgment::Asks(group),
                false => {
                    Judgment::Denies(Some(format!("this cannot wait for an approval by the group {group}")))
                }
            },
            (Class::Error, _)
                if self.submitter == Submitter::Repair
                    && script.origin.is_some()
                    && script.outcome.is_failure_to_start() =>
            {
                excused("a copy that cannot start does not deny a repair")
            }
            (Class::Error, _) => Judgment::Denies(self.remark(script)),
        }
    }

    /// Returns the policy of a script's directory.
    pub fn of(&self, script: &ScriptResult) -> HookPolicy {
        script.directory().map_or_else(|| self.own.clone(), |directory| self.cluster.of(directory))
    }

    fn remark(&self, script: &ScriptResult) -> Option<String> {
        self.of(script).remark(&script.outcome)
    }

    /// Returns why the silence of a node denies the job although it may be outside of the operation's set.
    fn skipped_guards(&self, report: &NodeReport) -> Option<String> {
        let guards = self.guards.as_ref().filter(|guards| guards.node == report.node)?;
        let has_scripts = |directory: &String| match &report.answer {
            NodeAnswer::NotReached { why, .. } => why.guards.contains(directory),
            // Only a run with scripts can be lost.
            NodeAnswer::Lost => true,
            NodeAnswer::Answered(_) => false,
        };
        let (mut reasons, mut commands) = (Vec::new(), Vec::new());
        for directory in &guards.directories {
            let reason = match self.cluster.directories.get(directory).and_then(|own| own.unreachable) {
                Some(OnUnreachable::Deny) => "has the policy unreachable=deny",
                None if !guards.is_exempt && self.cluster.master_required && has_scripts(directory) => {
                    "has scripts that must run"
                }
                Some(OnUnreachable::Allow) | None => continue,
            };
            reasons.push(format!("{directory} {reason}"));
            commands.push(format!("gnt-hooks policy set {directory} unreachable=allow"));
        }
        (!reasons.is_empty()).then(|| {
            format!(
                "{}; start muster-noded there, or have an admin run: {}",
                reasons.join(", and "),
                commands.join("; ")
            )
        })
    }
}

/// Folds a pre phase; `master` is the node that has to answer (hook rule R5).
pub fn fold_pre(rules: &Rules, master: &NodeName, reports: &[NodeReport]) -> Verdict {
    let mut verdict = Verdict::default();
    let mut unreached = Vec::new();
    for report in reports {
        let silence = fold_pre_node(rules, master, report, &mut verdict);
        unreached.extend(silence.map(|text| (&report.node, text)));
    }
    let is_warning = |script: &ScriptResult| matches!(rules.judge(script), Judgment::Warns(_));
    for (nodes, script) in summaries(results(reports).filter(|(_, script)| is_warning(script))) {
        let mut line = script.warning(&nodes);
        if let Judgment::Warns(Some(why)) = rules.judge(&script) {
            line.push_str(&format!(" (not enforced: {why})"));
        }
        verdict.warnings.push(line);
    }
    verdict.warnings.extend(unreached_lines(unreached));
    verdict
}

/// Adds a node's results to the verdict. Returns a warning if the node gave no answer and that denies nothing.
fn fold_pre_node(
    rules: &Rules,
    master: &NodeName,
    report: &NodeReport,
    verdict: &mut Verdict,
) -> Option<String> {
    let node = &report.node;
    let of_node = |reason: String| Objection { node: node.clone(), script: None, reason: Some(reason) };
    let silence = match &report.answer {
        NodeAnswer::Answered(result) => {
            verdict.objections.extend(result.failure.clone().map(of_node));
            None
        }
        NodeAnswer::NotReached { why, .. } => Some(format!("node {node} is unreachable: {}", why.reason)),
        NodeAnswer::Lost => Some(format!("node {node} lost track of its scripts")),
    };
    for script in report.scripts() {
        let objection = |reason| Objection { node: node.clone(), script: Some(script.clone()), reason };
        match rules.judge(script) {
            Judgment::Allows | Judgment::Warns(_) => {}
            Judgment::Defers => verdict.deferrals.push(objection(None)),
            Judgment::Asks(group) => {
                verdict
                    .approvals
                    .push((objection(Some(format!("needs an approval by the group {group}"))), group));
            }
            Judgment::Denies(remark) => verdict.objections.push(objection(remark)),
        }
    }
    let silence = silence?;
    if let Some(skipped) = rules.skipped_guards(report) {
        let reason = format!("{silence}, and {skipped}");
        verdict.master_unasked = Some(reason.clone());
        verdict.objections.push(of_node(reason));
        return None;
    }
    if rules.outside.as_ref() == Some(node) {
        return Some(silence);
    }
    if node == master && rules.own.master_required {
        verdict.master_unasked = Some(format!(
            "could not run the hooks on the master's node: {silence}; make sure that muster-noded is running there"
        ));
    } else if rules.own.unreachable == OnUnreachable::Deny {
        verdict.objections.push(of_node(silence));
    } else {
        return Some(silence);
    }
    None
}

/// Lines of a post phase for the job's log, each with its class (hook rule R7). Of nodes that were `silent` in an earlier phase
/// nothing is said once more.
pub fn fold_post(rules: &Rules, silent: &BTreeSet<NodeName>, reports: &[NodeReport]) -> Vec<(Class, String)> {
    let mut lines = Vec::new();
    for (nodes, script) in summaries(results(reports)) {
        let remark = rules.remark(&script).map(|remark| format!(": {remark}")).unwrap_or_default();
        let class = rules.of(&script).class(&script.outcome);
        let line = if class == Class::Success { script.line(&nodes) } else { script.warning(&nodes) };
        lines.push((class, format!("{line}{remark}")));
    }
    let mut unreached = Vec::new();
    for NodeReport { node, answer, .. } in reports {
        match answer {
            NodeAnswer::Answered(result) => {
                if let Some(failure) = &result.failure {
                    lines.push((Class::Warning, format!("post hooks on {node} failed: {failure}")));
                }
            }
            NodeAnswer::NotReached { .. } if silent.contains(node) => {}
            NodeAnswer::NotReached { why, .. } => {
                unreached.push((node, format!("node {node} is unreachable for post hooks: {}", why.reason)));
            }
            NodeAnswer::Lost => {
                lines.push((Class::Warning, format!("the result of post hooks on {node} is unknown")));
            }
        }
    }
    lines.extend(unreached_lines(unreached).map(|line| (Class::Warning, line)));
    lines
}

fn results(reports: &[NodeReport]) -> impl Iterator<Item = (&NodeName, &ScriptResult)> {
    reports.iter().flat_map(|report| report.scripts().iter().map(|script| (&report.node, script)))
}

/// Merges identical results. Each comes with its nodes as text, and has the longest of their run times.
pub(crate) fn summaries<'a>(
    results: impl Iterator<Item = (&'a NodeName, &'a ScriptResult)>,
) -> Vec<(String, ScriptResult)> {
    let results: Vec<(&str, &ScriptResult)> = results.map(|(node, script)| (node.as_str(), script)).collect();
    let merged = |group: Vec<usize>| {
        let duration_ms = group.iter().map(|index| results[*index].1.duration_ms).max().unwrap_or(0);
        let nodes = name_ranges(group.iter().map(|index| results[*index].0));
        (nodes, ScriptResult { duration_ms, ..results[group[0]].1.clone() })
    };
    group_identical(&results).into_iter().map(merged).collect()
}

fn unreached_lines(mut nodes: Vec<(&NodeName, String)>) -> impl Iterator<Item = String> {
    let more = nodes.split_off(nodes.len().min(UNREACHED_LINES_MAX));
    let names = name_ranges(more.iter().map(|(node, _)| node.as_str()));
    let more = (!more.is_empty()).then(|| format!("also unreachable: {names}"));
    nodes.into_iter().map(|(_, line)| line).chain(more)
}

impl NodeReport {
    /// The scripts that reported, also those before a loss.
    pub fn scripts(&self) -> &[ScriptResult] {
        match &self.answer {
            NodeAnswer::Answered(result) | NodeAnswer::NotReached { partial: result, .. } => &result.scripts,
            NodeAnswer::Lost => &[],
        }
    }
}

/// Most of a script's own words that a warning repeats, in characters.
const WARNING_CHARS_MAX: usize = 200;

impl ScriptResult {
    /// Returns the directory that its name has before it, as those of the global and effect directories do.
    pub fn directory(&self) -> Option<&str> {
        self.name.split_once('/').map(|(directory, _)| directory)
    }

    /// Returns the start of the first line that the script wrote, to stderr or else to stdout.
    pub(crate) fn first_line(&self) -> Option<String> {
        let written = [&self.stderr, &self.stdout].map(|stream| stream.text());
        let first = written.iter().flat_map(|text| text.lines()).map(str::trim).find(|line| !line.is_empty());
        first.map(|line| line.chars().take(WARNING_CHARS_MAX).collect())
    }

    /// A warning: what happened, and the first line of what the script said.
    fn warning(&self, nodes: &str) -> String {
        match self.first_line() {
            Some(first) => format!("{}: {first}", self.line(nodes)),
            None => self.line(nodes),
        }
    }

    /// One line: node, script, outcome, time.
    pub fn line(&self, node: impl std::fmt::Display) -> String {
        let origin = self.origin.as_ref().map(|node| format!(" (copy from {node})")).unwrap_or_default();
        format!("{node}: {}{origin}: {}, {}", self.name, self.outcome.text(), duration(self.duration_ms))
    }
}

impl super::ScriptOutcome {
    /// The outcome in words: `exit code 3`, `killed by signal 9`, ...
    pub fn text(&self) -> String {
        use super::ScriptOutcome as O;
        match self {
            O::Passed => "exit code 0".to_owned(),
            O::Failed { code } => format!("exit code {code}"),
            O::Killed { signal } => format!("killed by signal {signal}"),
            O::TimedOut { limit_ms } => format!("timed out after {}, killed", duration(*limit_ms)),
            O::OverBudget { budget_ms } => {
                format!("killed: the phase's time budget of {} is exhausted", duration(*budget_ms))
            }
            O::NotBegun { budget_ms } => {
                format!("not started: the phase's time budget of {} is exhausted", duration(*budget_ms))
            }
            O::NotExecutable { reason } => format!("could not be executed: {reason}"),
            O::OutputTooLarge { limit_bytes } => format!("wrote more than {limit_bytes} bytes, killed"),
            O::Ended => "killed because its job was canceled".to_owned(),
            O::Lost => "unknown: its supervisor process is no longer running".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hooks::{Captured, ExitCodes, HookResult, NotReached, OnTimeout, ScriptOutcome};

    fn name(text: &str) -> NodeName {
        NodeName::parse(text).unwrap()
    }

    fn answered(node: &str, outcomes: &[ScriptOutcome]) -> NodeReport {
        let scripts = outcomes.iter().enumerate().map(|(index, outcome)| ScriptResult {
            name: format!("{index}0-x"),
            outcome: outcome.clone(),
            duration_ms: 7,
            stdout: Captured::default(),
            stderr: Captured::default(),
            notes: Vec::new(),
            same_as: None,
            origin: None,
        });
        let result = HookResult { scripts: scripts.collect(), ..HookResult::default() };
        NodeReport { node: name(node), answer: NodeAnswer::Answered(result), duration_ms: 9 }
    }

    fn silent(node: &str, partial: NodeReport) -> NodeReport {
        let NodeAnswer::Answered(partial) = partial.answer else { panic!("a partial answer is an answer") };
        let why = NotReached::new("connection refused".to_owned());
        NodeReport { node: name(node), answer: NodeAnswer::NotReached { why, partial }, duration_ms: 9 }
    }

    /// Number of objections, whether the master was not asked, number of warnings.
    fn check(policy: &HookPolicy, reports: &[NodeReport], expected: (usize, bool, usize)) -> Verdict {
        let rules = Rules::new(policy, "node-add-pre.d");
        let verdict = fold_pre(&rules, &name("m"), reports);
        let found = (verdict.objections.len(), verdict.master_unasked.is_some(), verdict.warnings.len());
        assert_eq!(found, expected, "{reports:?}");
        verdict
    }

    #[test]
    fn r1_r3_r4_r5_in_strict_mode() {
        let policy = HookPolicy::default();
        let failed = |code| ScriptOutcome::Failed { code };
        check(&policy, &[answered("m", &[ScriptOutcome::Passed]), answered("a", &[])], (0, false, 0));
        check(
            &policy,
            &[answered("m", &[failed(1), failed(40)]), answered("a", &[failed(255)])],
            (3, false, 0),
        );
        check(&policy, &[answered("m", &[ScriptOutcome::Killed { signal: 9 }])], (1, false, 0));
        check(&policy, &[answered("m", &[ScriptOutcome::TimedOut { limit_ms: 5 }])], (1, false, 0));
        check(&policy, &[answered("m", &[]), silent("a", answered("a", &[]))], (0, false, 1));
        check(&policy, &[answered("m", &[]), silent("a", answered("a", &[failed(1)]))], (1, false, 1));
        let verdict = check(&policy, &[silent("m", answered("m", &[]))], (0, true, 0));
        assert!(verdict.master_unasked.unwrap().starts_with("could not run the hooks on the master's node"));
        let bare = HookPolicy { master_required: false, ..policy };
        check(&bare, &[silent("m", answered("m", &[]))], (0, false, 1));
    }

    #[test]
    fn r5_an_operation_without_hooks_goes_on_where_the_masters_node_is_silent() {
        let policy = HookPolicy { unreachable: OnUnreachable::Deny, ..HookPolicy::default() };
        let rules = Rules::global_alone(&policy, "global-pre.d");
        let verdict = fold_pre(&rules, &name("m"), &[silent("m", answered("m", &[]))]);
        assert_eq!((verdict.objections.len(), verdict.master_unasked), (0, None));
        assert_eq!(verdict.warnings.len(), 1);
        let failed = answered("m", &[ScriptOutcome::Failed { code: 1 }]);
        assert_eq!(
            fold_pre(&rules, &name("m"), &[failed]).objections.len(),
            1,
            "an error denies all the same"
        );
    }

    #[test]
    fn r5_a_master_outside_the_set_is_not_required() {
        let policy = HookPolicy { unreachable: OnUnreachable::Deny, ..HookPolicy::default() };
        let rules = Rules::new(&policy, "node-migrate-pre.d").with_outside(&name("m"));
        let reports = [silent("m", answered("m", &[])), silent("a", answered("a", &[]))];
        let verdict = fold_pre(&rules, &name("m"), &reports);
        assert_eq!((verdict.objections.len(), verdict.master_unasked), (1, None));
        assert_eq!(verdict.objections[0].node, name("a"), "the set's own nodes are judged as ever");
        assert_eq!(verdict.warnings.len(), 1);
    }

    #[test]
    fn r9_graded_exit_codes() {
        let policy = HookPolicy { exit_codes: ExitCodes::Graded, ..HookPolicy::default() };
        // Exit code, objections, warnings.
        for (code, objections, warnings) in
            [(1, 1, 0), (31, 1, 0), (32, 0, 1), (63, 0, 1), (64, 1, 0), (255, 1, 0)]
        {
            let verdict = check(
                &policy,
                &[answered("m", &[ScriptOutcome::Failed { code }])],
                (objections, false, warnings),
            );
            let reserved =
                verdict.objections.iter().any(|o| o.reason.as_ref().is_some_and(|r| r.contains("reserved")));
            assert_eq!(reserved, code >= 64, "{code}");
        }
    }

    #[test]
    fn r10_the_cluster_can_turn_both_round() {
        let deny = HookPolicy { unreachable: OnUnreachable::Deny, ..HookPolicy::default() };
        check(&deny, &[answered("m", &[]), silent("a", answered("a", &[]))], (1, false, 0));
        let allow = HookPolicy { timeout: OnTimeout::Allow, ..HookPolicy::default() };
        check(&allow, &[answered("m", &[ScriptOutcome::TimedOut { limit_ms: 5 }])], (0, false, 1));
    }
}
