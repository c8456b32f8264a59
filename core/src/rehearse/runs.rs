//! The cache of script runs. A script runs again only in a state for which no cached run predicts its behavior.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::{discriminant, take},
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{Answer, Change, Entry, Run, Scratch, ScriptId, State};

/// A script's turn in a sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    pub(super) script: ScriptId,
    /// Killed at this one of its [`Run::writes`].
    pub(super) killed_at: Option<u32>,
}

/// Scripts that ran one after the other.
#[derive(Debug, Clone)]
pub(super) struct Sequence {
    pub(super) from: State,
    pub(super) runs: Vec<(Step, Arc<Run>)>,
    pub(super) end: State,
}

/// All is decided on the first sample. The second, with runs of its own, only shows what differs by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sample {
    First,
    Second,
}

/// A run, and the state in which it was made.
struct Branch {
    from: State,
    run: Arc<Run>,
}

/// The checker of scripts: runs them in a sandbox, and caches the runs for all later checks.
pub struct Rehearsal<S> {
    ground: Ground<S>,
    branches: BTreeMap<(Sample, Step), Vec<Branch>>,
    /// Runs that a decision lacked. One for each script at a time, since the next state may well fit the run that comes.
    wanted: BTreeMap<(Sample, Step), State>,
}

impl<S: Scratch> Rehearsal<S> {
    pub fn new(scratch: S) -> Self {
        let ground = Ground { scratch, entries: BTreeMap::new() };
        Rehearsal { ground, branches: BTreeMap::new(), wanted: BTreeMap::new() }
    }

    /// The scratch, which knows the bytes behind the findings.
    pub fn scratch(&mut self) -> &mut S {
        &mut self.ground.scratch
    }

    /// What is at a path in a state.
    pub(super) fn entry(&mut self, state: &State, path: &Path) -> Entry {
        self.ground.entry(state, path)
    }

    /// Decides; where runs were missing for it, makes them together and decides anew.
    pub(super) fn decide<T>(&mut self, decision: impl Fn(&mut Self) -> T) -> Result<T, S::Error> {
        loop {
            let decided = decision(self);
            if self.wanted.is_empty() {
                return Ok(decided);
            }
            self.run_wanted()?;
        }
    }

    fn run_wanted(&mut self) -> Result<(), S::Error> {
        let wanted = take(&mut self.wanted).into_iter();
        let (killed, whole): (Vec<_>, Vec<_>) = wanted.partition(|((_, step), _)| step.killed_at.is_some());
        let whole_runs: Vec<_> =
            whole.iter().map(|((_, step), state)| (step.script, state.clone())).collect();
        let killed_runs: Vec<_> = killed
            .iter()
            .filter_map(|((_, step), state)| Some((step.script, state.clone(), step.killed_at?)))
            .collect();
        let mut runs = self.ground.scratch.run(&whole_runs)?;
        runs.extend(self.ground.scratch.run_killed(&killed_runs)?);
        assert_eq!(runs.len(), whole.len() + killed.len(), "the scratch answers for each wanted run");
        for ((key, from), run) in whole.into_iter().chain(killed).zip(runs) {
            self.branches.entry(key).or_default().push(Branch { from, run: Arc::new(run) });
        }
        Ok(())
    }

    /// What the script does in this state, if a run has shown it; else one is wanted.
    fn branch(&mut self, sample: Sample, step: Step, state: &State) -> Option<Arc<Run>> {
        let known = self.branches.entry((sample, step)).or_default();
        let fitting = known.iter().find(|branch| self.ground.fits(branch, state));
        if fitting.is_none() {
            self.wanted.entry((sample, step)).or_insert_with(|| state.clone());
        }
        fitting.map(|branch| Arc::clone(&branch.run))
    }

    /// The scripts one after the other, as far as runs are known.
    pub(super) fn sequence(&mut self, from: &State, scripts: &[ScriptId]) -> Option<Sequence> {
        let steps: Vec<Step> = scripts.iter().copied().map(Step::whole).collect();
        self.steps(Sample::First, from, &steps)
    }

