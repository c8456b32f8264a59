//! Errors in parameters.

use crate::text::visible_line;

/// Longest part of a refused name or value that an error repeats, in characters.
const SHOWN_CHARS_MAX: usize = 80;

/// An invalid parameter, value or list of parameters.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ParamError(pub String);

/// Returns user input in a form that is safe to repeat in an error.
pub(crate) fn shown(text: &str) -> String {
    let more = if text.chars().nth(SHOWN_CHARS_MAX).is_some() { "..." } else { "" };
    visible_line(&text.chars().take(SHOWN_CHARS_MAX).collect::<String>()) + more
}

impl ParamError {
    /// Reports a value that a parameter does not accept. `kind` is for example `hypervisor`.
    pub fn value(kind: &str, name: &str, value: &str, accepted: &str) -> Self {
        ParamError(format!("invalid {kind} parameter {}={}: expected {accepted}", shown(name), shown(value)))
    }

    /// Reports a malformed list of private parameters, without repeating any part of it.
    pub(super) fn private_list(kind: &str) -> Self {
        ParamError(format!(
            "invalid list of {kind} parameters: expected NAME=VALUE,... with names of letters, digits, hyphens and \
             underscores, and \\, for a comma in a value"
        ))
    }

    /// Reports a name that is not among `known`.
    pub fn unknown(kind: &str, name: &str, known: &[&str]) -> Self {
        let hint = match crate::names::nearest(&shown(name), known.iter().copied()) {
            Some(near) => format!("did you mean {near}?"),
            None => format!("expected one of {}", known.join(", ")),
        };
        ParamError(format!("unknown {kind} parameter {}: {hint}", shown(name)))
    }
}
