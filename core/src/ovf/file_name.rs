//! The name of a file that a descriptor refers to.

use super::error::{OvfError, quoted};
use crate::text::is_layout_control;

const NAME_BYTES_MAX: usize = 255;

/// The name of a visible file beside the descriptor. It is neither a path nor a URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileName(String);

impl FileName {
    pub fn parse(text: &str) -> Result<Self, OvfError> {
        let name = text.strip_prefix("./").unwrap_or(text);
        let is_refused = |c: char| matches!(c, '/' | '\\') || c.is_control() || is_layout_control(c);
        if name.contains(is_refused) || name.starts_with('.') || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Err(OvfError(format!(
                "the descriptor refers to {}: expected the name of a file beside it, not a path, a URL or a hidden file",
                quoted(text)
            )));
        }
        Ok(FileName(name.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}
