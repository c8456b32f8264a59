//! Checks whether the order of scripts matters.
//!
//! Any order can be reached from any other by swapping neighbors. So it is enough to compare `a b` with `b a` in each situation
//! that the other scripts can produce: a [`Context`]. Two things keep the number of contexts small. Independent scripts are
//! examined separately, and two contexts are equal if no remaining script could distinguish them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{
    Change, Difference, Entry, Finding, Grade, Problem, Rehearsal, Run, Scratch, ScriptId, State, Subject,
    runs::Sequence,
};

/// Most contexts that are looked at for scripts that get in each other's way. Five scripts have 86 if each always matters to all
/// others, 16 for any two of them; two jobs with ten scripts each have 100.
const CONTEXTS_MAX: usize = 128;

/// Scripts of which one changes what the other asks for, and the paths.
type Contention = BTreeMap<[ScriptId; 2], BTreeSet<PathBuf>>;

/// A situation in which at least two scripts may be the next.
struct Context<'a> {
    before: Vec<ScriptId>,
    state: State,
    /// What is still to run of each list.
    left: Vec<&'a [ScriptId]>,
}

/// Two neighbours in both orders, from the same state.
pub(super) struct Exchange {
    before: Vec<ScriptId>,
    scripts: [ScriptId; 2],
    /// Each with its end.
    orders: [Sequence; 2],
}

/// All exchanges of scripts that contend for something.
#[derive(Default)]
pub(super) struct Exchanges {
    tried: Vec<Exchange>,
    /// Scripts with more contexts than were looked at.
    given_up: Vec<BTreeSet<ScriptId>>,
}

impl<S: Scratch> Rehearsal<S> {
    /// Scripts of one list run in its order; between lists there is none. `before` has run already.
    pub(super) fn exchanges(&mut self, before: &[ScriptId], lists: &[Vec<ScriptId>]) -> Exchanges {
        let mut exchanges = Exchanges::default();
        let Some(start) = self.sequence(&State::default(), before) else { return exchanges };
        // Each list by itself: the first that is known about its scripts.
        for list in lists {
            self.sequence(&start.end, list);
        }
        let scripts: Vec<ScriptId> = lists.iter().flatten().copied().collect();
        let contention = self.contention(&scripts);
        for group in groups(&contention) {
            let of_group =
                |list: &Vec<ScriptId>| list.iter().copied().filter(|it| group.contains(it)).collect();
            let lists: Vec<Vec<ScriptId>> = lists.iter().map(of_group).collect();
            let left = lists.iter().map(Vec::as_slice).collect();
            let first = Context { before: before.to_vec(), state: start.end.clone(), left };
            if !self.exchange_group(first, &contention, &mut exchanges.tried) {
                exchanges.given_up.push(group);
            }
        }
        exchanges
    }

    fn contention(&mut self, scripts: &[ScriptId]) -> Contention {
        let changes: Vec<_> = scripts.iter().map(|script| self.changes_of(*script)).collect();
        let mut contention = Contention::new();
        for (index, (one, its_changes)) in scripts.iter().zip(&changes).enumerate() {
            for (other, other_changes) in scripts.iter().zip(&changes).skip(index + 1) {
                let noticed = self.noticed(*other, its_changes).chain(self.noticed(*one, other_changes));
                let paths: BTreeSet<PathBuf> = noticed.cloned().collect();
                if !paths.is_empty() {
                    contention.insert([*one, *other], paths);
                }
            }
        }
        contention
    }

