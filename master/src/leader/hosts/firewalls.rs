//! Keeps the firewall of each node at its policy: before a guest is connected there, at the end of a job that changes the
//! policy, and whenever the node reports another one.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::future::join_all;
use muster_core::{
    calls::{FirewallCall, HotplugChange, NodeCall, Output},
    firewall::{NicKey, NodePolicy, Policies},
    model::{Cluster, Instance, Node},
    names::NodeName,
    spec::NicSpec,
};
use muster_host::{lock, tasks};
use muster_proto::convert::firewall::write_policy;
use tokio::time::interval;

use crate::{leader::cluster_handle::ClusterHandle, nodes::CallError};

const LOOK_PERIOD: Duration = Duration::from_secs(1);
/// Before a node that has refused its policy is asked again.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// A node's policy, as it was at one moment.
#[derive(Clone)]
struct Wanted {
    /// The configuration and the claims on the node from which it follows.
    cluster: Arc<Cluster>,
    claims: Vec<Instance>,
    policy: Arc<NodePolicy>,
    wire: Arc<muster_proto::v1::FirewallPolicy>,
}

/// The master's knowledge of one node.
#[derive(Default)]
struct Record {
    wanted: Option<Wanted>,
    /// Held while a policy is chosen and sent, so that none overtakes a newer one.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The digest that was last sent, if the node took it. The node's report may be older than that call.
    sent: Option<Result<String, ()>>,
    /// Why the node does not enforce its policy, and since when that is known.
    failure: Option<(String, Instant)>,
}

#[derive(Default)]
pub(crate) struct Firewalls {
    policies: Mutex<Option<(Arc<Cluster>, Arc<Policies>)>>,
    records: Mutex<BTreeMap<NodeName, Record>>,
}

impl Firewalls {
    fn record<T>(&self, node: &NodeName, work: impl FnOnce(&mut Record) -> T) -> T {
        work(lock(&self.records).entry(node.clone()).or_default())
    }

    fn policies(&self, cluster: &Arc<Cluster>) -> Arc<Policies> {
        let mut known = lock(&self.policies);
        match &*known {
            Some((of, policies)) if Arc::ptr_eq(of, cluster) => Arc::clone(policies),
            Some(_) | None => {
                Arc::clone(&known.insert((Arc::clone(cluster), Arc::new(Policies::of(cluster)))).1)
            }
        }
    }

    fn wanted(&self, now: &Moment, node: &NodeName) -> Wanted {
        let claims = Vec::from_iter(now.claims.iter().filter(|it| it.primary == *node).cloned());
        if let Some(known) = self.record(node, |it| it.wanted.clone())
            && Arc::ptr_eq(&known.cluster, &now.cluster)
            && known.claims == claims
        {
            return known;
        }
        let policy = self.policies(&now.cluster).of_node(&now.cluster, node, claims.iter());
        let wire = match self.record(node, |it| it.wanted.clone()) {
            Some(known) if *known.policy == policy => known.wire,
            Some(_) | None => Arc::new(write_policy(policy.clone())),
        };
        let wanted = Wanted { cluster: Arc::clone(&now.cluster), claims, policy: Arc::new(policy), wire };
        self.record(node, |it| it.wanted = Some(wanted.clone()));
        wanted
    }

    fn is_current(&self, handle: &ClusterHandle, node: &NodeName, wanted: &Wanted) -> bool {
        let digest = &wanted.wire.digest;
        let was_sent_another =
            self.record(node, |it| it.sent.as_ref().is_some_and(|sent| sent.as_ref() != Ok(digest)));
        match handle.nodes.state(node).and_then(|(state, _)| state.firewall.clone()) {
            Some(reported) => !was_sent_another && reported.digest.as_ref() == Some(digest),
            // It has not reported yet.
            None => !wanted.policy.filters(),
        }
    }

    /// Sends a node its policy, unless it has it.
    async fn update(&self, handle: &ClusterHandle, node: &NodeName) -> Result<(), CallError> {
        let turn = self.record(node, |it| Arc::clone(&it.turn));
        let _turn = turn.lock().await;
        let Some(now) = Moment::of(handle) else { return Ok(()) };
        let wanted = self.wanted(&now, node);
        if self.is_current(handle, node, &wanted) {
            self.record(node, |it| it.failure = None);
            return Ok(());
        }
        self.record(node, |it| it.sent = Some(Err(())));
        let answer = async { handle.nodes.node(node)?.set_policy(&wanted.wire).await }.await;
        match &answer {
            Ok(_) => {
                self.record(node, |it| (it.sent, it.failure) = (Some(Ok(wanted.wire.digest.clone())), None));
                // Admission and placement read what the node lacks from its report.
                handle.nodes.refresh_live(std::slice::from_ref(node)).await;
            }
            Err(error) => {
                let why = error.to_string();
                let matters = wanted.policy.filters() || filters(handle, node);
                let previous = self.record(node, |it| it.failure.replace((why.clone(), Instant::now())));
                if matters && previous.is_none() {
                    tracing::warn!(%node, error = why, "could not update the node's firewall");
                }
            }
        }
        answer.map(drop)
    }

