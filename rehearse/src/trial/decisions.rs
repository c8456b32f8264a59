//! Compares outcomes: runs each script and its deployed version on every recorded case, and reports where they differ.

use std::collections::BTreeSet;

use muster_core::{
    hooks::{Class, HookPolicy, ScriptOutcome},
    rehearse::{Answer, Decision, DecisionChange, Outside, Report, ScriptId, State, Summary},
    text::visible_line,
};

use super::{NodeCase, Scripts, Trial, messages::outside_words, scripts::TriedScript};
use crate::{
    protocol::ScriptRun,
    rehearsal::{RehearsalError, ScratchMachine},
};

/// Cases that are run before the next ones are asked for; what they show is told then.
const BATCH: usize = 32;
/// A script that so many cases had to end at its time limit is not tried on more.
const TIME_LIMITS_MAX: u32 = 3;
/// Characters of a script's own words that are told.
const WORDS_CHARS_MAX: usize = 200;

/// A script on a case.
pub(super) struct Item<'a> {
    /// Its place among the tried ones.
    script: usize,
    /// The index of its case in the chunk.
    case: usize,
    on: &'a NodeCase,
    tried: Option<ScriptId>,
    present: Option<ScriptId>,
}

/// The results of the cases so far.
pub(super) struct Decisions {
    tallies: Vec<Tally>,
    done: u64,
    of: u64,
}

/// What a script said on a copy of the machine.
struct Answered {
    outcome: ScriptOutcome,
    words: String,
    outside: BTreeSet<Outside>,
}

/// The tried scripts, and the present ones, on some cases.
pub(super) fn plan<'a>(
    trial: &Trial,
    scripts: &[TriedScript],
    cases: &'a [NodeCase],
    all: &mut Scripts,
) -> Vec<Item<'a>> {
    let mut items = Vec::new();
    for (case, on) in cases.iter().enumerate() {
        for (script, tried) in scripts.iter().enumerate().filter(|(_, it)| it.directory == on.case.directory)
        {
            let [tried, present] =
                [&tried.path, &tried.present].map(|path| path.as_ref().map(|path| all.add(trial, path, on)));
            items.push(Item { script, case, on, tried, present });
        }
    }
    items
}

impl Decisions {
    pub(super) fn new(scripts: &[TriedScript], cases: usize) -> Self {
        let tallies = scripts.iter().map(|script| Tally::new(script.name())).collect();
        Decisions { tallies, done: 0, of: count(cases) }
    }

