//! The failures of the post runs of effects, which stay until they are repeated with success or dismissed (hook rules O4 and O5).

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{BacklogPart, EffectRun, Engine, FailedRun, ScriptFailure};
use crate::{
    hooks::{Class, HookPhase, NodeAnswer, NodeReport, OPERATION_VARIABLE, ScriptOutcome},
    ops::EffectKind,
    text::visible_line,
};

/// The most jobs whose failures are kept. The oldest is forgotten first.
const FAILED_RUNS_MAX: usize = 1_000;
const OBJECTS_MAX: usize = 100;

fn directory(kind: EffectKind) -> String {
    HookPhase::Post.directory(kind.prefix())
}

/// Identifies the instances and other objects of a run's effects.
fn objects(run: &EffectRun) -> BTreeSet<String> {
    let file = run.files.get(OPERATION_VARIABLE).and_then(|text| serde_json::from_str::<Value>(text).ok());
    let mut found = BTreeSet::new();
    for effect in file.iter().filter_map(|file| file["effects"].as_array()).flatten() {
        // An outside record may have either as its key.
        for state in [&effect["before"], &effect["after"]] {
            found.extend(["uuid", "name"].iter().filter_map(|key| state[key].as_str()).map(str::to_owned));
        }
        if let (Some(kind), Some(name)) =
            (effect["object"]["type"].as_str(), effect["object"]["name"].as_str())
        {
            found.insert(format!("{kind}/{name}"));
        }
    }
    found
}

/// Returns the script's file name. A script is often linked into several directories.
fn file_name(path: &str) -> Option<&str> {
    path.split_once('/').map(|(_, name)| name)
}

impl Engine {
    /// Records the failures of a run, and forgets those that it has made good.
    pub(super) fn record_results(&mut self, run: &EffectRun, report: &NodeReport) {
        let (mut failed, mut passed) = (BTreeMap::new(), BTreeSet::new());
        for script in report.scripts() {
            if run.policy.of(script.directory().unwrap_or_default()).class(&script.outcome) <= Class::Warning
            {
                passed.extend(file_name(&script.name));
                continue;
            }
            let words = script.first_line().map(|line| format!(": {line}")).unwrap_or_default();
            failed.insert(script.name.clone(), format!("{}{words}", script.outcome.text()));
        }
        let trouble = match &report.answer {
            NodeAnswer::Answered(result) => result.failure.clone(),
            NodeAnswer::NotReached { .. } | NodeAnswer::Lost => Some("the result is unknown".to_owned()),
        };
        if let Some(trouble) = trouble {
            if failed.is_empty() {
                failed.extend(run.kinds.iter().map(|kind| (directory(*kind), trouble.clone())));
            }
            let unknown = report.scripts().iter().filter(|it| it.outcome == ScriptOutcome::Lost);
            failed.extend(unknown.map(|script| (script.name.clone(), trouble.clone())));
        }
        let repeated = self.backlog.failures.get(&run.job).into_iter().flat_map(|it| it.scripts.keys());
        let repeated =
            repeated.filter(|path| run.kinds.iter().any(|kind| path.starts_with(&directory(*kind))));
        for path in Vec::from_iter(repeated.cloned()) {
            self.remove_failure(run.job, &path);
        }
        self.note_overtaking(run, &passed);
        self.add_failures(run, failed);
    }

    /// Records a run that the queue had no room for.
    pub(super) fn record_dropped(&mut self, run: &EffectRun) {
        let text = "it was dropped, because too many runs were waiting";
        self.add_failures(run, run.kinds.iter().map(|kind| (directory(*kind), text.to_owned())).collect());
    }

    fn add_failures(&mut self, run: &EffectRun, failed: BTreeMap<String, String>) {
        if failed.is_empty() {
            return;
        }
        let mut record = self.backlog.failures.get(&run.job).cloned().unwrap_or_else(|| FailedRun {
            job: run.job,
            queued_ms: run.queued_ms,
            objects: objects(run).into_iter().take(OBJECTS_MAX).collect(),
            scripts: BTreeMap::new(),
        });
        for (path, text) in failed {
            record.scripts.insert(path, ScriptFailure { text: visible_line(&text), overtaken_by: None });
        }
        self.backlog.failures.insert(run.job, record);
        self.output.changes.backlog.insert(BacklogPart::Failure(run.job));
        let oldest = self.backlog.failures.keys().copied().find(|job| *job != run.job);
        if let Some(oldest) = oldest.filter(|_| self.backlog.failures.len() > FAILED_RUNS_MAX) {
            self.backlog.failures.remove(&oldest);
            self.output.changes.backlog.insert(BacklogPart::Failure(oldest));
        }
    }

    /// Marks the earlier failures of these scripts whose repetition would now come out of order.
    fn note_overtaking(&mut self, run: &EffectRun, passed: &BTreeSet<&str>) {
        if self.backlog.failures.is_empty() || passed.is_empty() {
            return;
        }
        let objects = objects(run);
        let is_earlier = |it: &&FailedRun| it.job != run.job && !it.objects.is_disjoint(&objects);
        for mut record in Vec::from_iter(self.backlog.failures.values().filter(is_earlier).cloned()) {
            for (path, failure) in &mut record.scripts {
                if file_name(path).is_some_and(|name| passed.contains(name)) {
                    failure.overtaken_by = Some(run.job);
                }
            }
            self.output.changes.backlog.insert(BacklogPart::Failure(record.job));
            self.backlog.failures.insert(record.job, record);
        }
    }

    pub(super) fn remove_failure(&mut self, job: u64, path: &str) {
        let Some(record) = self.backlog.failures.get_mut(&job) else { return };
        record.scripts.remove(path);
        if record.scripts.is_empty() {
            self.backlog.failures.remove(&job);
        }
        self.output.changes.backlog.insert(BacklogPart::Failure(job));
    }

    /// Returns the effects of a run whose directories have a failure, and now have the policy `redeliver=on`.
    pub(super) fn kinds_to_repeat(&self, run: &EffectRun) -> BTreeSet<EffectKind> {
        let Some((cluster, record)) = self.cluster.as_ref().zip(self.backlog.failures.get(&run.job)) else {
            return BTreeSet::new();
        };
        let is_repeated = |kind: &EffectKind| {
            let directory = directory(*kind);
            cluster.hooks.of(&directory).redeliver
                && record.scripts.keys().any(|path| path.starts_with(&directory))
        };
        run.kinds.iter().copied().filter(is_repeated).collect()
    }
}
