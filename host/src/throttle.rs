//! A bandwidth limit for one stream of data.

use std::time::{Duration, Instant};

/// The time that a stream may make up for after a pause of its own.
const CREDIT_MAX: Duration = Duration::from_millis(250);

/// Tells a stream how long to pause, so that it keeps to a rate.
#[derive(Debug)]
pub struct Throttle {
    /// 0 for no limit.
    mib_per_s: u32,
    /// The time by which everything so far may have been sent.
    due: Instant,
}

impl Throttle {
    pub fn new(mib_per_s: u32) -> Self {
        Throttle { mib_per_s, due: Instant::now() }
    }

    /// Counts bytes, and returns the pause that is due before any more.
    pub fn charge(&mut self, bytes: usize) -> Option<Duration> {
        self.charge_at(bytes, Instant::now())
    }

    fn charge_at(&mut self, bytes: usize, now: Instant) -> Option<Duration> {
        let cost = Duration::from_secs(u64::try_from(bytes).ok()?).checked_div(self.mib_per_s)? / (1 << 20);
        self.due = self.due.max(now.checked_sub(CREDIT_MAX).unwrap_or(now)) + cost;
        self.due.checked_duration_since(now).filter(|pause| !pause.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_add_up_to_the_rate_and_an_idle_hour_buys_no_burst() {
        let mut throttle = Throttle::new(4);
        let (start, second) = (throttle.due, Duration::from_secs(1));
        assert_eq!(throttle.charge_at(2 << 20, start), Some(second / 2));
        assert_eq!(throttle.charge_at(2 << 20, start), Some(second));
        let later = start + 3600 * second;
        assert_eq!(throttle.charge_at(1 << 20, later), None);
        assert_eq!(throttle.charge_at(4 << 20, later), Some(second));
        assert_eq!(Throttle::new(0).charge(usize::MAX), None);
    }
}
