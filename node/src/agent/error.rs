//! The errors of the agent, and their gRPC status.

use std::path::PathBuf;

use muster_host::{FileError, FormatError, error_chain};
use tokio::task::JoinError;
use tonic::Status;

use crate::{CallError, CredentialError, EnrolmentError, MembershipError, PartError};

/// An error opening the agent or performing one of its operations.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AgentError {
    /// A file or directory can't be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// A state file is of a newer release.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// Another node daemon runs on this state.
    #[error("{} is in use: another node daemon is running on this host", .0.display())]
    InUse(PathBuf),
    /// The membership.
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// Key and certificate.
    #[error(transparent)]
    Credentials(#[from] CredentialError),
    /// The request to join.
    #[error(transparent)]
    Enrolment(#[from] EnrolmentError),
    /// The calls' journal.
    #[error("cannot use the call journal")]
    Calls(#[from] CallError),
    /// A part of the daemon.
    #[error(transparent)]
    Part(#[from] PartError),
    /// A thread died.
    #[error("a background task failed")]
    Task(#[from] JoinError),
}

impl From<AgentError> for Status {
    fn from(error: AgentError) -> Status {
        let text = error_chain(&error);
        match error {
            AgentError::Credentials(
                CredentialError::Tls(_)
                | CredentialError::OtherIdentity { .. }
                | CredentialError::DataNotAsked,
            ) => Status::invalid_argument(text),
            AgentError::InUse(_)
            | AgentError::Membership(_)
            | AgentError::Credentials(_)
            | AgentError::Enrolment(_)
            | AgentError::Calls(_)
            | AgentError::File(_)
            | AgentError::Format(_)
            | AgentError::Part(_)
            | AgentError::Task(_) => Status::internal(text),
        }
    }
}
