//! The state of the Raft group: a small subset of the library's metrics, published when it changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use openraft::{
    RaftMetrics, ServerState, alias::WatchReceiverOf, async_runtime::watch::WatchReceiver, errors::Fatal,
};
use tokio::{sync::watch, time::sleep};
use uuid::Uuid;

use crate::types::{Contact, MemberId, Types};

/// Every commit changes how far the members are. Who watches hears of it in steps of this length: to wake him for each would cost as much
/// as the commit.
const PUBLISH_PAUSE: Duration = Duration::from_millis(10);

const PANICKED: &str = "store replication panicked; see the log above for the location";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    pub term: u64,
    /// The member that leads, as far as known. Without a leader, the last one stays named for a while.
    pub leader: Option<Uuid>,
    /// Since when no member leads, as far as known.
    pub leaderless_since: Option<Instant>,
    /// The term in which this member leads, once an entry of this term is committed and applied here, so that everything
    /// before it is applied, too. `None` otherwise.
    pub leads: Option<u64>,
    /// Number of the last entry that the store has.
    pub applied: u64,
    pub members: BTreeMap<Uuid, Member>,
    /// Why this member can't go on: its log or its store failed, or the library panicked.
    pub failed: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Member {
    pub contact: Contact,
    pub votes: bool,
    /// The last entry that it has on its disk. Only the leader knows.
    pub matched: Option<u64>,
}

pub(crate) fn state_of(metrics: &RaftMetrics<Types>) -> State {
    let applied = metrics.last_applied;
    let leads = (metrics.state == ServerState::Leader)
        .then_some(metrics.current_term)
        .filter(|term| applied.is_some_and(|applied| applied.committed_leader_id().term == *term));
    let voters: BTreeSet<MemberId> = metrics.membership_config.voter_ids().collect();
    let matched = |id: &MemberId| match &metrics.replication {
        Some(_) if *id == metrics.id => metrics.last_log_index,
        Some(replication) => replication.get(id).and_then(|matched| matched.map(|matched| matched.index())),
        None => None,
    };
    let members = metrics.membership_config.nodes().map(|(id, contact)| {
        (id.0, Member { contact: contact.clone(), votes: voters.contains(id), matched: matched(id) })
    });
    let failed = match &metrics.running_state {
        Ok(()) | Err(Fatal::Stopped) => None,
        Err(error @ (Fatal::StorageError(_) | Fatal::Panicked)) => Some(error.to_string()),
    };
    State {
        term: metrics.current_term,
        leader: metrics.current_leader.map(|id| id.0),
        leaderless_since: None,
        leads,
        applied: applied.map_or(0, |applied| applied.index()),
        members: members.collect(),
        failed,
    }
}

/// Publishes what is known until the library ends, and says whether this member needs ticks: not while it leads alone.
pub(crate) async fn publish(
    mut metrics: WatchReceiverOf<Types, RaftMetrics<Types>>,
    mut store_failure: watch::Receiver<Option<String>>,
    state: watch::Sender<State>,
    ticks: impl Fn(bool),
) {
    loop {
        // Read at once: a value that is borrowed blocks the library.
        let mut now = state_of(&metrics.borrow_watched());
        now.failed = now.failed.or_else(|| store_failure.borrow_and_update().clone());
        now.leads = now.leads.filter(|_| now.failed.is_none());
        ticks(now.leads.is_none() || now.members.len() > 1);
        let since = state.borrow().leaderless_since;
        now.leaderless_since = now.leader.is_none().then(|| since.unwrap_or_else(Instant::now));
        state.send_if_modified(|state| {
            let changed = *state != now;
            *state = now;
            changed
        });
        sleep(PUBLISH_PAUSE).await;
        let ended = tokio::select! {
            changed = metrics.changed() => changed.is_err(),
            changed = store_failure.changed() => changed.is_err(),
        };
        if ended {
            break;
        }
    }
    // At any other end the library says why. Left as it is, the state would show a leader for ever.
    if metrics.borrow_watched().running_state.is_ok() {
        state.send_modify(|state| {
            state.leads = None;
            state.failed.get_or_insert_with(|| PANICKED.to_owned());
        });
    }
}
