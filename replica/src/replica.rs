//! The public API of one member of the Raft group.

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use muster_host::{
    lock,
    tasks::{self, Task},
};
use openraft::{
    Config, Instant, ServerState, SnapshotPolicy, async_runtime::watch::WatchReceiver,
    errors::ClientWriteError, impls::ProgressResponder,
};
use tokio::sync::{Mutex, watch};
use uuid::Uuid;

use crate::{
    leader_contact::LeaderContact,
    log::Log,
    log_file::LogError,
    machine::{Formats, Machine},
    snapshot_files::SnapshotFiles,
    state::{self, State},
    store::{Raft, StateMachine, Store},
    types::{Contact, Data, MemberId, leader_of},
    wire::{self, Network, Wire},
};

/// The log's file in a member's directory.
pub(crate) const LOG_FILE: &str = "log.db";
/// A copy of the whole store has arrived and is in place by then.
const COPY_LIMIT: Duration = Duration::from_secs(3600);
/// A group of one that is not led after this time has a disk that hangs.
const FOUND_LIMIT: Duration = Duration::from_secs(30);

/// Until a leader that has no majority is asked again.
const REFUSED_PAUSE: Duration = Duration::from_millis(50);

/// An error in an operation on a member.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplicaError {
    /// The member must not vote any more. After [`forget_log`](crate::forget_log) it can join as a new one.
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("could not {doing}")]
    Files {
        doing: &'static str,
        #[source]
        source: io::Error,
    },
    #[error("this member is not the Raft leader")]
    NotLeader,
    #[error("cannot remove the leader: transfer leadership to another member first")]
    Leads,
    #[error("{0} is not a member of the Raft group")]
    NotMember(Uuid),
    #[error("member {0} did not catch up in time")]
    NotInStep(Uuid),
    /// Members change only while the others can hear of it.
    #[error("these members are not responding: {}", .0.join(", "))]
    Away(Vec<String>),
    /// The change may still be made when they are back.
    #[error("there is no quorum: too few members are responding")]
    NoMajority,
    #[error("member {0} did not become the leader in time")]
    NotTaken(Uuid),
    #[error("could not {doing}: {reason}")]
    Refused { doing: &'static str, reason: String },
}

/// The reason why an entry is not known to be committed. Unless this member was not the leader to start with, the entry
/// may still have been committed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    #[error("this member is not the Raft leader in this term")]
    NotLeader,
    #[error("the entry may be lost: {0}")]
    Failed(String),
}

/// A member of the Raft group. Clones are the same member.
#[derive(Clone)]
pub struct Replica(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) id: Uuid,
    pub(crate) formats: Formats,
    pub(crate) raft: Raft,
    pub(crate) state: watch::Receiver<State>,
    /// Members are added and removed by one task at a time.
    pub(crate) change: Mutex<()>,
    pub(crate) wire: Arc<dyn Wire>,
    pub(crate) log: Log,
    running: Arc<state::Running>,
    leader_contact: std::sync::Mutex<LeaderContact>,
    store: Store,
    copies: SnapshotFiles,
}

pub(crate) fn settings() -> Config {
    Config {
        cluster_name: "muster".to_owned(),
        // A busy disk can hold up a flush for 100 ms. A failover takes about 2 s.
        heartbeat_interval: 200,
        election_timeout_min: 600,
        election_timeout_max: 1000,
        // A host that was cut off must not end a healthy leader's term when it returns.
        enable_pre_vote: Some(true),
        // A restarted leader would campaign without a pre-vote, and could end its successor's term.
        enable_leader_restore: Some(false),
        // Replication need not wait for the leader's own disk.
        broadcast_submitted_on_append: Some(true),
        install_snapshot_timeout: u64::try_from(COPY_LIMIT.as_millis()).unwrap_or(u64::MAX),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(5000),
        max_in_snapshot_log_to_keep: 1000,
        ..Config::default()
    }
}

/// For `map_err`: names what the library refused to do.
pub(crate) fn refused<E: std::fmt::Display>(doing: &'static str) -> impl Fn(E) -> ReplicaError {
    move |error| ReplicaError::Refused { doing, reason: error.to_string() }
}

pub(crate) fn files(doing: &'static str) -> impl Fn(io::Error) -> ReplicaError {
    move |source| ReplicaError::Files { doing, source }
}

impl Replica {
    /// Opens the log in `directory` and starts. Where there is no log, one is made, with a new random id: this member then
    /// waits until it founds a group or is added to one. One that votes alone leads soon.
    pub async fn open(
        directory: &Path,
        machine: Box<dyn Machine>,
        wire: Arc<dyn Wire>,
    ) -> Result<Self, ReplicaError> {
        let log = Log::open(&directory.join(LOG_FILE))?;
        let copies = SnapshotFiles::new(directory).map_err(files("remove old snapshots of the store"))?;
        let (id, formats) = (log.id(), machine.formats());
        let store = Store::new(machine);
        let state_machine =
            StateMachine::new(store.clone(), copies.clone()).map_err(files("read the store's position"))?;
        let (sender, state) = watch::channel(State::default());
        let settings = settings().validate().map_err(refused("apply the Raft settings"))?;
        let network = Network { format: formats.sent.clone(), wire: wire.clone(), copies: copies.clone() };
        let raft = Raft::new(MemberId(id), Arc::new(settings), network, log.clone(), state_machine);
        let raft = raft.await.map_err(refused("start the member"))?;
        // The metrics are empty until the library's task has begun: it has when it answers.
        raft.with_raft_state(|_| ()).await.map_err(refused("start the member"))?;
        // Else it would look like a member of no group until the task below has run.
        sender.send_replace(state::state_of(&raft.metrics().borrow_watched()));
        let writing = Task::essential("store-writer").spawn(store.clone().run_writer());
        let metrics = raft.metrics();
        let store_failure = store.failure();
        let running = Arc::new(state::Running { raft: raft.clone(), is_closed: AtomicBool::new(false) });
        let member = Arc::downgrade(&running);
        let inner = Arc::new(Inner {
            id,
            formats,
            raft,
            state,
            change: Mutex::default(),
            wire,
            log,
            running,
            leader_contact: Default::default(),
            store,
            copies,
        });
        Task::essential("raft-state").spawn(async move {
            tasks::idle(state::publish(metrics, store_failure, sender, member)).await;
            writing.abort();
        });
        Ok(Self(inner))
    }

