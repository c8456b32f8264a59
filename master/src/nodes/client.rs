//! The client for one node. It connects on first use and reconnects after a loss.
//!
//! Connection states: down -> dialling -> up -> down. All callers share one connection attempt, so many callers of an
//! unresponsive node wait for one timeout together, not for one each.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use futures::{FutureExt, future::BoxFuture};
use muster_core::names::NodeName;
use muster_host::{Pace, lock};
use muster_proto::{transport::FirstByte, v1};
use tokio::{
    sync::{Semaphore, watch},
    task::{AbortHandle, JoinHandle},
    time::{sleep, timeout_at},
};

use super::{
    error::CallError,
    hookset::{SetAttempt, UsedSet},
    limits::words,
    link::{Link, NodeInfo, Target, dial},
    paced_channel::node_pace,
    shared::Shared,
};

/// Pause between attempts while a lost connection is being replaced: what a restarting daemon is given.
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);
/// A connection that lasted this long was a good one. After too many shorter ones in a row a call is given up: a daemon
/// that fails at each would be tried for ever.
const GOOD_CONNECTION: Duration = Duration::from_secs(20);
const SHORT_CONNECTIONS_MAX: u32 = 5;
/// A node that breaks each connection gets twenty at once, and then one after each such pause. Shorter than [`super::Limits::again`].
const CONNECTION_COST: Duration = Duration::from_millis(500);
const CONNECTIONS_BURST: Duration = CONNECTION_COST.saturating_mul(20);
/// Requests for guest agents that a node works on at once. One request covers any number of its guests.
const AGENT_REQUESTS_MAX: usize = 4;
/// No facts are known to be on the node.
pub(super) const FACTS_UNKNOWN: u64 = u64::MAX;

/// The master's client for one node. Cheap to clone; clones share the connection.
#[derive(Clone)]
pub struct NodeClient {
    pub(super) inner: Arc<Inner>,
}

/// The shared part of a client.
pub(super) struct Inner {
    pub(super) name: NodeName,
    pub(super) target: Target,
    pub(super) shared: Arc<Shared>,
    connection: Mutex<Connection>,
    connections_pace: Pace,
    answers_pace: Arc<Pace>,
    /// Counts connections made.
    pub(super) ups: watch::Sender<u64>,
    /// Counts resets.
    pub(super) resets: watch::Sender<u64>,
    pub(super) seen: Mutex<Observed>,
    /// The serial of the facts that the node is known to have.
    pub(super) facts_acked: AtomicU64,
    /// One push of facts at a time.
    pub(super) facts_gate: tokio::sync::Mutex<()>,
    /// One hook set at a time.
    pub(super) set_gate: Arc<tokio::sync::Mutex<()>>,
    /// Limits the concurrent requests for guest agents, which any reader can cause.
    pub(super) agents_gate: Semaphore,
}

/// The last known state of the node.
#[derive(Default)]
pub(super) struct Observed {
    pub(super) state: Option<(Arc<v1::NodeState>, Instant)>,
    pub(super) info: Option<NodeInfo>,
    /// The hook set that it said it uses, and none before it said anything.
    pub(super) hook_set: Option<UsedSet>,
    /// The last attempt to bring it another one.
    pub(super) set_attempt: Option<SetAttempt>,
    /// Why there is no connection, after an attempt or a loss.
    pub(super) trouble: Option<CallError>,
    /// The scripts that ran there before operations the last time, by directory prefix.
    pub(super) guards: BTreeMap<String, Vec<String>>,
    /// When it last answered, as far as connections that are gone tell.
    answered: Option<Instant>,
    /// It was waited for in vain since.
    given_up: bool,
}

struct Connection {
    /// Grows when all that was made before is to be forgotten.
    generation: u64,
    state: State,
}

enum State {
    Down { lost: Option<Lost> },
    Dialling { end: Dialling, task: AbortHandle, heard: FirstByte },
    Up(Arc<Link>),
}

type Dialling = futures::future::Shared<BoxFuture<'static, Result<Arc<Link>, CallError>>>;

#[derive(Clone)]
struct Lost {
    at: Instant,
    reason: String,
}

