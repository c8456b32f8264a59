//! Mutual exclusion, per guest, between the master's calls and a host shutdown.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use muster_core::calls::{GuestEffect, NodeCall};
use muster_host::lock;
use uuid::Uuid;

use super::marker::StoppingMarker;
use crate::cancel::{Cancel, ENDED};

/// Lets quick calls finish. Canceling the start of a mirror, for example, would leave its replica stale.
const CALL_GRACE: Duration = Duration::from_secs(2);
/// The interval at which a waiting call checks whether the master has canceled it.
const CANCEL_POLL: Duration = Duration::from_millis(50);

#[derive(Debug)]
struct RunningCall {
    instance: Uuid,
    effect: GuestEffect,
    cancel: Cancel,
    /// The host shutdown, not the master, has canceled it.
    is_interrupted: bool,
}

#[derive(Debug, Default)]
struct State {
    calls: BTreeMap<u64, RunningCall>,
    next_id: u64,
    /// The guests that a host shutdown is working on.
    claimed: BTreeSet<Uuid>,
}

/// The running calls that change guests.
#[derive(Debug)]
pub(crate) struct GuestCalls {
    pub(crate) marker: StoppingMarker,
    state: Mutex<State>,
    changed: Condvar,
}

/// A call's registration, removed on drop.
struct Registration<'a>(&'a GuestCalls, u64);

/// A host shutdown's exclusive use of a guest, released on drop.
pub(super) struct Claim<'a>(&'a GuestCalls, Uuid);

impl GuestCalls {
    pub(crate) fn new(marker: StoppingMarker) -> Self {
        GuestCalls { marker, state: Mutex::default(), changed: Condvar::new() }
    }

    /// Performs a call of the master, unless it would start a guest on a stopping node. A call for a guest that is being
    /// shut down waits for that first. Blocks.
    pub(crate) fn run<T>(
        &self,
        call: &NodeCall,
        cancel: &Cancel,
        perform: impl FnOnce() -> Result<T, String>,
    ) -> Result<T, String> {
        let Some((instance, effect)) = call.describe().guest else { return perform() };
        let registration = self.register(instance, effect, cancel)?;
        perform().map_err(|error| match lock(&self.state).calls[&registration.1].is_interrupted {
            true => "interrupted, because this node's host is shutting down".to_owned(),
            false => error,
        })
    }

    fn register(
        &self,
        instance: Uuid,
        effect: GuestEffect,
        cancel: &Cancel,
    ) -> Result<Registration<'_>, String> {
        // The marker is read under the lock, so a start either sees it or is seen by the shutdown.
        let mut state = lock(&self.state);
        loop {
            if effect == GuestEffect::Start && self.marker.is_set() {
                return Err(
                    "this node accepts no guests, because its host is shutting down; if it is to stay up, \
                            run `systemctl restart muster-guests` or `muster-noded allow-guests` there"
                        .to_owned(),
                );
            }
            if !state.claimed.contains(&instance) {
                break;
            }
            if cancel.is_cancelled() {
                return Err(ENDED.to_owned());
            }
            state =
                self.wait(state, Instant::now() + CANCEL_POLL, |state| !state.claimed.contains(&instance));
        }
        let id = state.next_id;
        state.next_id += 1;
        state
            .calls
            .insert(id, RunningCall { instance, effect, cancel: cancel.clone(), is_interrupted: false });
        Ok(Registration(self, id))
    }

    /// Returns the guests that have a running call.
    pub(super) fn busy_guests(&self) -> BTreeSet<Uuid> {
        lock(&self.state).calls.values().map(|call| call.instance).collect()
    }

    /// Keeps new calls away from a guest. Returns `None` if another shutdown still has it at the deadline.
    pub(super) fn claim(&self, instance: Uuid, deadline: Instant) -> Option<Claim<'_>> {
        let mut state = self.wait(lock(&self.state), deadline, |state| !state.claimed.contains(&instance));
        state.claimed.insert(instance).then(|| Claim(self, instance))
    }

    fn wait<'a>(
        &self,
        state: MutexGuard<'a, State>,
        deadline: Instant,
        is_done: impl Fn(&State) -> bool,
    ) -> MutexGuard<'a, State> {
        let left = deadline.saturating_duration_since(Instant::now());
        let waited = self.changed.wait_timeout_while(state, left, |state| !is_done(state));
        waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

