//! The cluster's hook parameters, and the classification of a script's result under them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    HookPhase, HooksVersion, ScriptMode, ScriptOutcome,
    timeouts::{KILL_DEFAULT_MS, LimitBounds, TIMEOUT_MAX_DEFAULT_MS, WARN_DEFAULT_MS},
};

/// The shortest budget of a phase: the grace of a script that is ended is part of it.
pub const BUDGET_MS_MIN: u64 = 3_000;
/// `EX_TEMPFAIL` of sysexits.h, with which a script defers a job (hook rule W1).
pub const EXIT_DEFER: u8 = 75;
const DEFER_INTERVAL_DEFAULT_MS: u64 = 60_000;
const DEFER_DEADLINE_DEFAULT_MS: u64 = 24 * 3_600_000;

/// The interpretation of exit codes (hook rules R1, R9).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExitCodes {
    /// 0 allows, all else denies.
    #[default]
    Strict,
    /// 0 success, 1-31 error, 32-63 warning, 64-255 reserved (error).
    Graded,
}

/// The policy after the first error in a directory (hook rules R2, R9).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnError {
    /// The later scripts run too.
    Continue,
    /// The directory ends.
    Stop,
}

/// The policy for an unreachable node in the pre phase (hook rules R3, R10).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnUnreachable {
    /// No deny, a warning.
    #[default]
    Allow,
    Deny,
}

/// The policy for a script that times out in the pre phase (hook rules R4, R10).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnTimeout {
    #[default]
    Deny,
    Allow,
}

/// The cluster's hook parameters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookPolicy {
    /// `hooks_version`: the interface that scripts see.
    pub version: HooksVersion,
    /// `exit_codes`.
    pub exit_codes: ExitCodes,
    /// `hook_on_error`; unset means `continue` for strict and `stop` for graded.
    pub on_error: Option<OnError>,
    /// `hook_unreachable`.
    pub unreachable: OnUnreachable,
    /// `hook_timeout`.
    pub timeout: OnTimeout,
    /// `hook_master_required` (R5).
    pub master_required: bool,
    /// `hook_timeout_max`: bound of a script's own kill limit, in milliseconds (X8).
    pub timeout_max_ms: u64,
    /// `hook_warn_limit`: of scripts that set none, in milliseconds (X8).
    pub warn_ms: u64,
    /// `hook_kill_limit`: of scripts that set none, in milliseconds (X8).
    pub kill_ms: u64,
    /// `hook_phase_budget`: time for all scripts of a phase on a node, in milliseconds; none for no bound.
    pub budget_ms: Option<u64>,
    /// `hook_policy`: what differs in single directories, by name (`node-add-pre.d`).
    pub directories: BTreeMap<String, DirectoryPolicy>,
    /// The modes of guards, by `SCRIPT` for all directories or by `DIRECTORY/SCRIPT`. The result of [`HookPolicy::of`] has
    /// only the first form.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub modes: BTreeMap<String, ScriptMode>,
    /// Whether [`EXIT_DEFER`] defers the job. Only a directory can set it, so it is false except in the result of
    /// [`HookPolicy::of`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub defer: bool,
    /// Whether missed runs are delivered later (hook rule B1), or an effect's failed runs again (O4). Only a directory can set it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub redeliver: bool,
}

/// The timing of a deferral (hook rules W3, W4).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeferLimits {
    /// The pause before the scripts run again.
    pub interval_ms: u64,
    /// The time from the first deferral until the job fails.
    pub deadline_ms: u64,
}

/// One directory's overrides of the cluster's hook parameters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryPolicy {
    /// `exit_codes`.
    pub exit_codes: Option<ExitCodes>,
    /// `on_error`.
    pub on_error: Option<OnError>,
    /// `unreachable`.
    pub unreachable: Option<OnUnreachable>,
    /// `timeout`.
    pub timeout: Option<OnTimeout>,
    /// `warn_limit` in milliseconds.
    pub warn_ms: Option<u64>,
    /// `kill_limit` in milliseconds.
    pub kill_ms: Option<u64>,
    /// `phase_budget` in milliseconds; 0 for none there, whatever the cluster has.
    pub budget_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defer: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defer_interval_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defer_deadline_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redeliver: Option<bool>,
}

