//! Plugs, unplugs and grows the devices of a running guest.

use std::sync::Arc;

use muster_core::calls::HotplugChange;

use super::{
    super::{HotplugError, HypervisorError},
    Qemu,
    guest::Guest,
};
use crate::cancel::Cancel;

impl Qemu {
    pub(super) async fn change_devices(
        &self,
        _guest: &Guest,
        _change: &HotplugChange,
        _cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        Err(HotplugError::Placeholder.into())
    }
}

/// Keeps the specification true when the guest releases a device after the call has given up. Ends with the guest.
pub(super) async fn watch(_guest: Arc<Guest>, _changed: Arc<dyn Fn() + Send + Sync>) {
    // PLACEHOLDER
}
