//! Raises the cluster's level once every host runs this release. Offline nodes do not count.
//!
//! The level is raised in memory first, so the next commit is the first of the new format. Whatever is admitted at the new level is
//! therefore stored with that commit or after it. If the commit fails, the daemon restarts with the level of its store.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use muster_core::{engine::Input, model::Cluster, names::NodeName};
use muster_host::{Level, tasks};
use muster_proto::convert::releases::daemon_releases;

use crate::{
    candidate::Candidate,
    driver::Command,
    leader::cluster_handle::ClusterHandle,
    store::audit::{Entry, Ring},
};

const PERIOD: Duration = Duration::from_secs(1);

/// Names the hosts that are not known to run this release, while the cluster has the previous level.
pub(crate) fn hosts_to_upgrade(handle: &ClusterHandle, candidate: &Candidate) -> Vec<String> {
    let Some(cluster) = handle.view.cluster() else { return Vec::new() };
    if candidate.level.get() == Level::CURRENT {
        return Vec::new();
    }
    let online = cluster.nodes.values().filter(|node| !node.offline);
    let hosts = Vec::from_iter(
        online
            .filter(|node| !is_upgraded(handle, &node.name, node.master_candidate))
            .map(|node| node.name.to_string()),
    );
    if hosts.is_empty() { missing_voters(&cluster, candidate) } else { hosts }
}

/// Tells whether a host's node daemon runs this release, and with `is_candidate` its master daemon too.
fn is_upgraded(handle: &ClusterHandle, node: &NodeName, is_candidate: bool) -> bool {
    // A silent host may have gone back since its last report.
    if handle.nodes.not_reached(node).is_some() {
        return false;
    }
    let Some((state, _)) = handle.nodes.state(node) else { return false };
    let mut daemons = daemon_releases(&state, is_candidate);
    daemons.all(|(_, release)| Level::of_release(release) == Some(Level::CURRENT))
}

/// Names the offline and silent voters, if the others are no majority. An offline candidate of the previous release may be what
/// keeps the quorum, and it would refuse the new format.
fn missing_voters(cluster: &Cluster, candidate: &Candidate) -> Vec<String> {
    let offline = cluster.nodes.values().filter(|node| node.offline);
    let offline = BTreeSet::from_iter(offline.map(|node| node.name.as_str()));
    let (present, missing): (Vec<_>, Vec<_>) = candidate
        .copies()
        .into_iter()
        .filter(|(_, copy)| copy.votes)
        .partition(|(node, copy)| copy.answers && !offline.contains(node.as_str()));
    if present.len() > missing.len() {
        Vec::new()
    } else {
        missing.into_iter().map(|(node, _)| node).collect()
    }
}

/// Returns when the cluster has the current level.
pub(crate) async fn run(handle: ClusterHandle, candidate: Arc<Candidate>) {
    while candidate.level.get() != Level::CURRENT {
        tasks::pass();
        tokio::time::sleep(PERIOD).await;
        if is_ready(&handle, &candidate).await {
            raise(&handle, &candidate).await;
        }
    }
}

async fn is_ready(handle: &ClusterHandle, candidate: &Candidate) -> bool {
    let Some(cluster) = handle.view.cluster() else { return false };
    let online = || cluster.nodes.values().filter(|node| !node.offline);
    if online().any(|node| !is_upgraded(handle, &node.name, false)) {
        return false;
    }
    // A node does not push its state when only the master daemon beside it is replaced.
    let candidates =
        Vec::from_iter(online().filter(|node| node.master_candidate).map(|node| node.name.clone()));
    let states = handle.nodes.refresh_live(&candidates).await;
    states.values().all(Result::is_ok) && hosts_to_upgrade(handle, candidate).is_empty()
}

async fn raise(handle: &ClusterHandle, candidate: &Candidate) {
    let Level { number, release } = Level::CURRENT;
    candidate.level.raise(number);
    let entry = Entry {
        action: "RaiseLevel".to_owned(),
        result: "success".to_owned(),
        detail: format!("level {number}: every host that is not offline runs Muster {release} or later"),
        ..Entry::default()
    };
    let commit =
        handle.ask(|reply| Command::Audit(Ring::Actions, Box::new(entry), Box::new(move || reply(()))));
    // The first entry of the new format raises the level, so it must be the one with the audit record.
    let (committed, ()) = tokio::join!(biased; commit, handle.answer(Input::LevelRaised));
    if committed.is_ok() {
        tracing::info!(level = number, "raised the cluster's level");
    }
}
