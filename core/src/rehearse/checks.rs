//! The checks of a rehearsal: order, idempotency, undone work, races, crash recovery and dependence on pre scripts.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use super::{
    Difference, Entry, Finding, Grade, IgnoreReason, Problem, Rehearsal, Run, Scratch, ScriptId, State,
    Subject,
    runs::{Sample, Step},
};

/// Most places at which a script is killed: a longer script does at its end what it does at its beginning, or installs packages.
const KILLS_MAX: u32 = 32;

impl<S: Scratch> Rehearsal<S> {
    /// Each script by itself: its answer, and what it asked for outside of files.
    ///
    /// # Errors
    /// When a script could not be run at all. This holds for all questions here.
    pub fn alone(&mut self, scripts: &[ScriptId]) -> Result<Vec<Arc<Run>>, S::Error> {
        let runs = self.decide(|it| {
            let alone = scripts.iter().map(|script| it.sequence(&State::default(), &[*script]));
            alone.collect::<Vec<_>>()
        })?;
        Ok(runs.into_iter().flatten().flat_map(|it| it.runs).map(|(_, run)| run).collect())
    }

    /// One directory, its scripts with their names and in the order of these: does only the alphabet decide between some, does a
    /// second run change anything, does one take back what another did?
    pub fn directory(&mut self, scripts: &[(ScriptId, &str)]) -> Result<Vec<Finding>, S::Error> {
        let order: Vec<ScriptId> = scripts.iter().map(|(script, _)| *script).collect();
        self.decide(|it| {
            let mut findings = it.same_numbers(scripts);
            findings.extend(it.second_run(&order).into_iter().flatten());
            findings.extend(it.undone(&order));
            findings
        })
    }

    /// Jobs that may run at the same time on this node, each with its scripts in order. A script that runs for two jobs, with two
    /// environments, has two ids.
    pub fn jobs(&mut self, jobs: &[Vec<ScriptId>]) -> Result<Vec<Finding>, S::Error> {
        self.decide(|it| {
            let exchanges = it.exchanges(&[], jobs);
            let mut findings = it.order_findings(&exchanges, Grade::Fault);
            let races = it.race_findings(&exchanges, &findings);
            findings.extend(races);
            findings
        })
    }

    /// What a restart does to the scripts of a directory: each is killed at each of its changes, and run again. Two runs for each
    /// change.
    pub fn killed(&mut self, scripts: &[ScriptId]) -> Result<Vec<Finding>, S::Error> {
        self.decide(|it| {
            let places = 0..scripts.len();
            places.flat_map(|place| it.killed_script(&scripts[..place], scripts[place])).flatten().collect()
        })
    }

    /// Whether post scripts answer otherwise where no pre script ran, on a node that was added since, say.
    pub fn post_without_pre(
        &mut self,
        pre: &[ScriptId],
        post: &[ScriptId],
    ) -> Result<Vec<Finding>, S::Error> {
        self.decide(|it| it.needs_pre(pre, post).unwrap_or_default())
    }

