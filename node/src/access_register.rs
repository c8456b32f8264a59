//! The node's copy of the [register of access](muster_core::access_register::Register), which it keeps for a restored master.

use std::{path::PathBuf, sync::Mutex};

use muster_host::{
    FileError, FormatError, JsonFormat, MODE_PRIVATE, error_chain, lock, remove_file_durably, write_atomic,
};
use muster_proto::v1;
use serde::{Deserialize, Serialize};

const FORMAT: JsonFormat = JsonFormat { version: 1 };

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    epoch: u64,
    serial: u64,
    digests: Vec<u64>,
}

/// The file `access.json`. Unlike the other facts it is synced, because no master may be left to send it again.
#[derive(Debug)]
pub(crate) struct RegisterFile {
    path: PathBuf,
    kept: Mutex<Option<Record>>,
}

impl RegisterFile {
    pub(crate) fn open(path: PathBuf) -> Result<Self, FormatError> {
        let kept = match FORMAT.read(&path) {
            Err(error) if error.is_damage() => {
                tracing::warn!(
                    error = error_chain(&error),
                    "the register of access is lost until the next facts"
                );
                None
            }
            read => read?,
        };
        Ok(RegisterFile { path, kept: Mutex::new(kept) })
    }

    pub(crate) fn get(&self) -> Option<v1::AccessRegister> {
        let Record { epoch, serial, digests } = lock(&self.kept).clone()?;
        Some(v1::AccessRegister { digests, epoch, serial })
    }

    /// Stores the digests of some facts, if they are new. Facts without any leave none, because those would go stale.
    pub(crate) fn put(&self, epoch: u64, serial: u64, digests: Option<&[u64]>) -> Result<(), FileError> {
        if lock(&self.kept).as_ref().map(|it| &it.digests[..]) == digests {
            return Ok(());
        }
        let Some(digests) = digests else { return self.clear() };
        let record = Record { epoch, serial, digests: digests.to_vec() };
        write_atomic(&self.path, FORMAT.encode(&record).as_bytes(), MODE_PRIVATE)?;
        *lock(&self.kept) = Some(record);
        Ok(())
    }

    pub(crate) fn clear(&self) -> Result<(), FileError> {
        remove_file_durably(&self.path)?;
        *lock(&self.kept) = None;
        Ok(())
    }
}
