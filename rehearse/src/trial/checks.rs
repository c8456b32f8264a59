//! Checks scripts for idempotency, crash recovery, order dependence and races. It uses only a few recorded jobs, since the
//! results hardly depend on which ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use muster_core::{
    hooks::HookPhase,
    names::NodeName,
    rehearse::{
        self, Answer, CheckProgress, CheckStage, Finding, Problem, Remark, Report, ScriptId, Subject,
    },
};

use super::{
    NodeCase, Scripts, Trial, TrialError,
    decisions::count,
    messages::{ScriptNames, remark},
    progress::ReportingMachine,
    scripts::TriedScript,
};
use crate::rehearsal::{RehearsalError, ScratchMachine};

/// Jobs that are held against each other: two of each operation that sites have scripts for.
const JOBS_MAX: usize = 32;
/// Of the same operation: two may meet.
const JOBS_OF_OPERATION_MAX: usize = 2;

/// A directory of a job: its scripts in order, with their names.
type Directory = Vec<(ScriptId, String)>;

/// A job with the scripts that it runs on this node.
#[derive(Debug, Default)]
struct JobScripts {
    /// Of its operation. The others are there for what jobs do to each other.
    is_first: bool,
    pre: Directory,
    post: Directory,
}

impl JobScripts {
    fn without(&self, left_out: &BTreeSet<ScriptId>) -> Self {
        let others = |directory: &Directory| {
            directory.iter().filter(|(script, _)| !left_out.contains(script)).cloned().collect()
        };
        JobScripts { is_first: self.is_first, pre: others(&self.pre), post: others(&self.post) }
    }
}

/// The jobs and scripts that the checks run.
#[derive(Debug, Default)]
pub(super) struct CheckPlan {
    jobs: Vec<JobScripts>,
    /// What a script is called, and for which job it runs.
    names: ScriptNames,
    /// The tried ones: only what these have a part in is told.
    tried: BTreeSet<ScriptId>,
}

pub(super) fn plan(trial: &Trial, tried: &[TriedScript], all: &mut Scripts) -> Result<CheckPlan, TrialError> {
    let mut work = CheckPlan::default();
    let mut operations = BTreeSet::new();
    for cases in sample(trial, tried) {
        let prefix = cases.first().and_then(|on| HookPhase::of_directory(&on.case.directory));
        let is_first = operations.insert(prefix.map(|(prefix, _)| prefix));
        let mut job = JobScripts { is_first, ..JobScripts::default() };
        for on in cases {
            let directory = &on.case.directory;
            let mut scripts = Directory::new();
            for (name, path) in trial.hooks.scripts(directory)? {
                let id = all.add(trial, &path, on);
                let is_tried = |it: &TriedScript| it.directory == *directory && it.script == name;
                work.tried.extend(tried.iter().any(is_tried).then_some(id));
                work.names.insert(id, format!("{directory}/{name}"), &on.case.summary);
                scripts.push((id, name));
            }
            match HookPhase::of_directory(directory) {
                Some((_, HookPhase::Pre)) => job.pre = scripts,
                Some((_, HookPhase::Post)) => job.post = scripts,
                Some((_, HookPhase::Failed)) | None => {}
            }
        }
        work.jobs.push(job);
    }
    Ok(work)
}

/// The newest jobs of the operations that tried scripts run for, with different targets, and one of others; of each the
/// directories that it ran.
fn sample<'a>(trial: &'a Trial, tried: &[TriedScript]) -> Vec<Vec<&'a NodeCase>> {
    let prefix = |directory: &'a str| HookPhase::of_directory(directory).map(|(prefix, _)| prefix);
    let wanted: BTreeSet<&str> = tried
        .iter()
        .filter_map(|it| HookPhase::of_directory(&it.directory))
        .map(|(prefix, _)| prefix)
        .collect();
    let mut jobs: BTreeMap<(u64, &NodeName, &str), Vec<&NodeCase>> = BTreeMap::new();
    for on in &trial.cases {
        if let Some(prefix) = prefix(&on.case.directory) {
            jobs.entry((on.case.job, &on.node, prefix)).or_default().push(on);
        }
    }
    let mut chosen: BTreeMap<&str, BTreeMap<&str, Vec<&NodeCase>>> = BTreeMap::new();
    for ((_, _, prefix), cases) in jobs.into_iter().rev() {
        let of_operation = chosen.entry(prefix).or_default();
        let target = cases[0].case.env.get("OP_TARGET").unwrap_or_default();
        let max = if wanted.contains(prefix) { JOBS_OF_OPERATION_MAX } else { 1 };
        if of_operation.len() < max && !of_operation.contains_key(target) {
            of_operation.insert(target, cases);
        }
    }
    let mut chosen: Vec<_> = chosen.into_iter().collect();
    chosen.sort_by_key(|(prefix, _)| !wanted.contains(prefix));
    chosen.into_iter().flat_map(|(_, jobs)| jobs.into_values()).take(JOBS_MAX).collect()
}