impl DirectoryPolicy {
    /// This, with all that is set in `change` on top.
    #[must_use]
    pub fn changed(&self, change: &DirectoryPolicy) -> DirectoryPolicy {
        DirectoryPolicy {
            exit_codes: change.exit_codes.or(self.exit_codes),
            on_error: change.on_error.or(self.on_error),
            unreachable: change.unreachable.or(self.unreachable),
            timeout: change.timeout.or(self.timeout),
            warn_ms: change.warn_ms.or(self.warn_ms),
            kill_ms: change.kill_ms.or(self.kill_ms),
            budget_ms: change.budget_ms.or(self.budget_ms),
            defer: change.defer.or(self.defer),
            defer_interval_ms: change.defer_interval_ms.or(self.defer_interval_ms),
            defer_deadline_ms: change.defer_deadline_ms.or(self.defer_deadline_ms),
            redeliver: change.redeliver.or(self.redeliver),
        }
    }
}

impl Default for HookPolicy {
    fn default() -> Self {
        HookPolicy {
            version: HooksVersion::default(),
            exit_codes: ExitCodes::default(),
            on_error: None,
            unreachable: OnUnreachable::default(),
            timeout: OnTimeout::default(),
            master_required: true,
            timeout_max_ms: TIMEOUT_MAX_DEFAULT_MS,
            warn_ms: WARN_DEFAULT_MS,
            kill_ms: KILL_DEFAULT_MS,
            budget_ms: None,
            directories: BTreeMap::new(),
            modes: BTreeMap::new(),
            defer: false,
            redeliver: false,
        }
    }
}

/// The class of one script's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    Success,
    /// Shown, denies nothing.
    Warning,
    /// Defers the job, unless another result denies it.
    Deferred,
    /// Denies in pre.
    Error,
}

impl HookPolicy {
    /// What holds in one directory: the cluster's parameters, and what differs there on top.
    #[must_use]
    pub fn of(&self, directory: &str) -> HookPolicy {
        let none = DirectoryPolicy::default();
        let own = self.directories.get(directory).unwrap_or(&none);
        HookPolicy {
            exit_codes: own.exit_codes.unwrap_or(self.exit_codes),
            on_error: own.on_error.or(self.on_error),
            unreachable: own.unreachable.unwrap_or(self.unreachable),
            timeout: own.timeout.unwrap_or(self.timeout),
            warn_ms: own.warn_ms.unwrap_or(self.warn_ms),
            kill_ms: own.kill_ms.unwrap_or(self.kill_ms),
            budget_ms: own.budget_ms.or(self.budget_ms).filter(|ms| *ms > 0),
            directories: BTreeMap::new(),
            modes: self.modes_in(directory),
            defer: own.defer.unwrap_or(self.defer),
            redeliver: own.redeliver.unwrap_or(self.redeliver),
            ..*self
        }
    }

    fn modes_in(&self, directory: &str) -> BTreeMap<String, ScriptMode> {
        if self.modes.is_empty() || !matches!(HookPhase::of_directory(directory), Some((_, HookPhase::Pre))) {
            return BTreeMap::new();
        }
        let general =
            self.modes.iter().filter(|(key, _)| !key.contains('/')).map(|(key, mode)| (key.as_str(), mode));
        let own = self
            .modes
            .iter()
            .filter_map(|(key, mode)| Some((key.strip_prefix(directory)?.strip_prefix('/')?, mode)));
        general.chain(own).map(|(name, mode)| (name.to_owned(), mode.clone())).collect()
    }

    /// Returns the mode of a script in the result of [`HookPolicy::of`]. A directory before its name is ignored.
    pub fn mode(&self, script: &str) -> ScriptMode {
        let name = script.rsplit('/').next().unwrap_or(script);
        self.modes.get(name).cloned().unwrap_or_default()
    }

    /// Returns the mode of a script in a directory.
    pub fn mode_of(&self, directory: &str, script: &str) -> ScriptMode {
        self.modes_in(directory).remove(script).unwrap_or_default()
    }

    /// Whether `unreachable=deny` is set on the directory itself.
    pub fn fails_closed(&self, directory: &str) -> bool {
        self.directories.get(directory).is_some_and(|own| own.unreachable == Some(OnUnreachable::Deny))
    }

    /// Returns the timing of deferrals by the scripts of a directory.
    pub fn defer_limits(&self, directory: &str) -> DeferLimits {
        let own = self.directories.get(directory);
        DeferLimits {
            interval_ms: own.and_then(|own| own.defer_interval_ms).unwrap_or(DEFER_INTERVAL_DEFAULT_MS),
            deadline_ms: own.and_then(|own| own.defer_deadline_ms).unwrap_or(DEFER_DEADLINE_DEFAULT_MS),
        }
    }

    /// The limits of scripts in one directory (hook rule X8).
    pub fn limit_bounds(&self, directory: &str) -> LimitBounds {
        let HookPolicy { warn_ms, kill_ms, timeout_max_ms: max_ms, .. } = self.of(directory);
        LimitBounds { warn_ms, kill_ms, max_ms }
    }