impl Claim<'_> {
    /// Ends the guest's running calls: a stop at `deadline`, and the others soon. Returns whether all have ended by `limit`.
    pub(super) fn end_calls(&self, deadline: Instant, limit: Instant) -> bool {
        let Claim(calls, instance) = *self;
        let is_idle = |state: &State| state.calls.values().all(|call| call.instance != instance);
        let interrupt = |state: &mut State, effects: &[GuestEffect]| {
            let is_due =
                |call: &&mut RunningCall| call.instance == instance && effects.contains(&call.effect);
            for call in state.calls.values_mut().filter(is_due) {
                call.is_interrupted = true;
                call.cancel.cancel();
            }
        };
        let mut state = lock(&calls.state);
        // A disk move that completed in the grace period would leave the guest paused, unable to shut down.
        interrupt(&mut state, &[GuestEffect::Copy]);
        state = calls.wait(state, deadline.min(Instant::now() + CALL_GRACE), is_idle);
        interrupt(&mut state, &[GuestEffect::Start, GuestEffect::Change]);
        state = calls.wait(state, deadline, is_idle);
        interrupt(&mut state, &[GuestEffect::Stop]);
        is_idle(&calls.wait(state, limit, is_idle))
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        lock(&self.0.state).calls.remove(&self.1);
        self.0.changed.notify_all();
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        lock(&self.0.state).claimed.remove(&self.1);
        self.0.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use muster_core::calls::{DiskMove, VolumeCall};

    use super::*;

    const GUEST: Uuid = Uuid::from_u128(1);
    const OTHER: Uuid = Uuid::from_u128(2);

    fn calls() -> (tempfile::TempDir, GuestCalls) {
        let folder = tempfile::tempdir().unwrap();
        let calls = GuestCalls::new(StoppingMarker::new(&folder.path().join("run")));
        (folder, calls)
    }

    fn far() -> Instant {
        Instant::now() + Duration::from_secs(600)
    }

    #[test]
    fn only_starts_are_refused_while_the_marker_is_set() {
        let (_folder, calls) = calls();
        let register = |effect| calls.register(GUEST, effect, &Cancel::default()).map(drop);
        calls.marker.set().unwrap();
        assert!(register(GuestEffect::Start).unwrap_err().contains("its host is shutting down"));
        assert_eq!([register(GuestEffect::Stop), register(GuestEffect::Change)], [Ok(()), Ok(())]);
        calls.marker.clear().unwrap();
        assert_eq!(register(GuestEffect::Start), Ok(()));
    }

    #[test]
    fn a_running_start_is_canceled_and_a_running_stop_finishes() {
        let (_folder, calls) = calls();
        let [start, stop, other] = [(); 3].map(|()| Cancel::default());
        let running = [
            calls.register(GUEST, GuestEffect::Start, &start).unwrap(),
            calls.register(GUEST, GuestEffect::Stop, &stop).unwrap(),
        ];
        let _other = calls.register(OTHER, GuestEffect::Start, &other).unwrap();
        assert_eq!(calls.busy_guests(), [GUEST, OTHER].into());
        thread::scope(|scope| {
            let ended = scope.spawn(|| calls.claim(GUEST, far()).unwrap().end_calls(far(), far()));
            start.wait(Duration::from_secs(600)).unwrap_err();
            assert!(!ended.is_finished());
            drop(running);
            assert!(ended.join().unwrap());
        });
        assert!(!stop.is_cancelled() && !other.is_cancelled());
    }

    #[test]
    fn a_disk_move_is_canceled() {
        let (_folder, calls) = calls();
        let disks = DiskMove { instance: GUEST, volumes: vec![(Uuid::nil(), Uuid::max().into())] };
        let cancel = Cancel::default();
        let moved = calls.run(&NodeCall::Volume(VolumeCall::MoveStart(disks)), &cancel, || {
            calls.claim(GUEST, far()).unwrap().end_calls(Instant::now(), Instant::now());
            if cancel.is_cancelled() { Err(ENDED.to_owned()) } else { Ok(()) }
        });
        assert_eq!(moved.unwrap_err(), "interrupted, because this node's host is shutting down");
    }

    #[test]
    fn a_call_that_ignores_its_cancellation_is_reported() {
        let (_folder, calls) = calls();
        let stop = Cancel::default();
        let _running = calls.register(GUEST, GuestEffect::Stop, &stop).unwrap();
        assert!(!calls.claim(GUEST, far()).unwrap().end_calls(Instant::now(), Instant::now()));
        assert!(stop.is_cancelled());
    }

    #[test]
    fn a_claim_excludes_calls_and_other_claims() {
        let (_folder, calls) = calls();
        let canceled = Cancel::default();
        canceled.cancel();
        let register = |instance| calls.register(instance, GuestEffect::Stop, &canceled).map(drop);
        let claim = calls.claim(GUEST, far()).unwrap();
        assert!(calls.claim(GUEST, Instant::now()).is_none());
        assert_eq!([register(GUEST), register(OTHER)], [Err(ENDED.to_owned()), Ok(())]);
        drop(claim);
        assert_eq!(register(GUEST), Ok(()));
    }
}
