//! Changes to the hook time limits and to per-directory hook policies.

use serde::{Deserialize, Serialize};

use super::hook_modes::ModeChange;
use crate::{
    hooks::{
        BUDGET_MS_MIN, DirectoryPolicy, HookPhase, HookPolicy, HooksVersion, KILL_DEFAULT_MS, OnUnreachable,
        PLACE_DIRECTORY, WARN_DEFAULT_MS,
    },
    ops::{
        ClusterDestroy, ClusterInit, ClusterVerify, EffectKind, GLOBAL_PREFIX, Operation, Refusal,
        SYNC_PREFIX, UnusedDirectory, hook_directories, used_directories,
    },
};

/// The longest limit that can be set: seven days, as of `hook_timeout_max`.
const LIMIT_MS_MAX: u64 = 7 * 24 * 3_600_000;

/// The engine looks at deferred jobs once a second.
const DEFER_MS_MIN: u64 = 1_000;
/// The longest deferral, which reaches the next monthly maintenance window.
const DEFER_MS_MAX: u64 = 35 * 24 * 3_600_000;

/// A change of one directory's policy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryChange {
    /// For example `instance-add-pre.d`.
    pub directory: String,
    /// What was set before is gone.
    pub reset: bool,
    /// What is set; the rest stays.
    pub set: DirectoryPolicy,
}

impl DirectoryChange {
    /// Whether it does nothing but set `unreachable=allow` on a directory of hook rule R11.
    pub(super) fn only_lifts_guard(&self) -> bool {
        let allow = DirectoryPolicy { unreachable: Some(OnUnreachable::Allow), ..DirectoryPolicy::default() };
        let is_guard = self.directory == PLACE_DIRECTORY || guards_on_master(&self.directory);
        is_guard && !self.reset && self.set == allow
    }
}

/// Whether a directory is `global-pre.d`, or the pre directory of an effect.
fn guards_on_master(directory: &str) -> bool {
    let Some((prefix, HookPhase::Pre)) = HookPhase::of_directory(directory) else { return false };
    prefix == GLOBAL_PREFIX || EffectKind::of_prefix(prefix).is_some()
}

/// A change of hook time limits. Absent fields are left unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookLimitsChange {
    /// `hook_warn_limit` in milliseconds.
    pub warn_ms: Option<u64>,
    /// `hook_kill_limit` in milliseconds.
    pub kill_ms: Option<u64>,
    /// `hook_phase_budget` in milliseconds; 0 for none.
    pub budget_ms: Option<u64>,
    /// Rows of `hook_policy`.
    pub directories: Vec<DirectoryChange>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub modes: Vec<ModeChange>,
}

/// A span of time as it is typed: `90s`, `10m`, `24h`.
pub(crate) fn typed(ms: u64) -> String {
    match ms {
        _ if ms == 0 || !ms.is_multiple_of(1_000) => format!("{ms}ms"),
        _ if !ms.is_multiple_of(60_000) => format!("{}s", ms / 1_000),
        _ if !ms.is_multiple_of(3_600_000) => format!("{}m", ms / 60_000),
        _ => format!("{}h", ms / 3_600_000),
    }
}

fn check_range(name: &str, ms: Option<u64>, least_ms: u64, most_ms: u64) -> Result<(), Refusal> {
    match ms {
        Some(ms) if !(least_ms..=most_ms).contains(&ms) => {
            let (least, most) = (typed(least_ms), typed(most_ms));
            Err(Refusal::invalid(format!("{name} is {}, but must be from {least} to {most}", typed(ms))))
        }
        Some(_) | None => Ok(()),
    }
}

fn check_limits(names: [&str; 3], of: &DirectoryPolicy, max_ms: u64) -> Result<(), Refusal> {
    check_range(names[0], of.warn_ms, 1, max_ms)?;
    check_range(names[1], of.kill_ms, 1, max_ms)?;
    check_range(names[2], of.budget_ms, BUDGET_MS_MIN, LIMIT_MS_MAX)
}

