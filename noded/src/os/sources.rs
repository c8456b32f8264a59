//! The two sources of a guest's operating system: the node's OS definitions and the cluster's uploaded images.

use std::sync::Arc;

use muster_core::{calls::OsContext, names::InstanceName, spec::GuestSpec};
use muster_host::error_chain;

use crate::{
    cancel::Cancel,
    hypervisor::Boot,
    images::ImageStore,
    os::{OsError, OsReport, Oses},
    storage::{DiskStores, Task},
};

/// The definitions and images of a node. A guest that uses an image ignores a definition of the same name.
pub(crate) struct OsSources {
    pub(crate) definitions: Oses,
    pub(crate) images: Arc<ImageStore>,
}

impl OsSources {
    /// Lists the definitions.
    pub(crate) fn list(&self) -> Result<Vec<OsReport>, OsError> {
        self.definitions.list()
    }

    /// Returns the kernel that a guest's definition supplies, if any.
    pub(crate) fn boot(&self, guest: &GuestSpec, force: bool) -> Result<Option<Boot>, OsError> {
        // `kernel_path` takes precedence, so such a guest starts without its definition.
        if guest.os_is_image || guest.hv.kernel_path.is_some() {
            Ok(None)
        } else {
            self.definitions.boot(&guest.os, force)
        }
    }

    /// Installs a guest's operating system, and returns warnings.
    pub(crate) fn create(
        &self,
        guest: &GuestSpec,
        context: &OsContext,
        reinstall: bool,
        disks: &DiskStores,
        task: Task<'_>,
    ) -> Result<Vec<String>, String> {
        let Some(image) = &context.image else {
            let created = self.definitions.create(guest, context, reinstall, disks, task.tell, task.cancel);
            return created.map_err(|error| error_chain(&error));
        };
        self.images
            .install(image, guest, !reinstall, task)
            .map(|()| Vec::new())
            .map_err(|error| format!("cannot install image {}: {}", image.name, error_chain(&error)))
    }

    /// Runs the `rename` script of a guest's definition, and returns warnings.
    pub(crate) fn rename(
        &self,
        guest: &GuestSpec,
        context: &OsContext,
        old_name: &InstanceName,
        disks: &DiskStores,
        cancel: &Cancel,
    ) -> Result<Vec<String>, OsError> {
        if guest.os_is_image {
            Ok(Vec::new())
        } else {
            self.definitions.rename(guest, context, old_name, disks, cancel)
        }
    }
}
