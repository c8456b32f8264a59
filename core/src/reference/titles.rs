//! Short titles that describe when each hook directory runs.

use std::{collections::BTreeMap, sync::LazyLock};

use super::{PointHooks, PointKind, points};
use crate::{
    hooks::{HookPhase, HooksVersion},
    ops::{ROWS, Row},
};

/// Of all directories that something uses.
static TITLES: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let prefixes = |row: &'static Row| {
        [HooksVersion::V1, HooksVersion::V2]
            .into_iter()
            .filter_map(move |version| Some((row, row.prefix_in(version)?)))
    };
    let of_operations = ROWS.iter().flat_map(prefixes).flat_map(|(row, prefix)| {
        let phases = [HookPhase::Pre, HookPhase::Post, HookPhase::Failed];
        phases.map(|phase| (phase.directory(prefix), title(row, phase)))
    });
    let points = points(HooksVersion::V2).into_iter().map(|point| (point.directory.clone(), when(&point)));
    of_operations.chain(points).collect()
});

/// `before the start of an instance`; `None` for a directory that nothing uses.
pub fn directory_title(directory: &str) -> Option<&'static str> {
    TITLES.get(directory).map(String::as_str)
}

fn title(row: &Row, phase: HookPhase) -> String {
    let what = row.title_of_any();
    match phase {
        HookPhase::Pre => format!("before the {what}"),
        HookPhase::Post => format!("after the {what}"),
        HookPhase::Failed => format!("after the {what} was denied or failed"),
    }
}

/// The first of a point's sentences; where every operation has it, the beginning says enough.
fn when(point: &PointHooks) -> String {
    let when = point.when.split(';').next().unwrap_or_default();
    let when = when.strip_prefix("on the master, ").unwrap_or(when);
    let parts = if matches!(point.kind, PointKind::Global | PointKind::Effect) { 1 } else { 2 };
    when.split(", ").take(parts).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reference::Reference;

    #[test]
    fn a_directory_says_what_it_is_for() {
        let title = directory_title;
        assert_eq!(title("instance-start-pre.d").unwrap(), "before the start of an instance");
        assert_eq!(title("cluster-verify-post.d").unwrap(), "after the verification of the cluster");
        assert_eq!(title("node-add-failed.d").unwrap(), "after the addition of a node was denied or failed");
        assert_eq!(title("global-pre.d").unwrap(), "before every operation");
        assert_eq!(title("node-pending-post.d").unwrap(), "when a node has asked to join");
        assert_eq!(title("instance-start.d"), None);
        for version in [HooksVersion::V1, HooksVersion::V2] {
            let reference = Reference::new(version);
            let mut names: Vec<String> = reference
                .operations
                .iter()
                .map(|operation| HookPhase::Post.directory(operation.prefix))
                .collect();
            names.extend(reference.points.into_iter().map(|point| point.directory));
            for name in &names {
                println!("{name}: {}", title(name).expect("it is known"));
            }
        }
    }
}
