//! Live migration of guests to another host, over TLS with the nodes' data certificates.
//!
//! The source QEMU pauses the guest before the last of its state is sent, and reports `pre-switchover`. Without KVM the
//! guest is paused before any of it is sent, because TCG misses some of the writes made meanwhile. Then its mirrors are
//! stopped. Until QEMU has been instructed to continue, any failure leaves the guest on the source. From then on QEMU
//! decides: the receiver's confirmation that it has everything ends the source's part, and without it the guest
//! continues to run here. So does a guest for which the master's instruction does not come (`abandoned`).
//!
//! The state needed after a daemon crash is in two files of the guest, `incoming.json` on the target and `sending.json`
//! on the source. Replicas whose mirrors were stopped count as broken until the guest has left, because they would be
//! if it had to resume here.

mod channel;
mod convergence;
mod cpu_features;
mod ganeti_sender;
mod receive;
mod send;
mod switchover;
mod takeover;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use muster_core::calls::{MigrationLimits, MigrationOffer};
use tokio::time::timeout;
use uuid::Uuid;

use super::{
    guests::{
        Guests,
        guest::State,
        migration_state::LOOK_PERIOD,
        sending::{give_up, refused},
    },
    host::machine,
    lifecycle::{abandoned, launch::Launcher},
    state::record::Ended,
};
use crate::{
    cancel::Cancel,
    guest_users::GuestUsers,
    hypervisor::{Destination, HypervisorError, LiveMigration, Receiver, Source, StartRequest},
    progress::ProgressFn,
    system::program_log::tail,
};

pub(super) use self::receive::{receiver_output, resume};

/// The time for the monitor to notice that a guest whose migration has failed has shut down or crashed.
const EXIT_LIMIT: Duration = Duration::from_secs(2);
/// The lowest bandwidth limit with which multifd is used. Its connections send 512 KiB at a time, and QEMU checks the limit
/// ten times a second, so it can be exceeded by 20 MiB/s. One core suffices below this.
const MULTIFD_MIB_S_MIN: u32 = 200;

/// QEMU's implementation of [`LiveMigration`].
pub(super) struct Migrations {
    pub(super) guests: Arc<Guests>,
    pub(super) launcher: Arc<Launcher>,
    pub(super) users: GuestUsers,
    /// The link to the directory with this node's data certificate.
    pub(super) certificates: PathBuf,
}

impl Migrations {
    /// Runs a part that gives up when it is told to.
    fn until_told<T>(
        &self,
        instance: Uuid,
        cancel: &Cancel,
        part: impl Future<Output = Result<T, HypervisorError>>,
    ) -> Result<T, HypervisorError> {
        self.guests.runtime.block_on(async {
            tokio::select! {
                done = part => done,
                () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
            }
        })
    }
}

impl LiveMigration for Migrations {
    fn offer(
        &self,
        instance: Uuid,
        bandwidth_mib_s: u32,
        cancel: &Cancel,
    ) -> Result<MigrationOffer, HypervisorError> {
        let guest = self.guests.require_up(instance)?;
        if guest.spec().is_some_and(|spec| spec.hv.passes_devices()) {
            return Err(refused(&guest, "it runs with a passed PCI device; use gnt-instance failover"));
        }
        self.until_told(instance, cancel, async {
            let client = guest.control().await?;
            Ok(MigrationOffer {
                cpu_features: cpu_features::of(&guest, &client).await?,
                multifd: !(1..MULTIFD_MIB_S_MIN).contains(&bandwidth_mib_s)
                    && channel::has_safe_multifd(&guest, &client).await?,
                ..MigrationOffer::default()
            })
        })
    }

    fn receive(
        &self,
        request: &StartRequest,
        from: &Source<'_>,
        cancel: &Cancel,
    ) -> Result<Receiver, HypervisorError> {
        let mut request = request.clone();
        // If the source names no features, the model's name must do.
        machine::accept_cpu(
            &mut request.guest,
            from.ignore_cpu_mismatch || !from.offer.cpu_features.is_empty(),
        )?;
        // Cancelled in its middle it leaves no guest: it waits for nothing but the start, which is.
        self.guests.runtime.block_on(self.receive_here(&request, from, cancel))
    }

    fn arrived_at_ms(&self, instance: Uuid) -> Option<u64> {
        self.guests.get_up(instance).filter(|guest| guest.files.incoming.exists())?.paused_at_ms()
    }

    fn send(
        &self,
        instance: Uuid,
        to: &Destination,
        limits: MigrationLimits,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        let guest = self.guests.require_up(instance)?;
        let turn = self.until_told(instance, cancel, async { Ok(guest.migration_turn.lock().await) })?;
        let sent = self.until_told(instance, cancel, self.send_away(&guest, to, limits, tell));
        if sent.is_err() && !guest.has_ended() {
            self.guests.runtime.block_on(async {
                if let Err(error) = async { give_up(&guest, &*guest.control().await?).await }.await {
                    tracing::warn!(guest = %instance, %error, "a guest whose migration failed is not resumed yet");
                    let _still_up = timeout(EXIT_LIMIT, guest.ended()).await;
                } else if guest.has_halted.load(Ordering::SeqCst) {
                    let _still_up = timeout(EXIT_LIMIT, guest.ended()).await;
                }
            });
        }
        drop(turn);
        let _runtime = self.guests.runtime.enter();
        abandoned::watch(&guest);
        sent.map_err(|error| match (guest.state(), guest.crash_cause()) {
            (_, Some(cause)) => refused(&guest, format!("it has crashed: {cause}")),
            (State::Ended(Ended::ShutDown), _) => refused(&guest, "it has shut down during the migration"),
            (State::Ended(Ended::Crashed), _) => {
                refused(&guest, format!("its QEMU has exited{}", tail(&guest.files.log)))
            }
            (State::Unknown | State::Running | State::Paused, _) => error,
        })
    }

    fn take_over(
        &self,
        request: &StartRequest,
        monitor: &Path,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<Vec<String>, HypervisorError> {
        let instance = request.guest.uuid;
        self.abort_takeover(instance, monitor)?;
        let taken = self.guests.runtime.block_on(self.pull(request, monitor, tell, cancel));
        // The guest must not wait for the master's undo, which reports a failure of this.
        if taken.is_err() {
            let _repeated_by_the_undo = self.abort_takeover(instance, monitor);
        }
        taken
    }

    fn abort_takeover(&self, instance: Uuid, monitor: &Path) -> Result<(), HypervisorError> {
        self.guests.runtime.block_on(self.abort_pull(instance, monitor))
    }

    fn finish(&self, instance: Uuid, _cancel: &Cancel) -> Result<Option<u64>, HypervisorError> {
        let Some(guest) = self.guests.get(instance) else { return Ok(None) };
        // Once it is told to go nothing may break it off: it has limits of its own.
        self.guests.runtime.block_on(self.finish_here(&guest))
    }

    fn cancel(&self, instance: Uuid, cancel: &Cancel) -> Result<(), HypervisorError> {
        let Some(guest) = self.guests.get_up(instance) else { return Ok(()) };
        self.until_told(instance, cancel, async {
            let _turn = guest.migration_turn.lock().await;
            give_up(&guest, &*guest.control().await?).await
        })
    }
}
