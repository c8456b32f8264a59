//! The audit trail's entries for calls.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use muster_host::lock;
use tonic::{Code, Status};

use crate::{
    driver::Command,
    leader::{cluster_handle::ClusterHandle, state::LeaderState},
    store::audit::{Entry, Ring},
};

/// An answer waits so long for its entry: a master without a majority still opens consoles.
const COMMIT_LIMIT: Duration = Duration::from_secs(2);
/// Anybody can cause refusals and failed logins, and each is a commit. Beyond this rate they are only counted.
const FAILURES_MAX: u64 = 200;
const FAILURES_PERIOD: Duration = Duration::from_secs(10);

static REFUSALS: Mutex<Budget> = Mutex::new(Budget::NEW);
static FAILED_LOGINS: Mutex<Budget> = Mutex::new(Budget::NEW);

struct Budget {
    since: Option<Instant>,
    used: u64,
}

impl Budget {
    const NEW: Self = Budget { since: None, used: 0 };

    /// Returns the number of entries that were left out before this one; `None` if it is left out too.
    fn take(&mut self, now: Instant) -> Option<u64> {
        let mut skipped = 0;
        if self.since.is_none_or(|since| now - since >= FAILURES_PERIOD) {
            skipped = self.used.saturating_sub(FAILURES_MAX);
            *self = Budget { since: Some(now), used: 0 };
        }
        self.used += 1;
        (self.used <= FAILURES_MAX).then_some(skipped)
    }
}

/// The outcomes of a method that get an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Recorded {
    /// Only missing authentication or rights.
    Denials,
    /// A successful submission gets the entry of its job.
    Failures,
    All,
}

/// The entry of a running call. It is written even if the client leaves, because the call may have had its effect.
pub(super) struct Pending {
    pub(super) term: Arc<LeaderState>,
    pub(super) entry: Arc<Mutex<Entry>>,
    pub(super) recorded: Recorded,
}

impl Pending {
    pub(super) async fn finish(mut self, failure: Option<Status>) {
        let recorded = std::mem::replace(&mut self.recorded, Recorded::Denials);
        let mut entry = std::mem::take(&mut *lock(&self.entry));
        let (ring, result) = match (failure.as_ref().map(Status::code), recorded) {
            // The result is set already for a failure that a gateway reports.
            (None, Recorded::All) if entry.result.is_empty() => (Ring::Actions, "success"),
            (None, Recorded::All) | (Some(Code::Unauthenticated), _) => (Ring::FailedLogins, "refused"),
            (Some(_), _) if entry.action == "Login" => (Ring::FailedLogins, "refused"),
            (Some(Code::PermissionDenied), _)
            | (Some(_), Recorded::Failures)
            | (Some(Code::NotFound), Recorded::All) => (Ring::Refusals, "refused"),
            (Some(_), Recorded::All) => (Ring::Refusals, "error"),
            (None, _) | (Some(_), Recorded::Denials) => return,
        };
        entry.result = result.to_owned();
        match failure {
            // Its message quotes a value, which may be a secret in the wrong field.
            Some(failure) if failure.code() == Code::InvalidArgument => {
                add_detail(&mut entry, "invalid request")
            }
            Some(failure) => add_detail(&mut entry, failure.message()),
            None => {}
        }
        drop(tokio::spawn(write(self.term.handle.clone(), ring, entry)).await);
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if self.recorded == Recorded::All
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let mut entry = Entry { result: "canceled".to_owned(), ..lock(&self.entry).clone() };
            add_detail(&mut entry, "the caller left before the answer");
            let ring = if entry.action == "Login" { Ring::FailedLogins } else { Ring::Actions };
            runtime.spawn(write(self.term.handle.clone(), ring, entry));
        }
    }
}

pub(super) fn add_detail(entry: &mut Entry, text: &str) {
    entry.detail.extend([if entry.detail.is_empty() { "" } else { "; " }, text]);
}

async fn write(handle: ClusterHandle, ring: Ring, mut entry: Entry) {
    let skipped = match ring {
        Ring::Refusals => lock(&REFUSALS).take(Instant::now()),
        Ring::FailedLogins => lock(&FAILED_LOGINS).take(Instant::now()),
        Ring::Jobs
        | Ring::Automatic
        | Ring::Actions
        | Ring::Submissions
        | Ring::Problems
        | Ring::Guests
        | Ring::Masters => Some(0),
    };
    match skipped {
        None => return,
        Some(0) => {}
        Some(count) => entry.detail.insert_str(0, &format!("after {count} unrecorded failures; ")),
    }
    let caller = entry
        .caller
        .as_ref()
        .map_or_else(|| entry.address.clone(), |it| format!("{} at {}", it.subject(), it.address));
    let (action, object, result) = (&entry.action, &entry.target, &entry.result);
    match ring {
        Ring::Jobs
        | Ring::Automatic
        | Ring::Actions
        | Ring::Submissions
        | Ring::Problems
        | Ring::Guests
        | Ring::Masters => {
            tracing::info!(caller, action, object, result, "audited a request")
        }
        Ring::Refusals | Ring::FailedLogins => muster_host::log_refusal(|| {
            tracing::info!(caller, action, object, reason = entry.detail, "request refused")
        }),
    }
    let written = handle.ask(|reply| Command::Audit(ring, Box::new(entry), Box::new(move || reply(()))));
    if !matches!(tokio::time::timeout(COMMIT_LIMIT, written).await, Ok(Ok(()))) {
        muster_host::log_refusal(|| {
            tracing::warn!(caller, "an entry of the audit trail is not committed yet, and may be lost")
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_failures_is_counted_in_the_next_entry() {
        let (mut budget, start) = (Budget::NEW, Instant::now());
        assert_eq!((0..1000).filter_map(|_| budget.take(start)).count(), 200);
        assert_eq!([(); 2].map(|()| budget.take(start + FAILURES_PERIOD)), [Some(800), Some(0)]);
    }
}
