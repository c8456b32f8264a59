//! HTTP responses: JSON, and errors in the format that Ganeti's tools expect.

use std::io;

use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::body::Bytes;
use muster_client::Error;
use muster_host::web::REALM;
use muster_proto::transport::is_not_the_master;
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::users::UsersError;

/// An HTTP error: its status and its explanation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) explain: String,
}

/// More characters of a text that a client sent are not repeated, neither to the client nor in the log.
const REPEATED_MAX: usize = 2000;

/// A response body, complete or streamed. An error closes the connection before its end.
pub(crate) type Body = UnsyncBoxBody<Bytes, io::Error>;

/// The result of a remote API request.
pub(crate) type Answer = Result<Value, Refusal>;

/// The beginning of a text that may be of any length.
pub(crate) fn cut(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(REPEATED_MAX) {
        text.truncate(end);
        text.push_str("...");
    }
    text
}

impl Refusal {
    pub(crate) fn new(status: StatusCode, explain: impl Into<String>) -> Self {
        Self { status, explain: cut(explain.into()) }
    }

    /// Tools compare this text.
    pub(crate) fn not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "Nothing matches the given URI")
    }

    pub(crate) fn bad(explain: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, explain)
    }

    pub(crate) fn forbidden(explain: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, explain)
    }

    /// What Ganeti can do and Muster can't.
    pub(crate) fn not_here(explain: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, explain)
    }
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Self {
        let code = match status.code() {
            Code::NotFound => return Self::not_found(),
            Code::Unauthenticated => return Self::new(StatusCode::UNAUTHORIZED, status.message()),
            Code::InvalidArgument => StatusCode::BAD_REQUEST,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::AlreadyExists | Code::FailedPrecondition if !is_not_the_master(&status) => {
                StatusCode::CONFLICT
            }
            Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
            Code::Ok
            | Code::Cancelled
            | Code::Unknown
            | Code::DeadlineExceeded
            | Code::ResourceExhausted
            | Code::AlreadyExists
            | Code::FailedPrecondition
            | Code::Aborted
            | Code::OutOfRange
            | Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(code, Error::from(status).to_string())
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::Usage(_) => StatusCode::BAD_REQUEST,
            Error::Refused(_) if error.is_permission_denied() => StatusCode::FORBIDDEN,
            Error::Denied { .. } => StatusCode::FORBIDDEN,
            Error::Refused(_) => StatusCode::CONFLICT,
            Error::Unreachable(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}

impl From<UsersError> for Refusal {
    fn from(error: UsersError) -> Self {
        tracing::error!(%error, "cannot load the users file");
        Self::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "cannot load the users file; see the server log for the cause",
        )
    }
}

/// What an answer is, as its header says.
pub(crate) const JSON: &str = "application/json";
/// A page for Prometheus.
pub(crate) const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(crate) fn whole(kind: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Full::new(body.into()).map_err(|never| match never {}).boxed_unsync());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

pub(crate) fn refused(Refusal { status, explain }: &Refusal) -> Response<Body> {
    let message = status.canonical_reason().unwrap_or_default();
    let text = json!({ "code": status.as_u16(), "message": message, "explain": explain }).to_string();
    let mut response = whole(JSON, text);
    *response.status_mut() = *status;
    if *status == StatusCode::UNAUTHORIZED {
        let ask = HeaderValue::try_from(format!("Basic realm=\"{REALM}\""));
        response.headers_mut().extend(ask.ok().map(|ask| (header::WWW_AUTHENTICATE, ask)));
    }
    response
}