/// Refuses a bound below a limit that somebody has set: it would be shown, and not hold. What nobody has set is bounded
/// silently.
pub(crate) fn check_max(policy: &HookPolicy) -> Result<(), Refusal> {
    let max_ms = policy.timeout_max_ms;
    let own = |ms: u64, default: u64| Some(ms).filter(|ms| *ms != default);
    let cluster = [
        ("the cluster's hook_warn_limit".to_owned(), own(policy.warn_ms, WARN_DEFAULT_MS)),
        ("the cluster's hook_kill_limit".to_owned(), own(policy.kill_ms, KILL_DEFAULT_MS)),
    ];
    let of_directory = |(name, set): (&String, &DirectoryPolicy)| {
        [
            (format!("the warn_limit of {name}"), set.warn_ms),
            (format!("the kill_limit of {name}"), set.kill_ms),
        ]
    };
    let mut limits = cluster.into_iter().chain(policy.directories.iter().flat_map(of_directory));
    match limits.find_map(|(what, ms)| ms.filter(|ms| *ms > max_ms).map(|ms| (what, ms))) {
        Some((what, ms)) => Err(Refusal::invalid(format!(
            "hook_timeout_max is {}, which is less than {what} ({}): lower that limit too",
            typed(max_ms),
            typed(ms)
        ))),
        None => Ok(()),
    }
}

impl HookLimitsChange {
    /// The parameters after the change.
    ///
    /// # Errors
    /// When a limit is out of bounds, or a directory is one that nothing uses; then with the nearest name.
    pub(crate) fn apply(&self, mut policy: HookPolicy) -> Result<HookPolicy, Refusal> {
        let cluster = DirectoryPolicy {
            warn_ms: self.warn_ms,
            kill_ms: self.kill_ms,
            budget_ms: self.budget_ms.filter(|ms| *ms > 0),
            ..DirectoryPolicy::default()
        };
        let max_ms = policy.timeout_max_ms;
        check_limits(["hook_warn_limit", "hook_kill_limit", "hook_phase_budget"], &cluster, max_ms)?;
        policy.warn_ms = self.warn_ms.unwrap_or(policy.warn_ms);
        policy.kill_ms = self.kill_ms.unwrap_or(policy.kill_ms);
        if self.budget_ms.is_some() {
            policy.budget_ms = cluster.budget_ms;
        }
        for change in &self.directories {
            check_directory(policy.version, &change.directory)?;
            check_unreachable(&change.directory, &change.set)?;
            check_defer(&change.directory, &change.set)?;
            check_redeliver(&change.directory, &change.set)?;
            let budget_ms = change.set.budget_ms.filter(|ms| *ms > 0);
            let bounded = DirectoryPolicy { budget_ms, ..change.set.clone() };
            check_limits(["warn_limit", "kill_limit", "phase_budget"], &bounded, max_ms)?;
            let before = policy.directories.remove(&change.directory).filter(|_| !change.reset);
            let after = before.unwrap_or_default().changed(&change.set);
            if after != DirectoryPolicy::default() {
                policy.directories.insert(change.directory.clone(), after);
            }
        }
        for change in &self.modes {
            if let Some((directory, _)) = change.script.split_once('/') {
                check_directory(policy.version, directory)?;
            }
            change.apply(&mut policy)?;
        }
        Ok(policy)
    }
}

fn check_directory(version: HooksVersion, name: &str) -> Result<(), Refusal> {
    // Of both versions: what is set for one is kept when the cluster speaks the other.
    let used: Vec<String> = HooksVersion::ALL.into_iter().flat_map(hook_directories).collect();
    if used.iter().any(|used| used == name) {
        return Ok(());
    }
    let mut versions = std::iter::once(version).chain(HooksVersion::ALL);
    let near = versions.find_map(|version| match UnusedDirectory::find(version, name) {
        UnusedDirectory::Nearest(near) => Some(near),
        UnusedDirectory::OtherVersion { .. } | UnusedDirectory::Unlike => None,
    });
    let hint = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
    Err(Refusal::invalid(format!("{name:?} is not a hook directory used by any operation or event{hint}")))
}