/// The retry state of a call: whether to probe first, and what it lost.
pub(super) struct Attempts {
    probe: bool,
    short_connections: u32,
    lost: Option<Lost>,
}

impl Attempts {
    /// With `probe`, the node was silent a moment ago and gets one short chance.
    pub(super) fn new(probe: bool) -> Self {
        Attempts { probe, short_connections: 0, lost: None }
    }

    /// The connection was lost in the middle of the call: allows the next try, or gives the call's end.
    pub(super) fn lost(&mut self, link: &Link, reason: String) -> Result<(), CallError> {
        self.short_connections = if link.age() < GOOD_CONNECTION { self.short_connections + 1 } else { 1 };
        if self.short_connections > SHORT_CONNECTIONS_MAX {
            return Err(CallError::NotReached(reason));
        }
        self.lost = Some(Lost { at: Instant::now(), reason });
        Ok(())
    }
}

/// A connection that may be used, or the one that has just turned out to be lost.
enum Checked {
    Usable(Arc<Link>),
    Lost(Lost),
}

impl std::fmt::Debug for NodeClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeClient")
            .field("name", &self.inner.name)
            .field("target", &self.inner.target)
            .finish_non_exhaustive()
    }
}

impl NodeClient {
    pub(super) fn new(name: NodeName, target: Target, shared: Arc<Shared>) -> Self {
        let inner = Inner {
            name,
            target,
            shared,
            connection: Mutex::new(Connection { generation: 0, state: State::Down { lost: None } }),
            connections_pace: Pace::new(CONNECTIONS_BURST, CONNECTION_COST),
            answers_pace: node_pace(),
            ups: watch::Sender::new(0),
            resets: watch::Sender::new(0),
            seen: Mutex::default(),
            facts_acked: AtomicU64::new(FACTS_UNKNOWN),
            facts_gate: tokio::sync::Mutex::default(),
            set_gate: Arc::default(),
            agents_gate: Semaphore::new(AGENT_REQUESTS_MAX),
        };
        NodeClient { inner: Arc::new(inner) }
    }

    pub fn name(&self) -> &NodeName {
        &self.inner.name
    }

    /// Makes later calls use a new connection; calls that run keep theirs. One that is being made is given up: its
    /// greeting must not be heard when the next connection is in use.
    pub fn reset(&self) {
        let mut connection = self.connection();
        connection.generation += 1;
        match &connection.state {
            State::Dialling { task, .. } => task.abort(),
            // It is there, whatever becomes of the next connection.
            State::Up(link) => self.seen().answered = Instant::now().checked_sub(link.idle()),
            State::Down { .. } => {}
        }
        connection.state = State::Down { lost: None };
        drop(connection);
        self.inner.resets.send_modify(|count| *count += 1);
    }

    /// The connection, if there is one.
    pub(super) fn up(&self) -> Option<Arc<Link>> {
        match &self.connection().state {
            State::Up(link) => Some(link.clone()),
            State::Down { .. } | State::Dialling { .. } => None,
        }
    }

    /// The connection, made first if there is none.
    pub(super) async fn link(&self) -> Result<Arc<Link>, CallError> {
        loop {
            let (generation, dialling) = {
                let mut connection = self.connection();
                let generation = connection.generation;
                match &connection.state {
                    State::Up(link) => return Ok(link.clone()),
                    State::Dialling { end, .. } => (generation, end.clone()),
                    State::Down { .. } => {
                        let heard = FirstByte::default();
                        let (end, task) = self.begin_dial(generation, heard.clone());
                        connection.state = State::Dialling { end: end.clone(), task, heard };
                        (generation, end)
                    }
                }
            };
            match dialling.await {
                // Given up by a reset: the next one says how it is.
                Err(_) if self.connection().generation != generation => {}
                ended => return ended,
            }
        }
    }

    /// For what goes on when nobody waits for it any more. It may have been begun by a user's request, whose threads are slower
    /// than the master's own, and end sooner.
    pub fn spawn<F>(&self, work: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.inner.shared.runtime.spawn(work)
    }

