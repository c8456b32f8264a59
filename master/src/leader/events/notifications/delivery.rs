//! The task that serves all targets, each with at most one attempt at a time.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use muster_core::{model::Cluster, problems::Key};
use muster_host::tasks;
use muster_proto::v1;
use tokio::time::sleep;
use tonic::Status;
use uuid::Uuid;

use super::{
    hooks, mail,
    message::Message,
    notifier::Notifier,
    target::{Kind, Target},
    webhook,
};
use crate::{
    leader::{
        cluster_handle::ClusterHandle,
        events::{
            event_log::{self, visible_event},
            problems::Problems,
        },
    },
    store::{
        StoreError,
        audit::{Entry, Ring},
        event::Event,
        event_log::EventLog,
    },
};

const TICK: Duration = Duration::from_secs(1);
/// Events in one mail.
const DIGEST_MAX: usize = 100;
/// Events that one attempt examines.
const SCAN_MAX: usize = 1_000;
/// An HTTP request occupies a thread.
const ATTEMPTS_AT_ONCE: usize = 128;

pub(crate) async fn run(notifier: Arc<Notifier>, problems: Arc<Problems>, handle: ClusterHandle) {
    let (mut attempts, mut busy) = (FuturesUnordered::new(), BTreeSet::new());
    let (notifier, problems, handle) = (&*notifier, &*problems, &handle);
    loop {
        tasks::pass();
        tokio::select! {
            () = sleep(TICK) => {}
            Some(uuid) = attempts.next() => drop(busy.remove(&uuid)),
        }
        for (name, target) in notifier.due(handle) {
            if busy.len() < ATTEMPTS_AT_ONCE && busy.insert(target.uuid) {
                attempts.push(async move {
                    if let Err(error) = attempt(notifier, problems, handle, &name, &target).await {
                        tracing::debug!(name, %error, "cannot send notifications now");
                        sleep(TICK).await;
                    }
                    target.uuid
                });
            }
        }
    }
}

async fn attempt(
    notifier: &Notifier,
    problems: &Problems,
    handle: &ClusterHandle,
    name: &str,
    target: &Target,
) -> Result<(), Status> {
    let cluster = handle.cluster()?;
    if target.kind == Kind::Heartbeat {
        // A heartbeat vouches that a problem would be found and recorded.
        problems.recent().ok_or_else(|| Status::unavailable("the checks are not running"))?;
        handle.confirm().await?;
        notifier.note(name, target, &send(handle, &cluster, target, &[]).await.map(|()| 1));
        return Ok(());
    }
    // This waits for a commit of the position that has timed out.
    handle.store_is_written().await?;
    let unsent = Unsent {
        cluster: cluster.clone(),
        name: name.to_owned(),
        target: target.clone(),
        from: notifier.position(target),
    };
    let (messages, next) = match event_log::read(handle, &notifier.store, move |log| unsent.read(log)).await {
        Ok(found) => found,
        Err(error) => {
            notifier.note(name, target, &Err(format!("cannot read the event log: {}", error.message())));
            return Err(error);
        }
    };
    let result = match messages.len() {
        0 => Ok(0),
        count => send(handle, &cluster, target, &messages).await.map(|()| count),
    };
    notifier.note(name, target, &result);
    if result.is_ok() { notifier.advance(handle, target, next).await } else { Ok(()) }
}

/// The events that a target has yet to get.
struct Unsent {
    cluster: Arc<Cluster>,
    name: String,
    target: Target,
    from: u64,
}

impl Unsent {
    /// Returns the messages of one attempt, and the position after them.
    fn read(&self, log: &EventLog) -> Result<(Vec<Message>, u64), StoreError> {
        let kept = log.kept(Ring::Problems);
        if self.from < kept.start {
            tracing::warn!(name = self.name, "events were overwritten before their delivery");
            let text = "events expired before their delivery; run gnt-cluster status";
            return Ok((vec![Message::notice(&self.cluster, "expired", kept.start, text)], kept.start));
        }
        let limit = if self.target.kind == Kind::Mail { DIGEST_MAX } else { 1 };
        let (mut messages, mut next) = (Vec::new(), self.from);
        for position in (self.from..kept.end).take(SCAN_MAX) {
            messages.extend(log.get(Ring::Problems, position)?.and_then(|entry| self.message(&entry)));
            next = position + 1;
            if messages.len() == limit {
                break;
            }
        }
        Ok((messages, next))
    }

    fn message(&self, entry: &Entry) -> Option<Message> {
        let Some(Event::Problem(_, problem)) = &entry.event else { return None };
        let is_minor = !problem.audience.error && self.target.get("severity") == Some("error");
        // A target can learn of its own failure only when that is over.
        if is_minor || problem.finding.key() == Key::Target(self.name.clone()) {
            return None;
        }
        Some(Message::of_event(&self.cluster, &visible_event(&self.cluster, &self.target.rights(), entry)?))
    }
}

/// Sends several messages by mail, none as a heartbeat, and otherwise one.
async fn send(
    handle: &ClusterHandle,
    cluster: &Cluster,
    target: &Target,
    messages: &[Message],
) -> Result<(), String> {
    let sent = match target.kind {
        Kind::Hooks => hooks::send(handle, &messages[0]).await,
        Kind::Webhook => webhook::send(target, &messages[0]).await,
        Kind::Mail => mail::send(cluster, target, messages).await,
        Kind::Heartbeat => webhook::heartbeat(target).await,
    };
    sent.map_err(|error| target.scrubbed(&error))
}

/// Sends a test message. Its success ends the target's back-off.
pub(crate) async fn test(
    notifier: &Notifier,
    handle: &ClusterHandle,
    name: &str,
    target: Target,
) -> Result<v1::TargetInfo, Status> {
    let cluster = handle.cluster()?;
    let message =
        Message::notice(&cluster, "test", Uuid::new_v4().simple(), &format!("test of target {name}"));
    let sent = send(handle, &cluster, &target, &[message]).await;
    sent.map_err(|why| Status::failed_precondition(format!("cannot deliver to target {name}: {why}")))?;
    notifier.retry_now(&target);
    Ok(notifier.info(&cluster, name, &target))
}
