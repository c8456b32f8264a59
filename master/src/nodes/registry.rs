//! The registry of node clients, by name, which follows the committed configuration.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, RwLock, atomic::Ordering},
    time::{Duration, Instant},
};

use futures::future::join_all;
use muster_core::{
    calls::{Call, CallAnswer, CopyEndpoint, MasterCall, NodeCall},
    certificates,
    edit::ConfigPart,
    hooks::{HookResult, NodeAnswer, NodeReport, NotReached},
    model::{Cluster, Node},
    names::NodeName,
};
use muster_host::{lock_read, lock_write, tasks::Task};
use muster_proto::{
    transport::{Fingerprint, Pins, TlsState},
    v1,
};
use tokio_util::sync::{CancellationToken, DropGuard};
use uuid::Uuid;

use super::{
    BeforeHooks, CallError, Leadership, NodeClient, NodeInfo, OnHookUpdate, OnProgress, RunHooks, Settings,
    copy::copy_image, facts::facts_of, limits::SMALL_CLUSTER_NODES_MAX, link::Target, shared::Shared,
};

/// The nodes that the master calls. Cheap to clone; clones share everything. Must be used within a tokio runtime.
#[derive(Clone)]
pub struct NodeRegistry {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
    local: NodeClient,
    members: RwLock<BTreeMap<NodeName, Member>>,
    post_turn: tokio::sync::Mutex<()>,
}

/// A node of the configuration, with its background tasks.
struct Member {
    client: NodeClient,
    place: Place,
    pinned: Vec<Fingerprint>,
    pins: Pins,
    _tasks: DropGuard,
}

/// What makes a node another one when it changes.
#[derive(Clone, PartialEq, Eq)]
enum Place {
    Local,
    Remote { address: SocketAddr, node: Uuid },
}

impl NodeRegistry {
    /// A registry that knows the local node only.
    pub fn new(settings: Settings) -> Self {
        let target = Target::Unix(settings.local_socket.clone());
        let name = settings.local.clone();
        let shared = Shared::new(settings);
        let local = NodeClient::new(name, target, shared.clone());
        let inner =
            Inner { shared, local, members: RwLock::default(), post_turn: tokio::sync::Mutex::new(()) };
        NodeRegistry { inner: Arc::new(inner) }
    }

    /// Returns the lock that each run of an effect's post directory holds, so that no run overtakes another.
    pub(crate) fn post_turn(&self) -> &tokio::sync::Mutex<()> {
        &self.inner.post_turn
    }

    /// Sets what every call tells the nodes of this master. With another cluster, epoch or master all nodes are greeted
    /// anew.
    pub fn set_office(&self, office: Leadership) {
        let old = self.inner.shared.office.swap(Arc::new(office));
        if (old.cluster, old.epoch, old.master) != (office.cluster, office.epoch, office.master) {
            self.reset_all();
        }
    }

    /// Sets the certificates that this master shows, the newest key's first, and whom nodes are to trust, from the next call on;
    /// calls that run keep their connection.
    pub fn set_trust(&self, tls: Vec<TlsState>, trust: v1::Trust) {
        self.inner.shared.tls.store(Arc::new(tls));
        self.inner.shared.trust.store(Some(Arc::new(trust)));
        self.reset_all();
    }

    /// Takes over a configuration: nodes, accepted certificates, serial and facts.
    pub fn update(&self, cluster: &Cluster) {
        self.meet(cluster);
        self.set_facts(facts_of(cluster, self.level()));
    }

    /// Follows a commit, which touched these parts: the nodes hear only of what concerns them.
    pub fn follow(&self, cluster: &Cluster, touched: &BTreeSet<ConfigPart>) {
        let old = *self.inner.shared.office.load_full();
        self.set_office(Leadership { cluster: Some(cluster.uuid), serial: cluster.serial, ..old });
        // A cleanup may be that of a node that is leaving.
        let is_of_node = |part: &ConfigPart| {
            matches!(part, ConfigPart::All | ConfigPart::Node(_) | ConfigPart::Cleanup(_))
        };
        if touched.iter().any(is_of_node) {
            self.update_members(cluster);
        }
        if touched.iter().any(|part| self.inner.shared.is_news(cluster, part)) {
            self.inner.shared.facts_serial.send_replace(cluster.serial);
        }
        if touched.iter().any(|part| matches!(part, ConfigPart::Client(_) | ConfigPart::Access(_))) {
            self.inner.shared.urgent_facts.send_replace(());
        }
    }

    /// The same, but the nodes are told nothing yet: they can be asked what they have seen, and would forget it with
    /// the first facts of a newer epoch.
    pub fn meet(&self, cluster: &Cluster) {
        let old = *self.inner.shared.office.load_full();
        self.set_office(Leadership { cluster: Some(cluster.uuid), serial: cluster.serial, ..old });
        self.update_members(cluster);
    }

