//! The standard details of errors: a `google.rpc.ErrorInfo` in the trailer `grpc-status-details-bin`.
//!
//! The gate applies [`with_error_info`] to every response of a master daemon, and derives the details from the status and its
//! metadata. So no handler adds them, and none can forget to.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use http::{HeaderMap, HeaderValue};
use http_body::{Frame, SizeHint};
use muster_core::{hooks::Objection, refusal::Cause};
use prost::Message;
use prost_types::Any;
use tonic::{Code, Status, body::Body, codegen::Bytes};
use tonic_types::{ErrorInfo, pb};

use super::{
    cause::{REASON, refusal_of},
    not_master::{MASTER_ADDRESS, MASTER_NODE},
};
use crate::v1;

const DOMAIN: &str = "muster";
const HOOK_DENIAL_URL: &str = "type.googleapis.com/muster.v1.HookDenial";

/// Most clients fail a call whose trailers exceed 8 KiB. The difference is for those that HTTP/2 adds.
const TRAILER_BYTES_MAX: usize = 7680;
/// The bytes that HTTP/2 counts for a trailer besides its name and value.
const TRAILER_OVERHEAD_BYTES: usize = 32;
/// One script's words, and all objections of a denial. They leave room for a message of 1,000 characters.
const OUTPUT_BYTES_MAX: usize = 400;
const OBJECTIONS_BYTES_MAX: usize = 1500;
const GAP: &str = " [...] ";

/// Returns the details for a reason in upper case. Empty values are left out.
pub fn error_info(reason: &str, metadata: &[(&str, &str)]) -> v1::ErrorInfo {
    let known = metadata.iter().filter(|(_, value)| !value.is_empty());
    v1::ErrorInfo {
        reason: reason.to_owned(),
        domain: DOMAIN.to_owned(),
        metadata: known.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
    }
}

/// Returns the details of a refusal.
pub fn cause_info(cause: &Cause) -> v1::ErrorInfo {
    let (kind, name) = match &cause.object {
        Some(object) => (object.kind.as_str(), object.name.as_str()),
        None => ("", ""),
    };
    error_info(&cause.reason.as_str().to_ascii_uppercase(), &[("object_kind", kind), ("object_name", name)])
}

/// Returns the details of a denial by hooks, which name its first objection.
pub fn denial_info(objections: &[Objection]) -> v1::ErrorInfo {
    objection_info(&objections.first().map(brief_objection).unwrap_or_default())
}

fn objection_info(objection: &v1::HookObjection) -> v1::ErrorInfo {
    let metadata = [
        ("node", objection.node.as_str()),
        ("script", objection.script.as_str()),
        ("output", objection.output.as_str()),
    ];
    error_info("DENIED_BY_HOOK", &metadata)
}

fn brief_objection(objection: &Objection) -> v1::HookObjection {
    let mut parts = Vec::new();
    if let Some(script) = &objection.script {
        parts.extend([script.stdout.text(), script.stderr.text()]);
    }
    parts.extend(objection.reason.clone());
    let parts = parts.iter().map(|part| part.trim()).filter(|part| !part.is_empty());
    let mut output = Vec::from_iter(parts).join("\n");
    output.truncate(output.floor_char_boundary(OUTPUT_BYTES_MAX));
    v1::HookObjection {
        node: objection.node.to_string(),
        script: objection.script.as_ref().map(|script| script.name.clone()).unwrap_or_default(),
        output,
    }
}

/// Returns the status of a request that is no job, and that hooks have denied.
pub fn denied_by_hooks(message: String, objections: &[Objection]) -> Status {
    let mut denial = v1::HookDenial::default();
    for objection in objections {
        denial.objections.push(brief_objection(objection));
        if denial.encoded_len() > OBJECTIONS_BYTES_MAX {
            denial.objections.pop();
            break;
        }
    }
    let denial = Any { type_url: HOOK_DENIAL_URL.to_owned(), value: denial.encode_to_vec() };
    with_details(Code::PermissionDenied, message, vec![denial])
}

/// Returns the objections of a status that [`denied_by_hooks`] has made; `None` for any other.
pub fn hook_denial(status: &Status) -> Option<v1::HookDenial> {
    let denial = details_of(status).into_iter().find(|detail| detail.type_url == HOOK_DENIAL_URL)?;
    v1::HookDenial::decode(denial.value.as_slice()).ok()
}

fn details_of(status: &Status) -> Vec<Any> {
    pb::Status::decode(status.details()).unwrap_or_default().details
}

/// Libraries check that the details repeat the code and the message.
fn with_details(code: Code, message: String, details: Vec<Any>) -> Status {
    let whole = pb::Status { code: i32::from(code), message: message.clone(), details };
    Status::with_details(code, message, Bytes::from(whole.encode_to_vec()))
}

/// Adds the reason and the details to a response's error, whether that is in its headers or ends its stream.
pub(super) fn with_error_info(mut response: http::Response<Body>) -> http::Response<Body> {
    if response.headers().contains_key("grpc-status") {
        complete(response.headers_mut());
        return response;
    }
    response.map(|inner| Body::new(CompletedBody(inner)))
}

