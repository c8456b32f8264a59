//! Monitoring counters since this master started: how long jobs waited, ran and wrote, and the outcomes of hook
//! scripts.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use muster_core::{
    engine::{Job, Outcome},
    history::hook_runs,
};
use muster_host::lock;
use muster_proto::{
    convert::host::task_states,
    v1::{GetMetricsResponse, MetricSeries},
};

/// Upper bounds of the buckets that durations are counted in.
const BOUNDS_MS: [u64; 10] = [5, 10, 50, 100, 500, 1_000, 5_000, 30_000, 300_000, 3_600_000];

/// Its labels are of few values: operations, directories, results.
type Labels = Vec<(&'static str, String)>;

#[derive(Default)]
struct Series {
    /// The last one is for what is above all bounds.
    counts: [u64; BOUNDS_MS.len() + 1],
    sum_ms: u64,
}

/// The master's counters. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Metrics(Arc<Mutex<BTreeMap<(&'static str, Labels), Series>>>);

impl Metrics {
    /// A job is over, and all who hear of it have answered.
    pub(crate) fn count(&self, job: &Job) {
        let operation = || vec![("operation", job.submission.op.row().op_id.to_owned())];
        let mut ended = operation();
        ended.push(("result", result(job).to_owned()));
        let took_ms = job.ended_ms.unwrap_or_default().saturating_sub(job.submission.context.now_ms);
        self.add("job_duration", ended, took_ms);
        if let Some(waited_ms) = job.timings.locks_ms {
            self.add("job_wait", operation(), waited_ms);
        }
        if let Some(commit_ms) = job.timings.commit_ms {
            self.add("commit_duration", Labels::new(), commit_ms);
        }
        for run in hook_runs(job) {
            let labels = vec![("directory", run.directory), ("result", run.outcome.as_str().to_owned())];
            self.add("hook_script_duration", labels, run.duration_ms.unwrap_or_default());
        }
    }

    fn add(&self, name: &'static str, labels: Labels, ms: u64) {
        let mut all = lock(&self.0);
        let series = all.entry((name, labels)).or_default();
        let bucket = BOUNDS_MS.iter().position(|bound| ms <= *bound).unwrap_or(BOUNDS_MS.len());
        series.counts[bucket] += 1;
        series.sum_ms += ms;
    }

    pub(crate) fn response(&self) -> GetMetricsResponse {
        let all = lock(&self.0);
        let series = all.iter().map(|((name, labels), series)| MetricSeries {
            name: (*name).to_owned(),
            labels: labels.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect(),
            counts: series.counts.to_vec(),
            sum_ms: series.sum_ms,
        });
        GetMetricsResponse { bounds_ms: BOUNDS_MS.to_vec(), series: series.collect(), tasks: task_states() }
    }
}

/// How a job ended, in one word.
fn result(job: &Job) -> &'static str {
    match job.phase.outcome() {
        Some(Outcome::Success) => "success",
        Some(Outcome::Canceled) => "canceled",
        Some(Outcome::Error(error)) => error.kind.as_str(),
        None => "unknown",
    }
}