    /// What follows the first error, defaults filled in (hook rules R2, R9).
    pub fn on_error(&self) -> OnError {
        self.on_error.unwrap_or(match self.exit_codes {
            ExitCodes::Strict => OnError::Continue,
            ExitCodes::Graded => OnError::Stop,
        })
    }

    /// The class of a result (hook rules R1, R4, R9, R10, W1).
    pub fn class(&self, outcome: &ScriptOutcome) -> Class {
        match outcome {
            ScriptOutcome::Passed => Class::Success,
            ScriptOutcome::Failed { code: EXIT_DEFER } if self.defer => Class::Deferred,
            ScriptOutcome::Failed { code } => match (self.exit_codes, code) {
                (ExitCodes::Graded, 32..=63) => Class::Warning,
                (ExitCodes::Graded | ExitCodes::Strict, _) => Class::Error,
            },
            // The phase's budget is a time limit too.
            ScriptOutcome::TimedOut { .. }
            | ScriptOutcome::OverBudget { .. }
            | ScriptOutcome::NotBegun { .. } => match self.timeout {
                OnTimeout::Deny => Class::Error,
                OnTimeout::Allow => Class::Warning,
            },
            ScriptOutcome::Killed { .. }
            | ScriptOutcome::NotExecutable { .. }
            | ScriptOutcome::OutputTooLarge { .. }
            | ScriptOutcome::Ended
            | ScriptOutcome::Lost => Class::Error,
        }
    }

    /// What must be said of an outcome beside its class (hook rule R9).
    pub fn remark(&self, outcome: &ScriptOutcome) -> Option<String> {
        match (self.exit_codes, outcome) {
            (ExitCodes::Graded, ScriptOutcome::Failed { code: code @ 64.. })
                if self.class(outcome) == Class::Error =>
            {
                Some(format!("exit code {code} is reserved (64 to 255) and counts as an error"))
            }
            (ExitCodes::Graded | ExitCodes::Strict, _) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_has_what_is_set_for_it_and_the_clusters_else() {
        let own = DirectoryPolicy {
            exit_codes: Some(ExitCodes::Graded),
            timeout: Some(OnTimeout::Allow),
            kill_ms: Some(5_000),
            budget_ms: Some(10_000),
            ..DirectoryPolicy::default()
        };
        let policy = HookPolicy {
            unreachable: OnUnreachable::Deny,
            directories: [("node-add-pre.d".to_owned(), own)].into(),
            ..HookPolicy::default()
        };
        let there = policy.of("node-add-pre.d");
        assert_eq!((there.exit_codes, there.timeout), (ExitCodes::Graded, OnTimeout::Allow));
        assert_eq!((there.kill_ms, there.budget_ms), (5_000, Some(10_000)));
        assert_eq!((there.unreachable, there.warn_ms), (OnUnreachable::Deny, WARN_DEFAULT_MS));
        let mut free = policy.clone();
        free.budget_ms = Some(9_000);
        free.directories.get_mut("node-add-pre.d").unwrap().budget_ms = Some(0);
        assert_eq!((free.of("node-add-pre.d").budget_ms, free.of("x").budget_ms), (None, Some(9_000)));
        // Graded stops at the first error by itself, also where only the directory is graded.
        assert_eq!(there.on_error(), OnError::Stop);
        let elsewhere = policy.of("node-add-post.d");
        assert_eq!(elsewhere, HookPolicy { directories: BTreeMap::new(), ..policy.clone() });
    }

    #[test]
    fn a_change_leaves_what_it_does_not_name() {
        let before = DirectoryPolicy { kill_ms: Some(1), warn_ms: Some(2), ..DirectoryPolicy::default() };
        let change = DirectoryPolicy { kill_ms: Some(3), ..DirectoryPolicy::default() };
        assert_eq!(
            before.changed(&change),
            DirectoryPolicy { kill_ms: Some(3), warn_ms: Some(2), ..DirectoryPolicy::default() }
        );
    }

    #[test]
    fn r4_r10_a_used_up_budget_is_a_time_limit() {
        let used = [ScriptOutcome::OverBudget { budget_ms: 1 }, ScriptOutcome::NotBegun { budget_ms: 1 }];
        let allow = HookPolicy { timeout: OnTimeout::Allow, ..HookPolicy::default() };
        for outcome in used {
            assert_eq!(HookPolicy::default().class(&outcome), Class::Error);
            assert_eq!(allow.class(&outcome), Class::Warning);
        }
    }
}
