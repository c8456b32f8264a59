//! A timer on the monotonic clock that can be stored and resumed by another master.

use std::time::{Duration, Instant};

use muster_host::wall_clock_ms;
use serde::{Deserialize, Serialize};

/// A period that has started. Only storing and loading it read a clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredTimer", into = "StoredTimer")]
pub(crate) struct Timer {
    length: Duration,
    end: Instant,
}

/// A timer in the store.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct StoredTimer {
    length_ms: u64,
    /// The end by the wall clock of the master that wrote it.
    until_ms: u64,
}

impl Timer {
    pub(crate) fn start(length: Duration, now: Instant) -> Self {
        Timer { length, end: now + length }
    }

    pub(crate) fn remaining(self, now: Instant) -> Duration {
        self.end.saturating_duration_since(now)
    }

    /// Returns the time since its start, up to its length.
    pub(crate) fn elapsed(self, now: Instant) -> Duration {
        self.length.saturating_sub(self.remaining(now))
    }

    pub(crate) fn is_over(self, now: Instant) -> bool {
        now >= self.end
    }

    fn stored(self, now: Instant, wall_ms: u64) -> StoredTimer {
        let until_ms = wall_ms.saturating_add(millis(self.remaining(now)));
        StoredTimer { length_ms: millis(self.length), until_ms }
    }

    /// Resumes a stored timer. The writer's clock may be far ahead of this one, so at most the whole length remains.
    fn resumed(stored: StoredTimer, now: Instant, wall_ms: u64) -> Self {
        let remaining = Duration::from_millis(stored.until_ms.saturating_sub(wall_ms).min(stored.length_ms));
        Timer {
            length: Duration::from_millis(stored.length_ms),
            end: now.checked_add(remaining).unwrap_or(now),
        }
    }
}

impl From<Timer> for StoredTimer {
    fn from(timer: Timer) -> Self {
        timer.stored(Instant::now(), wall_clock_ms())
    }
}

impl From<StoredTimer> for Timer {
    fn from(stored: StoredTimer) -> Self {
        Timer::resumed(stored, Instant::now(), wall_clock_ms())
    }
}

/// Converts to milliseconds, saturating.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resumed_timer_never_has_more_left_than_its_length() {
        let (now, wall_ms) = (Instant::now(), 1_000_000_000);
        let stored =
            Timer::start(Duration::from_secs(40), now).stored(now + Duration::from_secs(10), wall_ms);
        for (clock_ms, remaining_s) in [(wall_ms, 30), (wall_ms + 5_000, 25), (wall_ms * 2, 0), (0, 40)] {
            let timer = Timer::resumed(stored, now, clock_ms);
            let found = (timer.remaining(now).as_secs(), timer.elapsed(now).as_secs(), timer.is_over(now));
            assert_eq!(found, (remaining_s, 40 - remaining_s, remaining_s == 0), "clock at {clock_ms}");
        }
    }
}