    pub(super) fn steps(&mut self, sample: Sample, from: &State, steps: &[Step]) -> Option<Sequence> {
        let mut sequence = Sequence { from: from.clone(), runs: Vec::new(), end: from.clone() };
        for step in steps {
            let run = self.branch(sample, *step, &sequence.end)?;
            sequence.end = self.ground.after(&sequence.end, &run);
            sequence.runs.push((*step, run));
        }
        Some(sequence)
    }

    /// The runs that show what a script does when it is left alone.
    pub(super) fn runs_of(&self, script: ScriptId) -> impl Iterator<Item = &Run> {
        self.branches.get(&(Sample::First, Step::whole(script))).into_iter().flatten().map(|it| &*it.run)
    }

    /// Every path that a script changed in one of its runs, and whether something came there, went, or became of another kind.
    pub(super) fn changes_of(&mut self, script: ScriptId) -> BTreeSet<(PathBuf, bool)> {
        let mut changes = BTreeSet::new();
        for branch in self.branches.get(&(Sample::First, Step::whole(script))).into_iter().flatten() {
            for (path, change) in &branch.run.changes {
                let other_kind = match change {
                    Change::Put(entry) => !same_kind(entry, &self.ground.entry(&branch.from, path)),
                    Change::Append(_) => false,
                };
                changes.insert((path.clone(), other_kind));
            }
        }
        changes
    }
}

/// The machine as it was at the beginning. It goes on living, so what was seen once is kept.
struct Ground<S> {
    scratch: S,
    entries: BTreeMap<PathBuf, Entry>,
}

impl<S: Scratch> Ground<S> {
    fn entry(&mut self, state: &State, path: &Path) -> Entry {
        if let Some(entry) = state.0.get(path).or_else(|| self.entries.get(path)) {
            return entry.clone();
        }
        let entry = self.scratch.ground(path);
        self.entries.insert(path.to_owned(), entry.clone());
        entry
    }

    /// Whether the script would run the same way in this state: nothing that differs was of any interest to it.
    fn fits(&mut self, branch: &Branch, state: &State) -> bool {
        branch.from.0.keys().chain(state.0.keys()).all(|path| {
            branch.from.0.get(path) == state.0.get(path) || {
                let other_kind = !same_kind(&self.entry(&branch.from, path), &self.entry(state, path));
                !branch.run.notices(path, other_kind)
            }
        })
    }

    fn after(&mut self, state: &State, run: &Run) -> State {
        let mut after = state.clone();
        for (path, change) in &run.changes {
            let entry = match change {
                Change::Put(entry) => entry.clone(),
                Change::Append(chunk) => {
                    let mut entry = self.entry(state, path);
                    if let Entry::File { appended, .. } = &mut entry {
                        appended.push(*chunk);
                        appended.sort();
                    }
                    entry
                }
            };
            if entry == self.entry(&State::default(), path) {
                after.0.remove(path);
            } else {
                after.0.insert(path.clone(), entry);
            }
        }
        after
    }
}

fn same_kind(one: &Entry, other: &Entry) -> bool {
    discriminant(one) == discriminant(other)
}

impl Step {
    pub(super) fn whole(script: ScriptId) -> Self {
        Step { script, killed_at: None }
    }
}

impl Sequence {
    /// The last answer of each script.
    pub(super) fn answers(&self) -> BTreeMap<ScriptId, Answer> {
        self.runs.iter().map(|(step, run)| (step.script, run.answer)).collect()
    }

    /// Who changed a path last.
    pub(super) fn last_change(&self, path: &Path) -> Option<ScriptId> {
        self.runs.iter().rev().find(|(_, run)| run.changes.contains_key(path)).map(|(step, _)| step.script)
    }
}

impl Run {
    /// Whether it might have run otherwise, had this path been otherwise. What only got another content or mode is of the same
    /// kind as before: that is of no interest to who lists the directory, nor to who appends to the file.
    pub(super) fn notices(&self, path: &Path, other_kind: bool) -> bool {
        let listed = path.parent().is_some_and(|parent| self.listed.contains(parent));
        let changed = match self.changes.get(path) {
            // Also a file that came to be when something was appended to it: it was not asked for.
            Some(Change::Put(_)) => true,
            Some(Change::Append(_)) => other_kind,
            None => false,
        };
        changed || self.asked.contains(path) || (listed && other_kind)
    }
}
