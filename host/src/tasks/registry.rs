//! The process's list of tasks.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, Weak},
    time::{Duration, Instant},
};

use crate::lock;

/// The directory of the records, while a daemon supervises its tasks.
static DIRECTORY: Mutex<Option<PathBuf>> = Mutex::new(None);
static TASKS: Mutex<BTreeMap<&'static str, Entry>> = Mutex::new(BTreeMap::new());

/// The policy for a task's repeated panics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Optional,
    Safeguard,
    Essential,
}

struct Entry {
    class: Class,
    disabled: Option<String>,
    /// Some tasks run once for each node or guest.
    runs: Vec<Weak<Run>>,
}

/// One running copy of a task.
pub(super) struct Run {
    pub(super) name: &'static str,
    /// `None` while it is idle.
    pub(super) last_pass: Mutex<Option<Instant>>,
}

/// The state of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub name: &'static str,
    /// The time since the last pass of its slowest copy; zero while it is idle or disabled.
    pub pass_age: Duration,
    /// The cause and the remedy, if it is disabled.
    pub disabled: Option<String>,
}

/// The period in which a panic of a task ends the process. Drop it before the runtime, whose shutdown can
/// make tasks panic.
#[must_use]
pub struct Supervision(());

/// Starts to supervise this process's tasks, with the records of their panics in `directory`.
pub fn supervise(directory: PathBuf) -> Supervision {
    *lock(&DIRECTORY) = Some(directory);
    Supervision(())
}

impl Drop for Supervision {
    fn drop(&mut self) {
        *lock(&DIRECTORY) = None;
    }
}

/// Returns the path of a task's file; `None` without supervision.
pub(super) fn file(name: &str, extension: &str) -> Option<PathBuf> {
    Some(lock(&DIRECTORY).as_ref()?.join(format!("{name}.{extension}")))
}

pub(super) fn register(name: &'static str, class: Class, disabled: Option<String>) -> Arc<Run> {
    let run = Arc::new(Run { name, last_pass: Mutex::default() });
    let mut tasks = lock(&TASKS);
    let entry = tasks.entry(name).or_insert(Entry { class, disabled: None, runs: Vec::new() });
    entry.disabled = disabled;
    entry.runs.retain(|run| run.strong_count() > 0);
    entry.runs.push(Arc::downgrade(&run));
    run
}

pub(super) fn enable(name: &str) {
    if lock(&TASKS).get_mut(name).and_then(|entry| entry.disabled.take()).is_some() {
        tracing::info!(task = name, "a background task is enabled again");
    }
}

/// Lists the tasks that run or are disabled, by name.
pub fn reports() -> Vec<Report> {
    let age = |run: Arc<Run>| lock(&run.last_pass).map_or(Duration::ZERO, |at| at.elapsed());
    let tasks = lock(&TASKS);
    let reports = tasks.iter().filter_map(|(&name, entry)| {
        let pass_age = entry.runs.iter().filter_map(Weak::upgrade).map(age).max()?;
        Some(Report { name, pass_age, disabled: entry.disabled.clone() })
    });
    reports.collect()
}

/// Describes a disabled task that protects data. The daemon must not accept changes while there is one.
pub fn disabled_safeguard() -> Option<String> {
    lock(&TASKS).iter().filter(|(_, entry)| entry.class == Class::Safeguard).find_map(|(name, entry)| {
        Some(format!("the task {name}, which protects data, is disabled: {}", entry.disabled.as_ref()?))
    })
}
