//! The error of an OVF import, and the quoting of a package's texts in messages.

use crate::{params::ParamError, text::visible_line};

const QUOTED_CHARS_MAX: usize = 100;
const LISTED_MAX: usize = 20;

/// The reason why a package cannot be imported as requested.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct OvfError(pub(super) String);

impl From<ParamError> for OvfError {
    fn from(error: ParamError) -> Self {
        OvfError(error.0)
    }
}

/// Makes an untrusted text short, and safe for a terminal.
pub(super) fn quoted(text: &str) -> String {
    let start = String::from_iter(text.chars().take(QUOTED_CHARS_MAX));
    format!("\"{}{}\"", visible_line(&start), if start.len() < text.len() { "..." } else { "" })
}

/// Quotes the first texts of a list, and counts the others.
pub(super) fn listed<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    let mut texts = texts.into_iter();
    let first = Vec::from_iter(texts.by_ref().take(LISTED_MAX).map(quoted)).join(", ");
    match texts.count() {
        0 if first.is_empty() => "none".to_owned(),
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
