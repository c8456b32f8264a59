//! The source's record of a migration, `sending.json`, from which a restarted daemon continues; and the way back for a
//! guest that is not sent after all.

use std::{fs, net::IpAddr, time::Duration};

use muster_core::params::Accel;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::{
    guest::{Guest, ask, status},
    migration_state::{LOOK_PERIOD, Migration, Stage},
};
use crate::{
    hypervisor::{
        Destination, HypervisorError,
        qemu::state::{
            files::{GuestFiles, file_error, gone},
            record::{read_record, write_record},
            run_state::Reason,
        },
    },
    qmp::{Qmp, command, reply::VmStatus},
};

/// How long a responsive QEMU may take to give up sending; half of it is for doing so by itself.
pub(crate) const CANCEL_LIMIT: Duration = Duration::from_secs(10);

/// A guest that is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sending {
    pub(crate) peer: String,
    pub(crate) address: IpAddr,
    pub(crate) port: u16,
    /// It computed before.
    pub(crate) ran: bool,
    /// The copies that were the same as its disks when their mirrors ended.
    pub(crate) ended: Option<Vec<Uuid>>,
    /// The receiver has it.
    pub(crate) gone: bool,
}

impl Sending {
    pub(crate) fn is_to(&self, to: &Destination) -> bool {
        (&self.peer, self.address, self.port) == (&to.peer, to.address, to.port)
    }

    pub(crate) fn write(&self, files: &GuestFiles) -> Result<(), HypervisorError> {
        write_record(&files.sending, self).map_err(|source| file_error("write", &files.sending, source))
    }

    pub(crate) fn read(files: &GuestFiles) -> Result<Option<Self>, HypervisorError> {
        Ok(read_record(&files.sending)?)
    }

    pub(crate) fn forget(files: &GuestFiles) -> Result<(), HypervisorError> {
        gone(fs::remove_file(&files.sending)).map_err(|source| file_error("remove", &files.sending, source))
    }
}

/// Whether a guest is paused for the whole transfer. Without KVM it would arrive with old pages.
pub(crate) fn is_sent_paused(guest: &Guest) -> bool {
    guest.spec().and_then(|spec| Some(spec.machine.as_ref()?.accel)) != Some(Accel::Kvm)
}

pub(crate) fn refused(guest: &Guest, why: impl Into<String>) -> HypervisorError {
    HypervisorError::Move { instance: guest.instance, why: why.into() }
}

/// A guest that was not sent in the end goes on here: mostly by itself, but not one that was stopped before.
pub(crate) async fn go_on(guest: &Guest, client: &Qmp, ran: bool) -> Result<(), HypervisorError> {
    // If the migration has sent no `stop`, someone else has.
    if ran && (is_sent_paused(guest) || status(guest, client).await? != VmStatus::Paused) {
        guest.run_state.release(client, Reason::Migration).await
    } else {
        guest.run_state.withdraw(&[Reason::Migration]).await
    }
}

/// Cuts a migration's connection, also one that hangs.
pub(crate) async fn cut(client: &Qmp) {
    if let Err(error) = client.run_out_of_band(command::yank_migration()).await {
        tracing::debug!(%error, "a migration has no connection to close");
    }
}

/// Cancels a migration, and waits for its end. The time in which QEMU flushes and answers nothing does not count.
async fn cancel(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    if Migration::look(guest, client).await?.stage != Stage::None {
        ask(guest, client, command::migrate_cancel()).await?;
    }
    for _ in 0..CANCEL_LIMIT.as_millis() / LOOK_PERIOD.as_millis() {
        match Migration::look(guest, client).await?.stage {
            Stage::None | Stage::Over => return Ok(()),
            Stage::Completed => return Err(refused(guest, "it has already been migrated to the other node")),
            Stage::Going | Stage::Ready | Stage::Leaving | Stage::Ending => sleep(LOOK_PERIOD).await,
        }
    }
    Err(HypervisorError::Control {
        instance: guest.instance,
        words: "its migration cannot be canceled".to_owned(),
    })
}

/// Gives up sending; the guest goes on here.
pub(crate) async fn give_up(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    let known = Sending::read(&guest.files)?;
    let mut canceled = std::pin::pin!(cancel(guest, client));
    match timeout(CANCEL_LIMIT / 2, &mut canceled).await {
        Ok(canceled) => canceled?,
        Err(_) => tokio::join!(cut(client), canceled).1?,
    }
    go_on(guest, client, known.is_some_and(|known| known.ran)).await?;
    Sending::forget(&guest.files)
}
