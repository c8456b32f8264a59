//! Lets one instance at a time restart healthy mirrors to change their write guards.
//!
//! An upgrade, a third master candidate or a new default concerns all instances at once, and each is without redundancy until
//! its resync has finished.

use std::time::{Duration, Instant};

use uuid::Uuid;

use super::decide::Verdict;

/// How long an instance keeps its turn without a running resync. One whose resync fails must not hold up the others.
const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// The instance whose turn it is, and when it last made progress.
#[derive(Debug, Default)]
pub(super) struct GuardTurn(Option<(Uuid, Instant)>);

impl GuardTurn {
    pub(super) fn take(&mut self, instance: Uuid, now: Instant) {
        self.0 = Some((instance, now));
    }

    /// Ends or prolongs an instance's turn according to the state of its mirrors.
    pub(super) fn observe(&mut self, instance: Uuid, verdict: &Verdict, now: Instant) {
        if self.0.is_none_or(|(holder, _)| holder != instance) {
            return;
        }
        match verdict {
            Verdict::InOrder => self.0 = None,
            Verdict::Syncing => self.take(instance, now),
            Verdict::Settle(_) | Verdict::Sync { .. } => {}
        }
    }

    pub(super) fn is_free(&self, now: Instant) -> bool {
        self.0.is_none_or(|(_, since)| now.duration_since(since) >= IDLE_LIMIT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_lasts_while_its_resync_runs_and_ends_when_that_is_done_or_stuck() {
        let ([holder, other], began) = ([1, 2].map(Uuid::from_u128), Instant::now());
        let mut turn = GuardTurn::default();
        turn.take(holder, began);
        turn.observe(other, &Verdict::InOrder, began);
        assert!(!turn.is_free(began) && turn.is_free(began + IDLE_LIMIT));
        turn.observe(holder, &Verdict::Syncing, began + IDLE_LIMIT);
        assert!(!turn.is_free(began + IDLE_LIMIT));
        turn.observe(holder, &Verdict::InOrder, began + IDLE_LIMIT);
        assert!(turn.is_free(began + IDLE_LIMIT));
    }
}