    /// Returns why a node's guests are not filtered as the configuration says.
    pub(crate) fn problem(&self, handle: &ClusterHandle, node: &NodeName) -> Option<String> {
        let (failure, wants) = self.record(node, |it| {
            (it.failure.clone(), it.wanted.as_ref().is_some_and(|wanted| wanted.policy.filters()))
        });
        match failure {
            Some((why, _)) if wants || filters(handle, node) => {
                Some(format!("has missed an update of the firewall: {why}"))
            }
            Some(_) | None => handle.nodes.state(node)?.0.firewall.as_ref()?.error.clone(),
        }
    }

    /// Gives a node its policy before a call that connects a NIC with security groups.
    pub(crate) async fn prepare(
        &self,
        handle: &ClusterHandle,
        node: &NodeName,
        call: &NodeCall,
    ) -> Result<(), CallError> {
        let nics = if let NodeCall::Hotplug { change: HotplugChange::PlugNic { nic, .. }, .. } = call {
            std::slice::from_ref(&**nic)
        } else {
            call.describe().spec.map_or(&[][..], |spec| &spec.nics)
        };
        if !nics.iter().any(|nic| nic.params.mode.has_tap()) {
            return Ok(());
        }
        let Some(now) = Moment::of(handle) else { return Ok(()) };
        let wanted = self.wanted(&now, node);
        // A network may have got its first group since the job was planned.
        let has_groups = |nic: &NicSpec| {
            let listed = wanted.policy.nics.get(&NicKey { nic: nic.id, network: nic.network });
            !listed.unwrap_or(&nic.params.security_groups).is_empty()
        };
        if nics.iter().any(has_groups) { self.update(handle, node).await } else { Ok(()) }
    }

    pub(crate) async fn run_call(
        &self,
        handle: &ClusterHandle,
        call: FirewallCall,
    ) -> Result<Output, String> {
        match call {
            FirewallCall::Update { .. } => self.update_all(handle).await?,
            FirewallCall::CopyConnections { nics, from, to, .. } => {
                let listed = async { handle.nodes.node(&from)?.list_connections(&nics).await }.await;
                let connections = listed.map_err(|error| format!("{from}: {error}"))?;
                let added = async { handle.nodes.node(&to)?.add_connections(&connections).await }.await;
                added.map_err(|error| format!("{to}: {error}"))?;
            }
        }
        Ok(Output::default())
    }

    /// Updates the nodes that are behind, and names those among them whose guests stay filtered otherwise.
    async fn update_all(&self, handle: &ClusterHandle) -> Result<(), String> {
        let Some(now) = Moment::of(handle) else { return Ok(()) };
        let mut behind = Vec::new();
        for node in now.nodes().map(|it| &it.name) {
            let wanted = self.wanted(&now, node);
            let matters = wanted.policy.filters() || filters(handle, node);
            if !self.is_current(handle, node, &wanted)
                && (matters || handle.nodes.not_reached(node).is_none())
            {
                behind.push(node);
            }
        }
        let problems = join_all(behind.into_iter().map(|node| async move {
            let _is_recorded = self.update(handle, node).await;
            self.problem(handle, node).map(|problem| format!("{node} {problem}"))
        }));
        let problems = Vec::from_iter(problems.await.into_iter().flatten());
        if problems.is_empty() { Ok(()) } else { Err(problems.join("; ")) }
    }
}

/// Whether a node's last report has a filtered guest.
fn filters(handle: &ClusterHandle, node: &NodeName) -> bool {
    handle.nodes.state(node).is_some_and(|(state, _)| state.firewall.as_ref().is_some_and(|it| it.filters))
}

/// The inputs of all policies.
struct Moment {
    cluster: Arc<Cluster>,
    claims: Vec<Instance>,
}

impl Moment {
    fn of(handle: &ClusterHandle) -> Option<Self> {
        // The jobs come first: an instance that leaves them is in the configuration by then.
        let has_groups = !handle.view.cluster()?.security_groups.is_empty();
        let jobs = if has_groups { handle.view.jobs() } else { Vec::new() };
        let plans = jobs
            .iter()
            .filter(|it| !it.job.over() && !it.job.submission.dry_run)
            .filter_map(|it| it.job.prepared());
        let claims = plans.flat_map(|prepared| prepared.plan.claims()).cloned().collect();
        Some(Moment { cluster: handle.view.cluster()?, claims })
    }

    fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.cluster.nodes.values().filter(|node| !node.offline && !node.hooks_only)
    }
}

/// Updates the nodes that report another policy than theirs.
pub(crate) async fn run(handle: ClusterHandle, firewalls: Arc<Firewalls>) {
    let mut ticks = interval(LOOK_PERIOD);
    loop {
        tasks::idle(ticks.tick()).await;

        let Some(now) = Moment::of(&handle) else { continue };
        lock(&firewalls.records).retain(|name, _| now.cluster.nodes.contains_key(name));
        for node in now.nodes().map(|it| it.name.clone()) {
            if firewalls.is_current(&handle, &node, &firewalls.wanted(&now, &node)) {
                firewalls.record(&node, |it| it.failure = None);
                continue;
            }
            let is_due = firewalls.record(&node, |it| {
                it.turn.try_lock().is_ok()
                    && it.failure.as_ref().is_none_or(|(_, at)| at.elapsed() >= RETRY_PAUSE)
            });
            if is_due {
                let (handle, firewalls) = (handle.clone(), Arc::clone(&firewalls));
                tokio::spawn(async move { firewalls.update(&handle, &node).await });
            }
        }
    }
}