    /// Dials in a task of its own, so that a caller who stops waiting does not take it from the others.
    fn begin_dial(&self, generation: u64, heard: FirstByte) -> (Dialling, AbortHandle) {
        let client = self.clone();
        let task = self.spawn(async move {
            let Inner { shared, name, target, connections_pace, answers_pace, .. } = &*client.inner;
            if let Some(wait) = connections_pace.wait() {
                sleep(wait).await;
            }
            let dialled = dial(shared, name, target, answers_pace, &heard).await;
            if dialled.is_ok() {
                connections_pace.charge(CONNECTION_COST);
            }
            client.dialled(generation, dialled)
        });
        let handle = task.abort_handle();
        let client = self.clone();
        let end = async move {
            match task.await {
                Ok(result) => result,
                Err(_) => {
                    let ended = CallError::NotReached("the connecting task ended".to_owned());
                    client.dialled(generation, Err(ended)).map(|_| unreachable!("an error stays one"))
                }
            }
        };
        (end.boxed().shared(), handle)
    }

    fn dialled(&self, generation: u64, dialled: Result<Link, CallError>) -> Result<Arc<Link>, CallError> {
        let mut connection = self.connection();
        let current = connection.generation == generation;
        match dialled {
            Ok(link) => {
                let link = Arc::new(link);
                let info = link.info.clone();
                if current {
                    connection.state = State::Up(link.clone());
                    self.inner.facts_acked.store(info.facts_serial, Ordering::Release);
                }
                drop(connection);
                tracing::debug!(node = %self.name(), version = info.version, skew_ms = info.skew_ms, "connected");
                let mut seen = self.seen();
                seen.hook_set = Some(UsedSet { digest: info.hook_set.clone() });
                seen.info = Some(info);
                seen.trouble = None;
                (seen.answered, seen.given_up) = (Some(Instant::now()), false);
                drop(seen);
                self.inner.ups.send_modify(|count| *count += 1);
                self.inner.shared.connected.notify_one();
                Ok(link)
            }
            Err(error) => {
                if current {
                    connection.state = State::Down { lost: None };
                    drop(connection);
                    self.note_trouble(error.clone());
                }
                Err(error)
            }
        }
    }

    fn note_trouble(&self, error: CallError) {
        let newer = error.newer_epoch();
        let words = error.to_string();
        let before = self.seen().trouble.replace(error);
        if newer.is_some() && newer != before.as_ref().and_then(CallError::newer_epoch) {
            tracing::warn!(node = %self.name(), words, "a node rejects this master");
        }
    }

    /// Gives a connection up that was lost.
    pub(super) fn lost(&self, link: &Arc<Link>, reason: &str) {
        self.give_up(link, CallError::NotReached(reason.to_owned()));
    }

    /// Gives a connection up.
    pub(super) fn give_up(&self, link: &Arc<Link>, why: CallError) {
        let mut connection = self.connection();
        if let State::Up(current) = &connection.state
            && Arc::ptr_eq(current, link)
        {
            let reason = why.to_string();
            tracing::debug!(node = %self.name(), reason, "dropped the connection");
            connection.state = State::Down { lost: Some(Lost { at: Instant::now(), reason }) };
            drop(connection);
            self.note_trouble(why);
            self.seen().answered = Instant::now().checked_sub(link.idle());
        }
    }

    /// A connection for a call's next try. A node that does not answer is waited for once, and then not again until it has
    /// answered (hook rule R3).
    pub(super) async fn ready(&self, tries: &mut Attempts) -> Result<Arc<Link>, CallError> {
        let lost = tries.lost.take();
        if std::mem::take(&mut tries.probe) || (lost.is_none() && !self.is_waited_for()) {
            return self.probed(self.inner.shared.limits().again).await;
        }
        let link = match lost {
            Some(lost) => self.reconnect(lost).await,
            None => match self.checked().await {
                Ok(Checked::Usable(link)) => return Ok(link),
                Ok(Checked::Lost(lost)) => self.reconnect(lost).await,
                Err(error) => Err(error),
            },
        };
        if let Err(CallError::NotReached(_)) = &link {
            self.seen().given_up = true;
        }
        link
    }

