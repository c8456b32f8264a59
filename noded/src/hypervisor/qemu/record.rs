//! The stored record of a guest, from which a restarted daemon recovers it.

use std::{io, path::Path};

use muster_core::hypervisor::{Accel, NicMode};
use muster_host::{FormatError, JsonFormat};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use uuid::Uuid;

use super::files::GuestFiles;

/// The format of the records of guests, mirrors and migrations.
const FORMAT: JsonFormat = JsonFormat { version: 1 };

/// A guest that was started and not stopped by the master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) instance: Uuid,
    pub(crate) name: String,
    /// Memory in MiB.
    pub(crate) memory_mib: u64,
    pub(crate) vcpus: u32,
    /// Grows each time that the instance changes its primary.
    pub(crate) generation: u64,
    pub(crate) accel: Option<Accel>,
    /// How its network card is connected.
    pub(crate) nic: Option<NicMode>,
    /// How it ended by itself, if it did.
    pub(crate) ended: Option<Ended>,
}

/// The way in which a guest exited without being stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Ended {
    /// Its own system shut it down.
    ShutDown,
    /// QEMU is gone: it crashed, or was killed.
    Crashed,
}

/// Writes a file that outlives the daemon.
pub(crate) fn write_record(path: &Path, content: &impl Serialize) -> io::Result<()> {
    FORMAT.write(path, content).map_err(io::Error::other)
}

/// Reads such a file; `None` where there is none.
pub(crate) fn read_record<T: Serialize + DeserializeOwned>(path: &Path) -> Result<Option<T>, FormatError> {
    FORMAT.read(path)
}

impl Record {
    pub(crate) fn write(&self, files: &GuestFiles) -> io::Result<()> {
        write_record(&files.record, self)
    }

    /// `None` where there is none.
    pub(crate) fn read(files: &GuestFiles) -> Result<Option<Self>, FormatError> {
        read_record(&files.record)
    }
}