    pub fn id(&self) -> Uuid {
        self.0.id
    }

    /// Makes a group of this member alone, and returns when it leads it.
    pub async fn found(&self, own: Contact) -> Result<(), ReplicaError> {
        let doing = "create a Raft group";
        self.0.raft.initialize(BTreeMap::from([(MemberId(self.0.id), own)])).await.map_err(refused(doing))?;
        let mut state = self.watch();
        let leads = state.wait_for(|state| state.leads.is_some() || state.failed.is_some());
        let leads = tokio::time::timeout(FOUND_LIMIT, leads).await.map_err(refused(doing))?;
        let failed = leads.map_err(refused(doing))?.failed.clone();
        failed.map_or(Ok(()), |reason| Err(ReplicaError::Refused { doing, reason }))
    }

    /// A message from another member; the caller has checked who sends it.
    pub async fn receive(&self, message: &[u8]) -> io::Result<Vec<u8>> {
        let on_append = || lock(&self.0.leader_contact).hear(std::time::Instant::now());
        wire::answer(&self.0.raft, &self.0.formats, message, on_append).await
    }

    /// Returns the time at which this process last followed another member as the leader.
    pub fn last_leader_contact(&self) -> Option<std::time::Instant> {
        lock(&self.0.leader_contact).followed
    }

    /// A copy of the store from another member. The file may be gone afterwards.
    pub async fn receive_copy(&self, message: &[u8], file: &Path) -> io::Result<Vec<u8>> {
        wire::answer_copy(&self.0.raft, &self.0.formats, message, file).await
    }

    /// Returns when the entry is on the disks of a majority, if this member leads in `term`. After any error nobody knows whether
    /// it was committed. An entry must not be empty. The store has it a moment later; see [`Self::write_out`].
    ///
    /// Without a majority this waits until there is one again, or another leader; [`Self::quorum_age`] tells.
    pub async fn commit(&self, term: u64, entry: Vec<u8>) -> Result<(), CommitError> {
        let entry = Data(Arc::new(entry));
        loop {
            let (responder, done) = ProgressResponder::complete_only();
            let write = self.0.raft.write(entry.clone());
            let write = write.with_leader(leader_of(term, self.0.id)).responder(responder);
            write.await.map_err(|error| CommitError::Failed(error.to_string()))?;
            match done.await {
                Ok(Ok(_)) => return Ok(()),
                // Refused before it was in the log. A leader does that, too, when no majority has answered for a while.
                Ok(Err(ClientWriteError::ForwardToLeader(_)))
                    if self.0.state.borrow().leads == Some(term) =>
                {
                    tokio::time::sleep(REFUSED_PAUSE).await;
                }
                Ok(Err(ClientWriteError::ForwardToLeader(_))) => return Err(CommitError::NotLeader),
                Ok(Err(error)) => return Err(CommitError::Failed(error.to_string())),
                Err(_) => return Err(CommitError::Failed("the member has stopped".to_owned())),
            }
        }
    }

    /// Whether a majority still follows this member in `term`: commits an entry that the store does not see.
    pub async fn confirm(&self, term: u64) -> Result<(), CommitError> {
        self.commit(term, Vec::new()).await
    }

    /// Returns when the store has all that was committed before, for who reads it by himself. Blocks.
    pub fn write_out(&self) -> io::Result<()> {
        self.0.store.write_out()
    }

    /// What is known now.
    pub fn state(&self) -> State {
        self.0.state.borrow().clone()
    }

    /// Tells of every change of the state. A value that is borrowed for long holds up this member.
    pub fn watch(&self) -> watch::Receiver<State> {
        self.0.state.clone()
    }

    /// How long ago a majority last acknowledged this leader; `None` for others, and before the first time. Nothing for one that
    /// votes alone.
    pub fn quorum_age(&self) -> Option<Duration> {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        if metrics.membership_config.voter_ids().eq([MemberId(self.0.id)]) {
            return Some(Duration::ZERO);
        }
        metrics.last_quorum_acked.map(|at| at.elapsed())
    }

    /// Ends the member: nothing is written any more when this returns.
    pub async fn close(&self) {
        self.0.running.is_closed.store(true, Ordering::SeqCst);
        // Its error would be a panic of the library, which is over then, too.
        self.0.raft.shutdown().await.unwrap_or_default();
        self.0.copies.close().await;
        self.0.store.close();
        self.0.log.close().await;
    }
}
