//! The methods with which a new volume becomes a clone of another: see [`Cloning`].

use super::{StorageError, Task, Volume, driver::Cloning};

impl Volume {
    pub(crate) fn can_clone(&self) -> bool {
        self.driver.cloning().is_some_and(Cloning::is_available)
    }

    fn cloning(&self) -> Result<&dyn Cloning, StorageError> {
        self.driver
            .cloning()
            .ok_or_else(|| StorageError::Refused(format!("pool {} has no snapshots", self.reference.pool)))
    }

    pub(crate) fn start_clone(&self, from: &Volume, size_mib: u64) -> Result<(), StorageError> {
        self.cloning()?.start(&from.reference, &self.reference, size_mib)
    }

    pub(crate) fn finish_clone(&self, from: &Volume) -> Result<(), StorageError> {
        self.cloning()?.finish(&from.reference, &self.reference)
    }

    pub(crate) fn abort_clone(&self, from: &Volume) -> Result<(), StorageError> {
        self.driver.cloning().map_or(Ok(()), |it| it.abort(&from.reference, &self.reference))
    }

    pub(crate) fn flatten(&self, size_mib: u64, task: Task<'_>) -> Result<(), StorageError> {
        self.cloning()?.flatten(&self.reference, size_mib, task)
    }
}
