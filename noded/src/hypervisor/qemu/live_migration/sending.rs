//! The source's record of a migration, `sending.json`, from which a restarted daemon continues.

use std::{fs, net::IpAddr};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::hypervisor::{
    Destination, HypervisorError,
    qemu::{
        files::{GuestFiles, file_error, gone},
        record::{read_record, write_record},
    },
};

/// A guest that is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sending {
    pub(super) peer: String,
    pub(super) address: IpAddr,
    pub(super) port: u16,
    /// It computed before.
    pub(super) ran: bool,
    /// The copies that were the same as its disks when their mirrors ended.
    pub(super) ended: Option<Vec<Uuid>>,
    /// The receiver has it.
    pub(super) gone: bool,
}

impl Sending {
    pub(super) fn is_to(&self, to: &Destination) -> bool {
        (&self.peer, self.address, self.port) == (&to.peer, to.address, to.port)
    }

    pub(super) fn write(&self, files: &GuestFiles) -> Result<(), HypervisorError> {
        write_record(&files.sending, self).map_err(|source| file_error("write", &files.sending, source))
    }

    pub(super) fn read(files: &GuestFiles) -> Result<Option<Self>, HypervisorError> {
        Ok(read_record(&files.sending)?)
    }

    pub(super) fn forget(files: &GuestFiles) -> Result<(), HypervisorError> {
        gone(fs::remove_file(&files.sending)).map_err(|source| file_error("remove", &files.sending, source))
    }
}
