//! The names of the hook directories in each version of the hook interface.

use super::points::{ADDRESS_GIVEN_UP, ADDRESS_TAKEN, EVENT_POINTS, SYNC_PREFIX, point_directories};
use crate::{
    hooks::{GLOBAL_PREFIX, HookPhase, HooksVersion, PLACE_DIRECTORY},
    ops::{EffectKind, ROWS, Row},
};

/// The prefixes of the pre directories that are about their own host, and that no node runs in its role as the master.
const HOST_PREFIXES: [&str; 4] =
    [SYNC_PREFIX, "master-failover", ADDRESS_TAKEN.prefix, ADDRESS_GIVEN_UP.prefix];

/// Iterates over the operations, without those that share the directories of an earlier one.
fn owners(version: HooksVersion) -> impl Iterator<Item = &'static Row> {
    let is_first = move |index: usize| {
        ROWS[..index].iter().all(|earlier| earlier.prefix_in(version) != ROWS[index].prefix_in(version))
    };
    (0..ROWS.len()).filter(move |index| is_first(*index)).map(|index| &ROWS[index])
}

/// The names of all hook directories that an operation uses in a version of the interface.
pub fn used_directories(version: HooksVersion) -> impl Iterator<Item = String> {
    owners(version).flat_map(move |row| {
        let phases =
            [HookPhase::Pre, HookPhase::Post].into_iter().filter(move |phase| row.runs_in(version, *phase));
        let prefix = row.prefix_in(version).into_iter();
        prefix.flat_map(move |prefix| phases.clone().map(move |phase| phase.directory(prefix)))
    })
}

/// The names of all directories that run anything in a version: those of operations, of operations that failed, the
/// global ones and those of events.
pub fn hook_directories(version: HooksVersion) -> impl Iterator<Item = String> {
    let prefixes = owners(version).filter_map(move |row| row.prefix_in(version));
    let failed = prefixes.map(|prefix| HookPhase::Failed.directory(prefix));
    used_directories(version).chain(failed).chain(point_directories(version))
}

/// Tells whether only the master's node runs a directory.
pub fn is_master_only(directory: &str) -> bool {
    let Some((prefix, _)) = HookPhase::of_directory(directory) else { return false };
    directory == PLACE_DIRECTORY
        || prefix == GLOBAL_PREFIX
        || EffectKind::of_prefix(prefix).is_some()
        || EVENT_POINTS.iter().any(|point| point.prefix == prefix)
}

/// Tells whether the master candidates copy the scripts that the master has in a directory (hook rule C1).
pub fn follows_master(directory: &str) -> bool {
    is_master_only(directory)
        || directory.strip_suffix("-pre.d").is_some_and(|prefix| !HOST_PREFIXES.contains(&prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn c1_guards_and_the_masters_own_directories_follow_the_role() {
        // The directory, whether only the master runs it, and whether it is copied.
        for (directory, is_for_master, is_copied) in [
            ("global-post.d", true, true),
            ("effect-create-post.d", true, true),
            ("instance-place.d", true, true),
            ("problem-open-post.d", true, true),
            ("instance-add-pre.d", false, true),
            ("instance-console-pre.d", false, true),
            ("instance-add-post.d", false, false),
            ("instance-add-failed.d", false, false),
            ("hooks-sync-pre.d", false, false),
            ("master-failover-pre.d", false, false),
            ("master-ip-turnup-pre.d", false, false),
            ("node-roll.d", false, false),
            ("lib", false, false),
        ] {
            assert_eq!(
                (is_master_only(directory), follows_master(directory)),
                (is_for_master, is_copied),
                "{directory}"
            );
        }
    }
}