    /// Forgets the cluster: no node but the local one is known, nothing goes on in the background.
    pub fn clear(&self) {
        self.end_members();
        self.set_office(Leadership::default());
    }

    /// The same after a cluster was destroyed: the local node is called in its name still, for the post scripts of its
    /// end. The next cluster brings an office of its own.
    pub fn end_members(&self) {
        self.inner.shared.set_facts(None);
        self.members_mut().clear();
        self.reset_all();
    }

    /// The serial of the last commit that changed what scripts read.
    #[cfg(test)]
    pub(super) fn facts_serial(&self) -> tokio::sync::watch::Receiver<u64> {
        self.inner.shared.facts_serial.subscribe()
    }

    /// Sets the facts that the nodes are to have; sent in the background, the newest only.
    pub fn set_facts(&self, facts: v1::Facts) {
        self.inner.shared.set_facts(Some(facts));
    }

    /// Sets what is called before hooks run on a node; once.
    pub fn set_before_hooks(&self, before: BeforeHooks) {
        if self.inner.shared.before_hooks.set(before).is_err() {
            tracing::error!("what is done before hooks was set before");
        }
    }

    /// Returns the level below which nodes are refused.
    pub fn level(&self) -> muster_host::Level {
        self.inner.shared.settings.level.get()
    }

    /// The node on this host, member or not.
    pub fn local(&self) -> NodeClient {
        self.inner.local.clone()
    }

    /// Sets the scripts of former masters that this host has as copies, each as `DIRECTORY/SCRIPT`.
    pub(crate) fn set_copied_scripts(&self, scripts: BTreeSet<String>) {
        self.inner.shared.copied_scripts.store(Arc::new(scripts));
    }

    /// Returns the names of those scripts in one directory.
    pub(super) fn copied_scripts(&self, directory: &str) -> Vec<String> {
        let (scripts, prefix) = (self.inner.shared.copied_scripts.load_full(), format!("{directory}/"));
        scripts.iter().filter_map(|script| script.strip_prefix(prefix.as_str())).map(str::to_owned).collect()
    }

    /// Tells whether this host may have scripts in a hook directory, its own or copies. It needs no node daemon.
    pub async fn has_local_scripts(&self, directory: &str) -> bool {
        if !self.copied_scripts(directory).is_empty() {
            return true;
        }
        let roots = &self.inner.shared.settings.local_hook_roots;
        let paths: Vec<_> = roots.iter().map(|root| root.join(directory)).collect();
        let is_empty = move || {
            let mut scans = paths.iter().map(|path| muster_host::hook_scan::scan_both(path, None));
            scans.all(|scan| scan.is_ok_and(|found| found.scripts.is_empty()))
        };
        !tokio::task::spawn_blocking(is_empty).await.unwrap_or(false)
    }

    /// A member that is not offline.
    ///
    /// # Errors
    /// When there is no such node.
    pub fn node(&self, name: &NodeName) -> Result<NodeClient, CallError> {
        if *name == self.inner.shared.settings.local {
            return Ok(self.local());
        }
        let members = lock_read(&self.inner.members);
        let member = members.get(name).map(|member| member.client.clone());
        member.ok_or_else(|| CallError::NotReached(format!("{name} is offline or not a node of the cluster")))
    }

    /// Asks a node, unless it is marked offline; or says why there is no answer.
    pub async fn ask<T, F: Future<Output = Result<T, CallError>>>(
        &self,
        node: &Node,
        question: impl FnOnce(NodeClient) -> F,
    ) -> Result<T, String> {
        if node.offline {
            return Err("marked offline".to_owned());
        }
        let client = self.node(&node.name).map_err(|why| why.to_string())?;
        question(client).await.map_err(|why| why.to_string())
    }

    /// Accepts these certificates of a member from now on, until a commit changes what the configuration says of it.
    pub fn accept(&self, name: &NodeName, fingerprints: Vec<Fingerprint>) {
        if let Some(member) = self.members_mut().get(name) {
            member.pins.replace(fingerprints);
        }
    }

    /// A node that is not, or no longer, in the configuration.
    pub fn provisional(
        &self,
        name: NodeName,
        address: SocketAddr,
        node: Uuid,
        fingerprints: &[certificates::Fingerprint],
    ) -> NodeClient {
        if name == self.inner.shared.settings.local {
            return self.local();
        }
        let accepted = Pins::new(parse_fingerprints(&name, fingerprints));
        NodeClient::new(name, Target::Tls { address, node, accepted }, self.inner.shared.clone())
    }

