//! Key rotation: of the master key when a host stops being a master candidate, and of the CA on request.

use std::collections::BTreeSet;

use muster_core::{
    model::Cluster,
    names::{ClientName, NodeName},
};
use muster_host::lock;
use muster_proto::transport::{Ca, PkiError};
use uuid::Uuid;

use super::{
    error::KeyError,
    manager::KeyManager,
    record::{CaPem, Candidates, ClusterKeys, OldCa, moment, new_master_key, uuids},
};

/// Master keys of before that are kept though no node is known to need them. They open nothing on a node that has the new one.
const OLD_KEYS_KEPT: usize = 3;

/// The nodes and clients that still need the old CA.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OldCaUsers {
    /// They have certificates by it.
    pub nodes: Vec<NodeName>,
    /// They were not told of the new one yet.
    pub clients: Vec<ClientName>,
    /// The earlier job that made the new one.
    pub begun_by: Option<u64>,
}

impl OldCaUsers {
    fn is_nobody(&self) -> bool {
        self.nodes.is_empty() && self.clients.is_empty()
    }
}

/// What commits said of the master candidates since the record was written.
#[derive(Default)]
pub(super) struct Seen {
    candidates: Candidates,
    left: BTreeSet<NodeName>,
}

impl ClusterKeys {
    /// Takes in who the candidates are. A host that is none any more, or was none for a moment, had these keys.
    fn follow(&mut self, seen: Seen, cluster: &Cluster) -> Result<(), PkiError> {
        self.candidates = seen.candidates;
        if !seen.left.is_empty() {
            self.replace_master_key(cluster)?;
            self.left.extend(seen.left);
        }
        Ok(())
    }

    fn replace_master_key(&mut self, cluster: &Cluster) -> Result<(), PkiError> {
        self.old_master_keys.push(std::mem::replace(&mut self.master_key, new_master_key()?));
        self.behind = uuids(cluster);
        Ok(())
    }

    /// These nodes obey the present master key; those that left the cluster need none.
    fn obeyed(&mut self, cluster: &Cluster, nodes: &BTreeSet<Uuid>) {
        let members = uuids(cluster);
        self.behind.retain(|node| members.contains(node) && !nodes.contains(node));
        if self.behind.is_empty() {
            // A host that is being added may have been told of the key before.
            let surplus = self.old_master_keys.len().saturating_sub(OLD_KEYS_KEPT);
            self.old_master_keys.drain(..surplus);
        }
    }

    /// Makes a new master key, and a new CA unless that is being replaced already.
    fn begin_ca(&mut self, job: u64, cluster: &Cluster, now_ms: u64) -> Result<(), PkiError> {
        match &self.old_ca {
            // The master died after this.
            Some(old) if old.job == job => return Ok(()),
            Some(_) => {}
            None => {
                let new = CaPem::of(&Ca::create(self.cluster, moment(now_ms))?);
                let ca = std::mem::replace(&mut self.ca, new);
                self.old_ca = Some(OldCa { ca, job, nodes: uuids(cluster) });
                self.left.clear();
            }
        }
        self.replace_master_key(cluster)
    }
}

impl KeyManager {
    /// Notes who the master candidates are by a commit. To be called for each one, in order: a host that is added again and made
    /// a candidate a moment later may be another one.
    pub fn see(&self, cluster: &Cluster) {
        let Ok(held) = self.held() else { return };
        let candidates = cluster.nodes.values().filter(|node| node.master_candidate);
        let candidates: Candidates = candidates.map(|node| (node.uuid, node.name.clone())).collect();
        let mut seen = lock(&self.seen);
        let before = seen.take();
        let before =
            before.unwrap_or_else(|| Seen { candidates: held.keys.candidates.clone(), ..Seen::default() });
        let gone = before.candidates.into_iter().filter(|(uuid, _)| !candidates.contains_key(uuid));
        let left = before.left.into_iter().chain(gone.map(|(_, name)| name)).collect();
        *seen = Some(Seen { candidates, left });
    }

    /// Acts on what was seen: the keys are replaced that a host had which is no master candidate any more.
    pub async fn follow(&self, cluster: &Cluster) -> Result<bool, KeyError> {
        let change = self.change(|keys| match lock(&self.seen).take() {
            Some(seen) => keys.follow(seen, cluster),
            None => Ok(()),
        });
        change.await
    }

    /// Replaces the keys after a host that had them and that no commit ever called a master candidate.
    pub async fn replace_after(&self, node: &NodeName, cluster: &Cluster) -> Result<bool, KeyError> {
        let change = self.change(|keys| {
            let left = BTreeSet::from([node.clone()]);
            keys.follow(Seen { candidates: keys.candidates.clone(), left }, cluster)
        });
        change.await
    }

    /// These nodes have heard whom to obey now.
    pub async fn obeyed(&self, cluster: &Cluster, nodes: &BTreeSet<Uuid>) -> Result<(), KeyError> {
        if self.held()?.keys.behind.is_empty() {
            return Ok(());
        }
        let changed = self.change(|keys| {
            keys.obeyed(cluster, nodes);
            Ok(())
        });
        changed.await.map(drop)
    }

    /// Begins to replace the CA, or goes on with that.
    pub async fn begin_ca(&self, job: u64, cluster: &Cluster, now_ms: u64) -> Result<bool, KeyError> {
        self.change(|keys| keys.begin_ca(job, cluster, now_ms)).await
    }

    /// The node has certificates by the CA that signs now.
    pub async fn renewed(&self, node: Uuid) -> Result<(), KeyError> {
        let changed = self.change(|keys| {
            if let Some(old) = &mut keys.old_ca {
                old.nodes.remove(&node);
            }
            Ok(())
        });
        changed.await.map(drop)
    }

    /// Believes the new CA alone, if all nodes have its certificates; clients elsewhere know of it when the job is not the one
    /// that made it. Gives who still needs the old one.
    pub async fn end_ca(&self, job: u64, cluster: &Cluster) -> Result<OldCaUsers, KeyError> {
        let mut need = OldCaUsers::default();
        if let Some(old) = &self.held()?.keys.old_ca {
            need.nodes = names(cluster, &old.nodes);
            match old.job == job {
                true => need.clients = cluster.clients.keys().cloned().collect(),
                false => need.begun_by = Some(old.job),
            }
        }
        if need.is_nobody() {
            let changed = self.change(|keys| {
                keys.old_ca = None;
                Ok(())
            });
            changed.await?;
        }
        Ok(need)
    }

    /// The nodes that may still obey an old master key.
    pub fn behind(&self, cluster: &Cluster) -> Vec<NodeName> {
        self.held().map(|held| names(cluster, &held.keys.behind)).unwrap_or_default()
    }

    /// The hosts that may have the CA's key and are no master candidates any more.
    pub fn left(&self) -> Vec<NodeName> {
        self.held().map(|held| held.keys.left.iter().cloned().collect()).unwrap_or_default()
    }

    /// Whether the CA is being replaced, and which nodes have certificates by the old one.
    pub fn replacing_ca(&self, cluster: &Cluster) -> Option<Vec<NodeName>> {
        let held = self.held().ok()?;
        held.keys.old_ca.as_ref().map(|old| names(cluster, &old.nodes))
    }
}

fn names(cluster: &Cluster, uuids: &BTreeSet<Uuid>) -> Vec<NodeName> {
    let nodes = cluster.nodes.values().filter(|node| uuids.contains(&node.uuid));
    nodes.map(|node| node.name.clone()).collect()
}
