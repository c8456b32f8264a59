//! The names of a disk's block nodes and of its device in QEMU.

use std::fmt;

use uuid::Uuid;

/// The key of the volume in that chip.
const FLASH_KEY: &str = "efivars";
const TPM_KEY: &str = "tpm";
/// The name of a block node has at most 31 characters, which leaves this many for a [`DiskKey`].
const KEY_DIGITS: usize = 20;

/// The part that the names of a disk's block nodes, device and jobs have in common: the end of its volume's UUID, or
/// its index in a guest that a release before 0.2.0 started, or [`FLASH_KEY`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DiskKey(pub(super) String);

impl DiskKey {
    pub(super) fn of(volume: Uuid) -> Self {
        let digits = volume.simple().to_string();
        DiskKey(digits[digits.len() - KEY_DIGITS..].to_owned())
    }

    /// Returns the key of a UEFI variable store that the guest uses.
    pub(super) fn flash() -> Self {
        DiskKey(FLASH_KEY.to_owned())
    }

    pub(super) fn is_flash(&self) -> bool {
        self.0 == FLASH_KEY
    }

    /// Returns the key of the device that uses a TPM's volume.
    pub(super) fn tpm() -> Self {
        DiskKey(TPM_KEY.to_owned())
    }

    pub(super) fn is_tpm(&self) -> bool {
        self.0 == TPM_KEY
    }

    /// Whether it is not derived from a UUID.
    pub(super) fn is_short(&self) -> bool {
        self.0.len() < KEY_DIGITS
    }

    pub(super) fn node(&self) -> String {
        format!("disk{self}")
    }

    pub(super) fn file_node(&self) -> String {
        format!("disk{self}-file")
    }

    pub(super) fn device(&self) -> String {
        format!("vd-disk{self}")
    }
}

impl fmt::Display for DiskKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
