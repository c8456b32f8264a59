//! The stored record of a guest, from which a restarted daemon recovers it.

use std::{io, path::Path, sync::Arc};

use muster_core::spec::GuestSpec;
use muster_host::{FormatError, JsonFormat, read_if_there};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use uuid::Uuid;

use super::files::GuestFiles;

/// The format of the records of mirrors and migrations.
const FORMAT: JsonFormat = JsonFormat { version: 1 };
/// The format of the records of guests. Version 1 has a few of the guest's values in place of its specification.
const GUEST_FORMAT: JsonFormat = JsonFormat { version: 2 };

/// A guest that was started and not stopped by the master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) instance: Uuid,
    /// Grows each time that the instance changes its primary.
    pub(crate) generation: u64,
    /// `None` if it was lost.
    pub(crate) spec: Option<Arc<GuestSpec>>,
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

/// Writes the record of a mirror or a migration.
pub(crate) fn write_record(path: &Path, content: &impl Serialize) -> io::Result<()> {
    FORMAT.write(path, content).map_err(io::Error::other)
}

/// Reads such a record; `None` if there is none.
pub(crate) fn read_record<T: Serialize + DeserializeOwned>(path: &Path) -> Result<Option<T>, FormatError> {
    FORMAT.read(path)
}

impl Record {
    pub(crate) fn write(&self, files: &GuestFiles) -> io::Result<()> {
        GUEST_FORMAT.write(&files.record, self).map_err(io::Error::other)
    }

    /// Reads a guest's record; `None` if there is none. `upgrade` converts one of version 1.
    pub(crate) fn read<V1: Serialize + DeserializeOwned>(
        files: &GuestFiles,
        upgrade: impl FnOnce(V1) -> Self,
    ) -> Result<Option<Self>, FormatError> {
        let Some(text) = read_if_there(&files.record)? else { return Ok(None) };
        let what = files.record.display();
        match GUEST_FORMAT.check(&what, &text)? {
            1 => GUEST_FORMAT.decode(what, &text).map(upgrade).map(Some),
            _ => GUEST_FORMAT.decode(what, &text).map(Some),
        }
    }

    /// Returns a substitute for a record that cannot be decoded. It keeps the generation if that is still readable, as
    /// it is when a newer release has stored a parameter that this one does not know. Otherwise the generation is 0, so
    /// the guest is killed as stale if its instance has ever changed its primary.
    pub(crate) fn salvage(files: &GuestFiles, instance: Uuid) -> Self {
        let text = std::fs::read(&files.record).unwrap_or_default();
        let fields: serde_json::Value = serde_json::from_slice(&text).unwrap_or_default();
        Record { instance, generation: fields["generation"].as_u64().unwrap_or(0), spec: None, ended: None }
    }
}

/// A move of a guest's disks that has not ended.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Moving {
    /// The new volumes.
    pub(crate) targets: Vec<Uuid>,
    /// Set before the guest is paused. From then on, only the end of the move may resume it.
    pub(crate) paused: bool,
}