fn complete(trailers: &mut HeaderMap) {
    if trailers.get("grpc-status").is_none_or(|code| code.as_bytes() == b"0") {
        return;
    }
    let Some(status) = Status::from_header_map(trailers) else { return };
    let cause = refusal_of(&status).cause;
    trailers.insert(REASON, HeaderValue::from_static(cause.reason.as_str()));
    let mut details = details_of(&status);
    // A standby passes on the master's answer.
    if details.iter().any(|detail| detail.type_url == ErrorInfo::TYPE_URL) {
        return;
    }
    let v1::ErrorInfo { reason, domain, metadata } = status_info(&status, &cause);
    let info = pb::ErrorInfo { reason, domain, metadata };
    details.insert(0, Any { type_url: ErrorInfo::TYPE_URL.to_owned(), value: info.encode_to_vec() });

    trailers.remove("grpc-message");
    trailers.remove("grpc-status-details-bin");
    let details_bytes = with_details(status.code(), String::new(), details.clone()).details().len();
    let room = TRAILER_BYTES_MAX.saturating_sub(size_of_trailers(trailers) + details_bytes * 4 / 3);
    let completed = with_details(status.code(), shortened(status.message(), room), details);
    completed.add_header(trailers).expect("the message and the details are encoded as ASCII");
}

fn status_info(status: &Status, cause: &Cause) -> v1::ErrorInfo {
    if let Some(denial) = hook_denial(status) {
        return objection_info(&denial.objections.into_iter().next().unwrap_or_default());
    }
    let mut info = cause_info(cause);
    for (key, trailer) in [("master_node", MASTER_NODE), ("master_address", MASTER_ADDRESS)] {
        if let Some(value) = status.metadata().get(trailer)
            && let Ok(value) = value.to_str()
        {
            info.metadata.insert(key.to_owned(), value.to_owned());
        }
    }
    info
}

fn size_of_trailers(trailers: &HeaderMap) -> usize {
    trailers.iter().map(|(name, value)| name.as_str().len() + value.len() + TRAILER_OVERHEAD_BYTES).sum()
}

/// Returns what a character of a message costs, in thirds of a byte. It is sent twice: percent-encoded, and in Base64.
fn thirds(character: char) -> usize {
    let is_plain = character.is_ascii_graphic() && !"\"#%<>`?{}".contains(character);
    let percent_encoded = if is_plain { 3 } else { 9 };
    (percent_encoded + 4) * character.len_utf8()
}

/// Cuts the middle out of a message that does not fit. Its end often has the cause or the remedy.
fn shortened(message: &str, room_bytes: usize) -> String {
    let room = 3 * room_bytes;
    if message.chars().map(thirds).sum::<usize>() <= room {
        return message.to_owned();
    }
    let head = fitting_bytes(message.chars(), room / 2);
    let tail = fitting_bytes(message.chars().rev(), room / 2);
    format!("{}{GAP}{}", &message[..head], &message[message.len() - tail..])
}

fn fitting_bytes(characters: impl Iterator<Item = char>, room_thirds: usize) -> usize {
    let (mut used, mut bytes) = (0, 0);
    for character in characters {
        used += thirds(character);
        if used > room_thirds {
            break;
        }
        bytes += character.len_utf8();
    }
    bytes
}

/// A response's body whose trailers get the details.
struct CompletedBody(Body);

impl http_body::Body for CompletedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut polled = Pin::new(&mut self.0).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &mut polled
            && let Some(trailers) = frame.trailers_mut()
        {
            complete(trailers);
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{names::NodeName, refusal::Refusal};
    use tonic_types::StatusExt;

    use super::{
        super::{cause::unmet, not_master::redirect},
        *,
    };

    /// Returns a status as a client receives it, after it has passed so many gates.
    fn received(status: Status, gates: usize) -> Status {
        let mut response: http::Response<Body> = status.into_http();
        for _ in 0..gates {
            response = with_error_info(response);
        }
        assert!(size_of_trailers(response.headers()) < 8000, "{:?}", response.headers());
        let status = Status::from_header_map(response.headers()).unwrap();
        assert_eq!(pb::Status::decode(status.details()).unwrap().message, status.message());
        status
    }

    #[test]
    fn every_status_gets_one_error_info_with_its_metadata() {
        let missing = Refusal::not_found("no".to_owned()).about("storage pool", "san");
        for (status, reason, key, value) in [
            (unmet(missing), "NOT_FOUND", "object_kind", Some("storage_pool")),
            (redirect("node2", "192.0.2.2:1810"), "NOT_MASTER", "master_address", Some("192.0.2.2:1810")),
            (Status::permission_denied("no"), "PERMISSION_DENIED", "object_kind", None),
            (Status::internal(""), "OTHER", "object_kind", None),
        ] {
            let status = received(status, 2);
            let info = status.get_details_error_info().unwrap();
            assert_eq!((info.reason.as_str(), info.domain.as_str()), (reason, DOMAIN));
            assert_eq!(info.metadata.get(key).map(String::as_str), value);
            assert_eq!(details_of(&status).len(), 1);
        }
    }

    #[test]
    fn long_denials_fit_the_trailers_and_keep_their_old_reason() {
        let node = NodeName::parse("node1").unwrap();
        let objections = vec![Objection { node, script: None, reason: Some("ü".repeat(5000)) }; 100];
        for text in ["word ", "ü", "x"] {
            let message = format!("cannot {}: ask an admin", text.repeat(5000));
            let status = received(denied_by_hooks(message, &objections), 1);
            assert!(status.message().starts_with("cannot ") && status.message().ends_with("ask an admin"));
            let info = status.get_details_error_info().unwrap();
            assert_eq!((info.reason.as_str(), info.metadata["node"].as_str()), ("DENIED_BY_HOOK", "node1"));
            assert_eq!(hook_denial(&status).unwrap().objections.len(), 3);
            assert_eq!(status.metadata().get(REASON).unwrap().to_str().unwrap(), "permission_denied");
        }
    }
}
