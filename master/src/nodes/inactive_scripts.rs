//! Detection of a node's scripts that do not run because their directories belong to the other version of the hook
//! interface.

use muster_core::{
    hooks::HooksVersion,
    ops::{UnusedDirectory, hook_directories},
};
use muster_proto::{convert::hooks::version_to_wire, v1};

/// Most directories that are named.
const NAMED_MAX: usize = 3;

/// A report for the operator on scripts that do not run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct InactiveScripts {
    /// Some of them would be asked before an operation.
    pub(crate) has_guards: bool,
    /// Goes on after the node's name.
    pub(crate) text: String,
}

impl InactiveScripts {
    /// Looks for them among the directories that nothing uses.
    ///
    /// A site may have the directories of both versions, with the same scripts in them, so that it can change the version at
    /// any time. So a script counts only if the cluster's version does not run one of this name: for the same operation, or,
    /// where that has no hooks here, for any.
    pub(crate) fn find(list: &v1::ListHooksResponse, unused: &[v1::UnusedDirectory]) -> Option<Self> {
        let other = unused.iter().find_map(|directory| directory.hooks_version)?;
        let is_used = |name: &str| unused.iter().all(|directory| directory.name != name);
        let runs = |script: &v1::HookScript, directory: &v1::UnusedDirectory| {
            let mut places = list.directories.iter().filter(|place| match &directory.nearest {
                Some(here) => place.name == *here,
                None => is_used(&place.name) && phase(&place.name) == phase(&directory.name),
            });
            places.any(|place| place.scripts.iter().any(|known| known.name == script.name))
        };
        let is_idle = |directory: &&v1::UnusedDirectory| {
            let place = list.directories.iter().find(|place| place.name == directory.name);
            place.is_some_and(|place| place.scripts.iter().any(|script| !runs(script, directory)))
        };
        let idle = unused.iter().filter(|directory| directory.hooks_version.is_some()).filter(is_idle);
        let idle: Vec<&str> = idle.map(|directory| directory.name.as_str()).collect();
        let named = idle[..idle.len().min(NAMED_MAX)].join(", ");
        let more = match idle.len().saturating_sub(NAMED_MAX) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let own = HooksVersion::ALL.into_iter().find(|version| version_to_wire(*version) != other)?;
        let text = format!(
            "has scripts that do not run: their directories ({named}{more}) belong to version {other} of the hook interface, \
             and the cluster uses version {own}; to change it: gnt-cluster modify --hooks-version {other}"
        );
        let has_guards = idle.iter().any(|name| phase(name) == "pre.d");
        (!idle.is_empty()).then_some(InactiveScripts { has_guards, text })
    }
}

/// The directories of a node that no operation uses in a version of the interface, with what is known of them.
pub(crate) fn unused_directories(
    list: &v1::ListHooksResponse,
    version: HooksVersion,
) -> Vec<v1::UnusedDirectory> {
    let used: Vec<String> = hook_directories(version).collect();
    let names = list.directories.iter().map(|directory| &directory.name);
    let unused = names.filter(|name| !used.contains(name)).map(|name| {
        let (nearest, hooks_version) = match UnusedDirectory::find(version, name) {
            UnusedDirectory::Nearest(nearest) => (Some(nearest), None),
            UnusedDirectory::OtherVersion { version, here } => (here, Some(version_to_wire(version))),
            UnusedDirectory::Unlike => (None, None),
        };
        v1::UnusedDirectory { name: name.clone(), nearest, hooks_version }
    });
    unused.collect()
}

/// `pre.d` of `node-add-pre.d`.
fn phase(directory: &str) -> &str {
    directory.rsplit('-').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is found where a node has these scripts, each as `DIRECTORY/NAME`.
    fn find(version: HooksVersion, scripts: &[&str]) -> Option<InactiveScripts> {
        let mut list = v1::ListHooksResponse::default();
        for path in scripts {
            let (directory, name) = path.split_once('/').unwrap();
            let script = v1::HookScript { name: name.to_owned(), ..v1::HookScript::default() };
            match list.directories.iter_mut().find(|known| known.name == directory) {
                Some(known) => known.scripts.push(script),
                None => list.directories.push(v1::HookDirectory {
                    name: directory.to_owned(),
                    scripts: vec![script],
                    ..v1::HookDirectory::default()
                }),
            }
        }
        let unused = unused_directories(&list, version);
        InactiveScripts::find(&list, &unused)
    }

    #[test]
    fn a_script_is_idle_unless_the_clusters_version_runs_one_of_its_name() {
        let (v1, v2) = (HooksVersion::V1, HooksVersion::V2);
        for (version, scripts, right) in [
            (v1, &["instance-stop-pre.d/10-a"][..], Some(("instance-stop-pre.d", true))),
            (v1, &["instance-reboot-post.d/10-a"], Some(("instance-reboot-post.d", false))),
            (v2, &["instance-shutdown-pre.d/10-a"], Some(("instance-shutdown-pre.d", true))),
            // Both are there on purpose.
            (v1, &["instance-stop-pre.d/10-a", "instance-shutdown-pre.d/10-a"], None),
            (v2, &["instance-stop-pre.d/10-a", "instance-shutdown-pre.d/10-a"], None),
            (v1, &["instance-reboot-pre.d/10-a", "instance-remove-pre.d/10-a"], None),
            // Another operation's does not guard this one, nor does one that comes after it.
            (
                v1,
                &["instance-stop-pre.d/10-a", "instance-remove-pre.d/10-a"],
                Some(("instance-stop-pre.d", true)),
            ),
            (
                v1,
                &["instance-reboot-pre.d/10-a", "instance-remove-post.d/10-a"],
                Some(("instance-reboot-pre.d", true)),
            ),
            // Not of the other version.
            (v1, &["instance-strat-pre.d/10-a", "instance-start-pre.d/10-a"], None),
        ] {
            let found = find(version, scripts);
            let told =
                found.as_ref().map(|idle| (idle.text.contains(right.unwrap_or_default().0), idle.has_guards));
            assert_eq!(told, right.map(|(_, has_guards)| (true, has_guards)), "{scripts:?}: {found:?}");
        }
    }

    #[test]
    fn many_directories_are_one_sentence() {
        let scripts = ["node-modify", "cluster-modify", "group-add", "group-remove", "disk-grow"];
        let scripts = scripts.map(|prefix| format!("{prefix}-post.d/90-log"));
        let found = find(HooksVersion::V1, &scripts.each_ref().map(String::as_str)).unwrap();
        assert_eq!(
            found.text,
            "has scripts that do not run: their directories (node-modify-post.d, cluster-modify-post.d, group-add-post.d and \
             2 more) belong to version 2 of the hook interface, and the cluster uses version 1; to change it: gnt-cluster \
             modify --hooks-version 2"
        );
    }
}
