//! Checks of daemon releases and of the master candidates' store replicas, which are not updated below the cluster's level.

use muster_core::{model::Cluster, verify::VerifyCode};
use muster_host::{VERSION, is_older_release};
use muster_proto::{convert::releases::daemon_releases, v1};

use super::findings::Findings;
use crate::leader::state::LeaderState;

/// A copy of the configuration that lacks more changes than this does not keep up.
const COPY_BEHIND_MAX: u64 = 1_000;

/// Names the daemons of a host whose release differs from the master's.
pub(super) fn version_findings(
    node: &str,
    state: &v1::NodeState,
    is_candidate: bool,
    findings: &mut Findings,
) {
    for (daemon, release) in daemon_releases(state, is_candidate).filter(|(_, release)| *release != VERSION) {
        let whom = if is_older_release(VERSION, release) { "the master" } else { "this node" };
        let text = format!("{daemon} runs version {release}, but the master runs {VERSION}: upgrade {whom}");
        findings.warning("node", node, VerifyCode::NodeVersion, text);
    }
}

/// Names the copies of the configuration that would be missing if the master's host were lost.
pub(super) fn candidate_findings(term: &LeaderState, cluster: &Cluster, findings: &mut Findings) {
    let copies = term.candidate.copies();
    for node in cluster.nodes.values().filter(|node| node.master_candidate && !node.offline) {
        if !copies.contains_key(node.name.as_str()) {
            let text = "is marked as a master candidate, but has no store replica; \
                        run gnt-node modify --master-candidate yes NODE";
            findings.warning("node", &node.name, VerifyCode::NodeCopy, text.to_owned());
        }
    }
    for (node, copy) in copies {
        if !copy.answers {
            let text = match is_outdated(term, cluster, &node) {
                true => {
                    "its store replica will not be updated until muster-masterd is upgraded and running there"
                }
                false => {
                    "muster-masterd is not responding there, so its store replica is not being updated; if the host \
                     is up, run there: systemctl start muster-masterd"
                }
            };
            findings.error("node", &node, VerifyCode::NodeCopy, text.to_owned());
        } else if copy.behind > COPY_BEHIND_MAX {
            let text = format!("its store replica is {} changes behind", copy.behind);
            findings.warning("node", &node, VerifyCode::NodeCopy, text);
        }
    }
}

fn is_outdated(term: &LeaderState, cluster: &Cluster, node: &str) -> bool {
    let name = cluster.nodes.keys().find(|name| name.as_str() == node);
    if name.is_some_and(|name| term.handle.nodes.is_incompatible(name)) {
        return true;
    }
    let state = name.and_then(|name| term.handle.nodes.state(name));
    let needed = term.candidate.level.get().release;
    state.is_some_and(|(state, _)| {
        daemon_releases(&state, true).any(|(_, release)| is_older_release(release, needed))
    })
}
