//! Compares the results of two sequences of scripts, and marks the differences that are not the scripts' fault.

use std::collections::BTreeSet;

use super::{
    Content, Difference, Entry, IgnoreReason, Rehearsal, Scratch, Subject,
    runs::{Sample, Sequence, Step},
};

/// How far two entries are apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    Same,
    LineOrder,
    Content,
    /// One is not there, or is of another kind, or has another owner or mode.
    Entry,
}

impl<S: Scratch> Rehearsal<S> {
    /// Compares the ends of two sequences with the same beginning. What differs is tried once more, so that nobody is blamed for
    /// what time or chance did.
    pub(super) fn compare(&mut self, one: &Sequence, other: &Sequence) -> Option<Vec<Difference>> {
        let differences = self.differences(one, other);
        self.excuse_chance(one, other, differences)
    }

    /// The differences as they were seen.
    pub(super) fn differences(&mut self, one: &Sequence, other: &Sequence) -> Vec<Difference> {
        let answers = other.answers();
        let mut differences: Vec<Difference> = one
            .answers()
            .into_iter()
            .filter_map(|(script, one)| Some((script, one, *answers.get(&script)?)))
            .filter(|(_, one, other)| one != other)
            .map(|(script, one, other)| {
                let subject = Subject::Answer { one, other };
                Difference { script, subject, excuse: None }
            })
            .collect();
        let paths: BTreeSet<_> = one.end.0.keys().chain(other.end.0.keys()).collect();
        for path in paths.into_iter().filter(|path| one.end.0.get(*path) != other.end.0.get(*path)) {
            let script = other.last_change(path).or_else(|| one.last_change(path));
            let script = script.expect("what differs after the same beginning was changed by somebody");
            let ends = (self.entry(&one.end, path), self.entry(&other.end, path));
            // With as many runs in both, lines that are missing in one are a difference like any other.
            let excuse = if other.runs.len() > one.runs.len() && has_more_lines(&ends.0, &ends.1) {
                Some(IgnoreReason::LinesAgain)
            } else if self.distance(&ends.0, &ends.1) == Distance::LineOrder {
                Some(IgnoreReason::LineOrder)
            } else {
                None
            };
            let subject = Subject::Path { path: path.clone(), one: ends.0, other: ends.1 };
            differences.push(Difference { script, subject, excuse });
        }
        differences
    }

    /// Runs both sequences again and excuses what does not come out the same in the same order either.
    pub(super) fn excuse_chance(
        &mut self,
        one: &Sequence,
        other: &Sequence,
        mut differences: Vec<Difference>,
    ) -> Option<Vec<Difference>> {
        if differences.iter().all(|it| it.excuse.is_some()) {
            return Some(differences);
        }
        let (one_again, other_again) = (self.again(one, &differences), self.again(other, &differences));
        let (one_again, other_again) = (one_again?, other_again?);
        let answers_again = [one_again.answers(), other_again.answers()];
        for difference in differences.iter_mut().filter(|it| it.excuse.is_none()) {
            let is_chance = match &difference.subject {
                Subject::Answer { one, other } => {
                    let again = answers_again.each_ref().map(|answers| answers.get(&difference.script));
                    let samples = ([one, again[0].unwrap_or(one)], [other, again[1].unwrap_or(other)]);
                    is_chance(samples.0, samples.1, |a, b| a != b)
                }
                Subject::Path { path, one, other } => {
                    let again = [self.entry(&one_again.end, path), self.entry(&other_again.end, path)];
                    is_chance([one, &again[0]], [other, &again[1]], |a, b| self.distance(a, b))
                }
            };
            difference.excuse = is_chance.then_some(IgnoreReason::OtherEachRun);
        }
        Some(differences)
    }

    /// The second sample of a sequence: all runs in it that had a part in the differences.
    fn again(&mut self, sequence: &Sequence, differences: &[Difference]) -> Option<Sequence> {
        let answered = |step: &Step| {
            let is_answer = |it: &Difference| matches!(it.subject, Subject::Answer { .. });
            differences.iter().any(|it| it.script == step.script && is_answer(it))
        };
        let runs = sequence.runs.iter().filter(|(step, run)| !run.changes.is_empty() || answered(step));
        let steps: Vec<Step> = runs.map(|(step, _)| *step).collect();
        self.steps(Sample::Second, &sequence.from, &steps)
    }

    fn distance(&mut self, one: &Entry, other: &Entry) -> Distance {
        if one == other {
            return Distance::Same;
        }
        match (file_parts(one), file_parts(other)) {
            (Some((mode, parts)), Some((other_mode, other_parts))) if mode == other_mode => {
                if self.scratch().same_lines(&parts, &other_parts) {
                    Distance::LineOrder
                } else {
                    Distance::Content
                }
            }
            (_, _) => Distance::Entry,
        }
    }
}

/// Whether two things differ by chance. Of each there are two samples that should be the same: either the second ones don't
/// differ as the first ones do, or each differs from itself as much as from the other.
fn is_chance<T, D: Ord>(one: [&T; 2], other: [&T; 2], mut distance: impl FnMut(&T, &T) -> D) -> bool {
    let apart = distance(one[0], other[0]);
    distance(one[1], other[1]) < apart
        || (distance(one[0], one[1]) >= apart && distance(other[0], other[1]) >= apart)
}

type ModeAndOwner = (u32, (u32, u32));

/// A file's mode and owner, and the parts that its content consists of.
fn file_parts(entry: &Entry) -> Option<(ModeAndOwner, Vec<Content>)> {
    match entry {
        Entry::File { mode, owner, content, appended } => {
            let parts = [*content].into_iter().chain(appended.iter().copied()).collect();
            Some(((*mode, *owner), parts))
        }
        Entry::Nothing | Entry::Directory { .. } | Entry::Link { .. } | Entry::Special { .. } => None,
    }
}

/// Whether the other file is the one with more at its end.
fn has_more_lines(one: &Entry, other: &Entry) -> bool {
    let (Some((mode, one)), Some((other_mode, mut rest))) = (file_parts(one), file_parts(other)) else {
        return false;
    };
    mode == other_mode
        && one.first() == rest.first()
        && one
            .iter()
            .all(|part| rest.iter().position(|it| it == part).map(|index| rest.remove(index)).is_some())
}
