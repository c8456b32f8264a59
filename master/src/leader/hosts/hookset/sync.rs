//! `gnt-hooks sync`: makes the contents of `hooks_source` the hook set of the cluster, or of selected nodes.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use muster_core::{
    access::Caller,
    hooks::{Digest, HookSet, HooksVersion, SetEntry},
    lint,
    model::Cluster,
    names::{NodeName, unknown},
    ops::sync_env,
};
use muster_host::{error_chain, set_digest};
use muster_proto::v1;
use tokio::{
    sync::{OwnedMutexGuard, mpsc},
    time::timeout,
};
use tonic::Status;

use super::{
    assignments::{HookSetRecord, HookSets},
    reconciler,
    source::{SourceError, read_source},
};
use crate::nodes::{CallError, NodeClient, SetOffer, SetSyncOptions, SetSyncOutcome};

/// Reading and checking the directory: 64 MiB at most, but perhaps from another host.
const READ_LIMIT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
pub(crate) struct SyncRequest {
    /// None for all.
    pub(crate) nodes: Option<BTreeSet<NodeName>>,
    /// All files are sent.
    pub(crate) full: bool,
    /// Only what is not the cluster's set already.
    pub(crate) only_new: bool,
    /// Nothing is distributed: whoever asks gets the files.
    pub(crate) only_read: bool,
    /// Only this set.
    pub(crate) digest: Option<Digest>,
    pub(crate) user: String,
    pub(crate) caller: Caller,
    pub(crate) reason: String,
}

/// The reason why a sync stopped before distribution to the nodes.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum SyncFailure {
    /// This master has none.
    #[error(
        "hooks_source is not set in masterd.toml on this host: set it to the directory to distribute, and run systemctl reload muster-masterd"
    )]
    NoSource,
    /// Another one goes on.
    #[error("another hook sync is running: try again when it has finished")]
    Another,
    /// A node that nobody knows, or that can't be asked.
    #[error("{0}")]
    Node(String),
    #[error("cannot distribute {dir}")]
    Source {
        dir: String,
        #[source]
        source: SourceError,
    },
    /// The directory did not come.
    #[error("could not read {0} within 60 s")]
    Slow(String),
    /// Scripts that would not run.
    #[error("{dir} has errors: {errors}")]
    Lint {
        dir: String,
        /// Each with its place.
        errors: String,
    },
    #[error("{0} has changed since it was read for the rehearsal, so it was not sent to any node")]
    Changed(String),
    /// The node on the master's own host speaks for the whole cluster.
    #[error("the node on the master's host rejected the hook set, so it was not sent to any node: {0}")]
    Refused(String),
    /// It could not be asked.
    #[error("could not query the node on the master's host, so the hook set was not sent to any node: {0}")]
    Unasked(String),
    #[error("{0}")]
    Stopping(String),
}

impl SyncFailure {
    /// Whether the same may succeed later with the same files.
    pub(crate) fn may_pass(&self) -> bool {
        match self {
            SyncFailure::Another
            | SyncFailure::Slow(_)
            | SyncFailure::Unasked(_)
            | SyncFailure::Stopping(_)
            | SyncFailure::Source { source: SourceError::Read { .. } | SourceError::Store(_), .. } => true,
            SyncFailure::NoSource
            | SyncFailure::Node(_)
            | SyncFailure::Source { .. }
            | SyncFailure::Lint { .. }
            | SyncFailure::Changed(_)
            | SyncFailure::Refused(_) => false,
        }
    }
}

impl From<SyncFailure> for Status {
    fn from(failure: SyncFailure) -> Status {
        let text = error_chain(&failure);
        match failure {
            SyncFailure::Another => Status::aborted(text),
            SyncFailure::Node(_) => Status::not_found(text),
            SyncFailure::Slow(_) | SyncFailure::Stopping(_) => Status::unavailable(text),
            SyncFailure::NoSource
            | SyncFailure::Source { .. }
            | SyncFailure::Lint { .. }
            | SyncFailure::Changed(_)
            | SyncFailure::Refused(_)
            | SyncFailure::Unasked(_) => Status::failed_precondition(text),
        }
    }
}

/// Events for who asked; it may be gone.
type EventSender = mpsc::Sender<v1::sync_hook_set_event::Event>;

