//! Running seeds: one, with its event log if wanted, or many on all processors.
//!
//! A seed is valid for one version of the simulator only: after any change to it, the same seed gives another run.

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Mutex,
    thread,
};

use super::{
    check::{Checker, Violation},
    mutation::Mutation,
    world::Simulation,
};

/// How a seed is run.
#[derive(Debug, Clone)]
pub struct Options {
    /// Events of the safety phase.
    pub events: u64,
    /// How often the master dies in a round of handling and committing, in a thousand.
    pub deaths_permille: u64,
    /// How often an act from outside is a fault, in a thousand.
    pub faults_permille: u64,
    /// Nodes carry out the calls of a job one after another, and none that comes by an older connection than the last
    /// that was greeted. Real nodes do; otherwise the undo of a step could end before the step itself.
    pub ordered_calls: bool,
    /// One node, drawn from the seed, answers what it likes.
    pub one_lies: bool,
    /// Every directory that can has the policy `defer` or `redeliver`.
    pub waits: bool,
    /// Nodes are small, their capacity is enforced, and most requests name none.
    pub placement: bool,
    /// Guests write, and the workload adds pools, snapshots, generations, migrations, maintenance and rolls. The data of a
    /// node that lies cannot be checked, so this excludes `one_lies`.
    pub storage: bool,
    /// The workload adds uploads, restores in place and drills. It needs `storage`.
    pub offsite: bool,
    /// What is broken on purpose.
    pub mutation: Option<Mutation>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            events: 200,
            deaths_permille: 20,
            faults_permille: 150,
            ordered_calls: true,
            one_lies: false,
            waits: false,
            placement: false,
            storage: false,
            offsite: false,
            mutation: None,
        }
    }
}

/// What a seed came to.
#[derive(Debug, Clone)]
pub struct Report {
    pub seed: u64,
    /// Events that happened, both phases together.
    pub events: u64,
    pub jobs: u64,
    /// How they ended: operation and outcome, with their number. Also counts "deferred" rounds and "redelivered" runs,
    /// and with [`Options::storage`] the calls that succeeded, such as "call volume move_start".
    pub outcomes: BTreeMap<String, u64>,
    /// Runs of the master daemon.
    pub masters: u64,
    /// Deaths of the master and of node daemons.
    pub deaths: u64,
    /// Commits of the store.
    pub commits: u64,
    /// A number that a repeat of the seed gives too.
    pub digest: u64,
    /// The broken promise, if any.
    pub violation: Option<Violation>,
    /// The event log, where it was wanted.
    pub trace: Vec<String>,
}

/// Many seeds together.
#[derive(Debug, Clone, Default)]
pub struct Summary {
    pub seeds: u64,
    pub events: u64,
    pub jobs: u64,
    /// How those ended: operation and outcome, with their number.
    pub outcomes: BTreeMap<String, u64>,
    /// Their runs of the master daemon.
    pub masters: u64,
    /// Their deaths of the master and of node daemons.
    pub deaths: u64,
    pub commits: u64,
    /// The first seeds that failed, lowest first.
    pub failures: Vec<Report>,
}

/// Runs a seed; a panic is given on with the seed's name.
pub fn run_seed(seed: u64, options: &Options) -> Report {
    let run = AssertUnwindSafe(|| Simulation::new(seed, options.clone(), false).run(seed));
    catch_unwind(run).unwrap_or_else(|cause| {
        let words = cause.downcast_ref::<String>().map(String::as_str);
        let words = words.or_else(|| cause.downcast_ref::<&str>().copied()).unwrap_or("no words");
        panic!("seed {seed} panics: {words}")
    })
}

/// Runs a seed and keeps its event log.
pub fn replay(seed: u64, options: &Options) -> Report {
    Simulation::new(seed, options.clone(), true).run(seed)
}

/// The first of these seeds in which the checker sees the mutation.
pub fn first_caught(mutation: Mutation, checker: Checker, from: u64, count: u64) -> Option<Report> {
    let one_lies = mutation == Mutation::EndsAtRefusal;
    let waits =
        [Mutation::IgnoresDeferrals, Mutation::ForgetsBacklog, Mutation::ReversesBacklog].contains(&mutation);
    let options = Options {
        mutation: Some(mutation),
        one_lies,
        waits,
        placement: mutation == Mutation::OverstatesMemory,
        storage: mutation.needs_storage(),
        offsite: matches!(mutation, Mutation::UploadsNothing | Mutation::DownloadsNothing),
        ..Options::default()
    };
    let seen =
        |report: &Report| report.violation.as_ref().is_some_and(|violation| violation.checker == checker);
    (from..from + count).map(|seed| run_seed(seed, &options)).find(seen)
}

/// Runs consecutive seeds as [`run_each`] does.
pub fn run_seeds(from: u64, count: u64, options: &Options, failures_max: usize) -> Summary {
    run_each(from..from + count, options, failures_max)
}

/// Runs seeds on all processors, until `failures_max` of them have failed.
pub fn run_each(seeds: impl Iterator<Item = u64> + Send, options: &Options, failures_max: usize) -> Summary {
    let left = Mutex::new(seeds);
    let summary = Mutex::new(Summary::default());
    let work = || {
        loop {
            let Some(seed) = left.lock().expect("no holder panics").next() else { return };
            let report = run_seed(seed, options);
            let mut summary = summary.lock().expect("no holder panics");
            summary.seeds += 1;
            summary.events += report.events;
            summary.jobs += report.jobs;
            summary.masters += report.masters;
            summary.deaths += report.deaths;
            summary.commits += report.commits;
            for (outcome, count) in &report.outcomes {
                *summary.outcomes.entry(outcome.clone()).or_default() += count;
            }
            if report.violation.is_some() {
                summary.failures.push(report);
            }
            if summary.failures.len() >= failures_max.max(1) {
                return;
            }
        }
    };
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    let mut summary = summary.into_inner().expect("no holder panics");
    summary.failures.sort_by_key(|report| report.seed);
    summary
}
