//! Tells whether the Ganeti process that a guest was taken from is still the same.

use std::{
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::refused;
use crate::hypervisor::{
    HypervisorError,
    qemu::{guests::guest::Guest, lifecycle::shutdown, state::record::read_record},
};

/// The identity of the sender's QMP socket, which Ganeti removes whenever it stops, restarts or moves the guest.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sender {
    monitor: PathBuf,
    identity: Option<(u64, i64, i64)>,
}

impl Sender {
    pub(super) fn at(monitor: &Path) -> Self {
        Sender {
            monitor: monitor.to_owned(),
            identity: monitor.metadata().ok().map(|it| (it.ino(), it.mtime(), it.mtime_nsec())),
        }
    }
}

/// Kills a guest that has not been resumed yet if its sender is gone: its disks may have been written since.
pub(super) async fn check_sender(guest: &Guest) -> Result<(), HypervisorError> {
    let known: Option<Sender> = read_record(&guest.files.sender)?;
    if guest.files.incoming.exists() && known.is_some_and(|known| known != Sender::at(&known.monitor)) {
        shutdown::killed(guest).await?;
        return Err(refused(
            guest,
            "Ganeti has stopped or moved it during the import, so its memory is discarded",
        ));
    }
    Ok(())
}