/// Carries one sync to its end; how many nodes do not have the set then.
///
/// # Errors
/// When no node has got it by this, but perhaps the one on the master's own host.
pub(crate) async fn sync(
    sets: &Arc<HookSets>,
    wish: &SyncRequest,
    events: &EventSender,
) -> Result<v1::HookSetDone, SyncFailure> {
    let Ok(turn) = Arc::clone(&sets.turn).try_lock_owned() else {
        return Err(SyncFailure::Another);
    };
    let turn = Arc::new(turn);
    let done = sync_in_turn(sets, wish, events, &turn).await;
    if !matches!(done, Err(SyncFailure::Slow(_))) {
        // Whatever the end was: what was read and is nobody's set does not stay.
        let pruned = sets.clone();
        if tokio::task::spawn_blocking(move || pruned.prune()).await.is_err() {
            tracing::warn!("could not prune the files of old hook sets");
        }
    }
    done
}

/// Held while a sync goes on, by the thread that reads as well: what hangs there is waited for by the next sync.
type Turn = Arc<OwnedMutexGuard<()>>;

async fn sync_in_turn(
    sets: &Arc<HookSets>,
    wish: &SyncRequest,
    events: &EventSender,
    turn: &Turn,
) -> Result<v1::HookSetDone, SyncFailure> {
    use v1::sync_hook_set_event::Event;
    let cluster =
        sets.handle.cluster().map_err(|status| SyncFailure::Stopping(status.message().to_owned()))?;
    let targets = targets(&cluster, wish)?;
    let (offer, warnings) = read(sets, turn, cluster.hooks.version).await?;
    if wish.only_new && sets.record().cluster == Some(offer.digest) {
        if !sets.has_source() {
            write_record(sets, sets.record().read_on(&cluster.master)).await?;
        }
        return Ok(v1::HookSetDone::default());
    }
    if wish.digest.is_some_and(|digest| digest != offer.digest) {
        let dir = sets.source_dir().map(|dir| dir.display().to_string());
        return Err(SyncFailure::Changed(dir.unwrap_or_default()));
    }
    let read = v1::HookSetRead {
        digest: offer.digest.to_string(),
        entries: u32::try_from(offer.set.len()).unwrap_or(u32::MAX),
        bytes: offer.set.bytes(),
        warnings,
    };
    tracing::info!(set = read.digest, entries = read.entries, user = wish.user, "hooks_source was read");
    drop(events.send(Event::Read(read)).await);
    if wish.only_read {
        send_files(&offer, events).await?;
        return Ok(v1::HookSetDone::default());
    }
    let _spreading = sets.spread();
    let ask = SetSyncOptions {
        full: wish.full,
        policy: cluster.hooks.clone(),
        env: sync_env(&cluster, &wish.user, &wish.caller, &wish.reason),
    };
    let record = sets.record().after(offer.digest, &cluster, wish.nodes.as_ref());
    let mut done = v1::HookSetDone { nodes: u32::try_from(targets.len()).unwrap_or(u32::MAX), behind: 0 };
    let own_node = sets.handle.nodes.local();
    let local = own_node.name();
    if targets.contains(local) {
        let first = own_node_first(sets, &offer, &ask, record).await?;
        drop(events.send(Event::Node(node_event(local, &Ok(first)))).await);
    } else {
        write_record(sets, record).await?;
    }
    let others = targets.iter().filter(|name| *name != local);
    let mut ends: FuturesUnordered<_> = others.map(|name| bring(sets, name, &offer, &ask)).collect();
    while let Some((name, brought)) = ends.next().await {
        let event = node_event(&name, &brought);
        done.behind += u32::from(event.refused.is_some() || event.not_reached.is_some());
        drop(events.send(Event::Node(event)).await);
    }
    Ok(done)
}

/// Gives the files of a set to who asked.
async fn send_files(offer: &SetOffer, events: &EventSender) -> Result<(), SyncFailure> {
    for (path, entry) in offer.set.entries() {
        let file = v1::SentFile { path: path.to_owned(), ..v1::SentFile::default() };
        let (file, bytes) = match entry {
            SetEntry::Link { target } => (v1::SentFile { link: Some(target.clone()), ..file }, Vec::new()),
            SetEntry::File { digest, mode, .. } => {
                let (store, digest) = (offer.store.clone(), *digest);
                let read = tokio::task::spawn_blocking(move || store.read(&digest)).await;
                let read = read.map_err(|error| SyncFailure::Stopping(error.to_string()))?;
                let read = read.map_err(|error| SyncFailure::Stopping(error_chain(&error)))?;
                (v1::SentFile { mode: *mode, ..file }, read)
            }
        };
        for file in file.with_parts(bytes) {
            drop(events.send(v1::sync_hook_set_event::Event::File(file)).await);
        }
    }
    Ok(())
}

