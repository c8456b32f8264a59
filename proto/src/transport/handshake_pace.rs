//! Rate-limits an address that reconnects in a loop. Each TLS handshake takes half a millisecond of CPU time.
use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use muster_host::{Pace, lock};

use super::slots::Source;

/// A hundred a second in the long run, and five hundred at once.
const COST: Duration = Duration::from_millis(10);
const BURST: Duration = Duration::from_secs(5);
/// Short, although whoever makes many connections side by side then gets more: the master may have the same address as a user of
/// its host, who must not be able to keep it from a node's guards.
const WAIT_MAX: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct HandshakePace(Mutex<BTreeMap<Source, Pace>>);

impl HandshakePace {
    /// Counts a handshake, and says how long it has to wait.
    pub(super) fn begin(&self, source: Source) -> Option<Duration> {
        let mut sources = lock(&self.0);
        sources.retain(|_, pace| !pace.is_idle());
        let pace = sources.entry(source).or_insert_with(|| Pace::new(BURST, WAIT_MAX));
        pace.charge(COST);
        pace.wait()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_connects_in_a_loop_waits_and_no_other_does() {
        let pace = HandshakePace::default();
        let [noisy, other] = [1, 2].map(|host| Source::new([192, 0, 2, host].into(), false));
        let longest = (0..10_000).filter_map(|_| pace.begin(noisy)).max();
        assert!(longest.is_some_and(|wait| wait <= WAIT_MAX), "{longest:?}");
        assert_eq!(pace.begin(other), None);
    }
}
