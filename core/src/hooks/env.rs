//! The environment of hook scripts (hook rules E1-E5). It is built once and stored with the job.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

/// The phase's value of `HOOKS_PHASE` before the operation.
pub const PHASE_PRE: &str = "PRE";
/// The phase's value of `HOOKS_PHASE` after the operation.
pub const PHASE_POST: &str = "POST";
/// The phase's value of `HOOKS_PHASE` after an operation that was denied or failed.
pub const PHASE_FAILED: &str = "FAILED";
/// `PATH` of every script (hook rule X5).
pub const SCRIPT_PATH: &str = "/sbin:/bin:/usr/sbin:/usr/bin";
/// What stands before every variable's name (hook rule E1).
pub const VARIABLE_PREFIX: &str = "GANETI_";
/// The variable that names the file with the operation as JSON (hook rule E6).
pub const OPERATION_VARIABLE: &str = "OPERATION_PATH";
/// The variable that marks a redelivered run (hook rule B3).
pub const DELAY_VARIABLE: &str = "HOOKS_DELAY_S";
/// The prefix of the directories that every operation runs on the master: `global-pre.d`, `global-post.d`.
pub const GLOBAL_PREFIX: &str = "global";
/// The prefix of the scripts that rule out nodes for an instance. They run as pre scripts, but from [`PLACE_DIRECTORY`].
pub const PLACE_PREFIX: &str = "instance-place";
pub const PLACE_DIRECTORY: &str = "instance-place.d";
/// The prefix of the scripts that `gnt-cluster roll` runs as a step. Nodes run them like pre scripts, from [`ROLL_DIRECTORY`].
pub const ROLL_PREFIX: &str = "node-roll";
pub const ROLL_DIRECTORY: &str = "node-roll.d";
/// The same for the scripts that test the guest of a restore drill.
pub const DRILL_PREFIX: &str = "backup-drill";
pub const DRILL_DIRECTORY: &str = "backup-drill.d";
/// Longest environment string, name and value and the sign between, in bytes; the kernel's bound is 128 KiB.
const STRING_BYTES_MAX: usize = 128 * 1024 - 1;

/// Most bytes of all strings together: half of what the kernel takes under the usual limit of 8 MiB for a stack, so that
/// there is room for what nodes add.
const ENV_BYTES_MAX: usize = 1024 * 1024;

/// The phase in which hooks run, before or after the operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HookPhase {
    /// Authorisation and checks.
    Pre,
    /// Logging, after the commit.
    Post,
    /// Logging, after an operation that was denied or failed.
    Failed,
}

impl HookPhase {
    /// The directory of a prefix: `node-add` gives `node-add-pre.d` (hook rule D1).
    pub fn directory(self, prefix: &str) -> String {
        match self {
            HookPhase::Pre if prefix == PLACE_PREFIX => PLACE_DIRECTORY.to_owned(),
            HookPhase::Pre if prefix == ROLL_PREFIX => ROLL_DIRECTORY.to_owned(),
            HookPhase::Pre if prefix == DRILL_PREFIX => DRILL_DIRECTORY.to_owned(),
            HookPhase::Pre => format!("{prefix}-pre.d"),
            HookPhase::Post => format!("{prefix}-post.d"),
            HookPhase::Failed => format!("{prefix}-failed.d"),
        }
    }

    /// A directory's prefix and phase: `node-add-pre.d` is `node-add` before the operation.
    pub fn of_directory(directory: &str) -> Option<(&str, Self)> {
        if [PLACE_DIRECTORY, ROLL_DIRECTORY, DRILL_DIRECTORY].contains(&directory) {
            return Some((directory.strip_suffix(".d")?, HookPhase::Pre));
        }
        [HookPhase::Pre, HookPhase::Post, HookPhase::Failed].into_iter().find_map(|phase| {
            let prefix = directory.strip_suffix(&phase.directory("")).filter(|prefix| !prefix.is_empty())?;
            Some((prefix, phase))
        })
    }
}

/// The reason why a value cannot be passed to scripts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnvError {
    /// The kernel would refuse the string at exec.
    #[error("GANETI_{name} would be {bytes} bytes long; the limit is 128 KiB")]
    TooLong {
        /// The variable, without its prefix.
        name: String,
        /// Length of the whole string.
        bytes: usize,
    },
    /// The kernel would refuse them together.
    #[error(
        "the hook variables would total {bytes} bytes; the limit is 1 MiB (the longest is GANETI_{name})"
    )]
    TooLarge {
        /// The longest variable, without its prefix.
        name: String,
        /// Length of all strings.
        bytes: usize,
    },
    /// NUL can't stand in an environment string (hook rule E3).
    #[error("the value of GANETI_{name} contains a NUL byte")]
    Nul {
        /// The variable, without its prefix.
        name: String,
    },
}

