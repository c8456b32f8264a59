//! Decides when problems open and close.
//!
//! ```text
//! pending --lasts--> open <--returns / goes--> clearing --stays away--> closed
//! ```
//!
//! Only open problems are stored. A new master starts the waits anew, which delays an event but repeats none.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{
    finding::{Finding, Key},
    grouping::Survey,
    problem::{Problem, ProblemEvent},
    silence::Silence,
};
use crate::engine::Now;

/// Longer than the restart of a daemon.
const OPEN_MS: u64 = 10_000;
/// The time that a problem must stay away, by the number of times that it has reopened.
const CLOSE_MS: [u64; 4] = [10_000, 120_000, 600_000, 1_800_000];
/// A problem that returns later than this after its end has not reopened.
const FLAP_MS: u64 = 3_600_000;
/// The time for restarts, resyncs and backups to start after the end of their cause.
const SETTLE_MS: u64 = 120_000;
/// The time in which a new master learns of failing pools and targets.
const WARM_UP_MS: u64 = 60_000;
/// Bounds one commit. The rest follows in the next pass.
const EVENTS_MAX: usize = 200;

/// A stored problem, as it was last announced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenProblem {
    pub key: Key,
    pub problem: Problem,
    reopened: usize,
    /// This master announced it.
    #[serde(skip)]
    is_own: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Pending,
    Open,
    Clearing,
    Planned,
}

/// All times are monotonic.
#[derive(Debug, Clone, Default)]
pub struct Tracker {
    started_ms: Option<u64>,
    open: BTreeMap<Key, Arc<OpenProblem>>,
    pending: BTreeMap<Key, Now>,
    gone_since_ms: BTreeMap<Key, u64>,
    /// The end of each recent problem, and how often it had reopened.
    closed: BTreeMap<Key, (u64, usize)>,
    /// The last cause of each recent consequence, and when it was seen.
    caused: BTreeMap<Key, (u64, Key)>,
    due_ms: Option<u64>,
}

impl Tracker {
    pub fn new(stored: Vec<OpenProblem>) -> Self {
        Tracker {
            open: stored.into_iter().map(|it| (it.key.clone(), Arc::new(it))).collect(),
            ..Tracker::default()
        }
    }

    pub fn is_open(&self, key: &Key) -> bool {
        self.open.contains_key(key)
    }

    /// Returns whether a wait has ended, so that another survey would cause an event.
    pub fn is_due(&self, now: Now) -> bool {
        self.due_ms.is_some_and(|due| due <= now.mono_ms)
    }

    /// Takes in a survey. The caller stores each returned problem, or deletes a closed one, with its event.
    pub fn advance(
        &mut self,
        survey: &Survey,
        silences: &[Silence],
        now: Now,
    ) -> Vec<(ProblemEvent, OpenProblem)> {
        self.observe(survey, now);
        let mut events = Vec::new();
        for (key, current) in &survey.problems {
            let is_quiet = current.finding.is_planned
                || Silence::until_ms(silences, &current.finding, now.wall_ms).is_some();
            if !is_quiet && let Some((event, open)) = self.announce(key, current, now, events.len()) {
                self.open.insert(key.clone(), Arc::new(open.clone()));
                events.push((event, open));
            }
        }
        for (key, since_ms) in self.gone_since_ms.clone() {
            let closed = self.close(survey, &key, since_ms, now, events.len());
            events.extend(closed.map(|it| (ProblemEvent::Closed, it)));
        }
        events
    }

    fn observe(&mut self, survey: &Survey, now: Now) {
        let ms = now.mono_ms;
        self.started_ms.get_or_insert(ms);
        self.due_ms = None;
        self.closed.retain(|_, (closed_ms, _)| ms < *closed_ms + FLAP_MS);
        let Tracker { open, pending, gone_since_ms, caused, .. } = self;
        caused.retain(|_, (seen_ms, cause)| ms < *seen_ms + SETTLE_MS || open.contains_key(cause));
        caused.extend(survey.causes.iter().map(|(key, cause)| (key.clone(), (ms, cause.clone()))));
        // A short absence does not restart the wait, or a problem that flaps fast would never open.
        pending.retain(|key, _| gone_since_ms.get(key).is_none_or(|since| ms < since + OPEN_MS));
        for (key, current) in survey.problems.iter().filter(|(key, _)| !open.contains_key(key)) {
            if current.finding.is_planned {
                pending.remove(key);
            } else {
                pending.entry(key.clone()).or_insert(now);
            }
        }
        let absent = pending.keys().filter(|key| !survey.problems.contains_key(key));
        let gone = open.keys().filter(|key| survey.is_gone(key)).chain(absent);
        *gone_since_ms =
            gone.map(|key| (key.clone(), gone_since_ms.get(key).copied().unwrap_or(ms))).collect();
    }

