//! Command failures and their exit codes, which one exhaustive match assigns.

use std::process::ExitCode;

/// A command's failure, which determines its exit code.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// What was typed makes no sense here.
    #[error("{0}")]
    Usage(String),
    /// A listing has no field of that name.
    #[error("{0}")]
    UnknownField(String),
    /// The same in a cluster with `ganeti_compat`.
    #[error("{0}")]
    GanetiUnknownField(String),
    /// No master answers, or it is elsewhere.
    #[error("{0}")]
    Unreachable(String),
    /// The master said no, or something on this host went wrong.
    #[error("{0}")]
    Refused(String),
    /// This machine does not do what is needed to try scripts.
    #[error("{0}")]
    Impossible(String),
    /// The operator said no.
    #[error("not confirmed; nothing was done")]
    NotConfirmed,
    /// What failed has been told already: a job's error, findings of verify.
    #[error("failed")]
    Told,
    /// Who reads the output went away, as `head` does: no failure.
    #[error("the output is closed")]
    OutputClosed,
}

impl Failure {
    /// The exit code; these numbers are a contract.
    pub(crate) fn code(&self) -> u8 {
        match self {
            Failure::OutputClosed => 0,
            Failure::Refused(_) | Failure::NotConfirmed | Failure::Told => 1,
            Failure::Usage(_) | Failure::UnknownField(_) => 2,
            Failure::Unreachable(_) => 3,
            Failure::Impossible(_) => 4,
            Failure::GanetiUnknownField(_) => 14,
        }
    }

    /// The text for stderr, if anything is left to be told.
    pub(crate) fn text(&self) -> Option<String> {
        match self {
            Failure::Told | Failure::OutputClosed => None,
            Failure::Usage(_)
            | Failure::UnknownField(_)
            | Failure::GanetiUnknownField(_)
            | Failure::Unreachable(_)
            | Failure::Refused(_)
            | Failure::Impossible(_)
            | Failure::NotConfirmed => Some(format!("error: {self}")),
        }
    }
}

impl From<Failure> for ExitCode {
    fn from(failure: Failure) -> Self {
        ExitCode::from(failure.code())
    }
}

impl From<muster_client::Error> for Failure {
    fn from(error: muster_client::Error) -> Self {
        match error {
            muster_client::Error::Usage(why) => Failure::Usage(why),
            muster_client::Error::Unreachable(why) => Failure::Unreachable(why),
            muster_client::Error::Refused(why) | muster_client::Error::Denied { message: why, .. } => {
                Failure::Refused(why)
            }
        }
    }
}

impl From<tonic::Status> for Failure {
    fn from(status: tonic::Status) -> Self {
        muster_client::Error::from(status).into()
    }
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;

    #[test]
    fn every_failure_has_its_exit_code() {
        for (status, code) in [
            (Status::unavailable("connection refused"), 3),
            (Status::invalid_argument("name"), 2),
            (Status::not_found("node nodee1"), 1),
        ] {
            let failure = Failure::from(status.clone());
            assert_eq!(failure.code(), code, "{status:?}");
            assert!(failure.text().unwrap().len() > "error: ".len(), "{status:?}");
        }
        assert_eq!((Failure::OutputClosed.code(), Failure::OutputClosed.text()), (0, None));
        assert_eq!((Failure::Told.code(), Failure::Told.text()), (1, None));
    }
}