    /// Whether a node that was given up says anything now, within the short limit; any other one is not asked.
    pub(super) async fn answers_again(&self) -> Result<(), CallError> {
        if self.is_waited_for() {
            return Ok(());
        }
        self.probed(self.inner.shared.limits().again).await.map(drop)
    }

    fn is_waited_for(&self) -> bool {
        let recent = self.inner.shared.limits().recent;
        self.up().is_some() || {
            let seen = self.seen();
            !seen.given_up && seen.answered.is_none_or(|answered| answered.elapsed() < recent)
        }
    }

    /// The connection if it is known to be good, or was found good by a ping, or is new.
    async fn checked(&self) -> Result<Checked, CallError> {
        let link = {
            let connection = self.connection();
            match &connection.state {
                State::Up(link) => Some(link.clone()),
                State::Down { lost: Some(lost) }
                    if lost.at.elapsed() < self.inner.shared.limits().reconnect =>
                {
                    return Ok(Checked::Lost(lost.clone()));
                }
                State::Down { .. } | State::Dialling { .. } => None,
            }
        };
        // It may be starting, or restarting.
        let Some(link) = link else {
            return Ok(Checked::Lost(Lost { at: Instant::now(), reason: String::new() }));
        };
        if link.idle() < self.inner.shared.limits().fresh {
            return Ok(Checked::Usable(link));
        }
        match link.ping(&self.inner.shared, self.inner.shared.limits().probe).await {
            Ok(()) => Ok(Checked::Usable(link)),
            Err(error) => {
                let reason = error.to_string();
                self.lost(&link, &reason);
                Ok(Checked::Lost(Lost { at: Instant::now(), reason }))
            }
        }
    }

    /// The connection, if the node says anything within a limit in all; a ping on the old one, or a new one.
    pub(super) async fn probed(&self, limit: Duration) -> Result<Arc<Link>, CallError> {
        let since = Instant::now();
        if let Some(link) = self.up() {
            if link.idle() < self.inner.shared.limits().fresh {
                return Ok(link);
            }
            match link.ping(&self.inner.shared, limit).await {
                Ok(()) => return Ok(link),
                Err(error) => self.lost(&link, &error.to_string()),
            }
        }
        self.link_within(since, limit).await
    }

    /// The connection, within a limit since a moment; later only if the node has begun to answer.
    async fn link_within(&self, since: Instant, limit: Duration) -> Result<Arc<Link>, CallError> {
        let link = self.link();
        tokio::pin!(link);
        match timeout_at((since + limit).into(), &mut link).await {
            Ok(linked) => linked,
            Err(_) if self.is_heard() => link.await,
            Err(_) => Err(CallError::NotReached(format!("no answer within {}", words(limit)))),
        }
    }

    /// Whether a node that is being connected to has said anything.
    fn is_heard(&self) -> bool {
        match &self.connection().state {
            State::Dialling { heard, .. } => heard.anything(),
            State::Up(_) => true,
            State::Down { .. } => false,
        }
    }

    /// Replaces a lost connection. A refusal is not the end within the limit: the daemon may be restarting.
    async fn reconnect(&self, lost: Lost) -> Result<Arc<Link>, CallError> {
        let limit = self.inner.shared.limits().reconnect;
        let end = lost.at + limit;
        let mut before = None;
        loop {
            let why = match self.link_within(lost.at, limit).await {
                Ok(link) => return Ok(link),
                Err(error @ (CallError::Refused { .. } | CallError::Incompatible(_))) => return Err(error),
                Err(CallError::NotReached(why)) => why,
            };
            // An attempt that was cut off by the limit knows less than the one before.
            let why = before.take().filter(|_| Instant::now() >= end).unwrap_or(why);
            if Instant::now() + RECONNECT_PAUSE >= end {
                let lost =
                    if lost.reason.is_empty() { "" } else { &format!("{}; reconnecting: ", lost.reason) };
                return Err(CallError::NotReached(format!("{lost}{why}")));
            }
            before = Some(why);
            sleep(RECONNECT_PAUSE).await;
        }
    }

    pub(super) fn seen(&self) -> MutexGuard<'_, Observed> {
        lock(&self.inner.seen)
    }

    fn connection(&self) -> MutexGuard<'_, Connection> {
        lock(&self.inner.connection)
    }
}
