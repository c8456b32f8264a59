//! The cluster's keys, the certificates that the master signs, and the set of certificates that it accepts.

pub mod accepted_certificates;
pub mod ca;
pub(crate) mod cluster_keys;
