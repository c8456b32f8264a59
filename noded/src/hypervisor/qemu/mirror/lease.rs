//! Freezes a guest that has neither an answer from a guarded replica's server nor a degrade permit.
//!
//! Such a guest completes no write, but could still answer its clients from memory after it has been recovered elsewhere.
//! It is frozen by SIGSTOP, because QMP's `stop` would wait for the held writes.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::join_all;
use muster_core::recovery::{LEASE_CHECK_MS, LEASE_MS, Permit};
use muster_host::{boot_clock, lock, tasks};
use rustix::process::Signal;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::{Mirroring, WAIT_PERIOD, liveness::SILENCE_LIMIT};
use crate::{
    hypervisor::{
        HypervisorError,
        qemu::{
            guests::guest::{Guest, State},
            state::replicas::{CopyRecord, GuestMirrors, refused},
        },
    },
    nbd::handshake::probe,
    system::process,
};

const PROBE_PERIOD: Duration = Duration::from_secs(1);
const LEASE: Duration = Duration::from_millis(LEASE_MS);
/// The time that a restarted daemon has for its first probe.
const FIRST_PROBE_LIMIT: Duration = Duration::from_secs(2);
/// The time that a thawed QEMU has to disconnect its replicas.
const RELEASE_LIMIT: Duration = Duration::from_secs(30);

impl GuestMirrors {
    pub(in super::super) fn is_frozen(&self) -> bool {
        lock(&self.leases).is_frozen
    }

    /// Whether the guest's writes, and QEMU's answers with them, may wait for a permit.
    pub(in super::super) fn is_guarded(&self, guest: &Guest) -> bool {
        !self.records.guards.of(guest.instance).is_empty()
    }

    /// Takes over a guest that an earlier daemon may have frozen.
    pub(in super::super) fn adopt_freeze(&self, guest: &Guest) {
        lock(&self.leases).is_frozen = self.is_guarded(guest) && process::is_stopped(&guest.files.pid);
    }

    fn renew(&self, copy: Uuid, since: Duration) {
        lock(&self.leases).ends.insert(copy, since + LEASE);
    }

    /// Freezes or thaws the guest according to its leases.
    fn enforce_leases(&self, guest: &Guest) {
        let mut state = lock(&self.leases);
        let (guarded, now) = (self.records.guards.of(guest.instance), boot_clock());
        let first_end = if state.is_frozen { now } else { now + FIRST_PROBE_LIMIT };
        state.ends =
            guarded.into_iter().map(|copy| (copy, *state.ends.get(&copy).unwrap_or(&first_end))).collect();
        let freezes = state.ends.values().any(|end| *end <= now);
        if freezes == state.is_frozen {
            return;
        }
        match process::signal(&guest.files.pid, if freezes { Signal::STOP } else { Signal::CONT }) {
            Ok(()) if freezes => {
                tracing::warn!(guest = %guest.instance, "froze a guest that has neither its replica nor a degrade permit")
            }
            Ok(()) => tracing::info!(guest = %guest.instance, "thawed a guest"),
            Err(error) => return tracing::error!(guest = %guest.instance, %error, "cannot signal QEMU"),
        }
        state.is_frozen = freezes;
        (self.records.changed)();
    }

    /// Renews a replica's lease, or requests a permit.
    async fn probe_replica(&self, guest: &Guest, copy: Uuid) {
        let (guards, sent) = (&self.records.guards, boot_clock());
        let Some(at) = self.records.get(copy).filter(CopyRecord::is_going).and_then(|known| known.at) else {
            // A guest is paused while its mirrors start, and halted while they end.
            let runs = guest.state() == State::Running && !guest.has_halted.load(Ordering::SeqCst);
            return if runs || self.is_frozen() {
                guards.update(copy, |held| held.has_failed = true)
            } else {
                self.renew(copy, sent)
            };
        };
        let answer = probe(at.into()).await;
        if answer.is_ok() {
            self.renew(copy, sent);
        }
        let is_late = lock(&self.leases)
            .ends
            .get(&copy)
            .is_some_and(|end| boot_clock() + LEASE >= *end + SILENCE_LIMIT);
        let is_silent = answer.is_err_and(|error| is_late || error.kind() == ErrorKind::ConnectionRefused);
        guards.update(copy, |held| held.is_silent = is_silent);
    }
}

