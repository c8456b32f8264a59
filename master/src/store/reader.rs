//! Read-only access to a store's file, on a separate connection.

use std::path::{Path, PathBuf};

use rusqlite::{Connection, OpenFlags};

use super::{
    batch::{Records, StoreError},
    format::Meta,
    tables::{self, read_error},
    upgrade::FORMAT_VERSION,
};

/// A read-only connection that sees the file's current contents at each call.
pub struct Reader {
    path: PathBuf,
    connection: Connection,
}

impl Reader {
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let error = |source| read_error(path, source);
        let connection = Connection::open_with_flags(path, flags).map_err(error)?;
        connection.busy_timeout(tables::BUSY_LIMIT).map_err(error)?;
        connection
            .execute_batch("PRAGMA cell_size_check = ON; PRAGMA trusted_schema = OFF")
            .map_err(error)?;
        Ok(Self { path: path.to_owned(), connection })
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.connection
    }

    pub(super) fn meta(&self) -> Result<Meta, StoreError> {
        tables::read_meta(&self.connection, &self.path, FORMAT_VERSION)
    }

    /// Returns how many commits the file has seen.
    pub(crate) fn commits(&self) -> Result<u64, StoreError> {
        Ok(self.meta()?.commits)
    }

    /// All live records, each checked.
    pub(super) fn load(&self) -> Result<Records, StoreError> {
        tables::load(&self.connection, &self.path, &self.meta()?)
    }

    /// One live record, checked.
    pub fn record(&self, key: &str) -> Result<Option<String>, StoreError> {
        tables::one(&self.connection, &self.path, "records", key)
    }

    pub(super) fn archived(&self, key: &str) -> Result<Option<String>, StoreError> {
        tables::one(&self.connection, &self.path, "archive", key)
    }
}
