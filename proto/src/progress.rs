//! Estimates the rate and the time left of a copy, and puts them into words. The master, `gnt` and the web console share this.

use std::{collections::VecDeque, time::Duration};

use muster_core::text::duration;

use crate::v1::{CopyKind, CopyProgress};

/// The response header of `ReadImage` that has the image's bytes of data, without its holes.
pub const DATA_BYTES_HEADER: &str = "muster-data-bytes";

/// The rate is that of this period: long enough to even out bursts, short enough to follow a change.
const WINDOW: Duration = Duration::from_secs(10);
/// The least distance between two kept samples, which also bounds their number.
const SAMPLE_PERIOD: Duration = Duration::from_millis(200);
/// There is no estimate from a shorter period.
const SPAN_MIN: Duration = Duration::from_millis(400);

const MIB: u64 = 1024 * 1024;

/// The recent history of one copy.
#[derive(Debug, Default)]
pub struct Estimator {
    /// Times and byte counts, oldest first. The counts rise strictly.
    samples: VecDeque<(Duration, u64)>,
    /// The position, and the time at which it was reached.
    position: (u64, Duration),
}

impl Estimator {
    /// Returns `copy` with its rate and time left. `now` is the time since any fixed moment.
    pub fn estimate(&mut self, now: Duration, copy: CopyProgress) -> CopyProgress {
        let count = copy.sent_bytes.unwrap_or(copy.done_bytes);
        self.record(now, count);
        let counts_holes = copy.sent_bytes.is_none() && copy.kind() != CopyKind::Data;
        if copy.done_bytes != self.position.0 {
            self.position = (copy.done_bytes, now);
        }
        // A copy that skips holes or unchanged data sends nothing, but has not stalled.
        let is_skipping = |rate| rate == 0 && now < self.position.1 + WINDOW;
        let rate = self.rate(now, count, counts_holes).filter(|rate| !is_skipping(*rate));
        let seconds_left = rate.and_then(|rate| seconds_left(&copy, rate));
        CopyProgress { bytes_per_second: rate, seconds_left, ..copy }
    }

    fn record(&mut self, now: Duration, count: u64) {
        if self.samples.back().is_some_and(|(_, last)| count < *last) {
            // The copy has started again.
            self.samples.clear();
        }
        if self.samples.back().is_none_or(|(at, last)| count > *last && now >= *at + SAMPLE_PERIOD) {
            self.samples.push_back((now, count));
        }
        while self.samples.get(1).is_some_and(|(at, _)| *at + WINDOW <= now) {
            self.samples.pop_front();
        }
    }

    fn rate(&self, now: Duration, count: u64, counts_holes: bool) -> Option<u64> {
        let &(first_at, first) = self.samples.front()?;
        let span = Some(now.saturating_sub(first_at)).filter(|span| *span >= SPAN_MIN)?;
        if count == first {
            // Counts may be reported less often than they are read.
            return (span >= WINDOW).then_some(0);
        }
        let mean = per_second(count - first, span);
        Some(if counts_holes { self.median_rate().map_or(mean, |median| median.min(mean)) } else { mean })
    }

    /// Returns the rate that was not exceeded for half of the time. A hole is skipped in a moment and has no weight in it.
    fn median_rate(&self) -> Option<u64> {
        let interval = |(from, to): (&(Duration, u64), &(Duration, u64))| {
            (per_second(to.1 - from.1, to.0 - from.0), to.0 - from.0)
        };
        let mut intervals: Vec<_> =
            self.samples.iter().zip(self.samples.iter().skip(1)).map(interval).collect();
        intervals.sort_unstable();
        let half = intervals.iter().map(|(_, length)| *length).sum::<Duration>() / 2;
        let mut covered = Duration::ZERO;
        intervals.into_iter().find_map(|(rate, length)| {
            covered += length;
            (covered >= half).then_some(rate)
        })
    }
}

fn per_second(bytes: u64, span: Duration) -> u64 {
    u64::try_from(u128::from(bytes) * 1000 / span.as_millis().max(1)).unwrap_or(u64::MAX)
}

fn is_later_pass(copy: &CopyProgress) -> bool {
    copy.kind() == CopyKind::Memory && copy.pass > 1
}