/// Keeps a guest's leases until the future is dropped. It never waits for QEMU.
pub(super) async fn run(guest: &Guest) {
    let mirrors = &guest.mirrors;
    let probes = async {
        loop {
            let guarded = mirrors.records.guards.of(guest.instance).into_iter();
            tokio::join!(
                sleep(PROBE_PERIOD),
                join_all(guarded.map(|copy| mirrors.probe_replica(guest, copy)))
            );
        }
    };
    let checks = async {
        loop {
            tasks::pass();
            mirrors.enforce_leases(guest);
            sleep(if mirrors.is_guarded(guest) {
                Duration::from_millis(LEASE_CHECK_MS)
            } else {
                PROBE_PERIOD
            })
            .await;
        }
    };
    tokio::join!(probes, checks);
}

impl Mirroring {
    /// Ends the guards that these permits name, and lets their guests continue without the replicas.
    pub(super) fn apply_permits(&self, permits: &[Permit], why: &'static str) {
        let mut by_instance: BTreeMap<Uuid, Vec<Permit>> = BTreeMap::new();
        for permit in permits {
            if let Some(held) =
                self.records.guards.get(permit.replica).filter(|held| held.guard == permit.guard)
            {
                tracing::info!(guest = %held.instance, copy = %permit.replica, why, "received a degrade permit");
                by_instance.entry(held.instance).or_default().push(*permit);
            }
        }
        for (instance, permits) in by_instance {
            let guest = self.guests.get_up(instance);
            // Thaw first: the next daemon would not thaw a guest that has no guard.
            if let Some(guest) = &guest {
                permits.iter().for_each(|permit| guest.mirrors.renew(permit.replica, boot_clock()));
                guest.mirrors.enforce_leases(guest);
            }
            let ended =
                permits.into_iter().filter_map(|it| Some((it.replica, self.records.apply_permit(it)?)));
            let ended: Vec<_> = ended.collect();
            if let Some(guest) = guest {
                self.guests.runtime.spawn(disconnect(guest, ended, why));
            }
        }
    }

    /// Grants a waiting guest its own permits. The masters learn of it only from the report of the broken mirrors, so this
    /// returns once that state is durable.
    pub(super) async fn release_locally(&self, guest: &Guest) -> Result<bool, HypervisorError> {
        let guards = &self.records.guards;
        let (mut permits, mut is_waiting) = (Vec::new(), guest.mirrors.is_frozen());
        for replica in guards.of(guest.instance) {
            let Some(held) = guards.get(replica) else { continue };
            is_waiting |= held.is_silent || held.has_failed;
            permits.push(Permit { replica, guard: held.guard });
        }
        if !is_waiting {
            return Ok(false);
        }
        // Each mirror must be disconnected, even if a job had asked for a permit that leaves it running.
        permits.iter().for_each(|permit| guards.update(permit.replica, |held| held.has_failed = true));
        self.apply_permits(&permits, "root has released the guest");
        let is_going = |permit: &Permit| {
            self.records
                .get(permit.replica)
                .is_some_and(|known| known.is_going() && known.guard == Some(permit.guard))
        };
        let disconnected = async {
            while permits.iter().any(is_going) {
                sleep(WAIT_PERIOD).await;
            }
        };
        timeout(RELEASE_LIMIT, disconnected).await.map(|()| true).map_err(|_| {
            refused(
                guest.instance,
                "its write guards have ended, but QEMU has not disconnected the replicas yet",
            )
        })
    }
}

async fn disconnect(guest: Arc<Guest>, replicas: Vec<(Uuid, CopyRecord)>, why: &str) {
    if let Some(client) = guest.qmp().await {
        guest.mirrors.cut_off(&guest, &client, replicas, why).await;
    }
}
