//! The errors of changing a running guest's devices.

/// The reason why a guest's devices were not changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HotplugError {
    // PLACEHOLDER
    #[error("not implemented")]
    Placeholder,
}
