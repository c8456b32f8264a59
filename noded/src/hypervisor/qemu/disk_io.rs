//! Chooses the cache mode and the asynchronous I/O interface of a disk.

use muster_core::{params::HvParams, spec::DiskSpec};

use super::{Qemu, files::GuestFiles};
use crate::storage::DiskAddress;

/// A volume, with the I/O mode in which QEMU opens it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Volume {
    pub(super) address: DiskAddress,
}

impl Volume {
    /// Returns a volume with the I/O mode of releases before 0.2.0.
    pub(super) fn buffered(address: DiskAddress) -> Self {
        Volume { address }
    }
}

impl Qemu {
    /// Resolves `auto` for one disk on this node.
    pub(super) async fn volume(&self, _hv: &HvParams, _disk: &DiskSpec, address: DiskAddress) -> Volume {
        // PLACEHOLDER
        Volume::buffered(address)
    }
}

/// Describes the I/O mode of a running guest's disks, such as `direct, io_uring`.
pub(super) fn describe(_files: &GuestFiles) -> Option<String> {
    // PLACEHOLDER
    None
}