/// Whether an operation runs the directory on its own nodes, in any interface version.
fn is_of_operation(directory: &str, phase: HookPhase) -> bool {
    HookPhase::of_directory(directory).is_some_and(|(_, of)| of == phase)
        && HooksVersion::ALL.into_iter().flat_map(used_directories).any(|used| used == directory)
}

fn check_defer(directory: &str, set: &DirectoryPolicy) -> Result<(), Refusal> {
    let is_set = set.defer.is_some() || set.defer_interval_ms.or(set.defer_deadline_ms).is_some();
    if is_set && !guards_on_master(directory) && !is_of_operation(directory, HookPhase::Pre) {
        return Err(Refusal::invalid(format!(
            "`defer` has no effect in {directory}: only global-pre.d and the -pre.d directory of an operation or an effect can defer a job"
        )));
    }
    check_range("defer_interval", set.defer_interval_ms, DEFER_MS_MIN, DEFER_MS_MAX)?;
    check_range("defer_deadline", set.defer_deadline_ms, DEFER_MS_MIN, DEFER_MS_MAX)
}

fn check_redeliver(directory: &str, set: &DirectoryPolicy) -> Result<(), Refusal> {
    // A verification needs its results at once, and the other two have no cluster that could keep a backlog.
    let rows = [ClusterVerify::ROW, ClusterInit::ROW, ClusterDestroy::ROW];
    let prefixes = HooksVersion::ALL.into_iter().flat_map(|version| rows.map(|row| row.prefix_in(version)));
    let is_exempt = prefixes.flatten().any(|prefix| HookPhase::Post.directory(prefix) == directory);
    let is_of_effect = matches!(HookPhase::of_directory(directory), Some((prefix, HookPhase::Post)) if EffectKind::of_prefix(prefix).is_some());
    match set.redeliver {
        Some(_) if is_exempt || !(is_of_effect || is_of_operation(directory, HookPhase::Post)) => {
            Err(Refusal::invalid(format!(
                "`redeliver` has no effect in {directory}: only the -post.d directory of an effect, or of an operation that \
             changes a running cluster, can be delivered later"
            )))
        }
        Some(_) | None => Ok(()),
    }
}