    fn noticed<'a>(
        &self,
        script: ScriptId,
        changes: &'a BTreeSet<(PathBuf, bool)>,
    ) -> impl Iterator<Item = &'a PathBuf> {
        let notices =
            move |path: &PathBuf, other_kind| self.runs_of(script).any(|run| run.notices(path, other_kind));
        changes.iter().filter(move |(path, other_kind)| notices(path, *other_kind)).map(|(path, _)| path)
    }

    /// Goes from context to context, those with few scripts before first. False if there are too many.
    fn exchange_group(
        &mut self,
        first: Context<'_>,
        contention: &Contention,
        tried: &mut Vec<Exchange>,
    ) -> bool {
        let shared: BTreeSet<&PathBuf> = contention.values().flatten().collect();
        let mut contexts = vec![first];
        let mut index = 0;
        while let Some(context) = contexts.get(index) {
            let next = context.next();
            for (place, one) in next.iter().enumerate() {
                let others = next.iter().skip(place + 1).filter(|it| contention.contains_key(&[*one, **it]));
                tried.extend(others.filter_map(|other| self.exchange(context, [*one, *other])));
            }
            let after: Vec<Context<'_>> =
                next.iter().filter_map(|it| self.context_after(context, *it)).collect();
            for new in after.into_iter().filter(|it| it.next().len() > 1) {
                if contexts.iter().any(|known| known.covers(&new, &shared)) {
                    continue;
                }
                if contexts.len() == CONTEXTS_MAX {
                    return false;
                }
                contexts.push(new);
            }
            index += 1;
        }
        true
    }

    fn exchange(&mut self, context: &Context<'_>, scripts: [ScriptId; 2]) -> Option<Exchange> {
        let [one, other] = scripts;
        let orders = [[one, other], [other, one]].map(|order| self.sequence(&context.state, &order));
        let [Some(first), Some(second)] = orders else { return None };
        Some(Exchange { before: context.before.clone(), scripts, orders: [first, second] })
    }

    fn context_after<'a>(&mut self, context: &Context<'a>, script: ScriptId) -> Option<Context<'a>> {
        let state = self.sequence(&context.state, &[script])?.end;
        let before = context.before.iter().copied().chain([script]).collect();
        let rest = |list: &&'a [ScriptId]| match list.split_first() {
            Some((first, rest)) if *first == script => rest,
            Some(_) | None => *list,
        };
        Some(Context { before, state, left: context.left.iter().map(rest).collect() })
    }

    /// One finding for each two scripts whose order matters, with the first exchange that shows it.
    pub(super) fn order_findings(&mut self, exchanges: &Exchanges, grade: Grade) -> Vec<Finding> {
        let mut found: BTreeMap<[ScriptId; 2], Vec<Finding>> = BTreeMap::new();
        for Exchange { before, scripts, orders: [one, other] } in &exchanges.tried {
            let known = found.entry(*scripts).or_default();
            if known.iter().any(|it| it.grade == grade) {
                continue;
            }
            let Some(differences) = self.compare(one, other) else { continue };
            let problem = Problem::Order { before: before.clone(), scripts: *scripts };
            let findings = Finding::graded(grade, &problem, differences);
            if known.is_empty() || findings.iter().any(|it| it.grade == grade) {
                *known = findings;
            }
        }
        let given_up = exchanges.given_up.iter().map(|group| Finding {
            grade: Grade::Note,
            problem: Problem::NotAllTried { scripts: group.iter().copied().collect() },
            differences: Vec::new(),
        });
        found.into_values().flatten().chain(given_up).collect()
    }

    /// Files that two scripts rewrite without a common lock, and where the second builds on what the first wrote: at the same
    /// time it would not see that. Scripts whose order is a known fault already are left out.
    pub(super) fn race_findings(&mut self, exchanges: &Exchanges, known: &[Finding]) -> Vec<Finding> {
        let mut races: BTreeMap<[ScriptId; 2], Vec<Difference>> = BTreeMap::new();
        for Exchange { scripts, orders, .. } in &exchanges.tried {
            let is_theirs = |it: &Finding| matches!(&it.problem, Problem::Order { scripts: known, .. } if known == scripts);
            let lost = races.entry(*scripts).or_default();
            if lost.is_empty() && !known.iter().any(|it| it.grade == Grade::Fault && is_theirs(it)) {
                *lost = orders.iter().find_map(|order| self.lost_changes(order)).unwrap_or_default();
            }
        }
        let finding = |(scripts, differences)| Finding {
            grade: Grade::Fault,
            problem: Problem::Race { scripts },
            differences,
        };
        races.into_iter().filter(|(_, lost)| !lost.is_empty()).map(finding).collect()
    }

    /// What of the first script's work would be missing if the second had begun before the first was done.
    fn lost_changes(&mut self, both: &Sequence) -> Option<Vec<Difference>> {
        let [(_, first), (last, second)] = both.runs.as_slice() else { return None };
        if !first.locked.is_disjoint(&second.locked) {
            return None;
        }
        let alone = self.sequence(&both.from, &[last.script])?;
        let is_shared = |it: &Difference| match &it.subject {
            Subject::Path { path, .. } => is_rewritten(first, path) && is_rewritten(second, path),
            Subject::Answer { .. } => false,
        };
        let shared = self.differences(&alone, both).into_iter().filter(is_shared).collect();
        let mut lost = self.excuse_chance(&alone, both, shared)?;
        lost.retain(|it| it.excuse.is_none());
        (!lost.is_empty()).then_some(lost)
    }
}

fn is_rewritten(run: &Run, path: &Path) -> bool {
    matches!(run.changes.get(path), Some(Change::Put(Entry::File { .. })))
}

impl Context<'_> {
    fn next(&self) -> Vec<ScriptId> {
        self.left.iter().filter_map(|list| list.first().copied()).collect()
    }

    /// Whether everything that can happen in the other context can happen in this one as well: the shared paths are the same, and
    /// each list that is not done there is as far here.
    fn covers(&self, other: &Context<'_>, shared: &BTreeSet<&PathBuf>) -> bool {
        let lists = self.left.iter().zip(&other.left);
        lists.into_iter().all(|(mine, others)| others.is_empty() || mine.len() == others.len())
            && shared.iter().all(|path| self.state.0.get(*path) == other.state.0.get(*path))
    }
}

/// Scripts that contend with each other, directly or through others.
fn groups(contention: &Contention) -> Vec<BTreeSet<ScriptId>> {
    let mut groups: Vec<BTreeSet<ScriptId>> = Vec::new();
    for pair in contention.keys() {
        let (joined, mut apart): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|group| pair.iter().any(|script| group.contains(script)));
        apart.push(joined.into_iter().flatten().chain(*pair).collect());
        groups = apart;
    }
    groups
}
