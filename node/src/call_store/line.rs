//! One line of the journal file: `CHECKSUM KIND ID TEXT`. The checksum is the start of the SHA-256 of the rest.

use muster_host::hex_of;
use sha2::{Digest, Sha256};

use crate::call_id::CallId;

const CHECKSUM_BYTES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A call's record, which replaces all earlier lines of the call.
    Record,
    Answer,
    /// The call is no longer in the journal.
    Forget,
}

impl Kind {
    fn as_str(self) -> &'static str {
        match self {
            Kind::Record => "record",
            Kind::Answer => "answer",
            Kind::Forget => "forget",
        }
    }
}

/// A parsed line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Line<'a> {
    pub(super) kind: Kind,
    pub(super) id: CallId,
    /// `None` if the checksum does not match.
    pub(super) text: Option<&'a str>,
}

fn checksum(rest: &[u8]) -> String {
    hex_of(&Sha256::digest(rest)[..CHECKSUM_BYTES])
}

/// Formats a line with its newline. `text` has none.
pub(super) fn format(kind: Kind, id: &CallId, text: &str) -> String {
    let rest = format!("{} {id} {text}", kind.as_str());
    format!("{} {rest}\n", checksum(rest.as_bytes()))
}

/// Parses a line with its newline; `None` if not even its kind and ID are intact.
pub(super) fn parse(line: &[u8]) -> Option<Line<'_>> {
    let (sum, rest) = line.strip_suffix(b"\n")?.split_at_checked(2 * CHECKSUM_BYTES)?;
    let rest = rest.get(1..)?;
    let mut parts = rest.splitn(3, |byte| *byte == b' ').map(str::from_utf8);
    let kind = parts.next()?.ok()?;
    let kind = [Kind::Record, Kind::Answer, Kind::Forget].into_iter().find(|known| known.as_str() == kind)?;
    let id = CallId::parse(parts.next()?.ok()?).ok()?;
    let text = parts.next().and_then(Result::ok).filter(|_| checksum(rest).as_bytes() == sum);
    Some(Line { kind, id, text })
}
