//! The warning that names the hosts which still need an upgrade.

use muster_host::is_older_release;
use muster_proto::{convert::releases::daemon_releases, v1::NodeInfo};

use super::text::visible_line;

/// Names the hosts on which a daemon is older than the newest one in the cluster; `None` if there are none. `master` is the
/// master's release.
///
/// The command works this out because the master itself may be the one that is old.
pub(crate) fn warning(nodes: &[NodeInfo], master: &str) -> Option<String> {
    let releases = |node| releases_of(node, master);
    let newer = |one, other| if is_older_release(one, other) { other } else { one };
    let newest = nodes.iter().flat_map(releases).fold(master, newer);
    let is_old = |node: &&NodeInfo| {
        node.incompatible || releases_of(node, master).any(|release| is_older_release(release, newest))
    };
    let old: Vec<&str> = nodes.iter().filter(is_old).map(|node| node.name.as_str()).collect();
    let (newest, hosts) = (visible_line(newest), old.join(", "));
    (!old.is_empty())
        .then(|| format!("warning: these hosts still need the upgrade to Muster {newest}: {hosts}"))
}

fn releases_of<'a>(node: &'a NodeInfo, master: &'a str) -> impl Iterator<Item = &'a str> {
    let reported = node.state.iter().flat_map(|state| daemon_releases(state, node.master_candidate));
    reported.map(|(_, release)| release).chain(node.master.then_some(master))
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{MasterDaemon, NodeState};

    use super::*;

    /// The first node is the master. Each has the releases of its node daemon and its master daemon.
    fn nodes(releases: &[(&str, &str)]) -> Vec<NodeInfo> {
        let node = |(index, (noded, masterd)): (usize, &(&str, &str))| {
            let master_daemon =
                Some(MasterDaemon { version: (*masterd).to_owned(), ..MasterDaemon::default() });
            NodeInfo {
                name: format!("node{}", index + 1),
                master: index == 0,
                master_candidate: index < 3,
                state: Some(NodeState {
                    version: (*noded).to_owned(),
                    master_daemon,
                    ..NodeState::default()
                }),
                ..NodeInfo::default()
            }
        };
        releases.iter().enumerate().map(node).collect()
    }

    #[test]
    fn hosts_with_an_older_daemon_are_named() {
        let (old, new) = ("0.1.0", "0.2.0");
        for (master, releases, expected) in [
            (old, &[(old, ""), (old, "")][..], None),
            (new, &[(new, new), (new, new), (new, new), (new, old)], None),
            (old, &[(new, ""), (new, ""), (old, "")], Some("node1, node3")),
            (new, &[(new, new), (new, old), (old, "")], Some("node2, node3")),
        ] {
            let expected = expected
                .map(|hosts| format!("warning: these hosts still need the upgrade to Muster 0.2.0: {hosts}"));
            assert_eq!(warning(&nodes(releases), master), expected, "{releases:?}");
        }
    }
}
