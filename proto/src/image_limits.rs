//! The limits on unpacking an uploaded image. The node enforces them, and the master derives its timeout from them.

use std::time::Duration;

/// Above the disks that distributions ship raw, and small enough to reach within minutes.
const UNPACKED_BYTES_DEFAULT: u64 = 32 << 30;
/// The largest disk of VHDX. It keeps the time limit within what the kernel can count.
const UNPACKED_BYTES_MAX: u64 = 64 << 40;
/// A fraction of the speed of the slowest decompressor.
const UNPACKED_BYTES_PER_S: u64 = 16 << 20;

/// The limit on the length of each file that an upload is unpacked or converted to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnpackLimit(u64);

impl UnpackLimit {
    /// Interprets the field `bytes_max` of an upload.
    pub fn from_wire(bytes_max: u64) -> Self {
        UnpackLimit(if bytes_max == 0 { UNPACKED_BYTES_DEFAULT } else { bytes_max.min(UNPACKED_BYTES_MAX) })
    }

    /// Returns the limit for the content of a disk, which may be full and has the metadata of its format.
    pub fn for_disk(size_mib: u64) -> Self {
        let bytes = size_mib.saturating_add(size_mib / 16).saturating_mul(1 << 20);
        UnpackLimit(bytes.clamp(UNPACKED_BYTES_DEFAULT, UNPACKED_BYTES_MAX))
    }

    pub fn bytes(self) -> u64 {
        self.0
    }

    /// Returns the time that unpacking adds to the validation of an upload.
    pub fn time(self) -> Duration {
        Duration::from_secs(self.0 / UNPACKED_BYTES_PER_S)
    }
}
