//! The loop of automatic recovery: sends heartbeats, asks witnesses and submits jobs, as the [`Planner`] decides.

use std::{
    cell::LazyCell,
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::{engine::Input, model::Cluster, names::NodeName};
use muster_host::{lock, tasks, wall_clock_ms};
use muster_proto::v1;
use tokio::{task::JoinSet, time::sleep};
use uuid::Uuid;

use super::{
    planner::{Action, Planner, Situation},
    probes,
    silence::{Excuse, Testimony},
    state::Recovery,
};
use crate::{
    candidate::Candidate,
    driver::Command,
    leader::{
        cluster_handle::ClusterHandle,
        guests::watcher::Watcher,
        reconcile::{Submitter, fresh_states, outcome, urgent},
    },
    nodes::NodeClient,
    store::{Batch, encode, keys},
};

/// The time between two passes while any node is watched.
const PASS_PERIOD: Duration = Duration::from_millis(250);
const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);
/// A longer time between two passes means that this master stood still or had no majority, and has observed nothing.
const STALL_LIMIT: Duration = Duration::from_secs(3);

enum Answer {
    /// The time at which a node answered a heartbeat, if it did.
    Heartbeat(NodeName, Option<Instant>),
    /// The time at which the witnesses were asked, and their answer.
    Witnesses(NodeName, Instant, Testimony),
}

struct Reconciler {
    shared: Arc<Recovery>,
    watcher: Arc<Watcher>,
    handle: ClusterHandle,
    planner: Planner,
    submitter: Submitter,
    /// Bounded by the time limits of heartbeats and witnesses.
    questions: JoinSet<Answer>,
    next_heartbeats: Instant,
    /// The clients of lost nodes, which the registry does not contact.
    lost: BTreeMap<NodeName, NodeClient>,
    stored_excuses: BTreeMap<NodeName, Excuse>,
}

/// Recovers guests until the daemon stops.
pub(crate) async fn run(
    shared: Arc<Recovery>,
    watcher: Arc<Watcher>,
    handle: ClusterHandle,
    candidate: Arc<Candidate>,
) {
    let mut reconciler = Reconciler {
        stored_excuses: shared.excuses.clone(),
        shared,
        watcher,
        handle,
        planner: Planner::default(),
        submitter: Submitter::default(),
        questions: JoinSet::new(),
        next_heartbeats: Instant::now(),
        lost: BTreeMap::new(),
    };
    reconciler.planner.silences.excuses = reconciler.stored_excuses.clone();
    // A daemon that has just started cannot tell how long the cluster was without a master.
    let mut observed = candidate.replica().and_then(|replica| replica.last_leader_contact());
    loop {
        tasks::pass();
        if let Some(cluster) = reconciler.handle.view.cluster().filter(|_| candidate.is_followed()) {
            let gap = observed.replace(Instant::now()).map_or(Duration::MAX, |at| at.elapsed());
            if gap > STALL_LIMIT {
                reconciler.questions = JoinSet::new();
                reconciler.planner.silences.resume(&cluster, gap);
            }
            reconciler.pass().await;
        }
        let is_idle = reconciler.planner.silences.tracked().next().is_none();
        sleep(if is_idle { HEARTBEAT_PERIOD } else { PASS_PERIOD }).await;
    }
}

impl Reconciler {
    async fn pass(&mut self) {
        self.take_answers();
        let now = Instant::now();
        let Some((cluster, actions)) = self.plan(now) else { return };
        if now >= self.next_heartbeats {
            self.next_heartbeats = now + HEARTBEAT_PERIOD;
            self.send_heartbeats(&cluster);
        }
        for action in actions {
            match action {
                // The next pass submits the rest, after its heartbeats.
                Action::Submit { .. }
                    if now.elapsed() > HEARTBEAT_PERIOD
                        || self.submitter.refusal(Instant::now()).is_some() => {}
                Action::Submit { op, reason } => {
                    if let Some(job) =
                        self.submitter.submit(&self.handle, urgent((*op).clone(), reason)).await
                    {
                        self.planner.submitted(&op, job, now);
                    }
                }
                Action::Ask { suspect, witnesses } => {
                    let (handle, cluster) = (self.handle.clone(), cluster.clone());
                    self.questions.spawn(async move {
                        let testimony = probes::ask(&handle, &cluster, &suspect, &witnesses).await;
                        Answer::Witnesses(suspect, now, testimony)
                    });
                }
                Action::GiveUp(job) => self.handle.answer(Input::GiveUp(job)).await,
            }
        }
        self.store_excuses().await;
    }