fn seconds_left(copy: &CopyProgress, rate: u64) -> Option<u64> {
    // A guest cannot change more than it is sent again, so a rate close to ours means that it keeps up.
    let dirty = if is_later_pass(copy) { copy.dirty_bytes_per_second } else { 0 };
    let gain = rate.saturating_sub(dirty);
    (copy.total_bytes > 0 && gain > rate / 10)
        .then(|| copy.total_bytes.saturating_sub(copy.done_bytes).div_ceil(gain))
}

/// Returns the part that is done, from 0 to 100. With nothing to do, it is 100.
pub fn percent(done: u64, total: u64) -> u32 {
    let percent = (u128::from(done.min(total)) * 100).checked_div(u128::from(total)).unwrap_or(100);
    u32::try_from(percent).unwrap_or(100)
}

/// Formats the amount: `12/64 MiB`, `1.5/20.0 GiB`, or `12 MiB` without a total.
pub fn amount(copy: &CopyProgress) -> String {
    let (done, total) = (copy.done_bytes, copy.total_bytes);
    let tenths =
        |bytes: u64, shift: u32| format!("{}.{}", bytes >> shift, ((bytes % (1 << shift)) * 10) >> shift);
    match total >> 30 {
        _ if total == 0 => format!("{} MiB", done / MIB),
        0..4 if done >= total => format!("{0}/{0} MiB", total.div_ceil(MIB)),
        0..4 => format!("{}/{} MiB", done / MIB, total.div_ceil(MIB)),
        4..4096 => format!("{}/{} GiB", tenths(done, 30), tenths(total, 30)),
        4096.. => format!("{}/{} TiB", tenths(done, 40), tenths(total, 40)),
    }
}

/// Formats the rate, once it is known: `300 KiB/s`, `2.5 MiB/s`, `118 MiB/s`.
pub fn rate(copy: &CopyProgress) -> Option<String> {
    let rate = copy.bytes_per_second?;
    Some(match rate / MIB {
        0 => format!("{} KiB/s", rate / 1024),
        1..10 => format!("{}.{} MiB/s", rate / MIB, rate % MIB * 10 / MIB),
        whole => format!("{whole} MiB/s"),
    })
}

/// Formats the time left, or the reason why there is none.
pub fn time_left(copy: &CopyProgress) -> Option<String> {
    let rate = copy.bytes_per_second?;
    let Some(seconds) = copy.seconds_left else {
        return match rate {
            0 => Some("stalled".to_owned()),
            _ => is_later_pass(copy).then(|| format!("pass {}, not converging", copy.pass)),
        };
    };
    // The seconds of a long estimate are noise.
    let rounded = if seconds < 600 { seconds.max(1) } else { seconds.div_ceil(60).saturating_mul(60) };
    let time = duration(rounded.saturating_mul(1000));
    Some(match copy.kind() {
        CopyKind::Data => format!("{time} left"),
        CopyKind::Sparse | CopyKind::Unspecified => format!("up to {time} left"),
        CopyKind::Memory if is_later_pass(copy) => format!("pass {}, {time} left", copy.pass),
        CopyKind::Memory => format!("pass 1, up to {time} left"),
    })
}