/// Only a node that is asked before an operation can be waited for in vain.
fn check_unreachable(directory: &str, set: &DirectoryPolicy) -> Result<(), Refusal> {
    let is_asked = directory.ends_with(&HookPhase::Pre.directory(""))
        && directory != HookPhase::Pre.directory(SYNC_PREFIX);
    match set.unreachable {
        Some(_) if !is_asked && directory != PLACE_DIRECTORY => Err(Refusal::invalid(format!(
            "`unreachable` has no effect in {directory}: its scripts cannot deny an operation"
        ))),
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hooks::{ExitCodes, OnTimeout, OnUnreachable};

    fn row(directory: &str, set: DirectoryPolicy) -> HookLimitsChange {
        let change = DirectoryChange { directory: directory.to_owned(), reset: false, set };
        HookLimitsChange { directories: vec![change], ..HookLimitsChange::default() }
    }

    #[test]
    fn rows_are_set_changed_and_reset() {
        let graded = DirectoryPolicy { exit_codes: Some(ExitCodes::Graded), ..DirectoryPolicy::default() };
        let limit = DirectoryPolicy { kill_ms: Some(5_000), ..DirectoryPolicy::default() };
        let once = row("instance-add-pre.d", graded.clone()).apply(HookPolicy::default()).unwrap();
        let twice = row("instance-add-pre.d", limit.clone()).apply(once.clone()).unwrap();
        assert_eq!(once.directories["instance-add-pre.d"], graded);
        assert_eq!(twice.directories["instance-add-pre.d"], graded.changed(&limit));
        let mut reset = row("instance-add-pre.d", limit.clone());
        reset.directories[0].reset = true;
        assert_eq!(reset.apply(twice.clone()).unwrap().directories["instance-add-pre.d"], limit);
        reset.directories[0].set = DirectoryPolicy::default();
        assert_eq!(reset.apply(twice).unwrap(), HookPolicy::default());
    }

    #[test]
    fn refusals() {
        let check = |change: HookLimitsChange, text: &str| {
            let refusal = change.apply(HookPolicy::default()).unwrap_err();
            assert!(refusal.message.contains(text), "{refusal}");
        };
        let allow = DirectoryPolicy { timeout: Some(OnTimeout::Allow), ..DirectoryPolicy::default() };
        check(row("instance-ad-pre.d", allow.clone()), "did you mean instance-add-pre.d?");
        check(row("instance-add", allow), "not a hook directory");
        let deny = DirectoryPolicy { unreachable: Some(OnUnreachable::Deny), ..DirectoryPolicy::default() };
        for directory in
            ["instance-add-post.d", "instance-add-failed.d", "node-facts-post.d", "hooks-sync-pre.d"]
        {
            check(row(directory, deny.clone()), &format!("`unreachable` has no effect in {directory}"));
        }
        for directory in ["instance-add-pre.d", "global-pre.d"] {
            assert!(row(directory, deny.clone()).apply(HookPolicy::default()).is_ok(), "{directory}");
        }
        for ms in [1, BUDGET_MS_MIN - 1, LIMIT_MS_MAX + 1] {
            let budget = DirectoryPolicy { budget_ms: Some(ms), ..DirectoryPolicy::default() };
            check(row("global-pre.d", budget), "phase_budget");
        }
        let kill = HookLimitsChange { kill_ms: Some(0), ..HookLimitsChange::default() };
        check(kill, "hook_kill_limit");
        let long = HookPolicy::default().timeout_max_ms + 1;
        check(HookLimitsChange { kill_ms: Some(long), ..HookLimitsChange::default() }, "hook_kill_limit");
        check(HookLimitsChange { budget_ms: Some(1), ..HookLimitsChange::default() }, "hook_phase_budget");
    }

    #[test]
    fn a_bound_is_not_below_a_limit_that_is_set() {
        let lower = HookPolicy { timeout_max_ms: 60_000, ..HookPolicy::default() };
        assert_eq!(check_max(&lower), Ok(()), "the default limits are bounded silently");
        let refused = |policy: HookPolicy, what: &str| {
            let why = check_max(&policy).unwrap_err().message;
            assert!(why.contains(what), "{why}");
        };
        refused(HookPolicy { kill_ms: 60_001, ..lower.clone() }, "the cluster's hook_kill_limit (60001ms)");
        let row = DirectoryPolicy { warn_ms: Some(70_000), ..DirectoryPolicy::default() };
        let directories = [("global-pre.d".to_owned(), row)].into();
        refused(HookPolicy { directories, ..lower }, "the warn_limit of global-pre.d (70s)");
    }

    #[test]
    fn a_budget_of_nothing_is_none() {
        let set = HookLimitsChange { budget_ms: Some(10_000), ..HookLimitsChange::default() };
        let policy = set.apply(HookPolicy::default()).unwrap();
        assert_eq!(policy.budget_ms, Some(10_000));
        let unset = HookLimitsChange { budget_ms: Some(0), ..HookLimitsChange::default() };
        assert_eq!(unset.apply(policy.clone()).unwrap(), HookPolicy::default());
        let free = row("global-pre.d", DirectoryPolicy { budget_ms: Some(0), ..DirectoryPolicy::default() });
        assert_eq!(free.apply(policy).unwrap().of("global-pre.d").budget_ms, None);
    }
}
