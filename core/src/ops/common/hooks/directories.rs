//! The names of the hook directories in each version of the hook interface.

use super::points::point_directories;
use crate::{
    hooks::{HookPhase, HooksVersion},
    ops::{ROWS, Row},
};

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