/// Formats all that is known: `12/64 MiB, 30 MiB/s, 2 s left`.
pub fn summary(copy: &CopyProgress) -> String {
    [Some(amount(copy)), rate(copy), time_left(copy)].into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(kind: CopyKind, done_mib: u64, total_mib: u64) -> CopyProgress {
        let (done_bytes, total_bytes) = (done_mib * MIB, total_mib * MIB);
        CopyProgress { kind: kind.into(), done_bytes, total_bytes, ..CopyProgress::default() }
    }

    /// Returns the summary after one report per second.
    fn after(reports: impl IntoIterator<Item = CopyProgress>) -> String {
        let mut estimator = Estimator::default();
        let estimates =
            (0..).zip(reports).map(|(at, copy)| estimator.estimate(Duration::from_secs(at), copy));
        summary(&estimates.fold(CopyProgress::default(), |_, last| last))
    }

    fn positions(kind: CopyKind, done_mib: impl IntoIterator<Item = u64>) -> String {
        after(done_mib.into_iter().map(|done| copy(kind, done, 2000)))
    }

    #[test]
    fn a_copy_that_advances_without_sending_has_not_stalled() {
        let at = |done| CopyProgress { sent_bytes: Some(0), ..copy(CopyKind::Sparse, done, 2000) };
        assert_eq!(after((0..20).map(at)), "19/2000 MiB");
        assert_eq!(after((0..20).map(|second| at(second.min(5)))), "5/2000 MiB, 0 KiB/s, stalled");
    }

    #[test]
    fn the_rate_is_that_of_the_last_seconds() {
        assert_eq!(positions(CopyKind::Data, [0]), "0/2000 MiB");
        assert_eq!(positions(CopyKind::Data, [0, 150, 200]), "200/2000 MiB, 100 MiB/s, 18 s left");
        let slowed = [0, 500].into_iter().chain((0..=10).map(|second| 1000 + second * 10));
        assert_eq!(positions(CopyKind::Data, slowed), "1100/2000 MiB, 10 MiB/s, 1 min 30 s left");
    }

    #[test]
    fn a_stalled_copy_has_no_time_left() {
        assert_eq!(
            positions(CopyKind::Data, [0].into_iter().chain([50; 11])),
            "50/2000 MiB, 0 KiB/s, stalled"
        );
        assert_eq!(positions(CopyKind::Data, [50; 3]), "50/2000 MiB");
    }

    #[test]
    fn a_restarted_copy_is_estimated_anew() {
        assert_eq!(positions(CopyKind::Data, [0, 900, 0, 20]), "20/2000 MiB, 20 MiB/s, 1 min 39 s left");
    }

    #[test]
    fn a_skipped_hole_does_not_raise_the_rate() {
        let expected = "1500/2000 MiB, 10 MiB/s, up to 50 s left";
        assert_eq!(positions(CopyKind::Sparse, [0, 10, 20, 1490, 1500]), expected);
        let sent =
            |done, sent| CopyProgress { sent_bytes: Some(sent * MIB), ..copy(CopyKind::Sparse, done, 2000) };
        assert_eq!(after([sent(0, 0), sent(1500, 10)]), expected);
    }

    #[test]
    fn a_migration_has_a_time_left_only_if_it_converges() {
        let migration = |pass, dirty_mib: u64| {
            after([0, 100].map(|sent| CopyProgress {
                sent_bytes: Some(sent * MIB),
                pass,
                dirty_bytes_per_second: dirty_mib * MIB,
                ..copy(CopyKind::Memory, 1600, 2000)
            }))
        };
        assert_eq!(migration(1, 500), "1600/2000 MiB, 100 MiB/s, pass 1, up to 4 s left");
        assert_eq!(migration(2, 50), "1600/2000 MiB, 100 MiB/s, pass 2, 8 s left");
        for dirty_mib in [95, 500] {
            assert_eq!(migration(7, dirty_mib), "1600/2000 MiB, 100 MiB/s, pass 7, not converging");
        }
    }

    #[test]
    fn units_suit_the_numbers() {
        assert_eq!(after([0, 3].map(|done| copy(CopyKind::Data, done, 0))), "3 MiB, 3.0 MiB/s");
        let large = after([1535, 1536].map(|done| copy(CopyKind::Data, done, 20 << 10)));
        assert_eq!(large, "1.5/20.0 GiB, 1.0 MiB/s, 5 h 16 min left");
        assert_eq!(amount(&copy(CopyKind::Data, 1 << 19, 8 << 20)), "0.5/8.0 TiB");
        for (done, total, expected) in
            [(0, 0, 100), (0, 5, 0), (1, 3, 33), (9, 5, 100), (u64::MAX / 2, u64::MAX, 49)]
        {
            assert_eq!(percent(done, total), expected, "{done} of {total}");
        }
    }

    #[test]
    fn extreme_reports_are_harmless_and_the_history_is_bounded() {
        let mut estimator = Estimator::default();
        for ms in 0..60_000 {
            let copy = CopyProgress { done_bytes: ms, total_bytes: u64::MAX, ..CopyProgress::default() };
            assert!(summary(&estimator.estimate(Duration::from_millis(ms), copy)).contains("TiB"));
        }
        assert!(estimator.samples.len() <= 52);
    }
}