    /// Runs them, and tells of each script that decides otherwise.
    pub(super) fn run(
        &mut self,
        items: &[Item<'_>],
        rehearsal: &mut ScratchMachine,
        tell: &mut impl FnMut(Report),
    ) -> Result<(), RehearsalError> {
        let mut reported = 0;
        for items in items.chunks(BATCH) {
            let (items, given_up): (Vec<&Item<'_>>, Vec<_>) =
                items.iter().partition(|item| self.tallies[item.script].time_limits < TIME_LIMITS_MAX);
            for item in given_up {
                self.tallies[item.script].summary.not_judged += 1;
            }
            let answers = answers(&items, rehearsal, |cases| {
                if cases > reported {
                    reported = cases;
                    tell(Report::Progress { done: self.done + count(cases), of: self.of });
                }
            })?;
            for (item, [tried, present]) in items.iter().zip(answers) {
                if let Some(decision) = self.tallies[item.script].judge(item, tried, present) {
                    tell(Report::Decision(decision));
                }
            }
        }
        Ok(())
    }

    /// So many more cases are done.
    pub(super) fn passed(&mut self, cases: usize, tell: &mut impl FnMut(Report)) {
        self.done += count(cases);
        tell(Report::Progress { done: self.done, of: self.of });
    }

    pub(super) fn end(self, tell: &mut impl FnMut(Report)) {
        for tally in self.tallies {
            tell(Report::Summary(tally.finish()));
        }
    }
}

pub(super) fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

/// What the tried script and the present one say on each case; `None` where there is none. After each run, `progress`
/// gets the number of cases in the chunk that are complete.
fn answers(
    items: &[&Item<'_>],
    rehearsal: &mut ScratchMachine,
    mut progress: impl FnMut(usize),
) -> Result<Vec<[Option<Answered>; 2]>, RehearsalError> {
    let mut answers: Vec<[Option<Answered>; 2]> = items.iter().map(|_| [None, None]).collect();
    let both = items.iter().enumerate().flat_map(|(place, item)| {
        [(item.tried, (place, 0)), (item.present, (place, 1))]
            .into_iter()
            .filter_map(|(id, place)| Some((id?, place)))
    });
    let (wanted, places): (Vec<_>, Vec<_>) = both.map(|(id, place)| ((id, State::default()), place)).unzip();
    let mut pending: BTreeSet<usize> = (0..places.len()).collect();
    rehearsal.run_each(&wanted, |place, ended| {
        let (item, which) = places[place];
        answers[item][which] = Some(match ended {
            Ok(run) => Answered::new(run),
            Err(error) => Answered {
                outcome: ScriptOutcome::Lost,
                words: muster_host::error_chain(&error),
                outside: BTreeSet::new(),
            },
        });
        pending.remove(&place);
        progress(items[pending.first().map_or(items.len() - 1, |first| places[*first].0)].case);
    })?;
    Ok(answers)
}

impl ScriptRun {
    pub(super) fn outcome(&self) -> ScriptOutcome {
        match self.run.answer {
            Answer::Exit(0) => ScriptOutcome::Passed,
            Answer::Exit(code) => ScriptOutcome::Failed { code },
            Answer::Signal(signal) => ScriptOutcome::Killed { signal },
            Answer::TimeLimit => ScriptOutcome::TimedOut { limit_ms: 0 },
            Answer::NotExecuted => {
                ScriptOutcome::NotExecutable { reason: self.reason.clone().unwrap_or_default() }
            }
        }
    }
}

impl Answered {
    fn new(run: ScriptRun) -> Self {
        let outcome = run.outcome();
        let said = [&run.stderr, &run.stdout].map(|output| output.visible());
        let last = said.iter().find_map(|text| text.lines().rev().find(|line| !line.trim().is_empty()));
        let last: String = last.map(visible_line).unwrap_or_default().chars().take(WORDS_CHARS_MAX).collect();
        let is_late = run.run.answer == Answer::TimeLimit;
        let how = if is_late { "timed out".to_owned() } else { outcome.text() };
        let words = if last.is_empty() { how } else { format!("{how}: {last}") };
        Answered { outcome, words, outside: run.run.outside }
    }
}

/// All cases of a script.
struct Tally {
    summary: Summary,
    outside: BTreeSet<Outside>,
    time_limits: u32,
}

impl Tally {
    fn new(script: String) -> Self {
        let summary = Summary { script, ..Summary::default() };
        Tally { summary, outside: BTreeSet::new(), time_limits: 0 }
    }

    /// Whether the script decides otherwise than the present one, which counts only where it does what it did in earnest.
    fn judge(
        &mut self,
        item: &Item<'_>,
        tried: Option<Answered>,
        present: Option<Answered>,
    ) -> Option<Decision> {
        self.summary.cases += 1;
        let case = &item.on.case;
        let name = self.summary.script.rsplit('/').next().unwrap_or_default();
        let recorded = case.nodes.get(&item.on.node).and_then(|answers| answers.get(name));
        let recorded = recorded.map(|outcome| passes(&case.policy, outcome));
        let here = present.as_ref().map(|present| passes(&case.policy, &present.outcome));
        // A script that is not there denies nothing.
        let before = here.or(recorded).unwrap_or(true);
        let now = tried.as_ref().is_none_or(|tried| passes(&case.policy, &tried.outcome));
        let is_time_limit = |it: &Answered| matches!(it.outcome, ScriptOutcome::TimedOut { .. });
        self.time_limits += u32::from(tried.as_ref().is_some_and(is_time_limit));
        let outside: BTreeSet<_> =
            [&tried, &present].into_iter().flatten().flat_map(|it| it.outside.clone()).collect();
        let is_known = match (here, recorded) {
            (Some(here), Some(recorded)) => here == recorded,
            // Only the record says what the present one does: what is not to be seen here may have decided.
            (None, Some(_)) => outside.is_empty(),
            (Some(_) | None, None) => true,
        };
        // A script may need what it did not get to see here. The time of day is there, and most only write it down.
        let is_blind = |it: &Answered| it.outside.iter().any(|what| *what != Outside::Clock);
        let is_known = is_known && !(before != now && tried.as_ref().is_some_and(is_blind));
        let is_lost = [&tried, &present].into_iter().flatten().any(|it| it.outcome == ScriptOutcome::Lost);
        self.outside.extend(outside);
        let change = if is_lost || (!is_known && (here.is_some() || before != now)) {
            DecisionChange::NotJudged
        } else if before == now {
            return None;
        } else if now {
            DecisionChange::WouldAllow
        } else {
            DecisionChange::WouldDeny
        };
        *match change {
            DecisionChange::WouldDeny => &mut self.summary.would_deny,
            DecisionChange::WouldAllow => &mut self.summary.would_allow,
            DecisionChange::NotJudged => &mut self.summary.not_judged,
        } += 1;
        Some(Decision {
            script: self.summary.script.clone(),
            job: case.job,
            job_summary: case.summary.clone(),
            change,
            words: tried.map_or_else(|| Decision::REMOVED.to_owned(), |tried| tried.words),
        })
    }

    fn finish(self) -> Summary {
        let outside = self.outside.iter().map(outside_words).collect::<BTreeSet<_>>();
        Summary { outside: outside.into_iter().collect(), ..self.summary }
    }
}

fn passes(policy: &HookPolicy, outcome: &ScriptOutcome) -> bool {
    policy.class(outcome) <= Class::Warning
}
