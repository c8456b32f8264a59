//! The age of history, measured so that a wrong clock cannot make it old.
//!
//! The calendar adds up the steps of the wall clock that a master has seen. A step backwards counts for nothing, and a step
//! forwards for a day at most. The sum is the cluster's *running time*. Once a day, a mark notes how far the numbers of jobs
//! and log entries have come, so their age does not depend on their timestamps.

use serde::{Deserialize, Serialize};

use crate::time_zone::DAY_MS;

/// The calendar is stored after a step of at least this length.
const STEP_MS_MIN: u64 = 3_600_000;
/// Beyond this number the older marks are thinned out, which can only delay a deletion.
const MARKS_MAX: usize = 800;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calendar {
    /// The wall clock at the first mark.
    began_ms: u64,
    /// The wall clock at the last step.
    wall_ms: u64,
    running_ms: u64,
    /// From the oldest. Empty until the first step.
    marks: Vec<Mark>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    running_ms: u64,
    next_job: u64,
    next_entry: u64,
}

/// The border of the history that has expired: what has a lower number, and also an earlier time if there is one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Horizon {
    pub next_job: u64,
    pub next_entry: u64,
    /// Set for the history from before the calendar, whose age only its timestamps tell.
    pub before_ms: Option<u64>,
}

impl Calendar {
    pub fn running_ms(&self) -> u64 {
        self.running_ms
    }

    /// Returns the wall clock of the first step, if there has been one.
    pub fn began_ms(&self) -> Option<u64> {
        (!self.marks.is_empty()).then_some(self.began_ms)
    }

    pub fn is_step_due(&self, now_ms: u64) -> bool {
        self.marks.is_empty() || now_ms.abs_diff(self.wall_ms) >= STEP_MS_MIN
    }

    /// Advances to the present, given the numbers of the next job and log entry, and the retention of history.
    pub fn step(&mut self, now_ms: u64, next_job: u64, next_entry: u64, retention_ms: Option<u64>) {
        if self.marks.is_empty() {
            self.began_ms = now_ms;
        } else {
            self.running_ms += now_ms.saturating_sub(self.wall_ms).min(DAY_MS);
        }
        self.wall_ms = now_ms;
        if self.marks.last().is_none_or(|last| self.running_ms - last.running_ms >= DAY_MS) {
            self.marks.push(Mark { running_ms: self.running_ms, next_job, next_entry });
        }
        if let Some(expired) = retention_ms.and_then(|ms| self.last_expired(ms)) {
            self.marks.drain(..expired);
        }
        if self.marks.len() > MARKS_MAX {
            let recent = self.marks.split_off(MARKS_MAX / 2);
            self.marks = self.marks.iter().copied().step_by(2).chain(recent).collect();
        }
    }

    /// Returns the position of the newest mark that is at least this old.
    fn last_expired(&self, age_ms: u64) -> Option<usize> {
        self.marks.iter().rposition(|mark| self.running_ms - mark.running_ms >= age_ms)
    }

    /// Returns the border of what is at least this old.
    pub fn horizon(&self, age_ms: u64, now_ms: u64) -> Option<Horizon> {
        if let Some(position) = self.last_expired(age_ms) {
            let Mark { next_job, next_entry, .. } = self.marks[position];
            return Some(Horizon { next_job, next_entry, before_ms: None });
        }
        let first = self.marks.first().filter(|mark| mark.running_ms == 0)?;
        let trusted_ms = now_ms.min(self.began_ms + self.running_ms);
        let before_ms = Some(trusted_ms.saturating_sub(age_ms));
        Some(Horizon { next_job: first.next_job, next_entry: first.next_entry, before_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Steps through these days of the wall clock, with ten new jobs at each.
    fn after(days: impl IntoIterator<Item = u64>, retention_days: Option<u64>) -> Calendar {
        let mut calendar = Calendar::default();
        for (step, day) in (1..).zip(days) {
            calendar.step(day * DAY_MS, step * 10, step, retention_days.map(|days| days * DAY_MS));
        }
        calendar
    }

    #[test]
    fn a_jump_of_the_clock_counts_for_a_day_at_most() {
        assert_eq!(after([1000, 5000], None).running_ms(), DAY_MS);
        assert_eq!(after([1000, 5000, 1000, 1001], None).running_ms(), 2 * DAY_MS);
        assert_eq!(after([1000, 0, 1000], None).running_ms(), DAY_MS);
        let horizon = after([1000, 5000], None).horizon(30 * DAY_MS, 5000 * DAY_MS).unwrap();
        assert_eq!((horizon.next_job, horizon.before_ms), (10, Some(971 * DAY_MS)));
    }

    #[test]
    fn a_calendar_that_began_under_a_wrong_clock_follows_its_correction() {
        let horizon = after([5000, 1000], None).horizon(30 * DAY_MS, 1000 * DAY_MS).unwrap();
        assert_eq!(horizon.before_ms, Some(970 * DAY_MS));
    }

    #[test]
    fn jobs_expire_by_their_numbers_and_old_marks_go() {
        let calendar = after(0..=100, Some(30));
        assert_eq!(calendar.marks.len(), 31);
        let horizon = calendar.horizon(30 * DAY_MS, 0).unwrap();
        assert_eq!(horizon, Horizon { next_job: 710, next_entry: 71, before_ms: None });
        assert_eq!(calendar.horizon(60 * DAY_MS, 100 * DAY_MS), None, "the retention was raised");
    }

    #[test]
    fn thinned_marks_only_delay_an_expiry() {
        let calendar = after(0..=5000, None);
        assert!(calendar.marks.len() <= MARKS_MAX);
        for age in [2, 365, 1000, 4000] {
            assert!(calendar.horizon(age * DAY_MS, 0).unwrap().next_entry <= 5001 - age);
        }
        assert_eq!(calendar.horizon(365 * DAY_MS, 0).unwrap().next_entry, 5001 - 365);
    }
}
