//! One monitored connection to a node. It never reconnects: a lost link is replaced by a new one, so that every
//! connection starts with a handshake.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use muster_core::names::NodeName;
use muster_host::{Level, Pace, VERSION, lock};
use muster_proto::{
    convert::firewall::MESSAGE_BYTES_MAX,
    transport::{
        CONNECT_LIMIT, ClientTls, ExpectedPeer, FirstByte, Keepalive, PingError, Pins, TlsState,
        check_protocols, connect_tls_once, connect_unix_once, describe, ping, protocols_from,
    },
    v1::{
        self, agent_service_client::AgentServiceClient, hook_service_client::HookServiceClient,
        node_command_service_client::NodeCommandServiceClient,
        node_firewall_service_client::NodeFirewallServiceClient,
        node_hook_copy_service_client::NodeHookCopyServiceClient, node_service_client::NodeServiceClient,
        transfer_service_client::TransferServiceClient,
    },
};
use tokio::time::{sleep, timeout};
use tonic::{Code, transport::Channel};
use uuid::Uuid;

use super::{
    error::{CallError, epoch_seen},
    limits::{Limits, words},
    paced_channel::PacedChannel,
    shared::Shared,
};

/// No healthy node says more of itself: that is room for 10,000 guests, each with a disk, a NIC and its specification.
const STATE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The information that a node reported in the handshake.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeInfo {
    pub version: String,
    /// How far its clock is ahead of this host's, in milliseconds.
    pub skew_ms: i64,
    /// This master's serial at that time.
    pub serial: u64,
    /// The highest serial it has seen.
    pub serial_seen: u64,
    /// The highest epoch it has seen.
    pub epoch_seen: u64,
    /// The serial of the facts that its scripts see.
    pub facts_serial: u64,
    /// Whether it runs hooks only.
    pub hooks_only: bool,
    /// The cluster's hook set that it uses.
    pub hook_set: Option<String>,
    /// The fingerprint of the master key that it was told to obey.
    pub master_key: String,
    pub access: Option<Arc<v1::AccessRegister>>,
}

impl NodeInfo {
    /// The serial that it has seen, if it is of a commit that this master did not have.
    pub fn newer_serial(&self) -> Option<u64> {
        // Facts are the last thing that a node hears of a commit which ran no script on it.
        Some(self.serial_seen.max(self.facts_serial)).filter(|seen| *seen > self.serial)
    }
}

/// The address of a node's daemon.
#[derive(Debug, Clone)]
pub(super) enum Target {
    Unix(PathBuf),
    Tls { address: SocketAddr, node: Uuid, accepted: Pins },
}

/// A connection that has completed the handshake.
pub(super) struct Link {
    channel: PacedChannel,
    /// The answer to its greeting.
    pub(super) info: NodeInfo,
    since: Instant,
    answered: Mutex<Instant>,
    /// The highest number of a state that came on it.
    newest_state: AtomicU64,
    has_slow_keepalive: bool,
}

impl Link {
    pub(super) fn agent(&self) -> AgentServiceClient<PacedChannel> {
        AgentServiceClient::new(self.channel.clone()).max_decoding_message_size(STATE_BYTES_MAX)
    }

    pub(super) fn hooks(&self) -> HookServiceClient<PacedChannel> {
        HookServiceClient::new(self.channel.clone())
    }

    pub(super) fn hook_copies(&self) -> NodeHookCopyServiceClient<PacedChannel> {
        NodeHookCopyServiceClient::new(self.channel.clone())
    }

    pub(super) fn node(&self) -> NodeServiceClient<PacedChannel> {
        NodeServiceClient::new(self.channel.clone())
    }

