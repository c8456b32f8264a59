//! Writes events, reads them, and converts them for a receiver.

use std::{collections::BTreeSet, path::Path};

use muster_core::{
    access::Rights,
    certificates::ClientRole,
    model::Cluster,
    problems::{CONSEQUENCES_MAX, Problem, ProblemEvent},
};
use muster_host::error_chain;
use muster_proto::v1::{self, ProblemState, event::Kind};
use tokio::{sync::oneshot, task::spawn_blocking};
use tonic::Status;
use uuid::Uuid;

use crate::{
    driver::Command,
    leader::cluster_handle::ClusterHandle,
    store::{
        Batch, StoreError,
        audit::{Entry, Ring},
        event::Event,
        event_log::{Cursor, EventLog},
    },
};

/// Commits records with events. It waits for a quorum as long as this daemon is the master: after a timeout the
/// commit could still succeed, and the caller would repeat its events.
pub(crate) async fn record(
    handle: &ClusterHandle,
    cluster: Uuid,
    batch: Batch,
    events: Vec<(Ring, Event)>,
) -> Result<(), Status> {
    let entries =
        events.into_iter().map(|(ring, event)| (ring, Entry { event: Some(event), ..Entry::default() }));
    let (reply, written) = oneshot::channel();
    let reply = Box::new(move || reply.send(()).unwrap_or_default());
    handle.send(Command::Record(cluster, batch, entries.collect(), reply)).await?;
    written.await.map_err(|_| Status::unavailable("this daemon is no longer the master"))?;
    if handle.cluster()?.uuid == cluster { Ok(()) } else { Err(muster_proto::transport::no_cluster()) }
}

/// Reads the log on a connection of its own, so that no job waits for it.
pub(crate) async fn read<T: Send + 'static>(
    handle: &ClusterHandle,
    store: &Path,
    query: impl FnOnce(&EventLog) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, Status> {
    handle.cluster()?;
    handle.store_is_written().await?;
    let store = store.to_owned();
    let found = spawn_blocking(move || query(&EventLog::open(&store)?)).await;
    found
        .map_err(|error| Status::internal(error.to_string()))?
        .map_err(|error| Status::data_loss(error_chain(&error)))
}

/// Returns as much of a problem as the rights allow.
pub(crate) fn visible_problem(
    rights: &Rights,
    problem: &Problem,
    state: ProblemState,
) -> Option<v1::Problem> {
    if !rights.is_confined() {
        return Some(v1::Problem::new(problem, state));
    }
    let problem = problem.reduced_to(&BTreeSet::from_iter(rights.projects.keys().copied()))?;
    let mut shown = v1::Problem::new(&problem, state);
    if let Some(cause) = shown.finding.as_mut().filter(|_| problem.finding.owner.is_none()) {
        "Ask the cluster's operators.".clone_into(&mut cause.remedy);
    }
    Some(shown)
}

/// Bounds an event for a receiver that sees several projects.
fn shortened(mut problem: v1::Problem) -> v1::Problem {
    let excess = problem.consequences.len().saturating_sub(CONSEQUENCES_MAX);
    problem.consequences.truncate(CONSEQUENCES_MAX);
    problem.omitted = problem.omitted.saturating_add(excess.try_into().unwrap_or(u32::MAX));
    problem
}

/// Returns as much of an entry's event as the rights allow.
pub(crate) fn visible_event(cluster: &Cluster, rights: &Rights, entry: &Entry) -> Option<v1::Event> {
    let require = |project| rights.allow(project, ClientRole::Reader).then_some(());
    let kind = match entry.event.as_ref()? {
        Event::Problem(event, problem) => {
            let shown = |state| visible_problem(rights, problem, state).map(shortened);
            match event {
                ProblemEvent::Opened => Kind::ProblemOpened(shown(ProblemState::Open)?),
                ProblemEvent::Worsened { before }
                    if rights.is_confined()
                        && !before.projects.iter().any(|it| require(Some(*it)).is_some()) =>
                {
                    Kind::ProblemOpened(shown(ProblemState::Open)?)
                }
                // It has reached another project, which is news only there.
                ProblemEvent::Worsened { before } if before.error == problem.audience.error => return None,
                ProblemEvent::Worsened { .. } => Kind::ProblemWorsened(shown(ProblemState::Open)?),
                ProblemEvent::Closed => Kind::ProblemClosed(shown(ProblemState::Closed)?),
            }
        }
        Event::Guest { uuid, now, previous_node, previous_status, left } => {
            // For the project that it has left, the instance is gone.
            let now = [now].into_iter().chain(left).find(|it| require(Some(it.project)).is_some())?;
            Kind::GuestChanged(v1::GuestEvent {
                instance: now.name.clone(),
                uuid: uuid.to_string(),
                project: cluster.project_name(now.project).to_owned(),
                node: now.node.clone(),
                status: now.status.clone(),
                previous_node: previous_node.clone(),
                previous_status: previous_status.clone(),
            })
        }
        Event::Job { project, user, dry_run } => {
            require(*project)?;
            let kind = if entry.result.is_empty() { Kind::JobSubmitted } else { Kind::JobEnded };
            kind(v1::JobSummaryEvent {
                job: entry.job?,
                operation: entry.action.clone(),
                target: entry.target.clone(),
                project: entry.project.clone(),
                user: user.clone(),
                result: entry.result.clone(),
                dry_run: *dry_run,
            })
        }
        Event::Master { node, previous, epoch } => Kind::MasterChanged(v1::MasterEvent {
            master: node.clone(),
            previous_master: previous.clone(),
            epoch: *epoch,
        }),
    };
    Some(v1::Event { id: Cursor::of(entry).to_string(), time_ms: entry.time_ms, kind: Some(kind) })
}
