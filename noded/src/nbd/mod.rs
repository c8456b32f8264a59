//! The client side of the NBD protocol.

pub mod client;
pub(crate) mod handshake;