fn targets(cluster: &Cluster, wish: &SyncRequest) -> Result<BTreeSet<NodeName>, SyncFailure> {
    let Some(named) = &wish.nodes else {
        let online = cluster.nodes.values().filter(|node| !node.offline);
        return Ok(online.map(|node| node.name.clone()).collect());
    };
    for name in named {
        match cluster.nodes.get(name) {
            Some(node) if node.offline => {
                return Err(SyncFailure::Node(format!("node {name} is marked offline")));
            }
            Some(_) => {}
            None => {
                let known = cluster.nodes.keys().map(NodeName::as_str);
                return Err(SyncFailure::Node(unknown("node", name.as_str(), known)));
            }
        }
    }
    Ok(named.clone())
}

/// Reads and checks the directory, as the cluster's version of the interface has it; its set and what is to be shown.
async fn read(
    sets: &Arc<HookSets>,
    turn: &Turn,
    version: HooksVersion,
) -> Result<(SetOffer, Vec<String>), SyncFailure> {
    let dir = sets.source_dir().ok_or(SyncFailure::NoSource)?;
    let shown = dir.display().to_string();
    let reading = {
        let (sets, turn) = (sets.clone(), turn.clone());
        tokio::task::spawn_blocking(move || {
            let _held = turn;
            let store = sets.store();
            let set = read_source(&dir, store)?;
            let findings = findings(&set, store, version);
            Ok::<_, SourceError>((set, findings))
        })
    };
    let read = timeout(READ_LIMIT, reading).await.map_err(|_| SyncFailure::Slow(shown.clone()))?;
    let read = read.map_err(|error| SyncFailure::Stopping(error.to_string()))?;
    let (set, findings) = read.map_err(|source| SyncFailure::Source { dir: shown.clone(), source })?;
    if !findings.errors.is_empty() {
        return Err(SyncFailure::Lint { dir: shown, errors: findings.errors.join("; ") });
    }
    let offer = SetOffer { digest: set_digest(&set), set: Arc::new(set), store: sets.store().clone() };
    Ok((offer, findings.warnings))
}

/// What can be said on any host; whether a node has the interpreters is for the node to say.
fn findings(set: &HookSet, store: &muster_host::HookStore, version: HooksVersion) -> lint::SetFindings {
    let content = |digest: &_| store.read(digest).ok();
    let files =
        lint::SetFiles { content: &content, no_exec_mount: false, is_there: &|_| true, on_master: true };
    lint::set_findings(&lint::Linter::of(version), set, &files)
}

/// The guard that must be sure to run sits on the master's own host: what its node refuses is no set for anybody. It has the
/// set a moment before that is durable here; a master that dies in between brings it back to the one before.
async fn own_node_first(
    sets: &Arc<HookSets>,
    offer: &SetOffer,
    ask: &SetSyncOptions,
    record: HookSetRecord,
) -> Result<SetSyncOutcome, SyncFailure> {
    let local = sets.handle.nodes.local();
    let turn = local.set_turn().await;
    match local.bring_set(&turn, offer, ask).await {
        Ok(SetSyncOutcome { refused: Some(reason), .. }) => Err(SyncFailure::Refused(reason)),
        Ok(brought) => {
            write_record(sets, record).await?;
            reconciler::remember(&local, offer.digest, None);
            Ok(brought)
        }
        Err(error) => Err(SyncFailure::Unasked(error.to_string())),
    }
}

async fn write_record(sets: &Arc<HookSets>, record: HookSetRecord) -> Result<(), SyncFailure> {
    let written = sets.set_record(record).await;
    written
        .map_err(|_| SyncFailure::Stopping("this daemon is stopping or is no longer the master".to_owned()))
}

async fn bring(
    sets: &Arc<HookSets>,
    name: &NodeName,
    offer: &SetOffer,
    ask: &SetSyncOptions,
) -> (NodeName, Result<SetSyncOutcome, CallError>) {
    let brought = async {
        let client: NodeClient = sets.handle.nodes.node(name)?;
        reconciler::bring(sets, &client, &client.set_turn().await, offer, ask).await
    };
    (name.clone(), brought.await)
}

fn node_event(name: &NodeName, brought: &Result<SetSyncOutcome, CallError>) -> v1::HookSetNode {
    let node = v1::HookSetNode { node: name.to_string(), ..v1::HookSetNode::default() };
    match brought {
        Ok(brought) => v1::HookSetNode {
            switched: brought.switched,
            files_sent: brought.files,
            bytes_sent: brought.bytes,
            refused: brought.refused.clone(),
            warnings: brought.warnings.clone(),
            ..node
        },
        Err(CallError::NotReached(why)) => v1::HookSetNode { not_reached: Some(why.clone()), ..node },
        Err(CallError::Refused { message, .. } | CallError::Incompatible(message)) => {
            v1::HookSetNode { refused: Some(message.clone()), ..node }
        }
    }
}
