//! Shuts all guests of a node down in parallel, with one deadline, and accepts guests again.

use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, Instant},
};

use muster_host::{FileError, error_chain};
use muster_proto::v1::StoppedGuest;
use uuid::Uuid;

use super::guest_calls::GuestCalls;
use crate::{
    cancel::Cancel,
    hypervisor::{GuestReport, Hypervisor, Hypervisors, RunState},
};

/// The longest timeout that is accepted.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);
/// The time after the deadline within which every guest is reported. It covers the two limits below, ending the mirrors
/// and killing QEMU. `TimeoutStopSec` of muster-guests.service must exceed the timeout by more than this.
pub(crate) const OVERRUN_MAX: Duration = Duration::from_secs(60);
/// The time after the deadline within which canceled calls must have ended.
const CANCEL_LIMIT: Duration = Duration::from_secs(15);
/// The time that QEMU gets to cancel a migration.
const MIGRATION_LIMIT: Duration = Duration::from_secs(12);

/// Sets the marker and shuts all guests down, by force after `timeout`. Calls `report` for each guest when it is done, and
/// for anything else that fails: nothing keeps the other guests from being shut down. Blocks.
pub(crate) fn stop_guests(
    hypervisors: &Hypervisors,
    calls: &GuestCalls,
    timeout: Duration,
    changed: &(dyn Fn() + Sync),
    report: &(dyn Fn(StoppedGuest) + Sync),
) {
    let deadline = Instant::now() + timeout;
    let failure = |name: &str, outcome| report(StoppedGuest { name: name.to_owned(), outcome, failed: true });
    if let Err(error) = calls.marker.set() {
        failure("new guests", format!("cannot refuse them: {}", error_chain(&error)));
    }
    changed();
    // Calls come first: a start that ends in between is then in one of the two sets.
    let mut instances: BTreeSet<Uuid> = calls.busy_guests();
    let (guests, problems) = hypervisors.states();
    instances.extend(guests.iter().filter(|guest| guest.is_up()).map(|guest| guest.instance));
    for problem in problems {
        failure("unknown guests", format!("cannot list them: {}", error_chain(&problem)));
    }
    thread::scope(|scope| {
        for instance in instances {
            let before = guests.iter().find(|guest| guest.instance == instance && guest.is_up());
            scope.spawn(move || {
                let stopped = stop_guest(hypervisors, calls, instance, before, deadline);
                changed();
                if let Some(stopped) = stopped {
                    tracing::info!(guest = stopped.name, outcome = stopped.outcome, "host shutdown");
                    report(stopped);
                }
            });
        }
    });
}

/// Shuts one guest down. `before` is its report if it was up at the beginning. Returns `None` if it never was up.
fn stop_guest(
    hypervisors: &Hypervisors,
    calls: &GuestCalls,
    instance: Uuid,
    before: Option<&GuestReport>,
    deadline: Instant,
) -> Option<StoppedGuest> {
    let line = |guest: Option<&GuestReport>, outcome: Result<&str, &str>| StoppedGuest {
        name: guest
            .and_then(|it| it.spec.as_ref())
            .map_or_else(|| instance.to_string(), |it| it.name.to_string()),
        outcome: outcome.map_or_else(|why| format!("could not be stopped: {why}"), str::to_owned),
        failed: outcome.is_err(),
    };
    let limit = deadline + CANCEL_LIMIT;
    let Some(claim) = calls.claim(instance, limit) else {
        return Some(line(before, Err("an earlier stop-guests is still waiting for it")));
    };
    // A guest whose reboot is canceled may power off before it is asked to.
    hypervisors.begin_host_shutdown(instance);
    if !claim.end_calls(deadline, limit) {
        return Some(line(before, Err("a step of a job is still using it")));
    }
    let Some(guest) = hypervisors.states().0.into_iter().find(|it| it.instance == instance && it.is_up())
    else {
        return before.map(|_| line(before, Ok("stopped or migrated meanwhile")));
    };
    cancel_migration(hypervisors, instance);
    let left = deadline.saturating_duration_since(Instant::now());
    let Some(hypervisor) = hypervisors.of_guest(instance) else {
        return Some(line(Some(&guest), Ok("stopped or migrated meanwhile")));
    };
    let outcome = match hypervisor.stop_for_host(instance, left) {
        Ok(true) => "shut down",
        Ok(false) if Instant::now() >= deadline => "forced off, because it did not shut down in time",
        Ok(false) if guest.state == RunState::Paused => "forced off, because it was paused",
        Ok(false) => "paused or crashed while shutting down, and is off",
        Err(error) => return Some(line(Some(&guest), Err(&error_chain(&error)))),
    };
    Some(line(Some(&guest), Ok(outcome)))
}

/// Resumes a guest that is between two steps of a migration, so that it can shut down.
fn cancel_migration(hypervisors: &Hypervisors, instance: Uuid) {
    let Some(Ok(moves)) = hypervisors.of_guest(instance).map(Hypervisor::moves) else { return };
    let (done, timed_out) = (Cancel::default(), Cancel::default());
    thread::scope(|scope| {
        scope.spawn(|| done.wait(MIGRATION_LIMIT).map(|()| timed_out.cancel()));
        if let Err(error) = moves.cancel(instance, &timed_out) {
            tracing::warn!(guest = %instance, error = error_chain(&error), "cannot cancel a migration");
        }
        done.cancel();
    });
}

/// Clears the marker. A guest that has outlived an interrupted shutdown counts as shut down by its user again when it powers
/// off. Blocks.
pub(crate) fn allow_guests(hypervisors: &Hypervisors, calls: &GuestCalls) -> Result<(), FileError> {
    calls.marker.clear()?;
    for guest in hypervisors.states().0 {
        if let Some(_claim) = calls.claim(guest.instance, Instant::now()) {
            hypervisors.abandon_host_shutdown(guest.instance)?;
        }
    }
    Ok(())
}
