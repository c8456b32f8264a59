//! Errors that keep the master daemon from starting or continuing.

use muster_host::FileError;

use super::upgrade::UpgradeError;
use crate::{
    candidate::{CandidateError, CertifyError, tcp_port::ListenError},
    driver::failpoint::UnknownFailpoint,
    nodes::stale_master::StaleStore,
    pki::cluster_keys::KeyError,
    store::{ClusterRecordError, StoreError, ValueError},
};

/// An error that keeps the daemon from serving.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Upgrade(#[from] UpgradeError),
    /// A record of the store.
    #[error("the store has an invalid record")]
    Cluster(#[from] ClusterRecordError),
    /// A value of the store.
    #[error("the store has an invalid record")]
    Value(#[from] ValueError),
    #[error(transparent)]
    Keys(#[from] KeyError),
    #[error(transparent)]
    Candidate(#[from] CandidateError),
    #[error(transparent)]
    Certify(#[from] CertifyError),
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// A directory of this daemon.
    #[error(transparent)]
    File(#[from] FileError),
    /// A socket or a thread.
    #[error("could not {what}")]
    System {
        what: String,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The environment names an unknown failpoint.
    #[error(transparent)]
    Failpoint(#[from] UnknownFailpoint),
    /// The store is older than what the nodes have seen, or another master has taken over.
    #[error(transparent)]
    StaleStore(#[from] StaleStore),
    /// The daemon ended by an error of its own.
    #[error("{0}")]
    Fatal(String),
}

pub(crate) fn system(what: &str, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> StartError {
    StartError::System { what: what.to_owned(), source: source.into() }
}