/// Variables of a hook run, their names without the `GANETI_` prefix. Copies share them: a job is copied at each of its steps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Env(Arc<BTreeMap<String, String>>);

impl Env {
    /// An environment without variables.
    pub fn new() -> Self {
        Env::default()
    }

    /// Sets a variable; the name is without prefix.
    #[must_use]
    pub fn set(mut self, name: &str, value: impl Into<String>) -> Self {
        Arc::make_mut(&mut self.0).insert(name.to_owned(), value.into());
        self
    }

    /// Sets a flag of hook rule E2: `True` or absent.
    #[must_use]
    pub fn flag(self, name: &str, given: bool) -> Self {
        if given { self.set(name, "True") } else { self }
    }

    /// Sets a boolean that is always there: `True` or `False` (E1).
    #[must_use]
    pub fn boolean(self, name: &str, value: bool) -> Self {
        self.set(name, if value { "True" } else { "False" })
    }

    /// Sets a variable that is absent when there is no value (E2).
    #[must_use]
    pub fn optional(self, name: &str, value: Option<impl Into<String>>) -> Self {
        match value {
            Some(value) => self.set(name, value),
            None => self,
        }
    }

    /// Sets a list: one blank between, empty for none (E1).
    #[must_use]
    pub fn list<T: std::fmt::Display>(self, name: &str, items: &[T]) -> Self {
        let items: Vec<String> = items.iter().map(ToString::to_string).collect();
        self.set(name, items.join(" "))
    }

    /// All of another environment's variables on top of these.
    #[must_use]
    pub fn with(mut self, other: Env) -> Self {
        Arc::make_mut(&mut self.0).extend(Arc::unwrap_or_clone(other.0));
        self
    }

    /// What a node adds for all of its scripts: itself, and where its facts are, if that is known.
    #[must_use]
    pub fn on_node(self, name: &str, data_dir: Option<&str>) -> Self {
        let kind = if self.get("MASTER") == Some(name) { "MASTER" } else { "NODE" };
        self.set("HOST_NAME", name).set("HOST_TYPE", kind).optional("DATA_DIR", data_dir)
    }

    /// What a node adds for one script: its own kill limit, in whole seconds, rounded up.
    #[must_use]
    pub fn for_script(self, kill_ms: u64) -> Self {
        self.set("HOOK_KILL_TIMEOUT_S", kill_ms.div_ceil(1000).to_string())
    }

    /// The value of a variable, its name without prefix.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Names (without prefix) and values, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Checks that the kernel will take every string (refused at check, not at exec).
    ///
    /// # Errors
    /// When a value holds NUL or is too long, the first such being named, or when all are too long together.
    pub fn validate(&self) -> Result<(), EnvError> {
        let length = |name: &str, value: &str| VARIABLE_PREFIX.len() + name.len() + 1 + value.len();
        for (name, value) in &*self.0 {
            let bytes = length(name, value);
            if bytes > STRING_BYTES_MAX {
                return Err(EnvError::TooLong { name: name.clone(), bytes });
            }
            if value.contains('\0') {
                return Err(EnvError::Nul { name: name.clone() });
            }
        }
        // Each ends with a NUL.
        let bytes = self.0.iter().map(|(name, value)| length(name, value) + 1).sum();
        let longest = self.0.iter().max_by_key(|(name, value)| length(name, value));
        match longest {
            Some((name, _)) if bytes > ENV_BYTES_MAX => Err(EnvError::TooLarge { name: name.clone(), bytes }),
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_kernel_would_refuse_is_refused_by_name_and_size() {
        let part = "x".repeat(STRING_BYTES_MAX / 2);
        let of = |parts: usize| {
            (0..parts).fold(Env::new(), |env, part_no| env.set(&format!("P{part_no}"), &*part))
        };
        assert_eq!(of(15).validate(), Ok(()));
        let why = of(17).validate().unwrap_err().to_string();
        assert!(why.contains("bytes; the limit is 1 MiB (the longest is GANETI_P16)"), "{why}");
        let long = Env::new().set("LONG", "x".repeat(STRING_BYTES_MAX)).validate().unwrap_err();
        assert!(matches!(long, EnvError::TooLong { .. }), "{long}");
        let nul = Env::new().set("NUL", "a\0b").validate().unwrap_err();
        assert!(matches!(nul, EnvError::Nul { .. }), "{nul}");
    }
}
