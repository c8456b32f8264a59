//! Live migration of guests to another host, over TLS with the nodes' data certificates.
//!
//! The source QEMU pauses the guest before the last of its state is sent, and reports `pre-switchover`. Without KVM the
//! guest is paused before any of it is sent, because TCG misses some of the writes made meanwhile. Then its mirrors are
//! stopped. Until QEMU has been instructed to continue, any failure leaves the guest on the source. From then on QEMU
//! decides: the receiver's confirmation that it has everything ends the source's part, and without it the guest
//! continues to run here.
//!
//! The state needed after a daemon crash is in two files of the guest, `incoming.json` on the target and `sending.json`
//! on the source. Replicas whose mirrors were stopped count as broken until the guest has left, because they would be
//! if it had to resume here.

mod channel;
mod convergence;
mod receive;
mod send;
mod sending;
mod switchover;
mod takeover;

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use muster_core::{calls::MigrationLimits, params::Accel};
use uuid::Uuid;

use self::switchover::give_up;
use super::{guest::Guest, guests::Guests, launch::Launcher, machine};
use crate::{
    cancel::Cancel,
    guest_users::GuestUsers,
    hypervisor::{Destination, HypervisorError, LiveMigration, StartRequest},
    program_log::tail,
    progress::ProgressFn,
};

pub(super) use self::receive::{receiver_output, resume};

/// Between two looks at a state that is on its way: short for a guest that stands still meanwhile.
const LOOK_PERIOD: Duration = Duration::from_millis(50);

/// Whether a guest is paused for the whole transfer. Without KVM it would arrive with old pages.
fn is_sent_paused(guest: &Guest) -> bool {
    guest.spec().and_then(|spec| Some(spec.machine.as_ref()?.accel)) != Some(Accel::Kvm)
}

fn refused(guest: &Guest, why: impl Into<String>) -> HypervisorError {
    HypervisorError::Move { instance: guest.instance, why: why.into() }
}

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
    fn receive(
        &self,
        request: &StartRequest,
        peer: &str,
        listen: IpAddr,
        ignore_cpu_mismatch: bool,
        cancel: &Cancel,
    ) -> Result<u16, HypervisorError> {
        let mut request = request.clone();
        machine::accept_cpu(&mut request.guest, ignore_cpu_mismatch)?;
        // Cancelled in its middle it leaves no guest: it waits for nothing but the start, which is.
        self.guests.runtime.block_on(self.receive_here(&request, peer, listen, cancel))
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
        let sent = self.until_told(instance, cancel, self.send_away(&guest, to, limits, tell));
        if sent.is_err() && !guest.has_ended() {
            let keeping =
                self.guests.runtime.block_on(async { give_up(&guest, &*guest.control().await?).await });
            if let Err(error) = keeping {
                tracing::warn!(guest = %instance, %error, "a guest whose migration failed may be left paused");
            }
        }
        sent.map_err(|error| match guest.has_ended() {
            true => refused(&guest, format!("its QEMU has exited{}", tail(&guest.files.log))),
            false => error,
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

    fn finish(&self, instance: Uuid, _cancel: &Cancel) -> Result<(), HypervisorError> {
        let Some(guest) = self.guests.get(instance) else { return Ok(()) };
        // Once it is told to go nothing may break it off: it has limits of its own.
        self.guests.runtime.block_on(self.finish_here(&guest))
    }

    fn cancel(&self, instance: Uuid, cancel: &Cancel) -> Result<(), HypervisorError> {
        let Some(guest) = self.guests.get_up(instance) else { return Ok(()) };
        self.until_told(instance, cancel, async { give_up(&guest, &*guest.control().await?).await })
    }
}
