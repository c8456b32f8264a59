//! Chooses the generations to keep.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::time_zone::{DAY_MS, TimeZone};

/// 1 January 1970 was so many days after a Monday.
const EPOCH_WEEKDAY: u64 = 3;

/// A retention policy. A generation stays if any rule keeps it, and the newest always stays.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub last: u32,
    /// The number of days whose last generation stays. Days without one do not count, so an outage prunes nothing.
    pub daily: u32,
    /// The same for weeks, which start on Monday.
    pub weekly: u32,
    pub monthly: u32,
}

impl Retention {
    /// Returns the positions of the generations to keep, given their times from the newest.
    pub fn kept(self, times_ms: &[u64], zone: &TimeZone) -> BTreeSet<usize> {
        let day = |ms| zone.local_ms(ms) / DAY_MS;
        let week = |ms| (day(ms) + EPOCH_WEEKDAY) / 7;
        let month = |ms| zone.month(ms);
        let newest = as_count(self.last.max(1)).min(times_ms.len());
        let mut kept = BTreeSet::from_iter(0..newest);
        kept.extend(last_of_periods(times_ms, self.daily, day));
        kept.extend(last_of_periods(times_ms, self.weekly, week));
        kept.extend(last_of_periods(times_ms, self.monthly, month));
        kept
    }
}

fn as_count(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// Returns the position of the last generation of each period, for the newest `count` periods that have one.
fn last_of_periods(times_ms: &[u64], count: u32, period_of: impl Fn(u64) -> u64) -> Vec<usize> {
    let mut periods = BTreeSet::new();
    let mut positions = Vec::new();
    for (position, time_ms) in times_ms.iter().enumerate() {
        if positions.len() >= as_count(count) {
            break;
        }
        // The times descend, so the first that is seen of a period is its last.
        if periods.insert(period_of(*time_ms)) {
            positions.push(position);
        }
    }
    positions
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Backs up on each of these days, prunes each time, and returns the days that are left.
    fn survivors(retention: Retention, days: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let mut times = Vec::new();
        for day in days {
            times.insert(0, day * DAY_MS + 7_200_000);
            times =
                retention.kept(&times, &TimeZone::default()).into_iter().map(|index| times[index]).collect();
        }
        times.into_iter().map(|ms| ms / DAY_MS).collect()
    }

    #[test]
    fn nightly_pruning_leaves_the_last_days_and_sundays() {
        let policy = Retention { last: 0, daily: 3, weekly: 4, monthly: 0 };
        // Day 3 was a Sunday.
        assert_eq!(survivors(policy, 0..=70), [70, 69, 68, 66, 59, 52]);
        assert_eq!(survivors(policy, [1, 2, 500]), [500, 2, 1]);
        assert_eq!(survivors(policy, [1, 2, 2, 2, 2]), [2, 1]);
        assert_eq!(survivors(Retention { last: 2, ..Retention::default() }, [1, 2, 2]), [2, 2]);
        assert_eq!(survivors(Retention::default(), 0..5), [4]);
        assert_eq!(survivors(Retention { monthly: 3, ..Retention::default() }, 0..100), [99, 89, 58]);
    }

    #[test]
    fn a_day_ends_at_local_midnight() {
        let hours = [26, 23, 14].map(|hour| hour * 3_600_000);
        let kept = |zone| {
            Retention { daily: 2, ..Retention::default() }.kept(&hours, &TimeZone::parse(zone).unwrap())
        };
        assert_eq!((kept("UTC"), kept("Asia/Tokyo")), ([0, 1].into(), [0, 2].into()));
    }
}