    fn take_answers(&mut self) {
        let silences = &mut self.planner.silences;
        let is_stopping =
            |node: &NodeName| self.handle.nodes.state(node).is_some_and(|(state, _)| state.stopping);
        while let Some(answer) = self.questions.try_join_next() {
            match answer {
                Ok(Answer::Heartbeat(node, Some(at))) => {
                    if silences.is_unheard(&node) {
                        tracing::info!(%node, "a node answers the heartbeats of recovery");
                    }
                    silences.heard(&node, is_stopping(&node), at);
                }
                // It announced its shutdown after its last answer.
                Ok(Answer::Heartbeat(node, None)) if is_stopping(&node) => {
                    silences.excuses.insert(node, Excuse::Shutdown);
                }
                Ok(Answer::Witnesses(node, asked, testimony)) => silences.testified(&node, asked, testimony),
                Ok(Answer::Heartbeat(_, None)) | Err(_) => {}
            }
        }
    }

    fn plan(&mut self, now: Instant) -> Option<(Arc<Cluster>, Vec<Action>)> {
        let hold = self.hold(now);
        let view = &self.handle.view;
        let jobs = view.jobs();
        let jobs: Vec<_> = jobs.iter().map(|view| &*view.job).filter(|job| !job.is_unlocked()).collect();
        let cluster = view.cluster()?;
        let running = LazyCell::new(|| running_guests(&self.handle, &cluster));
        let (actions, waits) = self.planner.plan(&Situation {
            cluster: &cluster,
            jobs: &jobs,
            error_of: &|job| outcome(view, job)?.err(),
            running_on: &|instance| running.get(&instance.uuid).cloned(),
            is_unreachable: &|node| self.handle.nodes.not_reached(node).is_some(),
            queue_rules: &view.queue_rules(),
            hold: hold.as_deref(),
            now,
            wall_ms: wall_clock_ms(),
        });
        let before = self.shared.waits();
        for (node, state) in waits.nodes.iter().filter(|(node, _)| !before.nodes.contains_key(*node)) {
            tracing::warn!(%node, state, "a node needs recovery");
        }
        *lock(&self.shared.waits) = Arc::new(waits);
        Some((cluster.clone(), actions))
    }

    fn hold(&self, now: Instant) -> Option<String> {
        self.shared
            .hold(&self.watcher, &self.handle)
            .or_else(|| self.submitter.refusal(now).map(str::to_owned))
    }

    fn send_heartbeats(&mut self, cluster: &Cluster) {
        let (nodes, mut known) = (&self.handle.nodes, std::mem::take(&mut self.lost));
        for node in self.planner.silences.tracked().filter_map(|name| cluster.nodes.get(name)) {
            let name = node.name.clone();
            if node.offline {
                let new = || {
                    nodes.provisional(
                        name.clone(),
                        (node.primary_ip, node.port).into(),
                        node.uuid,
                        &node.fingerprints,
                    )
                };
                self.lost.insert(name.clone(), known.remove(&name).unwrap_or_else(new));
            }
            if let Some(client) = self.lost.get(&name).cloned().or_else(|| nodes.node(&name).ok()) {
                self.questions.spawn(async move {
                    Answer::Heartbeat(name, client.heartbeat().await.then(Instant::now))
                });
            }
        }
        // A late handshake would end the jobs that have started since.
        known.values().for_each(NodeClient::reset);
    }

    async fn store_excuses(&mut self) {
        let excuses = &self.planner.silences.excuses;
        if *excuses != self.stored_excuses {
            let batch = Batch {
                puts: vec![(keys::RECOVERY_EXCUSES.to_owned(), encode(excuses))],
                ..Batch::default()
            };
            if self.handle.send(Command::Write(batch, Box::new(|| ()))).await.is_ok() {
                self.stored_excuses = excuses.clone();
            }
        }
    }
}

/// Returns the online node on which each guest runs.
fn running_guests(handle: &ClusterHandle, cluster: &Cluster) -> BTreeMap<Uuid, NodeName> {
    let mut running = BTreeMap::new();
    for (node, state) in fresh_states(&handle.nodes, cluster) {
        let guests = state.guests.iter().filter(|guest| guest.state() == v1::RunState::Running);
        running.extend(
            guests.filter_map(|guest| Some((guest.instance_uuid.parse::<Uuid>().ok()?, node.clone()))),
        );
    }
    running
}
