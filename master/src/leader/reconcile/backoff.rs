//! Exponential back-off. Pure: the time is an input.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::timer::Timer;

/// The lengths of the pauses between attempts: `first`, doubled each time up to `max`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetryPolicy {
    pub(crate) first: Duration,
    pub(crate) max: Duration,
}

impl RetryPolicy {
    /// Returns the pause that follows so many attempts; the first attempt has none before it.
    fn pause(self, attempts: u32) -> Duration {
        let Some(doublings) = attempts.checked_sub(1) else { return Duration::ZERO };
        self.first.saturating_mul(2_u32.saturating_pow(doublings)).min(self.max)
    }
}

/// The attempts so far, and the pause before the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backoff {
    attempts: u32,
    pause: Timer,
}

impl Backoff {
    /// Starts the pause that follows `attempts` attempts.
    pub(crate) fn new(schedule: RetryPolicy, attempts: u32, now: Instant) -> Self {
        Backoff { attempts, pause: Timer::start(schedule.pause(attempts), now) }
    }

    /// Counts one more attempt, and starts the pause that follows it.
    pub(crate) fn after(schedule: RetryPolicy, before: Option<Backoff>, now: Instant) -> Self {
        Backoff::new(schedule, before.map_or(0, Backoff::attempts).saturating_add(1), now)
    }

    /// Ends the pause, and keeps the count.
    pub(crate) fn without_pause(self, now: Instant) -> Self {
        Backoff { pause: Timer::start(Duration::ZERO, now), ..self }
    }

    pub(crate) fn attempts(self) -> u32 {
        self.attempts
    }

    pub(crate) fn remaining(self, now: Instant) -> Duration {
        self.pause.remaining(now)
    }

    pub(crate) fn is_over(self, now: Instant) -> bool {
        self.pause.is_over(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_their_bound() {
        let schedule = RetryPolicy { first: Duration::from_secs(5), max: Duration::from_secs(300) };
        let pauses = [0, 1, 2, 3, 6, 7, u32::MAX].map(|attempts| schedule.pause(attempts).as_secs());
        assert_eq!(pauses, [0, 5, 10, 20, 160, 300, 300]);
    }
}
