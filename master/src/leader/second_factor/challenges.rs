//! The logins that wait for a code, and the pause after wrong ones. Both are lost with the master.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use muster_core::{access::Secret, names::UserName};
use uuid::Uuid;

const LIFETIME: Duration = Duration::from_secs(300);
/// Beyond these, a user's oldest challenge ends.
const USER_CHALLENGES_MAX: usize = 5;
/// The wrong codes in a row that cost no pause. Each further one doubles it.
const FREE_FAILURES: u32 = 5;
const PAUSE_FIRST: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_secs(3600);

#[derive(Clone)]
pub(super) struct Challenge {
    pub(super) user: UserName,
    /// The user's stamp when the password was checked.
    pub(super) stamp: Uuid,
    /// Set for an enrolment.
    pub(super) new_key: Option<Secret>,
    pub(super) issued: Instant,
}

#[derive(Default)]
pub(super) struct Challenges {
    /// By the hash of the ticket.
    open: BTreeMap<String, Challenge>,
    /// The number of wrong codes in a row and the time of the last, by the user's name and factor.
    failures: BTreeMap<UserName, (Uuid, u32, Instant)>,
}

impl Challenges {
    pub(super) fn add(&mut self, hash: String, challenge: Challenge) {
        self.open.retain(|_, it| challenge.issued.duration_since(it.issued) < LIFETIME);
        let own = Vec::from_iter(self.open.iter().filter(|(_, it)| it.user == challenge.user));
        let oldest = own.iter().min_by_key(|(_, it)| it.issued).map(|(hash, _)| (*hash).clone());
        if let Some(oldest) = oldest.filter(|_| own.len() >= USER_CHALLENGES_MAX) {
            self.open.remove(&oldest);
        }
        self.open.insert(hash, challenge);
    }

    pub(super) fn get(&self, hash: &str, now: Instant) -> Option<Challenge> {
        self.open.get(hash).filter(|it| now.duration_since(it.issued) < LIFETIME).cloned()
    }

    /// Ends a user's challenges, so that none can replace the factor that has just been proved.
    pub(super) fn succeed(&mut self, user: &UserName) {
        self.open.retain(|_, it| it.user != *user);
        self.failures.remove(user);
    }

    pub(super) fn fail(&mut self, user: &UserName, factor: Uuid, now: Instant) {
        let before =
            self.failures.get(user).filter(|(stamp, ..)| *stamp == factor).map_or(0, |(_, count, _)| *count);
        self.failures.insert(user.clone(), (factor, before.saturating_add(1), now));
    }

    /// Returns the time until a user may try another code.
    pub(super) fn pause(&self, user: &UserName, factor: Uuid, now: Instant) -> Option<Duration> {
        let (_, count, last) = self.failures.get(user).filter(|(stamp, ..)| *stamp == factor)?;
        let pause = PAUSE_FIRST
            .saturating_mul(2_u32.saturating_pow(count.checked_sub(FREE_FAILURES)?))
            .min(PAUSE_MAX);
        pause.checked_sub(now.duration_since(*last)).filter(|left| !left.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_codes_cost_a_growing_pause_until_the_factor_is_reset() {
        let (mut all, now) = (Challenges::default(), Instant::now());
        let user = UserName::parse("ann").unwrap();
        let pauses = Vec::from_iter((0..40).map(|_| {
            all.fail(&user, Uuid::nil(), now);
            all.pause(&user, Uuid::nil(), now).map_or(0, |it| it.as_secs())
        }));
        assert_eq!((&pauses[..7], pauses[39]), (&[0, 0, 0, 0, 30, 60, 120][..], 3600));
        assert_eq!(all.pause(&user, Uuid::nil(), now + PAUSE_MAX), None);
        assert_eq!(all.pause(&user, Uuid::max(), now), None);
    }

    #[test]
    fn challenges_expire_and_are_bounded() {
        let (mut all, start) = (Challenges::default(), Instant::now());
        for index in 0..6 {
            let (user, issued) = (UserName::parse("ann").unwrap(), start + Duration::from_secs(index));
            all.add(index.to_string(), Challenge { user, stamp: Uuid::nil(), new_key: None, issued });
        }
        assert!(all.get("0", start).is_none() && all.get("1", start + LIFETIME).is_some());
        assert!(all.get("1", start + LIFETIME + Duration::from_secs(1)).is_none());
    }
}