/// Asks all questions, and tells what the tried scripts have a part in.
pub(super) fn run(
    trial: &Trial,
    work: &CheckPlan,
    rehearsal: ScratchMachine,
    tell: &mut impl FnMut(Report),
) -> Result<(), TrialError> {
    let progress = work.start();
    tell(Report::Checks(progress));
    let mut decider = rehearse::Rehearsal::new(ReportingMachine { machine: rehearsal, progress, tell });
    let mut told: BTreeSet<Remark> = BTreeSet::new();
    let mut tell_new = |findings: Vec<Finding>, decider: &mut rehearse::Rehearsal<ReportingMachine<'_>>| {
        for finding in findings.into_iter().filter_map(|finding| work.counted(trial, finding)) {
            let remark = remark(&finding, &work.names, &mut decider.scratch().machine)?;
            // Several jobs show the same.
            if !told
                .iter()
                .any(|it| it.kind == remark.kind && it.scripts == remark.scripts && it.grade >= remark.grade)
            {
                (decider.scratch().tell)(Report::Remark(remark.clone()));
                told.insert(remark);
            }
        }
        Ok::<_, RehearsalError>(())
    };
    // Who waits for something that is not here would do so each time.
    let all: Vec<ScriptId> = work.jobs.iter().flat_map(|job| ids(&job.pre).chain(ids(&job.post))).collect();
    let alone = decider.alone(&all)?;
    let waiting: BTreeSet<ScriptId> = all
        .into_iter()
        .zip(alone)
        .filter(|(_, run)| run.answer == Answer::TimeLimit)
        .map(|(script, _)| script)
        .collect();
    let jobs: Vec<JobScripts> = work.jobs.iter().map(|job| job.without(&waiting)).collect();
    for job in jobs.iter().filter(|job| job.is_first) {
        for directory in [&job.pre, &job.post] {
            if work.tried_in(directory) == 0 {
                continue;
            }
            let scripts: Vec<(ScriptId, &str)> =
                directory.iter().map(|(id, name)| (*id, name.as_str())).collect();
            let findings = decider.directory(&scripts)?;
            tell_new(findings, &mut decider)?;
            let tried: Vec<ScriptId> = ids(directory).filter(|id| work.tried.contains(id)).collect();
            let findings = decider.killed(&tried)?;
            tell_new(findings, &mut decider)?;
            decider.scratch().advance(|progress| progress.scripts_done += count(tried.len()));
        }
        let (pre, post): (Vec<_>, Vec<_>) = (ids(&job.pre).collect(), ids(&job.post).collect());
        let findings = decider.post_without_pre(&pre, &post)?;
        tell_new(findings, &mut decider)?;
    }
    // Scripts that timed out were skipped, and count as done.
    decider.scratch().advance(|it| (it.stage, it.scripts_done) = (CheckStage::Jobs, it.scripts));
    let jobs: Vec<Vec<ScriptId>> =
        jobs.iter().map(|job| ids(&job.pre).chain(ids(&job.post)).collect()).collect();
    let findings = decider.jobs(&jobs)?;
    tell_new(findings, &mut decider)?;
    Ok(())
}

fn ids(directory: &Directory) -> impl Iterator<Item = ScriptId> {
    directory.iter().map(|(id, _)| *id)
}

impl CheckPlan {
    /// Counts the tried scripts of a directory.
    fn tried_in(&self, directory: &Directory) -> u64 {
        count(ids(directory).filter(|id| self.tried.contains(id)).count())
    }

    /// Returns the progress before the first check.
    fn start(&self) -> CheckProgress {
        let first = self.jobs.iter().filter(|job| job.is_first);
        CheckProgress {
            stage: CheckStage::Scripts,
            scripts_done: 0,
            scripts: first.map(|job| self.tried_in(&job.pre) + self.tried_in(&job.post)).sum(),
            jobs: count(self.jobs.iter().filter(|job| !job.pre.is_empty() || !job.post.is_empty()).count()),
            runs: 0,
        }
    }

    /// The finding without what the site leaves out; none where that was all, or where no tried script has a part in it.
    fn counted(&self, trial: &Trial, mut finding: Finding) -> Option<Finding> {
        let is_ignored = |path: &Path| trial.ignored.iter().any(|ignored| path.starts_with(ignored));
        let had_differences = !finding.differences.is_empty();
        finding.differences.retain(|it| match &it.subject {
            Subject::Path { path, .. } => !is_ignored(path),
            Subject::Answer { .. } => true,
        });
        let by: Vec<ScriptId> = match &finding.problem {
            Problem::Order { scripts, .. } | Problem::Race { scripts } => scripts.to_vec(),
            Problem::SecondRun => finding.differences.iter().map(|it| it.script).collect(),
            Problem::Killed { script, .. } => vec![*script],
            Problem::Undone { script, by } => vec![*script, *by],
            Problem::NeedsPre { post, made } => {
                made.iter().map(|(script, _)| *script).chain([*post]).collect()
            }
            Problem::NotAllTried { scripts } => scripts.clone(),
        };
        let has_part = by.iter().any(|script| self.tried.contains(script));
        let counts = has_part && !(had_differences && finding.differences.is_empty());
        counts.then_some(finding)
    }
}