    /// Runs a hook directory on a node; see [`NodeClient::run_hooks`].
    pub async fn run_hooks(
        &self,
        node: &NodeName,
        run: &RunHooks,
        on_news: Option<&OnHookUpdate>,
    ) -> NodeReport {
        let start = Instant::now();
        let mut report = match self.node(node) {
            Ok(client) => client.run_hooks(run, on_news).await,
            Err(error) => NodeReport {
                node: node.clone(),
                answer: NodeAnswer::NotReached {
                    why: NotReached::new(error.to_string()),
                    partial: HookResult::default(),
                },
                duration_ms: u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX),
            },
        };
        if *node == self.inner.shared.settings.local {
            self.note_skipped_guards(run, &mut report).await;
        }
        report
    }

    /// Has a node carry out a call; see [`NodeClient::execute`].
    pub async fn execute(
        &self,
        node: &NodeName,
        call_id: &str,
        job: u64,
        call: &NodeCall,
        on_progress: Option<&OnProgress>,
    ) -> CallAnswer {
        match self.node(node) {
            Ok(client) => client.execute(call_id, job, call, on_progress).await,
            Err(error) => error.into_answer(),
        }
    }

    /// Copies an image from a node to a node, as part of a job: [`NodeRegistry::end_job`] on either node ends it. The
    /// reason of a failure names the node.
    pub async fn copy_image(
        &self,
        job: u64,
        from_node: &NodeName,
        from: &CopyEndpoint,
        to_node: &NodeName,
        to: &CopyEndpoint,
        on_progress: Option<&OnProgress>,
    ) -> CallAnswer {
        match (self.node(from_node), self.node(to_node)) {
            (Ok(from_client), Ok(to_client)) => {
                let cluster = self.inner.shared.settings.view.cluster();
                let size_mib = cluster.and_then(|cluster| cluster.image_mib(from));
                copy_image(job, &from_client, (from, size_mib), &to_client, to, on_progress).await
            }
            (Err(error), _) | (_, Err(error)) => error.into_answer(),
        }
    }

    /// Ends all that goes on for a job on a node; see [`NodeClient::end_job`].
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn end_job(&self, node: &NodeName, job: u64, calls: &[String]) -> Result<u32, CallError> {
        self.node(node)?.end_job(job, calls).await
    }

    /// Sees to it that all members are connected, all at once; a silent one costs one short limit in all. What they say is
    /// of their connection's greeting, which is at most as old as this office.
    pub async fn hello_all(&self) -> BTreeMap<NodeName, Result<NodeInfo, CallError>> {
        let clients = self.clients();
        let asked = clients.into_iter().map(|client| async move {
            let answer = client.hello(true).await;
            (client.name().clone(), answer)
        });
        join_all(asked).await.into_iter().collect()
    }

    /// The last state of a node and its age.
    pub fn state(&self, node: &NodeName) -> Option<(Arc<v1::NodeState>, Duration)> {
        self.node(node).ok()?.state()
    }

    /// What a node said of itself when it was last greeted.
    pub fn info(&self, node: &NodeName) -> Option<NodeInfo> {
        self.node(node).ok()?.info()
    }

    /// How often a node was connected to; none of a node that is not contacted. Another number means that its daemon came back.
    pub fn connections(&self, node: &NodeName) -> Option<u64> {
        self.node(node).ok().map(|client| client.connections())
    }

    /// Waits until a node is connected to; one that was before anybody waited counts once.
    pub async fn connected(&self) {
        self.inner.shared.connected.notified().await;
    }

    /// Waits until a node reports a certificate that is not valid; a report before anybody waited counts once.
    pub async fn certificate_lapsed(&self) {
        self.inner.shared.certificate_lapsed.notified().await;
    }

    /// Waits until a node says something new of mirrors; what it said before anybody waited counts once.
    pub async fn mirrors_changed(&self) {
        self.inner.shared.mirrors_changed.notified().await;
    }

    /// Returns a counter that grows whenever a node reports a change of its guests, their mirrors or `stopping`.
    pub fn guest_changes(&self) -> tokio::sync::watch::Receiver<u64> {
        self.inner.shared.guest_changes.subscribe()
    }

    /// Why a node can't be reached, as of the last attempt.
    pub fn not_reached(&self, node: &NodeName) -> Option<String> {
        match self.node(node) {
            Ok(client) => client.not_reached(),
            Err(error) => Some(error.to_string()),
        }
    }

    /// The epoch of the newer master that a node obeys, as of the last attempt to reach it.
    pub fn newer_epoch(&self, node: &NodeName) -> Option<u64> {
        self.node(node).ok()?.newer_epoch()
    }

    /// Whether a node speaks another protocol, as of the last attempt to reach it.
    pub fn is_incompatible(&self, node: &NodeName) -> bool {
        self.node(node).is_ok_and(|client| client.is_incompatible())
    }

    /// Asks nodes for their state, all at once with one wait in all: the probe's limit, or the short one where all that are
    /// silent were given up before.
    pub async fn refresh_live(
        &self,
        names: &[NodeName],
    ) -> BTreeMap<NodeName, Result<Arc<v1::NodeState>, CallError>> {
        let limit = self.inner.shared.limits().probe;
        let asked = names.iter().map(|name| async move {
            let answer = match self.node(name) {
                Ok(client) => match client.answers_again().await {
                    Ok(()) => client.fresh_state(limit).await,
                    Err(error) => Err(error),
                },
                Err(error) => Err(error),
            };
            (name.clone(), answer)
        });
        join_all(asked).await.into_iter().collect()
    }

    fn clients(&self) -> Vec<NodeClient> {
        let members = lock_read(&self.inner.members);
        members.values().map(|member| member.client.clone()).collect()
    }

    fn members_mut(&self) -> std::sync::RwLockWriteGuard<'_, BTreeMap<NodeName, Member>> {
        lock_write(&self.inner.members)
    }

    fn reset_all(&self) {
        self.inner.local.reset();
        self.clients().iter().for_each(NodeClient::reset);
    }

    fn update_members(&self, cluster: &Cluster) {
        let is_large = cluster.nodes.len() > SMALL_CLUSTER_NODES_MAX;
        if self.inner.shared.is_large.swap(is_large, Ordering::Relaxed) != is_large {
            // A connection keeps the keep-alive that it was made with.
            self.reset_all();
        }
        let mut members = self.members_mut();
        let mut old = std::mem::take(&mut *members);
        // Offline nodes are not contacted (hook rule R6).
        let online = cluster.nodes.values().filter(|node| !node.offline);
        let online = online.map(|node| (&node.name, self.place(node), &node.fingerprints[..]));
        for (name, place, fingerprints) in leaving(cluster).chain(online) {
            let member = match old.remove(name) {
                Some(member) if member.place == place => member.repinned(name, fingerprints),
                Some(_) | None => self.new_member(name, place, fingerprints),
            };
            members.insert(name.clone(), member);
        }
        // Those that are left are dropped here, and their tasks with them.
    }

    fn place(&self, node: &Node) -> Place {
        if node.name == self.inner.shared.settings.local {
            return Place::Local;
        }
        Place::Remote { address: SocketAddr::new(node.primary_ip, node.port), node: node.uuid }
    }

    fn new_member(
        &self,
        name: &NodeName,
        place: Place,
        fingerprints: &[certificates::Fingerprint],
    ) -> Member {
        let pinned = parse_fingerprints(name, fingerprints);
        let pins = Pins::new(pinned.iter().copied());
        let client = match &place {
            Place::Local => self.local(),
            Place::Remote { address, node: uuid } => {
                let target = Target::Tls { address: *address, node: *uuid, accepted: pins.clone() };
                NodeClient::new(name.clone(), target, self.inner.shared.clone())
            }
        };
        let stop = CancellationToken::new();
        Task::safeguard("node-reports").spawn(client.clone().watch(stop.clone()));
        Task::optional("facts-push").spawn(client.clone().push_facts(stop.clone()));
        Member { client, place, pinned, pins, _tasks: stop.drop_guard() }
    }
}

