//! All disk stores of a node.

use std::sync::Arc;

use muster_core::devices::{PoolName, VolumeRef};
use uuid::Uuid;

use super::{DiskStore, StorageError};

/// The disk stores of a node, one for each pool. A call that names no pool goes to the store that has the disk.
#[derive(Clone)]
pub struct DiskStores {
    own: Arc<dyn DiskStore>,
    /// Disks that all nodes see; not every node is told where.
    shared: Option<Arc<dyn DiskStore>>,
}

impl DiskStores {
    /// The node's own store.
    pub fn new(own: Arc<dyn DiskStore>) -> Self {
        DiskStores { own, shared: None }
    }

    /// The same with a store that all nodes see.
    #[must_use]
    pub fn with_shared(self, shared: Option<Arc<dyn DiskStore>>) -> Self {
        DiskStores { shared, ..self }
    }

    /// Returns the store of a pool.
    ///
    /// # Errors
    /// When this node does not have the pool.
    pub fn of_pool(&self, pool: &PoolName) -> Result<&dyn DiskStore, StorageError> {
        let pools = [(PoolName::FILE, Some(&*self.own)), (PoolName::SHARED_FILE, self.shared.as_deref())];
        let store = pools.into_iter().find(|(name, _)| name == pool).and_then(|(_, store)| store);
        store.ok_or_else(|| StorageError::NoStore(pool.clone()))
    }

    /// Returns the store of a volume's pool. A volume that the pool `file` lacks is searched for in all stores, because
    /// masters and jobs from before 0.2.0 name that pool for every volume.
    ///
    /// # Errors
    /// When this node does not have the pool.
    pub fn of_volume(&self, volume: &VolumeRef) -> Result<&dyn DiskStore, StorageError> {
        if volume.pool == PoolName::FILE { Ok(self.of(volume.name)) } else { self.of_pool(&volume.pool) }
    }

    fn all(&self) -> impl Iterator<Item = &dyn DiskStore> {
        std::iter::once(&*self.own).chain(self.shared.as_deref())
    }

    fn find(&self, disk: Uuid) -> Option<&dyn DiskStore> {
        self.all().find(|store| store.absent(disk).is_err())
    }

    /// The store that has a disk; where none has it the node's own, which says so.
    pub fn of(&self, disk: Uuid) -> &dyn DiskStore {
        self.find(disk).unwrap_or(&*self.own)
    }

    /// Removes a disk and what a broken-off creation left of it, wherever that was; one that is gone is fine.
    ///
    /// # Errors
    /// When it can't be removed.
    pub fn remove(&self, disk: Uuid) -> Result<(), StorageError> {
        match self.find(disk) {
            Some(store) => store.remove(disk),
            // What is left of one that was never whole may be anywhere.
            None => self.all().try_for_each(|store| store.remove(disk)),
        }
    }

    /// The store whose disks are this node's alone: it reports them, and the space that they have.
    pub fn own(&self) -> &dyn DiskStore {
        &*self.own
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::file_disks;

    #[test]
    fn only_the_pool_file_falls_back_to_a_search() {
        let folder = tempfile::tempdir().unwrap();
        let [own, shared] = ["own", "shared"].map(|name| file_disks(&folder.path().join(name)).unwrap());
        let [in_own, in_shared, in_both] = [1, 2, 3].map(Uuid::from_u128);
        for (store, disk, size_mib) in
            [(&own, in_own, 1), (&own, in_both, 1), (&shared, in_shared, 2), (&shared, in_both, 2)]
        {
            store.create(disk, size_mib).unwrap();
        }
        let size_mib = |stores: &DiskStores, pool, name| {
            let size = stores.of_volume(&VolumeRef { pool, name }).and_then(|store| store.size(name));
            size.map(|bytes| bytes >> 20).map_err(|error| error.to_string())
        };
        let stores = DiskStores::new(own);
        assert!(size_mib(&stores, PoolName::SHARED_FILE, in_own).unwrap_err().contains("shared_storage_dir"));
        let stores = stores.with_shared(Some(shared));
        assert_eq!(size_mib(&stores, PoolName::FILE, in_both), Ok(1));
        assert_eq!(size_mib(&stores, PoolName::SHARED_FILE, in_both), Ok(2));
        assert_eq!(size_mib(&stores, PoolName::FILE, in_shared), Ok(2));
        assert!(size_mib(&stores, PoolName::SHARED_FILE, in_own).is_err());
    }
}
