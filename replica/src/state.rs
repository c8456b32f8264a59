//! The state of the Raft group: a small subset of the library's metrics, published when it changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use openraft::{
    RaftMetrics, ServerState, alias::WatchReceiverOf, async_runtime::watch::WatchReceiver, errors::Fatal,
};
use tokio::{sync::watch, time::sleep};
use uuid::Uuid;

use crate::{
    store::Raft,
    types::{Contact, MemberId, Types, Vote},
};

/// The library's side of a member.
pub(crate) struct Running {
    pub(crate) raft: Raft,
    /// Whether the library was told to stop.
    pub(crate) is_closed: AtomicBool,
}

/// Every commit changes how far the members are. Who watches hears of it in steps of this length: to wake him for each would cost as much
/// as the commit.
const PUBLISH_PAUSE: Duration = Duration::from_millis(10);

const STOPPED: &str = "store replication has stopped or panicked; see the log above for the cause";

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

/// Returns this member's vote, if it is for another member although this one is the only voter.
fn vote_to_replace(metrics: &RaftMetrics<Types>) -> Option<Vote> {
    let members = &metrics.membership_config;
    let is_committed = members.log_id() == metrics.committed_membership_config.log_id();
    let is_only_voter = is_committed && members.voter_ids().eq([metrics.id]);
    (is_only_voter && metrics.vote.leader_id.voted_for != metrics.id).then_some(metrics.vote)
}

/// Stops the heartbeat timer while this member leads alone, so that an idle master sleeps.
fn set_heartbeat_timer(raft: &Raft, state: &State) {
    let is_needed = state.leads.is_none() || state.members.len() > 1;
    // Setting it makes the library report its metrics, even if nothing changes.
    if raft.runtime_config().is_tick_enabled() != is_needed {
        raft.runtime_config().tick(is_needed);
    }
}

/// Publishes what is known until the library ends. Also starts an election when this member becomes the only voter.
pub(crate) async fn publish(
    mut metrics: WatchReceiverOf<Types, RaftMetrics<Types>>,
    mut store_failure: watch::Receiver<Option<String>>,
    state: watch::Sender<State>,
    member: Weak<Running>,
) {
    let mut replaced = None;
    loop {
        // Read at once: a value that is borrowed blocks the library.
        let mut now = state_of(&metrics.borrow_watched());
        now.failed = now.failed.or_else(|| store_failure.borrow_and_update().clone());
        now.leads = now.leads.filter(|_| now.failed.is_none());
        let to_replace = vote_to_replace(&metrics.borrow_watched());
        if let Some(member) = member.upgrade() {
            set_heartbeat_timer(&member.raft, &now);
            // A leader that gave its vote away keeps sending heartbeats, so the library's election timer would never fire.
            if to_replace.is_some() && to_replace != replaced {
                replaced = to_replace;
                // It fails only if the library has ended, which is reported below.
                member.raft.trigger().elect(false).await.unwrap_or_default();
            }
        }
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
    // The library reports no failure after a panic of its own or of the store's task. The state would show a leader for ever.
    if member.upgrade().is_some_and(|member| !member.is_closed.load(Ordering::SeqCst)) {
        state.send_modify(|state| {
            state.leads = None;
            state.failed.get_or_insert_with(|| STOPPED.to_owned());
        });
    }
}
