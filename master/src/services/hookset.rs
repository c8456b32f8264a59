//! `gnt-hooks sync`, `gnt-hooks diff` and `gnt-hooks forget`.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use muster_core::{
    hooks::{Digest, check_set_path},
    model::Cluster,
    names::NodeName,
    text::listed_some,
};
use muster_host::error_chain;
use muster_proto::{
    convert::operation,
    v1::{self, hook_set_service_server::HookSetService, sync_hook_set_event::Event},
};
use tokio::{
    sync::{Semaphore, mpsc},
    time::{MissedTickBehavior, interval},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::{access::ClientRequest, permits::in_turn, query::nodes_named};
use crate::leader::hosts::{
    hook_copies::HookCopies,
    hookset::{Changes, HookSets, SyncFailure, SyncRequest, diff, sync},
};

/// The caller hears of a sync at least this often.
const GOING_INTERVAL: Duration = Duration::from_secs(5);
/// Events that wait for the caller; a sync waits for one that does not read.
const EVENTS_WAITING_MAX: usize = 64;
/// A caller that reads nothing for so long is not told any more.
const TELL_LIMIT: Duration = Duration::from_secs(30);
/// Forgotten scripts that an entry of the audit trail names.
const AUDITED_MAX: usize = 10;

/// Callers at once for whom nodes compare their sets; others wait.
static DIFFS: Semaphore = Semaphore::const_new(2);

/// The service of the cluster's own hook set, and of the copies of the master's scripts.
pub(crate) struct HookSetsGrpc(pub(crate) Arc<HookSets>, pub(crate) Arc<HookCopies>);

type EventSender = mpsc::Sender<Result<v1::SyncHookSetEvent, Status>>;

impl HookSetService for HookSetsGrpc {
    type SyncHookSetStream = ReceiverStream<Result<v1::SyncHookSetEvent, Status>>;

    async fn sync_hook_set(
        &self,
        request: Request<v1::SyncHookSetRequest>,
    ) -> Result<Response<Self::SyncHookSetStream>, Status> {
        let sets = self.0.clone();
        sets.handle.confirm().await?;
        let call = ClientRequest::of(&request)?;
        let user = call.user();
        let request = request.into_inner();
        let reason = operation::reason(request.reason)?;
        call.audit_reason(&reason);
        let nodes = node_names(&*sets.handle.cluster()?, &request.nodes)?;
        let digest = request.digest.as_deref().map(str::parse::<Digest>).transpose();
        let wish = SyncRequest {
            nodes: (!nodes.is_empty()).then_some(nodes),
            full: request.full,
            only_new: false,
            caller: call.who.caller.clone(),
            only_read: request.only_read,
            digest: digest.map_err(|error| Status::invalid_argument(error.to_string()))?,
            user,
            reason,
        };
        let dir = sets.source_dir().ok_or_else(|| Status::from(SyncFailure::NoSource))?;
        let (events, receiver) = mpsc::channel(EVENTS_WAITING_MAX);
        tokio::spawn(async move {
            if request.on_change {
                tokio::select! {
                    () = events.closed() => {}
                    () = sets.handle.stop.cancelled() => {
                        drop(events.try_send(Err(Status::unavailable("the master is stopping"))));
                    }
                    () = go_on(&sets, wish, dir, &events) => {}
                }
            } else {
                // Goes on to its end also when the caller does not wait for that.
                let last = one(&sets, &wish, &events).await;
                tell(&events, last.map(Event::Done).map_err(Status::from)).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn diff_hook_sets(
        &self,
        request: Request<v1::DiffHookSetsRequest>,
    ) -> Result<Response<v1::DiffHookSetsResponse>, Status> {
        let cluster = self.0.handle.cluster()?;
        let named = node_names(&cluster, &request.into_inner().nodes)?;
        let sets = self.0.clone();
        in_turn(&DIFFS, async move { diff(&sets, &cluster, &named).await }).await.map(Response::new)
    }

    async fn forget_hook_copies(
        &self,
        request: Request<v1::ForgetHookCopiesRequest>,
    ) -> Result<Response<v1::ForgetHookCopiesResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let v1::ForgetHookCopiesRequest { node, script } = request.into_inner();
        let node = NodeName::parse(&node).map_err(|error| Status::invalid_argument(error.to_string()))?;
        if script.as_deref().is_some_and(|script| check_set_path(script).is_err()) {
            return Err(Status::invalid_argument(
                "the script must be DIRECTORY/SCRIPT, such as global-pre.d/15-freeze",
            ));
        }
        call.audit(|entry| entry.target = node.to_string());
        self.0.handle.cluster()?;
        let scripts = self.1.forget(&node, script.as_deref()).await?;
        call.audit(|entry| entry.detail = listed_some(scripts.clone(), AUDITED_MAX).unwrap_or_default());
        Ok(Response::new(v1::ForgetHookCopiesResponse { scripts }))
    }
}

/// The nodes that are named; none for none.
fn node_names(cluster: &Cluster, names: &[String]) -> Result<BTreeSet<NodeName>, Status> {
    if names.is_empty() {
        return Ok(BTreeSet::new());
    }
    Ok(nodes_named(cluster, names)?.into_iter().map(|node| node.name.clone()).collect())
}

async fn tell(events: &EventSender, event: Result<Event, Status>) {
    let event = event.map(|event| v1::SyncHookSetEvent { event: Some(event) });
    // A caller that is gone, or does not read, misses it.
    drop(events.send_timeout(event, TELL_LIMIT).await);
}

/// One sync, its events handed on, with signs of life between.
async fn one(
    sets: &Arc<HookSets>,
    wish: &SyncRequest,
    events: &EventSender,
) -> Result<v1::HookSetDone, SyncFailure> {
    let (told, mut heard) = mpsc::channel(EVENTS_WAITING_MAX);
    let hand_on = async {
        let mut signs = interval(GOING_INTERVAL);
        signs.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                event = heard.recv() => match event {
                    Some(event) => tell(events, Ok(event)).await,
                    None => return,
                },
                _ = signs.tick() => tell(events, Ok(Event::Going(v1::HookSetGoing {}))).await,
            }
        }
    };
    let syncing = async {
        let told = told;
        sync(sets, wish, &told).await
    };
    tokio::join!(syncing, hand_on).0
}

/// A sync now, and one after each change; one that fails is told, and the next change begins another, or time where it may
/// succeed then.
async fn go_on(sets: &Arc<HookSets>, wish: SyncRequest, dir: std::path::PathBuf, events: &EventSender) {
    loop {
        let mut changes = Changes::of(dir.clone()).await;
        let round = {
            let (sets, wish, events) = (sets.clone(), wish.clone(), events.clone());
            // What was begun goes on to its end when the caller goes away.
            tokio::spawn(async move { one(&sets, &wish, &events).await })
        };
        let ended = round.await.unwrap_or_else(|error| Err(SyncFailure::Stopping(error.to_string())));
        match ended {
            Ok(done) => tell(events, Ok(Event::Done(done))).await,
            Err(error) => {
                changes.failed(&error);
                tell(events, Ok(Event::Failed(error_chain(&error)))).await;
            }
        }
        let mut signs = interval(GOING_INTERVAL);
        let waiting = changes.wait();
        tokio::pin!(waiting);
        loop {
            tokio::select! {
                () = &mut waiting => break,
                _ = signs.tick() => tell(events, Ok(Event::Going(v1::HookSetGoing {}))).await,
            }
        }
    }
}