    /// Returns `None`, and notes the time, if an event must wait.
    fn wait_until(&mut self, due_ms: u64, now: Now, events: usize) -> Option<()> {
        if due_ms <= now.mono_ms && events < EVENTS_MAX {
            return Some(());
        }
        self.due_ms = Some(self.due_ms.map_or(due_ms, |known| known.min(due_ms)));
        None
    }

    fn announce(
        &mut self,
        key: &Key,
        current: &Problem,
        now: Now,
        events: usize,
    ) -> Option<(ProblemEvent, OpenProblem)> {
        if let Some(open) = self.open.get(key).cloned() {
            let (before, mut audience) = (open.problem.audience.clone(), current.audience.clone());
            audience.error |= before.error;
            audience.projects.extend(&before.projects);
            if audience == before {
                return None;
            }
            self.wait_until(now.mono_ms, now, events)?;
            let problem = Problem { audience, ..open.updated(current) }.bounded();
            let open = OpenProblem { key: key.clone(), problem, reopened: open.reopened, is_own: true };
            return Some((ProblemEvent::Worsened { before }, open));
        }
        let since = *self.pending.get(key)?;
        let settled_ms = self.caused.get(key).map_or(0, |(seen_ms, _)| seen_ms + SETTLE_MS);
        self.wait_until(settled_ms.max(since.mono_ms + OPEN_MS), now, events)?;
        self.pending.remove(key);
        let id = format!("{:x}{events:02x}", now.wall_ms);
        let problem = Problem { id, started_ms: since.wall_ms, ..current.clone() }.bounded();
        let reopened = self.closed.remove(key).map_or(0, |(_, reopened)| reopened + 1);
        Some((ProblemEvent::Opened, OpenProblem { key: key.clone(), problem, reopened, is_own: true }))
    }

    fn close(
        &mut self,
        survey: &Survey,
        key: &Key,
        since_ms: u64,
        now: Now,
        events: usize,
    ) -> Option<OpenProblem> {
        let reopened = self.open.get(key)?.reopened;
        let is_inherited = !self.open[key].is_own && !matches!(key, Key::Outage(_));
        let warm_ms = if is_inherited { self.started_ms? + WARM_UP_MS } else { 0 };
        let quiet_ms = since_ms + CLOSE_MS[reopened.min(CLOSE_MS.len() - 1)];
        self.wait_until(quiet_ms.max(warm_ms), now, events)?;
        let mut open = Arc::unwrap_or_clone(self.open.remove(key)?);
        self.gone_since_ms.remove(key);
        self.closed.insert(key.clone(), (now.mono_ms, reopened));
        let later = self.caused.iter().filter(|(_, (_, cause))| cause == key).map(|(key, _)| key.clone());
        let all = BTreeSet::from_iter(open.problem.consequences.iter().map(Finding::key).chain(later));
        let left = all.iter().filter_map(|key| survey.problems.get(key)).map(|it| it.finding.clone());
        open.problem = Problem { consequences: left.collect(), ..open.problem }.bounded();
        Some(open)
    }

    /// Lists the problems of a survey, which may be newer than the last one taken in, and the others that are open.
    pub fn list(&self, survey: &Survey, now_ms: u64) -> Vec<(State, Problem)> {
        let present = survey.problems.iter().map(|(key, current)| {
            let started_ms = self.pending.get(key).map_or(now_ms, |since| since.wall_ms);
            match self.open.get(key) {
                _ if current.finding.is_planned => (State::Planned, current.clone()),
                Some(open) => (State::Open, open.updated(current)),
                None => (State::Pending, Problem { started_ms, ..current.clone() }),
            }
        });
        let absent = self.open.values().filter(|open| !survey.problems.contains_key(&open.key)).map(|open| {
            let state = if survey.is_gone(&open.key) { State::Clearing } else { State::Open };
            (state, Problem { consequences: Vec::new(), omitted: 0, ..open.problem.clone() })
        });
        present.chain(absent).collect()
    }
}

impl OpenProblem {
    fn updated(&self, current: &Problem) -> Problem {
        Problem { id: self.problem.id.clone(), started_ms: self.problem.started_ms, ..current.clone() }
    }
}
