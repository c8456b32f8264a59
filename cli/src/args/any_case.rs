//! A wrapper that makes a parser of keywords accept them in any case, and with `-` for `_`.

use std::ffi::OsStr;

use clap::{
    Arg, Command,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser},
};

/// A parser of lower-case keywords that accepts other spellings of them.
#[derive(Debug, Clone)]
pub(super) struct AnyCase(pub(super) PossibleValuesParser);

impl TypedValueParser for AnyCase {
    type Value = String;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<String, clap::Error> {
        let normalized = value.to_string_lossy().trim().to_ascii_lowercase().replace('-', "_");
        // The error must quote the value as it was typed.
        self.0.parse_ref(command, arg, normalized.as_ref()).or_else(|_| self.0.parse_ref(command, arg, value))
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}
