//! The cluster's public key infrastructure.
//!
//! - `cluster_keys`: the master key and the CA, with their rotation and export.
//! - [`ca`]: signing of certificates for nodes, clients and the master.
//! - [`accepted_certificates`]: the certificates that the master currently accepts.

pub mod accepted_certificates;
pub mod ca;
pub(crate) mod cluster_keys;