    pub(super) fn firewall(&self) -> NodeFirewallServiceClient<PacedChannel> {
        NodeFirewallServiceClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(super) fn commands(&self) -> NodeCommandServiceClient<PacedChannel> {
        NodeCommandServiceClient::new(self.channel.clone())
    }

    pub(super) fn transfers(&self) -> TransferServiceClient<PacedChannel> {
        TransferServiceClient::new(self.channel.clone())
    }

    /// Notes that the daemon has just answered.
    pub(super) fn answered(&self) {
        *lock(&self.answered) = Instant::now();
    }

    /// Whether no newer state has come on this connection.
    pub(super) fn is_newest(&self, state: &v1::NodeState) -> bool {
        self.newest_state.fetch_max(state.number, Ordering::SeqCst) <= state.number
    }

    pub(super) fn idle(&self) -> Duration {
        lock(&self.answered).elapsed()
    }

    pub(super) fn age(&self) -> Duration {
        self.since.elapsed()
    }

    /// Runs a call, and fails it if the daemon stops answering. In a large cluster the connection's own keep-alive is too slow
    /// for that (hook rule R3), so the call pings as often as that of a small one.
    pub(super) async fn watched<T>(
        &self,
        shared: &Shared,
        call: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let Keepalive { interval, limit } = shared.settings.limits.keepalive;
        let silent = async {
            loop {
                sleep(interval).await;
                if self.idle() >= interval
                    && let Err(error) = self.ping(shared, limit).await
                {
                    return error;
                }
            }
        };
        tokio::select! {
            biased;
            answer = call => answer,
            error = silent, if self.has_slow_keepalive => Err(error),
        }
    }

    /// Asks whether the daemon is there; any answer will do.
    pub(super) async fn ping(&self, shared: &Shared, limit: Duration) -> Result<(), CallError> {
        let silent = || CallError::NotReached(format!("no answer to a ping within {}", words(limit)));
        let answer = timeout(limit, ping(&self.channel)).await.map_err(|_| silent())?;
        match answer {
            Err(PingError::Failed(status)) => match shared.error(&status) {
                lost @ CallError::NotReached(_) => return Err(lost),
                CallError::Refused { .. } | CallError::Incompatible(_) => {}
            },
            Err(_) => return Err(silent()),
            Ok(()) => {}
        }
        self.answered();
        Ok(())
    }
}

/// Why a node was not greeted.
struct NotGreeted {
    error: CallError,
    /// It answered that it obeys the holder of another master key.
    refuses_key: bool,
}

impl From<CallError> for NotGreeted {
    fn from(error: CallError) -> Self {
        NotGreeted { error, refuses_key: false }
    }
}

/// Connects to a node and greets it.
pub(super) async fn dial(
    shared: &Shared,
    name: &NodeName,
    target: &Target,
    pace: &Arc<Pace>,
    heard: &FirstByte,
) -> Result<Link, CallError> {
    let shown = shared.tls.load_full();
    let greeted = |own| greeted(shared, name, target, pace, own, heard);
    let refused = match greeted(shown.first()).await {
        Ok(link) => return Ok(link),
        Err(refused) => refused,
    };
    if refused.refuses_key {
        // A node that was away when the master key was replaced is told of the new one by the one that it obeys.
        for old in shown.iter().skip(1) {
            if greeted(Some(old)).await.is_ok() {
                return greeted(shown.first()).await.map_err(|refused| refused.error);
            }
        }
    }
    Err(refused.error)
}

/// Connects to a node by a certificate of this master, and greets it.
async fn greeted(
    shared: &Shared,
    name: &NodeName,
    target: &Target,
    pace: &Arc<Pace>,
    own: Option<&TlsState>,
    heard: &FirstByte,
) -> Result<Link, NotGreeted> {
    let Limits { connect: limit, keepalive, .. } = *shared.limits();
    let has_slow_keepalive = keepalive != shared.settings.limits.keepalive;
    let channel = if limit < CONNECT_LIMIT {
        let silent = |_| CallError::NotReached(format!("no answer within {}", words(limit)));
        timeout(limit, connect(keepalive, target, own, heard)).await.map_err(silent)??
    } else {
        // The transport's own limit also tells what was being waited for.
        connect(keepalive, target, own, heard).await?
    };
    let since = Instant::now();
    let bytes_per_s = shared.limits().answer_bytes_per_s;
    let mut channel = PacedChannel { channel, bytes_per_s, node: pace.clone(), old_node: None };
    let info = greet(shared, name, &channel).await?;
    if Level::of_release(&info.version) != Some(Level::CURRENT) {
        channel.old_node = Some(name.clone());
    }
    let answered = Mutex::new(Instant::now());
    Ok(Link { channel, info, since, answered, newest_state: AtomicU64::new(0), has_slow_keepalive })
}

async fn connect(
    keepalive: Keepalive,
    target: &Target,
    own: Option<&TlsState>,
    heard: &FirstByte,
) -> Result<Channel, NotGreeted> {
    let dialled = match target {
        Target::Unix(path) => connect_unix_once(path, keepalive, heard).await,
        Target::Tls { address, node, accepted } => {
            let own = own.ok_or_else(|| {
                CallError::NotReached("this master has no certificate to present to other hosts".to_owned())
            })?;
            let tls = ClientTls::new(own, ExpectedPeer::Node { node: *node, accepted: accepted.clone() });
            connect_tls_once(*address, &tls, keepalive, heard).await
        }
    };
    dialled.map_err(|error| CallError::NotReached(error.to_string()).into())
}

/// The first call on a connection, before anybody else has it, and never again: the node ends what is not among the jobs
/// that are named here, and a job that came meanwhile has its runs on the same connection.
async fn greet(shared: &Shared, name: &NodeName, channel: &PacedChannel) -> Result<NodeInfo, NotGreeted> {
    let limit = shared.limits().hello;
    let sent = Instant::now();
    let sent_ms = now_ms();
    let view = &shared.settings.view;
    // A node ends the runs of all other jobs.
    let alive = view.alive_on(name);
    let trust = shared.trust.load_full().map(|trust| v1::Trust::clone(&trust));
    let master_key = trust.as_ref().map(|trust| trust.master_key.clone()).unwrap_or_default();
    let protocols = protocols_from(shared.settings.level.get());
    let request = v1::HelloRequest {
        context: Some(shared.context()),
        version: VERSION.to_owned(),
        alive_jobs: alive.all.into_iter().collect(),
        now_ms: sent_ms,
        node_name: name.as_str().to_owned(),
        guests: view.generations().into_iter().map(generation).collect(),
        ending_jobs: alive.ending.into_iter().collect(),
        trust,
        protocols: Some(protocols),
    };
    let answer = timeout(limit, AgentServiceClient::new(channel.clone()).hello(request)).await;
    let answer = answer
        .map_err(|_| CallError::NotReached(format!("no answer to the handshake within {}", words(limit))))?
        .map_err(|status| match epoch_seen(&status) {
            Some(seen) if status.code() == Code::Unauthenticated => {
                let (code, message) = (status.code(), describe(&status));
                let error = CallError::Refused { code, message, newer_epoch: Some(seen) };
                NotGreeted { error, refuses_key: true }
            }
            Some(_) | None => shared.error(&status).into(),
        })?
        .into_inner();
    check_protocols(("the master", protocols), (name.as_str(), &answer.version), answer.protocols)
        .map_err(CallError::Incompatible)?;
    // The node read its clock somewhere between question and answer: the middle is the best guess.
    let middle_ms = sent_ms + u64::try_from(sent.elapsed().as_millis() / 2).unwrap_or(0);
    Ok(NodeInfo {
        version: answer.version,
        skew_ms: difference(answer.now_ms, middle_ms),
        serial: shared.office.load().serial,
        serial_seen: answer.serial_seen,
        epoch_seen: answer.epoch_seen,
        facts_serial: answer.facts_serial,
        hooks_only: answer.hooks_only,
        hook_set: answer.hook_set,
        access: answer.access.map(Arc::new),
        master_key,
    })
}

fn generation((instance, generation): (Uuid, u64)) -> v1::InstanceGeneration {
    v1::InstanceGeneration { instance_uuid: instance.to_string(), generation }
}

pub(super) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

pub(super) fn difference(one: u64, other: u64) -> i64 {
    let distance = i64::try_from(one.abs_diff(other)).unwrap_or(i64::MAX);
    if one < other { -distance } else { distance }
}
