//! The client's error type, with messages for users.

use std::error::Error as _;

use muster_core::text::visible;
use muster_proto::{
    transport::{describe, hook_denial, is_not_the_master},
    v1::HookObjection,
};

/// A failed request to the master.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// What was asked makes no sense.
    #[error("{0}")]
    Usage(String),
    /// No master answers, or it is elsewhere.
    #[error("{0}")]
    Unreachable(String),
    /// The master said no.
    #[error("{0}")]
    Refused(String),
    /// Hooks have denied a request that is no job.
    #[error("{message}")]
    Denied { message: String, objections: Vec<HookObjection> },
}

/// How the refusal of a caller who lacks the role begins.
const NOT_ALLOWED: &str = "not allowed: ";

impl Error {
    /// Returns whether the master refused because the caller lacks the role.
    pub fn is_permission_denied(&self) -> bool {
        matches!(self, Error::Refused(text) if text.starts_with(NOT_ALLOWED))
    }
}

/// Makes an error of its text.
type Kind = fn(String) -> Error;

impl From<tonic::Status> for Error {
    fn from(status: tonic::Status) -> Self {
        use tonic::Code;
        // A cause is there when the connection failed; what a master answered has none.
        if status.source().is_some() {
            return Error::Unreachable(format!("cannot reach the master: {}", visible(&describe(&status))));
        }
        let message = visible(status.message());
        let code = status.code();
        if is_not_the_master(&status) {
            return Error::Unreachable(message);
        }
        if let Some(denial) = hook_denial(&status) {
            return Error::Denied { message, objections: denial.objections };
        }
        let kinds: [(Code, Kind, &str); 6] = [
            (Code::Unavailable, Error::Unreachable, "the master is not available: "),
            (Code::DeadlineExceeded, Error::Unreachable, "the master did not respond in time: "),
            (Code::InvalidArgument, Error::Usage, ""),
            (Code::PermissionDenied, Error::Refused, NOT_ALLOWED),
            (Code::Unauthenticated, Error::Refused, "the master does not accept this caller: "),
            (Code::Unimplemented, Error::Refused, "the master's version does not support this: "),
        ];
        match kinds.into_iter().find(|(known, _, _)| *known == code) {
            Some((_, error, prefix)) => error(format!("{prefix}{message}")),
            None if message.is_empty() => Error::Refused(format!("the master refused: {code}")),
            None => Error::Refused(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_proto::transport::{denied_by_hooks, not_the_master};
    use tonic::Status;

    use super::*;

    #[test]
    fn every_answer_is_of_one_kind() {
        type Test = fn(&Error) -> bool;
        let unreachable = |error: &Error| matches!(error, Error::Unreachable(_));
        let usage = |error: &Error| matches!(error, Error::Usage(_));
        let refused = |error: &Error| matches!(error, Error::Refused(_));
        let table: [(Status, Test); 10] = [
            (Status::unavailable("connection refused"), unreachable),
            (Status::deadline_exceeded("60 s"), unreachable),
            (not_the_master("node2"), unreachable),
            (Status::failed_precondition("jobs run"), refused),
            (Status::invalid_argument("name"), usage),
            (Status::not_found("node nodee1; did you mean node1?"), refused),
            (Status::permission_denied("reader"), refused),
            (Status::unauthenticated("revoked"), refused),
            (Status::resource_exhausted("queue"), refused),
            (Status::internal(""), refused),
        ];
        for (status, is_right) in table {
            let error = Error::from(status.clone());
            assert!(is_right(&error) && !error.to_string().is_empty(), "{status:?}: {error:?}");
        }
    }

    #[test]
    fn a_denial_by_hooks_is_no_missing_role() {
        let error = Error::from(denied_by_hooks("denied by hooks".to_owned(), &[]));
        assert_eq!(error, Error::Denied { message: "denied by hooks".to_owned(), objections: Vec::new() });
        assert!(!error.is_permission_denied());
    }

    #[test]
    fn control_bytes_in_an_answer_are_made_visible() {
        assert_eq!(Error::from(Status::not_found("a\u{1b}[2Jb")).to_string(), "a\\u{1b}[2Jb");
    }
}