impl Member {
    fn repinned(mut self, name: &NodeName, fingerprints: &[certificates::Fingerprint]) -> Self {
        let pinned = parse_fingerprints(name, fingerprints);
        if pinned == self.pinned {
            return self;
        }
        self.pins.replace(pinned.iter().copied());
        if self.pinned.iter().any(|old| !pinned.contains(old)) {
            // The connection may have been made with the certificate that is out now.
            self.client.reset();
        }
        self.pinned = pinned;
        self
    }
}

/// Nodes that were removed and have not left yet: the scripts that are told so run there too.
fn leaving(cluster: &Cluster) -> impl Iterator<Item = (&NodeName, Place, &[certificates::Fingerprint])> {
    cluster.cleanups.values().filter_map(|cleanup| match &cleanup.call {
        Call::Master(MasterCall::NodeLeave { node, address, uuid, fingerprints })
            if !cluster.nodes.contains_key(node) =>
        {
            Some((node, Place::Remote { address: *address, node: *uuid }, &fingerprints[..]))
        }
        Call::Master(_) | Call::Node(..) => None,
    })
}

fn parse_fingerprints(name: &NodeName, texts: &[certificates::Fingerprint]) -> Vec<Fingerprint> {
    let parsed = texts.iter().filter_map(|text| match text.parse() {
        Ok(fingerprint) => Some(fingerprint),
        Err(error) => {
            tracing::error!(node = %name, %error, "ignoring an invalid fingerprint in the configuration");
            None
        }
    });
    parsed.collect()
}
