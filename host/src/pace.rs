//! A rate limit that delays instead of refusing (a leaky bucket). Each use costs some time: at 10 ms each, there can be 100 a second.

use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

use crate::lock;

#[derive(Debug)]
pub struct Pace {
    burst: Duration,
    wait_max: Duration,
    /// When all that was charged will be paid for.
    paid_at: Mutex<Option<Instant>>,
}

impl Pace {
    /// Up to `burst` can be charged at once without a wait. What would make a wait longer than `wait_max` is forgiven.
    pub const fn new(burst: Duration, wait_max: Duration) -> Self {
        Self { burst, wait_max, paid_at: Mutex::new(None) }
    }

    pub fn charge(&self, cost: Duration) {
        let (now, mut paid_at) = (Instant::now(), lock(&self.paid_at));
        let owed = paid_at.unwrap_or(now).duration_since(now) + cost;
        *paid_at = Some(now + owed.min(self.burst + self.wait_max));
    }

    /// How long the next use has to wait, if at all.
    pub fn wait(&self) -> Option<Duration> {
        lock(&self.paid_at).and_then(|paid_at| paid_at.checked_duration_since(Instant::now() + self.burst))
    }

    /// Whether it is as good as new.
    pub fn is_idle(&self) -> bool {
        lock(&self.paid_at).is_none_or(|paid_at| paid_at <= Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_free_and_a_wait_has_its_limit() {
        let hour = Duration::from_secs(3600);
        let pace = Pace::new(3 * hour, 2 * hour);
        assert!(pace.is_idle());
        for hours in [None, None, None, Some(1), Some(2), Some(2)] {
            pace.charge(hour);
            assert_eq!(pace.wait().map(|wait| wait.as_secs().div_ceil(3600)), hours);
        }
        assert!(!pace.is_idle());
    }
}
