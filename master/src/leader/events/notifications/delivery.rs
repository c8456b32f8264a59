//! The task that serves all targets, each with at most one attempt at a time.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream::FuturesUnordered};
use muster_core::{
    model::Cluster,
    problems::{Key, Silence, State},
};
use muster_host::{tasks, wall_clock_ms};
use muster_proto::v1;
use tokio::time::sleep;
use tonic::Status;

use super::{
    message::Message,
    notifier::Notifier,
    sample,
    send::{self, Outcome},
    target::{Kind, Target},
};
use crate::{
    leader::{
        cluster_handle::ClusterHandle,
        events::{
            event_log::{self, visible_event, visible_problem},
            problems::Problems,
        },
        reconcile::millis,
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
        notifier.note(name, target, Some(send::once(handle, &cluster, target, &[]).await));
        return Ok(());
    }
    // This waits for a commit of the position that has timed out.
    handle.store_is_written().await?;
    let from = notifier.position(target);
    let unsent = Unsent { cluster: cluster.clone(), name: name.to_owned(), target: target.clone(), from };
    let (mut messages, next) =
        match event_log::read(handle, &notifier.store, move |log| unsent.read(log)).await {
            Ok(found) => found,
            Err(error) => {
                let why = format!("cannot read the event log: {}", error.message());
                notifier.note(name, target, Some(Err(why.into())));
                return Err(error);
            }
        };
    // Events go first, because one of them may close the problem.
    let repeat = target.repeat().ok().flatten().filter(|_| messages.is_empty());
    let repeat = repeat.filter(|it| notifier.attempts(target).may_remind(*it, Instant::now()));
    messages.extend(
        repeat.and_then(|age| Message::reminder(&cluster, &open_errors(problems, (name, target), age))),
    );
    let result = match &messages[..] {
        [] => None,
        messages => Some(send::deliver(handle, &cluster, target, messages).await),
    };
    let has_failed = matches!(result, Some(Err(_)));
    if repeat.is_some() && matches!(result, Some(Ok(_))) {
        notifier.note_reminder(target);
    }
    notifier.note(name, target, result);
    if has_failed || next == from { Ok(()) } else { notifier.advance(handle, target, next).await }
}

/// Lists the errors that a target may see, and that have been open for so long and are not silenced.
fn open_errors(problems: &Problems, (name, target): (&str, &Target), age: Duration) -> Vec<v1::Problem> {
    let Some(snapshot) = problems.recent() else { return Vec::new() };
    let (now_ms, silences, rights) = (wall_clock_ms(), problems.silences.get(), target.rights());
    let mut errors = Vec::new();
    for (state, problem) in problems.tracker.load().list(&snapshot.survey, now_ms) {
        let is_old = now_ms.saturating_sub(problem.started_ms) >= millis(age);
        let is_silenced = Silence::until_ms(&silences.all, &problem.finding, now_ms).is_some();
        if state == State::Open
            && is_old
            && !is_silenced
            && problem.finding.key() != Key::Target(name.to_owned())
        {
            errors.extend(visible_problem(&rights, &problem, v1::ProblemState::Open));
        }
    }
    errors.retain(|it| it.finding.as_ref().is_some_and(|it| it.error));
    errors.sort_by_key(|it| std::cmp::Reverse(it.consequences.len()));
    errors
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

/// Sends a test message, and never a shorter form of it. Its success ends the target's back-off.
pub(crate) async fn test(
    notifier: &Notifier,
    handle: &ClusterHandle,
    request: &v1::TargetRequest,
    target: Target,
) -> Result<v1::TargetInfo, Status> {
    let (cluster, name) = (handle.cluster()?, &request.name);
    if request.large && target.kind == Kind::Heartbeat {
        return Err(Status::invalid_argument(format!(
            "target {name} is a heartbeat, which carries no alarms"
        )));
    }
    let message = if request.large { sample::large(&cluster, name) } else { sample::small(&cluster, name) };
    let why = match send::once(handle, &cluster, &target, &[message]).await {
        Ok(Outcome::Delivered) => {
            notifier.retry_now(&target);
            return Ok(notifier.info(&cluster, name, &target));
        }
        Ok(Outcome::Shortened(why) | Outcome::Lost(why)) => why,
        Err(failure) => failure.reason,
    };
    Err(Status::failed_precondition(format!("cannot deliver to target {name}: {why}")))
}
