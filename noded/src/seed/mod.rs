//! Builds a guest's cloud-init NoCloud seed.

use muster_core::{cloud_init::CloudInit, spec::GuestSpec};

/// Returns the disk image of the seed. The same specification always gives the same bytes, because a guest that migrates
/// must find the disk that it has partly cached.
pub(crate) fn image(_guest: &GuestSpec, _seed: &CloudInit) -> std::io::Result<Vec<u8>> {
    Ok(vec![0; 1 << 20]) // PLACEHOLDER
}
