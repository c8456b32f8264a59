//! The facts that each node last reported about its host, stored so that a restarted master can show them with their
//! age.
//!
//! Facts arrive with a node's state. Changes go to memory immediately and to the store soon after, in order of arrival.
//! The record is removed with the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
};

use muster_core::{
    cpu,
    disk_template::DiskTemplate,
    edit::ConfigPart,
    facts::{NodeFacts, facts_env},
    firewall::TapModes,
    hooks::Env,
    model::Cluster,
    names::NodeName,
    placement::{Host, Hosts, PoolState},
    shared_map::SharedMap,
    storage::PoolName,
};
use muster_host::{lock, tasks};
use muster_proto::{
    convert::{firewall::lacking_modes, host},
    v1,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::Notify;
use uuid::Uuid;

use crate::{
    leader::{
        cluster_handle::ClusterHandle,
        events::event_hooks::{Event, Events},
    },
    store::{Batch, RecordWriter, Records, ValueError, decode, encode, keys, with_prefix},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredFacts {
    /// Whose: a node of the same name that comes later is another one.
    pub node: Uuid,
    pub facts: NodeFacts,
    /// When its daemon looked, by the node's own clock: names the look.
    pub collected_ms: u64,
    /// The same moment by this master's clock, for the age.
    pub at_ms: u64,
    /// The size of its file system for disks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_mib: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_shared_storage: bool,
}

impl StoredFacts {
    fn host(&self) -> Host {
        Host {
            facts: self.facts.clone(),
            disk_mib: self.disk_mib,
            is_too_full_for_trash: false,
            lacks_shared_storage: self.lacks_shared_storage,
            lacks_firewall: TapModes::default(),
            pools: BTreeMap::new(),
            cpu: None,
        }
    }
}

/// A change in a node's facts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FactsChange {
    pub node: NodeName,
    pub facts: NodeFacts,
}

#[derive(Default)]
struct State {
    kept: BTreeMap<NodeName, StoredFacts>,
    /// The same for placement, in a form that is cheap to copy and to compare.
    hosts: SharedMap<NodeName, Arc<Host>>,
    /// The space in added pools. It is not in `hosts`, whose every change rebuilds the placement model.
    reports: BTreeMap<NodeName, BTreeMap<PoolName, v1::PoolReport>>,
    /// The encoded form of each host's `cpu`.
    cpus: BTreeMap<NodeName, Vec<u8>>,
    /// Nodes whose record is to be written.
    unwritten: BTreeSet<NodeName>,
    /// Of each node the newest change that nobody was told of.
    changes: BTreeMap<NodeName, NodeFacts>,
}

impl State {
    fn keep(&mut self, name: NodeName, kept: StoredFacts) {
        let host = Host {
            pools: self.hosts.get(&name).map(|known| known.pools.clone()).unwrap_or_default(),
            cpu: self.hosts.get(&name).and_then(|known| known.cpu.clone()),
            lacks_firewall: self.hosts.get(&name).map(|known| known.lacks_firewall).unwrap_or_default(),
            is_too_full_for_trash: self.hosts.get(&name).is_some_and(|known| known.is_too_full_for_trash),
            ..kept.host()
        };
        if self.hosts.get(&name).is_none_or(|known| **known != host) {
            self.hosts.insert(name.clone(), Arc::new(host));
        }
        self.kept.insert(name, kept);
    }

    /// Notes the parts of a node's state that are not stored.
    fn keep_limits(&mut self, name: &NodeName, lacks_firewall: TapModes, is_too_full_for_trash: bool) {
        if let Some(known) = self.hosts.get(name)
            && (known.lacks_firewall, known.is_too_full_for_trash) != (lacks_firewall, is_too_full_for_trash)
        {
            self.hosts.insert(
                name.clone(),
                Arc::new(Host { lacks_firewall, is_too_full_for_trash, ..Host::clone(known) }),
            );
        }
    }

    /// Notes a node's CPU. A daemon that has just started reports none, which leaves the last one in place.
    fn keep_cpu(&mut self, name: &NodeName, encoded: &[u8]) {
        if !encoded.is_empty()
            && self.cpus.get(name).is_none_or(|known| known != encoded)
            && let Some(known) = self.hosts.get(name)
        {
            let host = Host { cpu: host::decode_cpu(encoded).map(Arc::new), ..Host::clone(known) };
            self.hosts.insert(name.clone(), Arc::new(host));
            self.cpus.insert(name.clone(), encoded.to_vec());
        }
    }
}

/// Returns the size of a node's storage. Some file systems report a size that wavers, so a change below 1 % is ignored.
fn disk_mib(known: Option<u64>, reported: u64) -> Option<u64> {
    let is_news = reported > 0 && known.is_none_or(|known| known.abs_diff(reported) > known / 100);
    if is_news { Some(reported) } else { known }
}

#[derive(Default)]
pub struct HostFactsStore {
    state: Mutex<State>,
    news: Notify,
}

impl HostFactsStore {
    /// Takes over what the records say, replacing everything. Gives the keys of records that serve no more.
    ///
    /// # Errors
    /// When a record can't be read.
    pub fn load(&self, cluster: &Cluster, records: &Records) -> Result<Vec<String>, ValueError> {
        let mut state = State::default();
        let mut stale = Vec::new();
        for (key, text) in with_prefix(records, keys::HOST_FACTS) {
            let kept: StoredFacts = decode(key, text)?;
            let name = NodeName::parse(&key[keys::HOST_FACTS.len()..]).ok();
            match name.filter(|name| cluster.nodes.get(name).is_some_and(|node| node.uuid == kept.node)) {
                Some(name) => state.keep(name, kept),
                None => stale.push(key.clone()),
            }
        }
        *self.state() = state;
        Ok(stale)
    }

    /// Forgets everything: the cluster is gone, or has another master.
    pub fn clear(&self) {
        *self.state() = State::default();
    }

    pub fn get(&self, name: &NodeName) -> Option<StoredFacts> {
        self.state().kept.get(name).cloned()
    }

    pub fn host(&self, name: &NodeName) -> Option<Arc<Host>> {
        self.state().hosts.get(name).cloned()
    }

    /// Returns the space that a node last reported for a pool.
    pub fn space(&self, node: &NodeName, pool: &PoolName) -> Option<v1::DiskSpace> {
        let space = self.report(node, pool)?.space?;
        Some(v1::DiskSpace { total_mib: space.capacity_mib, free_mib: space.free_mib })
    }

    /// Returns a node's last report on a pool, without volumes.
    pub fn report(&self, node: &NodeName, pool: &PoolName) -> Option<v1::PoolReport> {
        self.state().reports.get(node)?.get(pool).cloned()
    }

    pub fn set_report(&self, node: &NodeName, pool: &PoolName, report: &v1::PoolReport) {
        let report = v1::PoolReport { volumes: Vec::new(), ..report.clone() };
        self.state().reports.entry(node.clone()).or_default().insert(pool.clone(), report);
    }

    /// Notes a node's report on a pool.
    pub fn set_pool(&self, node: &NodeName, pool: &PoolName, mut reported: PoolState) {
        let mut state = self.state();
        let Some(host) = state.hosts.get(node) else { return };
        let known = host.pools.get(pool);
        if let Some(mib) = reported.capacity_mib.filter(|_| reported.is_thin) {
            reported.capacity_mib = disk_mib(known.and_then(|it| it.capacity_mib), mib);
        }
        if known != Some(&reported) {
            let mut host = Host::clone(host);
            host.pools.insert(pool.clone(), reported);
            state.hosts.insert(node.clone(), Arc::new(host));
        }
    }

    /// Returns the hosts as placement sees them.
    pub fn hosts(&self, handle: &ClusterHandle) -> Hosts {
        let cluster = handle.view.cluster();
        let nodes = cluster
            .iter()
            .flat_map(|cluster| cluster.nodes.values())
            .filter(|node| !node.offline && !node.hooks_only);
        let unreachable = nodes.filter(|node| handle.nodes.not_reached(&node.name).is_some());
        let unreachable = unreachable.map(|node| node.name.clone()).collect();
        Hosts { known: self.state().hosts.clone(), unreachable }
    }

    /// Takes in what a member said. Does not wait.
    pub fn told(&self, name: &NodeName, node: Uuid, said: &v1::NodeState, now_ms: u64) {
        self.told_facts(name, node, said, now_ms);
        self.state().keep_cpu(name, &said.cpu);
        self.state().keep_limits(name, lacking_modes(said), said.too_full_for_trash);
    }

    /// Returns the best `cpu_type` that is the same on a group's online nodes, if each has reported its CPU.
    pub fn common_cpu(&self, cluster: &Cluster, group: Uuid) -> Option<String> {
        let nodes = cluster.nodes_in(group).filter(|node| !node.offline && !node.hooks_only);
        let cpus: Vec<_> = nodes.map(|node| self.host(&node.name)?.cpu.clone()).collect::<Option<_>>()?;
        cpu::common_model(&Vec::from_iter(cpus.iter().map(Arc::as_ref)))
    }

    fn told_facts(&self, name: &NodeName, node: Uuid, said: &v1::NodeState, now_ms: u64) {
        let Some(host) = &said.host else { return };
        let mut state = self.state();
        let known = state.kept.get(name).filter(|known| known.node == node);
        let disk_mib = disk_mib(known.and_then(|known| known.disk_mib), said.disk_total_mib);
        let templates = &said.disk_templates;
        let lacks_shared_storage =
            !templates.is_empty() && !templates.iter().any(|it| it == DiskTemplate::SharedFile.as_str());
        let report = (host.collected_ms, disk_mib, lacks_shared_storage);
        if known
            .is_some_and(|known| (known.collected_ms, known.disk_mib, known.lacks_shared_storage) == report)
        {
            return;
        }
        let facts = host::node_facts(host.clone());
        // The first facts of a node are no change.
        if known.is_some_and(|known| known.facts != facts) {
            state.changes.insert(name.clone(), facts.clone());
        }
        // Both moments are of the node's clock, which may be another than this one's.
        let age_ms = said.now_ms.saturating_sub(host.collected_ms);
        let (collected_ms, at_ms) = (host.collected_ms, now_ms.saturating_sub(age_ms));
        state.keep(
            name.clone(),
            StoredFacts { node, facts, collected_ms, at_ms, disk_mib, lacks_shared_storage },
        );
        state.unwritten.insert(name.clone());
        drop(state);
        self.news.notify_one();
    }

    /// Follows a commit that is durable: facts go with their node. Gives the keys of records to be deleted; does not wait.
    pub fn follow<'a>(
        &self,
        cluster: &Cluster,
        touched: impl IntoIterator<Item = &'a ConfigPart>,
    ) -> Vec<String> {
        let gone = touched
            .into_iter()
            .filter_map(ConfigPart::node)
            .filter(|name| !cluster.nodes.contains_key(*name));
        let mut state = self.state();
        let forget = |name: &NodeName| {
            state.unwritten.remove(name);
            state.changes.remove(name);
            state.hosts.remove(name);
            state.reports.remove(name);
            state.cpus.remove(name);
            state.kept.remove(name).map(|_| keys::host_facts(name))
        };
        gone.filter_map(forget).collect()
    }

    /// The records to be written, and the changes to be told.
    fn take_news(&self) -> (Batch, Vec<FactsChange>) {
        let mut state = self.state();
        let mut batch = Batch::default();
        for name in std::mem::take(&mut state.unwritten) {
            if let Some(kept) = state.kept.get(&name) {
                batch.put(keys::host_facts(&name), encode(kept));
            }
        }
        let changes = std::mem::take(&mut state.changes).into_iter();
        (batch, changes.map(|(node, facts)| FactsChange { node, facts }).collect())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

/// Writes what is new and tells of changes.
pub(crate) async fn run(keeper: Arc<HostFactsStore>, records: impl RecordWriter, events: Arc<Events>) {
    loop {
        tasks::idle(keeper.news.notified()).await;
        let (batch, changes) = keeper.take_news();
        if records.write(batch).await.is_err() {
            // Nodes say it again to the next master.
            tracing::debug!("could not store node facts: the driver has stopped");
        }
        for change in changes {
            tracing::info!(node = %change.node, "a node's facts have changed");
            events.push(change_event(&change));
        }
    }
}

/// `node-facts-post.d` is told of a change; of several that wait, the newest.
fn change_event(change: &FactsChange) -> Event {
    Event::new("node-facts")
        .env(change_env(change))
        .file("FACTS_PATH", change_json(change))
        .key(change.node.to_string())
}

/// What scripts are told of a change, their own variables.
fn change_env(change: &FactsChange) -> Env {
    Env::new().set("NODE_NAME", change.node.as_str()).with(facts_env(Some(&change.facts)))
}

/// The facts as a file for scripts.
fn change_json(change: &FactsChange) -> String {
    let mut whole = json!(change.facts);
    if let Some(object) = whole.as_object_mut() {
        object.insert("node".to_owned(), json!(change.node.as_str()));
    }
    format!("{whole:#}\n")
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;

    fn said(collected_ms: u64, now_ms: u64, os: &str) -> v1::NodeState {
        let facts = NodeFacts { os_name: os.to_owned(), ..NodeFacts::default() };
        let host = Some(host::host_facts(&facts, collected_ms));
        v1::NodeState { now_ms, host, ..v1::NodeState::default() }
    }

    fn name() -> NodeName {
        NodeName::parse("node2").unwrap()
    }

    #[test]
    fn a_look_is_kept_once_and_a_change_is_told_once() {
        let cluster = examples::cluster();
        let node = cluster.nodes[&name()].uuid;
        let keeper = HostFactsStore::default();
        keeper.told(&name(), node, &v1::NodeState::default(), 1_000);
        assert_eq!(keeper.get(&name()), None, "a daemon that has not looked");
        // The node's clock is far ahead of this one's, and it looked 50 ms ago.
        keeper.told(&name(), node, &said(900_000, 900_050, "debian"), 1_000);
        let kept = keeper.get(&name()).unwrap();
        assert_eq!((kept.at_ms, kept.facts.os_name.as_str()), (950, "debian"));
        let (batch, changes) = keeper.take_news();
        assert_eq!((batch.puts.len(), changes.len()), (1, 0), "the first facts are no change");
        keeper.told(&name(), node, &said(900_000, 910_000, "debian"), 11_000);
        assert!(keeper.take_news().0.is_empty());
        keeper.told(&name(), node, &said(920_000, 920_000, "debian"), 21_000);
        assert_eq!(keeper.take_news().1, []);
        keeper.told(&name(), node, &said(930_000, 930_000, "fedora"), 31_000);
        let (batch, changes) = keeper.take_news();
        let facts = NodeFacts { os_name: "fedora".to_owned(), ..NodeFacts::default() };
        assert_eq!(changes, [FactsChange { node: name(), facts }]);
        assert_eq!(change_env(&changes[0]).get("NODE_OS_NAME"), Some("fedora"));
        assert!(change_json(&changes[0]).contains("\"node\": \"node2\""));
        // A restarted master knows them; another node of the same name does not get them.
        let records: Records = batch.puts.into_iter().collect();
        let other = HostFactsStore::default();
        assert!(other.load(&cluster, &records).unwrap().is_empty());
        assert_eq!(other.get(&name()), keeper.get(&name()));
        let mut replaced = cluster.clone();
        replaced.nodes.get_mut(&name()).unwrap().uuid = Uuid::from_u128(77);
        assert_eq!(other.load(&replaced, &records).unwrap(), [keys::host_facts(&name())]);
        assert_eq!(other.get(&name()), None);
    }

    #[test]
    fn a_group_has_a_common_cpu_once_all_its_nodes_have_reported() {
        let (cluster, keeper) = (examples::cluster(), HostFactsStore::default());
        let group = cluster.nodes[&name()].group;
        let report = |node: &muster_core::model::Node, collected_ms, cpu| {
            keeper.told(&node.name, node.uuid, &v1::NodeState { cpu, ..said(collected_ms, 1, "debian") }, 1);
        };
        for node in cluster.nodes_in(group).filter(|node| !node.offline && !node.hooks_only) {
            assert_eq!(keeper.common_cpu(&cluster, group), None);
            let unavailable = (node.name == name()).then(|| "sha-ni".to_owned()).into_iter().collect();
            let models = [("EPYC".to_owned(), cpu::CpuModel { feature_count: 70, unavailable })].into();
            let accel = muster_core::params::Accel::Kvm;
            report(node, 1, host::encode_cpu(cpu::HostCpu { accel, features: BTreeSet::new(), models }));
            // Its daemon restarts.
            report(node, 2, Vec::new());
        }
        assert_eq!(keeper.common_cpu(&cluster, group).unwrap(), "EPYC,-sha-ni");
    }

    #[test]
    fn facts_go_with_their_node_and_with_the_cluster() {
        let mut cluster = examples::cluster();
        let keeper = HostFactsStore::default();
        let tell = || keeper.told(&name(), cluster.nodes[&name()].uuid, &said(1, 1, "debian"), 1_000);
        tell();
        assert!(keeper.follow(&cluster, [&ConfigPart::Node(name())]).is_empty());
        keeper.clear();
        assert_eq!(keeper.get(&name()), None);
        tell();
        cluster.nodes.remove(&name());
        let touched = [ConfigPart::Node(name())];
        assert_eq!(keeper.follow(&cluster, &touched), [keys::host_facts(&name())]);
        assert_eq!(keeper.get(&name()), None);
        assert!(keeper.take_news().0.is_empty(), "nothing is written of it any more");
    }
}
