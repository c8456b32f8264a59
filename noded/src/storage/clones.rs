//! The methods with which a new volume becomes a clone of another: see [`Cloning`].

use muster_core::storage::{Pool, PoolName};
use uuid::Uuid;

use super::{StorageError, Task, Volume, driver::Cloning};

/// Starts the UUID of every base volume of an image. No disk has its version.
const BASE_PREFIX: &str = "ba5e0000-0000-8";

/// Names a node's base volume of an image.
pub(crate) fn base_uuid(image: Uuid, pool: &PoolName, node: &str) -> Uuid {
    let derived = Uuid::new_v5(&image, format!("{pool} {node}").as_bytes()).to_string();
    format!("{BASE_PREFIX}{}", &derived[BASE_PREFIX.len()..]).parse().expect("the prefix is a part of a UUID")
}

/// Whether a volume's name or UUID is that of a base. The master knows none of them, and must not take them for orphans.
pub(crate) fn is_base(name: &str) -> bool {
    name.contains(BASE_PREFIX)
}

impl Volume {
    /// Returns the UUID of its cluster, and its pool.
    pub(crate) fn pool(&self) -> (Uuid, Pool) {
        (self.context.cluster, self.context.pool.clone())
    }

    /// Removes it, and creates it again as a clone of a volume that may be smaller.
    pub(crate) fn replace_by_clone(
        &self,
        from: &Volume,
        from_mib: u64,
        size_mib: u64,
        task: Task<'_>,
    ) -> Result<(), StorageError> {
        self.remove()?;
        let cloned = self
            .abort_clone(from)
            .and_then(|()| self.start_clone(from, from_mib))
            .and_then(|()| self.finish_clone(from));
        if cloned.is_err() {
            let _the_first_error_is_the_cause = self.abort_clone(from);
        }
        cloned.and_then(|()| if size_mib > from_mib { self.resize(size_mib, task) } else { Ok(()) })
    }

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
