//! Tracks when a member last followed a leader.
//!
//! A leader that was cut off sends a few more heartbeats when the network returns, until it is deposed. They must not hide
//! the outage from its successor.

use std::time::{Duration, Instant};

/// A longer silence is not an ordinary election.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// After such a silence, heartbeats count again once they have arrived for this long.
const PROBATION: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct LeaderContact {
    /// The last heartbeat that counts.
    pub(crate) followed: Option<Instant>,
    heard: Option<Instant>,
    silence_ended: Option<Instant>,
}

impl LeaderContact {
    pub(crate) fn hear(&mut self, now: Instant) {
        if self.heard.replace(now).is_some_and(|before| now - before > SILENCE_MAX) {
            self.silence_ended = Some(now);
        }
        if self.silence_ended.is_none_or(|ended| now - ended >= PROBATION) {
            self.followed = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_heartbeats_of_a_deposed_leader_do_not_hide_an_outage() {
        let (start, mut contact) = (Instant::now(), LeaderContact::default());
        let at = |seconds| start + Duration::from_secs(seconds);
        for (heard, followed) in [(0, 0), (2, 2), (92, 2), (93, 2), (95, 95), (96, 96)] {
            contact.hear(at(heard));
            assert_eq!(contact.followed, Some(at(followed)), "at {heard} s");
        }
    }
}
