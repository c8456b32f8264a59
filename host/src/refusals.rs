//! Rate-limits the log lines that callers can trigger at will. Otherwise anyone who can reach a port could fill the disk.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use crate::Pace;

/// One line a second in the long run, and a thousand at once.
const LINE: Duration = Duration::from_secs(1);
static LINES: Pace = Pace::new(LINE.saturating_mul(1000), LINE);
static LEFT_OUT: AtomicU64 = AtomicU64::new(0);

/// Logs that a caller was turned away, unless there were too many such lines; the next one then says how many are missing.
pub fn log_refusal(log: impl FnOnce()) {
    if LINES.wait().is_some() {
        LEFT_OUT.fetch_add(1, Ordering::Relaxed);
        return;
    }
    LINES.charge(LINE);
    if let left_out @ 1.. = LEFT_OUT.swap(0, Ordering::Relaxed) {
        tracing::warn!(left_out, "too many callers are being refused to log each one");
    }
    log();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_refusals_is_counted_and_not_logged() {
        let mut lines = 0;
        (0..100_000).for_each(|_| log_refusal(|| lines += 1));
        assert!((1000..3000).contains(&lines), "{lines}");
    }
}
