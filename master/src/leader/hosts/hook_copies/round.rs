//! One pass of polling the origins, committing their changes, and updating the nodes. It may be dropped at any point.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::{Duration, Instant},
};

use futures::future::join_all;
use muster_core::{
    hooks::{Digest, HookOrigin, HookOrigins},
    model::Cluster,
    names::NodeName,
};
use muster_host::{Level, lock};
use tokio::time::sleep;
use uuid::Uuid;

use crate::{
    leader::{cluster_handle::ClusterHandle, events::durable::Durable},
    nodes::{CallError, HeldVersions, NodeClient},
};

/// A script counts as deleted if it is still missing after this time. Editors remove a file before they write it anew.
const DELETION_PAUSE: Duration = Duration::from_millis(500);
/// A transfer that has failed is repeated after this time, unless the record changes.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The record of the origins, and which of them is this host.
pub(super) struct Origins {
    pub(super) record: Durable<HookOrigins>,
    /// The ID of this host's node as an origin, once that node has said it.
    pub(super) own_id: Mutex<Option<Uuid>>,
}

impl Origins {
    /// Tells whether an origin is this host, which runs the originals.
    pub(super) fn is_own(&self, origin: &HookOrigin, local: &NodeName) -> bool {
        let own_id = *lock(&self.own_id);
        own_id.map_or(origin.name == *local, |id| origin.id == id)
    }

    /// Makes the registry know the scripts that this host runs as copies, even while its node daemon is down.
    pub(super) fn publish(&self, handle: &ClusterHandle) {
        let (local, record) = (handle.nodes.local(), self.record.get());
        let others = record.origins.iter().filter(|origin| !self.is_own(origin, local.name()));
        let scripts = others.flat_map(|origin| origin.scripts.iter().cloned()).collect();
        handle.nodes.set_copied_scripts(scripts);
    }
}

/// This master's knowledge of the nodes, kept from round to round.
#[derive(Default)]
pub(super) struct Knowledge {
    /// The master before this one. The first round reads all its scripts, because it may have died just after a change.
    pub(super) predecessor: Option<NodeName>,
    /// The connected candidates that have the record.
    pub(super) nodes: BTreeMap<NodeName, NodeCopies>,
    /// The last answer of each origin: its omitted files, or why it could not read its scripts.
    pub(super) polls: BTreeMap<NodeName, Result<Vec<String>, String>>,
    /// Why the last update of a candidate has failed.
    pub(super) failures: BTreeMap<NodeName, String>,
}

pub(super) struct NodeCopies {
    /// The number of the connection on which the node got `origins`.
    connection: u64,
    origins: Vec<HookOrigin>,
    pub(super) held: HeldVersions,
    retry_at: Option<Instant>,
}

impl Knowledge {
    /// Selects the node from which `target` gets an origin's files, with their version. An outdated version is better than none.
    fn source(&self, target: &NodeName, origin: &HookOrigin) -> Option<(NodeName, Digest)> {
        let held = &self.nodes.get(target)?.held;
        let present = held.versions.get(&origin.id);
        if held.id == origin.id || present == Some(&origin.digest) {
            return None;
        }
        let mut outdated = None;
        for (name, node) in &self.nodes {
            match node.held.versions.get(&origin.id) {
                Some(digest) if *digest == origin.digest => return Some((name.clone(), *digest)),
                Some(digest) if present.is_none() => outdated = Some((name.clone(), *digest)),
                Some(_) | None => {}
            }
        }
        outdated
    }
}

/// Tells whether all hosts know of copies: none runs the previous release.
pub(super) fn is_supported(handle: &ClusterHandle, cluster: &Cluster) -> bool {
    !cluster.is_upgrading && handle.nodes.level() == Level::CURRENT
}

async fn if_connected(client: NodeClient) -> Option<NodeClient> {
    client.is_connected().await.then_some(client)
}

pub(super) struct Round<'a> {
    pub(super) handle: &'a ClusterHandle,
    pub(super) origins: &'a Origins,
    pub(super) known: &'a mut Knowledge,
}

