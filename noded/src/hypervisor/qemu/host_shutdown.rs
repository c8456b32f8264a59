//! Shuts a guest down because its host is going down.

use std::time::Duration;

use super::{super::HypervisorError, Qemu, guest::Guest};

impl Qemu {
    pub(super) async fn shut_down_for_host(
        &self,
        _guest: &Guest,
        _limit: Duration,
    ) -> Result<bool, HypervisorError> {
        // PLACEHOLDER
        Ok(false)
    }
}

/// Whether a guest that has ended was shut down for its host.
pub(super) fn was_cause(_guest: &Guest) -> bool {
    // PLACEHOLDER
    false
}
