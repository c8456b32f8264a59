//! Refuses a request with a part that its receiver does not support. Protobuf's decoder would skip that part without a word.
//!
//! Every server holds requests to its own level. During an upgrade, the previous level applies to what clients ask of the
//! cluster, and to what the master sends to an old node.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
};

use http_body::Frame;
use muster_core::refusal::Refusal;
use muster_host::{Level, VERSION};
use prost::Message;
use tonic::{Code, Status, body::Body, codegen::Bytes};

use super::{
    cause::unmet,
    protocols::incompatible,
    scanner::{Found, Scanner},
    schema::{Content, Method, SCHEMA, Schema},
};

/// The message whose fields are the operations.
const OPERATION: &str = "Operation";

/// Refuses a part of a request that this daemon does not know.
pub fn unknown(part: &str) -> Status {
    let text = format!(
        "this daemon runs Muster {VERSION}, which does not know {part}: correct the request, or upgrade its host"
    );
    // A master takes the mark for an answer of the node, and not for its silence.
    Status::with_metadata(Code::InvalidArgument, text, incompatible(String::new()).metadata().clone())
}

/// Refuses something that the cluster's level lacks. `hosts` is empty where they are not known.
pub fn needs_upgrade(part: &str, hosts: &[String]) -> Status {
    let remedy = match hosts {
        [] => "gnt-node list names the hosts that are left".to_owned(),
        hosts => format!("upgrade {}", hosts.join(", ")),
    };
    let release = Level::CURRENT.release;
    unmet(Refusal::node_unavailable(format!(
        "cannot use {part} until every host runs Muster {release}: {remedy}"
    )))
}

/// Tells whether a call of this method can be or contain something that the previous level lacks.
pub fn may_be_new(path: &str) -> bool {
    SCHEMA.method(path).is_some_and(|method| method.has_new)
}

/// Names the first part of a request for this method that the previous level lacks.
pub fn new_part(path: &str, request: &impl Message) -> Option<String> {
    let mut check = Check::new(&SCHEMA, path, Level::PREVIOUS)?;
    let body = request.encode_to_vec();
    let length = u32::try_from(body.len()).unwrap_or(u32::MAX).to_be_bytes();
    check.unsupported(&[&[0], &length[..], &body].concat()).expect("it was encoded here")
}

/// The check of one call's requests against a level.
struct Check {
    method: &'static Method,
    scanner: Scanner,
    allows_new: bool,
}

impl Check {
    /// Returns `None` for a method that is not Muster's.
    fn new(schema: &'static Schema, path: &str, level: Level) -> Option<Self> {
        let method = schema.method(path)?;
        Some(Check {
            method,
            scanner: Scanner::new(schema, method.request),
            allows_new: level == Level::CURRENT,
        })
    }

    /// Takes the next bytes, and names the first part in them that the level lacks.
    fn unsupported(&mut self, mut data: &[u8]) -> Result<Option<String>, Status> {
        while let Some(found) = self.scanner.next(&mut data)? {
            if let Some(part) = self.name_if_unsupported(found) {
                return Ok(Some(part));
            }
        }
        Ok(None)
    }

    fn name_if_unsupported(&self, found: Found) -> Option<String> {
        let is_refused = |is_new: bool| is_new && !self.allows_new;
        match found {
            Found::Message => {
                is_refused(self.method.is_new).then(|| format!("the method {}", self.method.path))
            }
            Found::Field { field, .. } if !is_refused(field.is_new) => None,
            Found::Field { owner, field } if owner.name == OPERATION => {
                Some(format!("the operation {}", field.name))
            }
            Found::Field { owner, field } => Some(format!("the field {} of {}", field.name, owner.name)),
            Found::UnknownField { owner, number } if owner.name == OPERATION => {
                Some(format!("operation {number}"))
            }
            Found::UnknownField { owner, number } => Some(format!("field {number} of {}", owner.name)),
            Found::Value { field, number } => {
                let Content::Enum(values) = field.content else { return None };
                match values.iter().find(|value| value.number == number) {
                    Some(value) => is_refused(value.is_new).then(|| format!("the value {}", value.name)),
                    None => Some(format!("the value {} of {}", number.cast_signed(), field.name)),
                }
            }
        }
    }
}

