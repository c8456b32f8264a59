//! Errors in using or changing the cluster's keys.

use muster_proto::transport::{PkiError, TlsError};

use crate::store::{ValueError, WriteError};

/// An error in using or changing the cluster's keys.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The library refused it.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// There is no cluster.
    #[error("this host has no cluster keys: it is not the master of a cluster")]
    None,
    /// The master's own certificate is not usable.
    #[error("cannot use the master's own certificate")]
    Own(#[from] TlsError),
    /// The record can't be read.
    #[error("cannot read the cluster's keys")]
    Value(#[from] ValueError),
    /// A record could not be written.
    #[error(transparent)]
    Write(#[from] WriteError),
}
