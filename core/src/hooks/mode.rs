//! The mode of a guard, which decides what its denial does (hook rules G1 to G3).

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::ScriptOutcome;
use crate::names::is_subject_name;

/// Shells exit with this code or a higher one if a command could not be run, or has died of a signal.
const EXIT_SHELL_MIN: u8 = 126;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum ScriptMode {
    #[default]
    Enforce,
    /// A denial is only a warning.
    Warn,
    /// A denial makes the job wait for a member of this group.
    Approve(String),
}

/// An invalid mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected enforce, warn or approve=GROUP")]
pub struct ScriptModeError;

impl FromStr for ScriptMode {
    type Err = ScriptModeError;

    fn from_str(text: &str) -> Result<Self, ScriptModeError> {
        match text.split_once('=') {
            None if text == "enforce" => Ok(Self::Enforce),
            None if text == "warn" => Ok(Self::Warn),
            Some(("approve", group)) if is_subject_name(group) => Ok(Self::Approve(group.to_owned())),
            Some(_) | None => Err(ScriptModeError),
        }
    }
}

impl fmt::Display for ScriptMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Enforce => f.write_str("enforce"),
            Self::Warn => f.write_str("warn"),
            Self::Approve(group) => write!(f, "approve={group}"),
        }
    }
}

impl TryFrom<String> for ScriptMode {
    type Error = ScriptModeError;

    fn try_from(text: String) -> Result<Self, ScriptModeError> {
        text.parse()
    }
}

impl From<ScriptMode> for String {
    fn from(mode: ScriptMode) -> String {
        mode.to_string()
    }
}

impl ScriptOutcome {
    /// Whether the script has said no, and has not merely crashed.
    pub(super) fn is_decision(&self) -> bool {
        matches!(self, Self::Failed { code } if *code < EXIT_SHELL_MIN)
    }

    /// Whether the script, or a program that it needs, could not be started.
    pub(super) fn is_failure_to_start(&self) -> bool {
        matches!(self, Self::NotExecutable { .. } | Self::Failed { code: 126 | 127 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_parsed_strictly() {
        for text in ["enforce", "warn", "approve=dba", "approve=Change Board"] {
            assert_eq!(text.parse::<ScriptMode>().unwrap().to_string(), text);
        }
        for text in ["", "Warn", "approve", "approve=", "approve= dba", "warn=dba", "approve=a\nb"] {
            assert_eq!(text.parse::<ScriptMode>(), Err(ScriptModeError), "{text}");
        }
    }
}