    fn same_numbers(&mut self, scripts: &[(ScriptId, &str)]) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut before: Vec<ScriptId> = Vec::new();
        for group in scripts.chunk_by(|(_, one), (_, other)| number(one) == number(other)) {
            if group.len() > 1 {
                let lists: Vec<Vec<ScriptId>> = group.iter().map(|(script, _)| vec![*script]).collect();
                let exchanges = self.exchanges(&before, &lists);
                findings.extend(self.order_findings(&exchanges, Grade::Advice));
            }
            before.extend(group.iter().map(|(script, _)| *script));
        }
        findings
    }

    fn second_run(&mut self, scripts: &[ScriptId]) -> Option<Vec<Finding>> {
        let once = self.sequence(&State::default(), scripts)?;
        let twice = self.sequence(&State::default(), &[scripts, scripts].concat())?;
        let mut differences = self.compare(&once, &twice)?;
        for difference in &mut differences {
            // A file with another name each time: there is one more of them after each job.
            let is_new = matches!(difference.subject, Subject::Path { one: Entry::Nothing, .. });
            if is_new && difference.excuse == Some(IgnoreReason::OtherEachRun) {
                difference.excuse = None;
            }
        }
        Some(Finding::graded(Grade::Fault, &Problem::SecondRun, differences))
    }

    fn undone(&mut self, scripts: &[ScriptId]) -> Vec<Finding> {
        let places = 0..scripts.len();
        places.flat_map(|place| self.undone_script(scripts, place)).flatten().collect()
    }

    /// A script that has nothing left to do right after it ran, but has again at the end, lost what it did to a later one.
    fn undone_script(&mut self, scripts: &[ScriptId], place: usize) -> Option<Vec<Finding>> {
        let script = scripts[place];
        if !self.changes_again(&scripts[..=place], script)?.is_empty() {
            return Some(Vec::new());
        }
        let later = self.sequence(&State::default(), scripts)?.runs.split_off(place + 1);
        let mut taken_back: BTreeMap<ScriptId, Vec<Difference>> = BTreeMap::new();
        for (path, difference) in self.changes_again(scripts, script)? {
            let by = later.iter().rev().find(|(_, run)| run.changes.contains_key(&path));
            if let Some((step, _)) = by {
                taken_back.entry(step.script).or_default().push(difference);
            }
        }
        let finding = |(by, differences)| Finding {
            grade: Grade::Advice,
            problem: Problem::Undone { script, by },
            differences,
        };
        Some(taken_back.into_iter().map(finding).collect())
    }

    /// What the script changes when it runs once more after these; added lines don't count.
    fn changes_again(&mut self, before: &[ScriptId], script: ScriptId) -> Option<Vec<(PathBuf, Difference)>> {
        let once = self.sequence(&State::default(), before)?;
        let again = self.sequence(&State::default(), &[before, &[script]].concat())?;
        let differences = self.differences(&once, &again).into_iter().filter(|it| it.excuse.is_none());
        let changes = differences.filter_map(|it| match &it.subject {
            Subject::Path { path, .. } => Some((path.clone(), it)),
            Subject::Answer { .. } => None,
        });
        Some(changes.collect())
    }

    /// The first place at which a kill leaves something that the next run does not put right.
    fn killed_script(&mut self, before: &[ScriptId], script: ScriptId) -> Option<Vec<Finding>> {
        let start = self.sequence(&State::default(), before)?.end;
        let whole = self.sequence(&start, &[script])?;
        let twice = self.sequence(&start, &[script, script])?;
        if self.compare(&whole, &twice)?.iter().any(|it| it.excuse.is_none()) {
            // It goes wrong at any second run, which is a finding of its own.
            return Some(Vec::new());
        }
        let writes = whole.runs.iter().map(|(_, run)| run.writes).max().unwrap_or(0);
        // At the first one nothing has happened yet.
        let places = 2..=writes.min(KILLS_MAX + 1);
        let again = places.map(|write| {
            let killed = Step { script, killed_at: Some(write) };
            let sequence = self.steps(Sample::First, &start, &[killed, Step::whole(script)]);
            (write, sequence)
        });
        // All of them are wanted at once, before the first is looked at.
        for (write, sequence) in again.collect::<Vec<_>>() {
            let differences = self.compare(&whole, &sequence?)?;
            if differences.iter().any(|it| it.excuse.is_none()) {
                return Some(Finding::graded(Grade::Fault, &Problem::Killed { script, write }, differences));
            }
        }
        let given_up = Finding {
            grade: Grade::Note,
            problem: Problem::NotAllTried { scripts: vec![script] },
            differences: Vec::new(),
        };
        Some(if writes > KILLS_MAX + 1 { vec![given_up] } else { Vec::new() })
    }

    fn needs_pre(&mut self, pre: &[ScriptId], post: &[ScriptId]) -> Option<Vec<Finding>> {
        let with = self.sequence(&State::default(), &[pre, post].concat())?;
        let without = self.sequence(&State::default(), post)?;
        let is_answer = |it: &Difference| matches!(it.subject, Subject::Answer { .. });
        let answers = self.differences(&with, &without).into_iter().filter(is_answer).collect();
        let answers = self.excuse_chance(&with, &without, answers)?;
        let (pre_runs, post_runs) = with.runs.split_at(pre.len());
        let finding = |answer: Difference| {
            let asked = post_runs.iter().filter(|(step, _)| step.script == answer.script);
            let made = asked.flat_map(|(_, run)| {
                let changes =
                    pre_runs.iter().flat_map(|(step, pre)| pre.changes.keys().map(|it| (step.script, it)));
                changes
                    .filter(|(_, path)| run.notices(path, true))
                    .map(|(script, path)| (script, path.clone()))
            });
            let problem = Problem::NeedsPre { post: answer.script, made: made.collect() };
            Finding::graded(Grade::Fault, &problem, vec![answer])
        };
        Some(answers.into_iter().flat_map(finding).collect())
    }
}

/// The digits at the beginning of a script's name.
fn number(name: &str) -> &str {
    let digits = name.bytes().take_while(u8::is_ascii_digit).count();
    &name[..digits]
}