/// A request's body that fails before its last bytes of an unsupported message are read.
struct CheckedBody {
    inner: Body,
    check: Check,
    refuse: Box<dyn Fn(&str) -> Status + Send>,
    refusal: Arc<OnceLock<Status>>,
}

impl http_body::Body for CheckedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            let refusal = match self.check.unsupported(data) {
                Ok(None) => None,
                Ok(Some(part)) => Some((self.refuse)(&part)),
                Err(malformed) => Some(malformed),
            };
            if let Some(refusal) = refusal {
                return Poll::Ready(Some(Err(self.refusal.get_or_init(|| refusal).clone())));
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}

/// The refusal of a request, once its body has been read as far as an unsupported part.
#[derive(Default)]
pub struct Verdict(Arc<OnceLock<Status>>);

impl Verdict {
    /// Replaces the outcome of a refused call by the refusal. A call that passes its request on sees only a broken stream.
    pub fn apply<E>(&self, outcome: Result<http::Response<Body>, E>) -> Result<http::Response<Body>, E> {
        match self.0.get() {
            Some(refusal) => Ok(refusal.clone().into_http()),
            None => outcome,
        }
    }
}

/// Holds a request to a level. `refuse` makes the error from the name of an unsupported part.
pub fn hold_to_level(
    request: http::Request<Body>,
    level: Level,
    refuse: impl Fn(&str) -> Status + Send + 'static,
) -> (http::Request<Body>, Verdict) {
    let verdict = Verdict::default();
    let Some(check) = Check::new(&SCHEMA, request.uri().path(), level) else { return (request, verdict) };
    let refusal = verdict.0.clone();
    (request.map(|inner| Body::new(CheckedBody { inner, check, refuse: Box::new(refuse), refusal })), verdict)
}

#[cfg(test)]
mod tests {
    use super::{
        super::schema::{Field, MessageType, Value},
        *,
    };

    /// The tables of `proto/codegen/made_up`.
    static MADE_UP: Schema = include!("../../generated/made_up.rs");

    fn unsupported(level: Level, method: &str, message: &[u8]) -> Option<String> {
        let bytes = [&[0, 0, 0, 0, u8::try_from(message.len()).unwrap()], message].concat();
        let path = format!("/muster.v1.Jobs/{method}");
        let whole = Check::new(&MADE_UP, &path, level).unwrap().unsupported(&bytes).unwrap();
        let mut check = Check::new(&MADE_UP, &path, level).unwrap();
        assert_eq!(bytes.chunks(1).find_map(|byte| check.unsupported(byte).unwrap()), whole);
        whole
    }

    #[test]
    fn made_up_additions_are_refused_only_at_the_previous_level() {
        for (method, message, part) in [
            ("Submit", &b"\x0a\x04\x0a\x02\x10\x01"[..], "the field gently of Stop"),
            ("Submit", b"\x0a\x02\x12\x00", "the operation teleport"),
            ("Submit", b"\x12\x02\x01\x02", "the value SHRUG"),
            ("Submit", b"\x10\x02", "the value SHRUG"),
            ("Rewind", b"", "the method /muster.v1.Jobs/Rewind"),
        ] {
            assert_eq!(unsupported(Level::PREVIOUS, method, message).as_deref(), Some(part));
            assert_eq!(unsupported(Level::CURRENT, method, message), None, "{part}");
        }
        let has_new = Vec::from_iter(MADE_UP.methods.iter().map(|method| method.has_new));
        assert_eq!(has_new, [false, true, true], "Ping, Rewind and Submit");
    }

    #[test]
    fn what_the_previous_release_sends_passes_and_what_no_release_has_does_not() {
        for level in [Level::PREVIOUS, Level::CURRENT] {
            // The text looks like a field, and the last field has been removed since.
            assert_eq!(
                unsupported(level, "Submit", b"\x0a\x06\x0a\x04\x0a\x02\x10\x01\x12\x01\x01\x1a\x01x"),
                None
            );
            for (message, part) in [
                (&b"\x0a\x04\x0a\x02\x48\x00"[..], "field 9 of Stop"),
                (b"\x0a\x02\x4a\x00", "operation 9"),
                (b"\x12\x01\x09", "the value 9 of endings"),
                (b"\x4d1234", "field 9 of Request"),
            ] {
                assert_eq!(unsupported(level, "Submit", message).as_deref(), Some(part));
            }
        }
    }
}
