//! All disk stores of a node.

use std::sync::Arc;

use muster_core::disk_template::DiskTemplate;
use uuid::Uuid;

use super::{DiskStore, StorageError};

/// The disk stores of a node: the template selects the store of a new disk, and every other call goes to the store that
/// has the disk.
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

    /// The store that keeps new disks of a template.
    ///
    /// # Errors
    /// When this node keeps none.
    pub fn for_template(&self, template: DiskTemplate) -> Result<&dyn DiskStore, StorageError> {
        match template {
            DiskTemplate::Diskless => Err(StorageError::NoStore(template)),
            DiskTemplate::File | DiskTemplate::Mirror => Ok(&*self.own),
            DiskTemplate::SharedFile => self.shared.as_deref().ok_or(StorageError::NoStore(template)),
        }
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
