//! Calls that change the set of master candidates or move the master role.

use std::{net::IpAddr, time::Duration};

use muster_core::{calls::Output, names::NodeName};
use muster_host::{VERSION, error_chain, is_older_release};
use muster_proto::convert::releases::daemon_releases;
use tokio::time::{Instant, sleep};

use crate::{
    candidate::{MasterDaemon, MemberError},
    leader::state::LeaderState,
};

/// A daemon that starts says so to its host's node within this time.
const START_LIMIT: Duration = Duration::from_secs(3);
const START_PAUSE: Duration = Duration::from_millis(200);
/// A host that was to take over has done so by then, or does not.
const TAKE_OVER_LIMIT: Duration = Duration::from_secs(10);

/// Gives a host a copy of the configuration, and a vote.
pub(crate) async fn add(term: &LeaderState, node: &NodeName, address: IpAddr) -> Result<Output, String> {
    let cluster = term.handle.view.cluster().ok_or("there is no cluster")?;
    let mut daemon = daemon_on(term, node).await?;
    let own = term.authority.callers(term.candidate.node(), muster_host::wall_clock_ms());
    let own = own.map_err(|error| error_chain(&error))?;
    let own = own.first().ok_or("the cluster has no master key")?;
    let mut added = term.candidate.add(cluster.uuid, node, address, &daemon, own).await;
    if let Err(MemberError::Invitation { .. }) = added {
        // One that had an older copy has begun anew, as another member.
        let now = daemon_on(term, node).await?;
        if now != daemon {
            daemon = now;
            added = term.candidate.add(cluster.uuid, node, address, &daemon, own).await;
        }
    }
    if let Err(error) = added {
        had_keys(term, node).await?;
        return Err(error_chain(&error));
    }
    tracing::info!(%node, "a master candidate now has a store replica");
    Ok(Output::default())
}

/// The master daemon on a host, as that host's node says. One that has just started, or whose host has just joined, is waited for.
async fn daemon_on(term: &LeaderState, node: &NodeName) -> Result<MasterDaemon, String> {
    let since = Instant::now();
    loop {
        let state = term.handle.nodes.refresh_live(std::slice::from_ref(node)).await.remove(node);
        let state =
            state.ok_or("it is not a node of this cluster")?.map_err(|error| format!("{node}: {error}"))?;
        // It would refuse the copy, and be waited for in vain.
        let needed = term.candidate.level.get().release;
        if let Some((daemon, release)) =
            daemon_releases(&state, true).find(|(_, release)| is_older_release(release, needed))
        {
            return Err(format!(
                "{daemon} on {node} runs version {release}: upgrade the host to {VERSION} first"
            ));
        }
        if let Some(daemon) = state.master_daemon.as_ref().and_then(MasterDaemon::parse) {
            return Ok(daemon);
        }
        if since.elapsed() > START_LIMIT {
            return Err(format!(
                "muster-masterd is not running on {node}; to start it there, as root: systemctl enable --now muster-masterd"
            ));
        }
        sleep(START_PAUSE).await;
    }
}

/// Takes a host's vote, and its copy if it answers.
pub(crate) async fn remove(term: &LeaderState, node: &NodeName) -> Result<Output, String> {
    term.candidate.remove(node).await.map_err(|error| error_chain(&error))?;
    had_keys(term, node).await?;
    Ok(Output::default())
}

/// Replaces the keys of a host that was to be a master candidate and is none; after one that was, the commit does.
async fn had_keys(term: &LeaderState, node: &NodeName) -> Result<(), String> {
    let cluster = term.handle.view.cluster().ok_or("there is no cluster")?;
    if cluster.nodes.get(node).is_some_and(|node| node.master_candidate) {
        return Ok(());
    }
    let replaced = term.authority.replace_after(node, &cluster).await.map_err(|error| error_chain(&error))?;
    if replaced { term.renew_own(&cluster).map_err(|error| error_chain(&error)) } else { Ok(()) }
}

/// Has another host's daemon become the master. That one is asked the same, and answers that it is done.
pub(crate) async fn hand_over(term: &LeaderState, to: &NodeName) -> Result<Output, String> {
    if to == term.handle.nodes.local().name() {
        return Ok(Output::default());
    }
    // This host may be switched off as soon as the role has moved.
    term.hook_copies.sync().await;
    term.candidate.hand_over(to).await.map_err(|error| error_chain(&error))?;
    // This process ends before that.
    sleep(TAKE_OVER_LIMIT).await;
    Err(format!("{to} did not take over within {} s", TAKE_OVER_LIMIT.as_secs()))
}
