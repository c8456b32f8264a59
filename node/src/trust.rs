//! A node's trust anchors: the master key, and the CAs that authenticate other nodes.

use muster_proto::{transport::Fingerprint, v1};
use tonic::Status;

/// The master key and the cluster's CAs, as a master sends them to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trust {
    /// The fingerprint of the master key.
    pub master_key: Fingerprint,
    /// The CAs' certificates, PEM.
    pub ca_pem: String,
}

impl Trust {
    /// Reads it from a message.
    ///
    /// # Errors
    /// INVALID_ARGUMENT when it is missing or has no key.
    pub fn parse(wire: Option<v1::Trust>) -> Result<Self, Status> {
        let wire =
            wire.ok_or_else(|| Status::invalid_argument("the call does not name the master key to trust"))?;
        Ok(Trust { master_key: parse_key(&wire.master_key)?, ca_pem: wire.ca_pem })
    }
}

/// Reads a master key's fingerprint.
///
/// # Errors
/// INVALID_ARGUMENT when it is none.
pub fn parse_key(text: &str) -> Result<Fingerprint, Status> {
    text.parse().map_err(|error| Status::invalid_argument(format!("invalid master key {text:?}: {error}")))
}
