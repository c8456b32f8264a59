//! Converts the release versions of a host's daemons, as its node reports them.

use crate::v1::NodeState;

/// Lists each daemon with its release. The master daemon counts only on a master candidate: elsewhere its file may be stale.
pub fn daemon_releases(state: &NodeState, is_candidate: bool) -> impl Iterator<Item = (&'static str, &str)> {
    let node = if state.hooks_only { "muster-hooksrv" } else { "muster-noded" };
    let master = state.master_daemon.as_ref().filter(|_| is_candidate);
    let master = master.map(|daemon| ("muster-masterd", daemon.version.as_str()));
    [(node, state.version.as_str())].into_iter().chain(master)
}
