//! Samples the resource use of a guest.

use std::sync::Arc;

use super::{super::GuestStats, guest::Guest};

/// The last sample of a guest.
#[derive(Default)]
pub(crate) struct Sample {}

/// Returns the counters of a guest that is up, without waiting for it.
pub(super) fn report(guest: &Guest) -> Option<GuestStats> {
    // PLACEHOLDER
    let Sample {} = &guest.sample;
    None
}

/// Samples until the guest has ended.
pub(super) async fn watch(_guest: Arc<Guest>) {
    // PLACEHOLDER
}
