//! Free text that users keep with an instance. It reaches neither the guest nor the environment of a script.

use serde::{Deserialize, Serialize};

use crate::text::is_layout_control;

/// The longest notes. Every listing and every change of an instance carries them.
pub const NOTES_BYTES_MAX: usize = 4096;

/// Lines of plain text, which are safe to print on a terminal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Notes(Box<str>);

/// Why a text cannot be an instance's notes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotesError {
    #[error("the notes have {0} bytes, but at most {NOTES_BYTES_MAX} are allowed")]
    TooLong(usize),
    #[error("line {line} of the notes has the control character {}", .found.escape_unicode())]
    Control { line: usize, found: char },
}

impl Notes {
    /// Parses a text. CR LF, which browsers send, becomes LF, and blank space around the text is dropped.
    pub fn parse(text: &str) -> Result<Self, NotesError> {
        let text = text.replace("\r\n", "\n");
        let is_refused = |c: &char| (c.is_control() && *c != '\t') || is_layout_control(*c);
        for (line, content) in (1..).zip(text.split('\n')) {
            if let Some(found) = content.chars().find(is_refused) {
                return Err(NotesError::Control { line, found });
            }
        }
        match text.trim() {
            text if text.len() > NOTES_BYTES_MAX => Err(NotesError::TooLong(text.len())),
            text => Ok(Notes(text.into())),
        }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_are_bounded_lines_without_control_characters() {
        assert_eq!(Notes::parse(" a\r\n\n\t<b> ü\n").unwrap().as_str(), "a\n\n\t<b> ü");
        assert!(Notes::parse(" \n").unwrap().is_empty());
        assert!(Notes::parse(&"ü".repeat(2048)).is_ok());
        assert_eq!(Notes::parse(&"ü".repeat(2049)), Err(NotesError::TooLong(4098)));
        for found in ['\0', '\r', '\x1b', '\u{9b}', '\u{202e}', '\u{2028}'] {
            assert_eq!(Notes::parse(&format!("a\nb{found}c")), Err(NotesError::Control { line: 2, found }));
        }
    }
}
