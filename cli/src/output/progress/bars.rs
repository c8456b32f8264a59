//! The progress bars of the jobs that a command waits for.

use std::{collections::BTreeMap, sync::Mutex};

use muster_host::lock;
use muster_proto::v1::{Job, StepProgress};

use super::bar::{self, Bar};

/// The current step of each job, by ID. The bars are erased when this is dropped.
#[derive(Debug)]
pub(crate) struct Bars(Mutex<BTreeMap<u64, Row>>);

#[derive(Debug, Default)]
struct Row {
    label: String,
    step: Option<StepProgress>,
}

impl Bars {
    /// Returns `None` where no bar can be drawn.
    pub(crate) fn on_terminal() -> Option<Self> {
        bar::is_supported().then(|| Bars(Mutex::default()))
    }

    /// Sets the current step of a job. Only a step with a percentage has a bar.
    pub(crate) fn set(&self, job: u64, step: Option<&StepProgress>) {
        lock(&self.0).entry(job).or_default().step = step.cloned();
    }

    /// Replaces the labels of all jobs, and the steps of all but `followed`, whose events are newer.
    pub(crate) fn set_listed(&self, jobs: impl Iterator<Item = Job>, followed: u64) {
        let row = |job: Job| (job.id, Row { label: label(&job), step: job.progress });
        let mut rows = lock(&self.0);
        let before = std::mem::replace(&mut *rows, jobs.map(row).collect()).remove(&followed);
        rows.entry(followed).or_default().step = before.and_then(|row| row.step);
    }

    pub(crate) fn draw(&self) {
        let rows = lock(&self.0);
        let width = rows.values().map(|row| row.label.chars().count()).max().unwrap_or(0);
        let bar = |row: &Row| {
            let step = row.step.as_ref().filter(|step| step.percent.is_some())?;
            Some(Bar { label: format!("{:width$}", row.label), percent: step.percent, copy: step.copy })
        };
        bar::draw(&rows.values().filter_map(bar).collect::<Vec<_>>());
    }
}

impl Drop for Bars {
    fn drop(&mut self) {
        bar::erase();
    }
}

/// Names a job by the object in its summary, such as `web1` in `INSTANCE_MIGRATE(web1)`.
fn label(job: &Job) -> String {
    let object = job.summary.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
    object.map_or_else(|| format!("job {}", job.id), str::to_owned)
}
