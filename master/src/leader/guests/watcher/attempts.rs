//! The history of one instance's automatic restarts: one record of the store. Pure: the time is an input.
//!
//! ```text
//! (none) --submit--> Starting --job succeeded--> Running --ten minutes--> (none)
//!                     ^    |                      |   ^
//!              submit |    | job failed  guest is |   | another job
//!                     |    v                 down |   | started it
//!                     Down <----------------------+   |
//!                       +-----------------------------+
//! ```

use std::time::{Duration, Instant};

use muster_core::text::duration;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::down::Cause;
use crate::leader::reconcile::{Backoff, RetryPolicy, Timer, millis};

/// The number of attempts from which `verify` reports an error.
pub(crate) const ATTEMPTS_ERROR: u32 = 5;
/// The pauses from a failure to the next attempt.
const SCHEDULE: RetryPolicy = RetryPolicy { first: Duration::from_secs(5), max: Duration::from_secs(300) };
/// A guest that has run this long is healthy, and its history is forgotten.
const HEALTHY_AFTER: Duration = Duration::from_secs(600);
/// A resync overwrites the replica, which after a crash may be the only good copy: the guest must first run this long.
const RESYNC_AFTER: Duration = Duration::from_secs(60);

/// The state of an instance after its last attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Phase {
    /// The job has not ended.
    Starting,
    /// The guest is up, and healthy when the timer ends.
    Running(Timer),
    /// The guest is down again, or still. The pause of the back-off counts from the start of this phase.
    Down,
}

/// The restarts of an instance since its guest was last healthy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attempts {
    /// A later instance of the same name is another one.
    pub(super) instance: Uuid,
    pub(super) backoff: Backoff,
    pub(super) phase: Phase,
    /// Why the guest was last down.
    cause: Cause,
    pub(super) last_job: u64,
    pub(super) last_failure: Option<String>,
}

impl Attempts {
    /// Records a submitted restart. One after a host shutdown is not counted unless it fails.
    pub(super) fn submitted(
        before: Option<Self>,
        instance: Uuid,
        cause: Cause,
        job: u64,
        now: Instant,
    ) -> Self {
        let counted = before.as_ref().map_or(0, |before| before.backoff.attempts());
        Attempts {
            instance,
            backoff: Backoff::new(SCHEDULE, counted.saturating_add(cause.is_failure().into()), now),
            phase: Phase::Starting,
            cause,
            last_job: job,
            last_failure: before.and_then(|before| before.last_failure),
        }
    }

    /// Records that the guest is up.
    pub(super) fn started(&mut self, now: Instant) {
        self.phase = Phase::Running(Timer::start(HEALTHY_AFTER, now));
    }

    /// Records that the job failed, was denied or was canceled.
    pub(super) fn job_failed(&mut self, error: String, now: Instant) {
        let attempts = self.backoff.attempts().saturating_add((!self.cause.is_failure()).into());
        self.backoff = Backoff::new(SCHEDULE, attempts, now);
        self.phase = Phase::Down;
        self.last_failure = Some(error);
    }

    /// Records that the running guest has ended.
    pub(super) fn guest_ended(&mut self, cause: Cause, now: Instant) {
        let Phase::Running(timer) = self.phase else { return };
        if cause.is_failure() {
            let ran = duration(millis(timer.elapsed(now)));
            self.last_failure = Some(format!("{} {ran} after its start", cause.text()));
            self.backoff = Backoff::new(SCHEDULE, self.backoff.attempts(), now);
        } else {
            self.backoff = self.backoff.without_pause(now);
        }
        (self.phase, self.cause) = (Phase::Down, cause);
    }

    pub(super) fn is_healthy(&self, now: Instant) -> bool {
        matches!(self.phase, Phase::Running(timer) if timer.is_over(now))
    }

    /// Whether the instance's replicas must not be overwritten yet.
    pub(super) fn holds_resync(&self, now: Instant) -> bool {
        let has_run = matches!(self.phase, Phase::Running(timer) if timer.elapsed(now) >= RESYNC_AFTER);
        self.cause.is_failure() && !has_run
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{decode, encode};

    const SECOND: Duration = Duration::from_secs(1);

    fn submitted(before: Option<Attempts>, cause: Cause, now: Instant) -> Attempts {
        Attempts::submitted(before, Uuid::from_u128(1), cause, 7, now)
    }

    fn running(before: Option<Attempts>, cause: Cause, now: Instant) -> Attempts {
        let mut attempts = submitted(before, cause, now);
        attempts.started(now);
        attempts
    }

    #[test]
    fn crashes_and_failed_jobs_lengthen_the_pause() {
        let (mut now, mut history, mut pauses) = (Instant::now(), None, Vec::new());
        for round in 0..8 {
            let mut attempts = submitted(history, Cause::Crashed, now);
            if round % 2 == 0 {
                attempts.started(now);
                now += 30 * SECOND;
                attempts.guest_ended(Cause::Crashed, now);
                assert_eq!(attempts.last_failure.as_deref(), Some("the guest crashed 30 s after its start"));
            } else {
                now += 30 * SECOND;
                attempts.job_failed("denied".to_owned(), now);
                assert_eq!(attempts.last_failure.as_deref(), Some("denied"));
            }
            pauses.push(attempts.backoff.remaining(now).as_secs());
            history = Some(attempts);
        }
        assert_eq!(pauses, [5, 10, 20, 40, 80, 160, 300, 300]);
    }

    #[test]
    fn a_host_shutdown_counts_only_if_its_restart_fails() {
        let now = Instant::now();
        let mut attempts = running(None, Cause::Crashed, now);
        for _ in 0..3 {
            attempts.guest_ended(Cause::HostShutdown, now);
            assert!(attempts.backoff.is_over(now));
            attempts = running(Some(attempts), Cause::HostShutdown, now);
        }
        assert_eq!((attempts.backoff.attempts(), &attempts.last_failure), (1, &None));
        let mut failed = submitted(None, Cause::HostShutdown, now);
        failed.job_failed("denied".to_owned(), now);
        assert_eq!((failed.backoff.attempts(), failed.backoff.remaining(now)), (1, 5 * SECOND));
    }

    #[test]
    fn a_guest_may_be_resynced_after_one_minute_and_is_healthy_after_ten() {
        let now = Instant::now();
        assert!(submitted(None, Cause::Crashed, now).holds_resync(now + 3600 * SECOND));
        let attempts = running(None, Cause::Crashed, now);
        let at = |seconds| now + SECOND * seconds;
        let found = [59, 60, 599, 600].map(|s| (attempts.holds_resync(at(s)), attempts.is_healthy(at(s))));
        assert_eq!(found, [(true, false), (false, false), (false, false), (false, true)]);
        assert!(!running(None, Cause::HostShutdown, now).holds_resync(now));
    }

    #[test]
    fn a_record_keeps_its_format() {
        let text = r#"{"version":1,"data":{"instance":"00000000-0000-0000-0000-000000000001",
            "backoff":{"attempts":3,"pause":{"length_ms":20000,"until_ms":18446744073709551615}},
            "phase":{"running":{"length_ms":600000,"until_ms":1}},
            "cause":"crashed","last_job":7,"last_failure":"denied"}}"#;
        let attempts: Attempts = decode("restart/web1", text).unwrap();
        let again: Attempts = decode("restart/web1", &encode(&attempts)).unwrap();
        let now = Instant::now();
        assert!(again.backoff.remaining(now) <= 20 * SECOND && again.is_healthy(now + SECOND));
        assert_eq!((again.backoff.attempts(), again.last_job), (3, 7));
    }
}