impl Round<'_> {
    pub(super) async fn run(mut self) {
        let Some(cluster) = self.handle.view.cluster() else { return };
        if !is_supported(self.handle, &cluster) {
            return;
        }
        let local = self.handle.nodes.local();
        let mut candidates = BTreeSet::from([local.name().clone()]);
        for node in cluster.nodes.values() {
            if node.master_candidate {
                candidates.insert(node.name.clone());
            }
        }
        if candidates.len() > 1 || !self.origins.record.get().origins.is_empty() {
            self.update(&local, &candidates).await;
        } else {
            // Nobody could take over, so nobody needs a copy.
            candidates.clear();
            *self.known = Knowledge::default();
            self.origins.publish(self.handle);
        }
        let others = Vec::from_iter(cluster.nodes.keys().filter(|name| !candidates.contains(*name)).cloned());
        for name in others {
            self.withdraw(&name).await;
        }
    }

    async fn update(&mut self, local: &NodeClient, candidates: &BTreeSet<NodeName>) {
        // First of all, so that the guards of the record deny if the rest takes too long.
        if local.is_connected().await {
            self.send_record(local).await;
        }
        let mut asked = Vec::new();
        for name in candidates {
            if let Ok(client) = self.handle.nodes.node(name) {
                asked.push(if_connected(client));
            }
        }
        let mut clients: Vec<NodeClient> = join_all(asked).await.into_iter().flatten().collect();
        // The master's node needs its copies now, and the others later.
        clients.sort_by_key(|client| client.name() != local.name());
        let connected: BTreeSet<NodeName> = clients.iter().map(|client| client.name().clone()).collect();
        self.known.nodes.retain(|name, _| connected.contains(name));
        self.known.polls.retain(|name, _| connected.contains(name));
        self.known.failures.retain(|name, _| connected.contains(name));
        // The master's node comes last, which makes it the most recent origin.
        for client in clients.iter().rev() {
            if client.name() == local.name() || self.known.predecessor.as_ref() == Some(client.name()) {
                self.mirror(client).await;
            } else {
                self.follow(client).await;
            }
        }
        self.known.predecessor = None;
        self.commit(|record| {
            let ended = record
                .origins
                .iter()
                .filter(|origin| !origin.has_files() && !candidates.contains(&origin.name));
            record.remove(&Vec::from_iter(ended.map(|origin| origin.id)));
        })
        .await;
        self.origins.publish(self.handle);
        for client in &clients {
            self.send_record(client).await;
        }
        for client in &clients {
            self.send_files(client).await;
        }
    }

    async fn poll(&mut self, client: &NodeClient) -> Option<HookOrigin> {
        let name = client.name();
        let (found, omitted) = match client.read_hook_origin().await {
            Ok(answer) => answer,
            // Its copies stay as they are.
            Err(CallError::NotReached(_)) => return None,
            Err(error @ (CallError::Refused { .. } | CallError::Incompatible(_))) => {
                self.known.polls.insert(name.clone(), Err(error.to_string()));
                return None;
            }
        };
        self.known.polls.insert(name.clone(), Ok(omitted));
        if let Some(node) = self.known.nodes.get_mut(name) {
            node.held.id = found.id;
            node.held.versions.insert(found.id, found.digest);
        }
        if name == self.handle.nodes.local().name() {
            *lock(&self.origins.own_id) = Some(found.id);
        }
        Some(found)
    }

    async fn mirror(&mut self, client: &NodeClient) {
        let Some(found) = self.poll(client).await else { return };
        self.commit(|record| record.mirror(found.clone())).await;
    }

    async fn follow(&mut self, client: &NodeClient) {
        let record = self.origins.record.get();
        if record.origins.iter().all(|origin| origin.name != *client.name()) {
            self.known.polls.remove(client.name());
            return;
        }
        let Some(mut found) = self.poll(client).await else { return };
        let known = record.origins.iter().find(|origin| origin.id == found.id);
        if known.is_some_and(|origin| !origin.scripts.is_subset(&found.scripts)) {
            sleep(DELETION_PAUSE).await;
            let Some(again) = self.poll(client).await else { return };
            found = again;
        }
        self.commit(|record| record.follow(&found)).await;
    }

    /// Commits a change, if it is one. It applies to the newest record, so it does not undo `gnt-hooks forget`.
    async fn commit(&self, change: impl Fn(&mut HookOrigins) + Send + Sync) {
        let before = self.origins.record.get();
        let mut after = HookOrigins::clone(&before);
        change(&mut after);
        if after == *before {
            return;
        }
        let written = self.origins.record.update(self.handle, |record| {
            change(record);
            Ok(())
        });
        if let Err(status) = written.await {
            tracing::debug!(reason = status.message(), "could not record a change of the hook scripts");
        }
    }

    /// Gives a candidate the record, unless it has got it on this connection.
    async fn send_record(&mut self, client: &NodeClient) {
        let (name, connection) = (client.name(), client.connections());
        let origins = self.origins.record.get().copied();
        if self
            .known
            .nodes
            .get(name)
            .is_some_and(|node| node.connection == connection && node.origins == origins)
        {
            return;
        }
        self.known.nodes.remove(name);
        match client.set_hook_origins(&origins).await {
            Ok(held) => {
                self.known.failures.remove(name);
                self.known
                    .nodes
                    .insert(name.clone(), NodeCopies { connection, origins, held, retry_at: None });
            }
            Err(error) => self.note_failure(name, &error),
        }
    }

    /// Gives a candidate the versions that it lacks.
    async fn send_files(&mut self, client: &NodeClient) {
        let name = client.name();
        let Some(node) = self.known.nodes.get(name) else { return };
        if node.retry_at.is_some_and(|at| Instant::now() < at) {
            return;
        }
        let origins = node.origins.clone();
        self.known.failures.remove(name);
        for origin in &origins {
            let Some((source, digest)) = self.known.source(name, origin) else { continue };
            let Ok(source) = self.handle.nodes.node(&source) else { continue };
            let fetched = client.fetch_hook_copy(&source, origin.id).await;
            let Some(node) = self.known.nodes.get_mut(name) else { return };
            match fetched {
                Ok(()) => {
                    node.held.versions.insert(origin.id, digest);
                    tracing::debug!(node = %name, origin = %origin.name, "updated a copy of hook scripts");
                }
                // The next round sees who is connected.
                Err(CallError::NotReached(_)) => {}
                Err(error @ (CallError::Refused { .. } | CallError::Incompatible(_))) => {
                    node.retry_at = Some(Instant::now() + RETRY_PAUSE);
                    self.note_failure(name, &error);
                }
            }
        }
    }

    fn note_failure(&mut self, name: &NodeName, error: &CallError) {
        tracing::debug!(node = %name, %error, "could not update the copies of hook scripts");
        self.known.failures.insert(name.clone(), error.to_string());
    }

    /// Has a node that is no candidate delete its copies, if it reports any.
    async fn withdraw(&self, name: &NodeName) {
        let Ok(client) = self.handle.nodes.node(name) else { return };
        let has_copies = client.state().is_some_and(|(state, _)| state.has_hook_copies);
        if has_copies && let Err(error) = client.set_hook_origins(&[]).await {
            tracing::debug!(node = %name, %error, "could not delete the copies of hook scripts");
        }
    }
}
