//! The cluster's keys: the master key, which nodes obey, and the CA, with which clients and QEMU processes authenticate
//! their peers.
//!
//! They form one record of the store, the only one with private keys: every master candidate may hold it, and backups
//! omit it. When a host stops being a candidate, the master key is replaced immediately. A node accepts the new key in
//! its next handshake, from the holder of the key that it obeys, so old keys are retained as long as a node may need
//! them. The CA is replaced on an admin's request (`gnt-cluster renew-certs --new-ca`); the old one is trusted until
//! everyone has the new one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, RwLock},
};

use muster_core::{
    calls::{Call, MasterCall},
    model::Cluster,
    names::{ClientName, NodeName},
};
use muster_host::{lock, lock_read, lock_write};
use muster_proto::{
    transport::{Ca, Fingerprint, PkiError, PrivateKeyPem, TlsError, key_fingerprint, new_key_and_csr},
    v1,
};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use uuid::Uuid;

use crate::store::{Batch, RecordWriter, Records, ValueError, WriteError, decode, encode, keys};

/// Master keys of before that are kept though no node is known to need them. They open nothing on a node that has the new one.
const OLD_KEYS_KEPT: usize = 3;

/// An error in using or changing the cluster's keys.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The library refused it.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// There is no cluster.
    #[error("this host has no cluster keys: it is not the master of a cluster")]
    None,
    /// The master's own certificate is not usable.
    #[error("cannot use the master's own certificate")]
    Own(#[from] TlsError),
    /// The record can't be read.
    #[error("cannot read the cluster's keys")]
    Value(#[from] ValueError),
    /// A record could not be written.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// The stored record of the cluster's keys.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterKeys {
    pub cluster: Uuid,
    /// The CA that signs what nodes and clients get.
    ca: CaPem,
    /// The one before, while it is still believed.
    old_ca: Option<OldCa>,
    /// The master key, PEM.
    master_key: String,
    /// Master keys of before.
    old_master_keys: Vec<String>,
    /// Nodes that may still obey one of those.
    behind: BTreeSet<Uuid>,
    /// The master candidates, who may have all of this.
    candidates: Candidates,
    /// Hosts that may have the CA's key and are no candidates any more.
    left: BTreeSet<NodeName>,
    /// Whether an admin has saved them in a file.
    saved: Saved,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Saved {
    #[default]
    Never,
    Now,
    /// And they have changed since.
    Before,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct CaPem {
    certificate: String,
    key: String,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct OldCa {
    ca: CaPem,
    /// The job that made the new one.
    job: u64,
    /// Nodes whose certificates are still by this one.
    nodes: BTreeSet<Uuid>,
}

impl CaPem {
    fn of(ca: &Ca) -> Self {
        CaPem { certificate: ca.certificate_pem(), key: ca.key_pem().as_str().to_owned() }
    }

    fn read(&self) -> Result<Ca, PkiError> {
        Ca::from_pem(&self.certificate, &self.key)
    }
}

fn new_master_key() -> Result<String, PkiError> {
    Ok(new_key_and_csr("master")?.0.as_str().to_owned())
}

impl ClusterKeys {
    /// New keys for a cluster.
    pub(crate) fn create(cluster: Uuid, now_ms: u64) -> Result<Self, PkiError> {
        Self::with_ca(cluster, CaPem::of(&Ca::create(cluster, moment(now_ms))?))
    }

    fn with_ca(cluster: Uuid, ca: CaPem) -> Result<Self, PkiError> {
        Ok(ClusterKeys {
            cluster,
            ca,
            old_ca: None,
            master_key: new_master_key()?,
            old_master_keys: Vec::new(),
            behind: BTreeSet::new(),
            candidates: BTreeMap::new(),
            left: BTreeSet::new(),
            saved: Saved::Never,
        })
    }

    /// Makes the keys of a cluster of release 5759b74, which had only a CA. Its nodes start by obeying the CA's key, so that is an
    /// old master key, which their first greeting replaces.
    pub(crate) fn from_ca(cluster: &Cluster, certificate: &str, key: &str) -> Result<Self, PkiError> {
        let ca = CaPem::of(&Ca::from_pem(certificate, key)?);
        let old_master_keys = vec![ca.key.clone()];
        Ok(ClusterKeys { old_master_keys, behind: uuids(cluster), ..Self::with_ca(cluster.uuid, ca)? })
    }

    /// Whether a node that obeys this key takes a master with these keys.
    pub(crate) fn holds(&self, obeyed: Fingerprint) -> bool {
        let mut keys = self.old_master_keys.iter().chain([&self.master_key]);
        keys.any(|key| key_fingerprint(&PrivateKeyPem::new(key.clone())).is_ok_and(|key| key == obeyed))
    }

    /// Reads them from their text, in a record or a file.
    pub(crate) fn read(text: &str) -> Result<Self, ValueError> {
        decode(keys::CLUSTER_KEYS, text)
    }

    /// The fingerprint of the master key, which nodes obey.
    pub(crate) fn master_key(&self) -> Result<Fingerprint, PkiError> {
        key_fingerprint(&PrivateKeyPem::new(self.master_key.clone()))
    }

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

    /// Whom nodes are to go by.
    fn trust(&self) -> Result<v1::Trust, PkiError> {
        Ok(v1::Trust { master_key: self.master_key()?.to_string(), ca_pem: self.believed() })
    }

    /// The certificates of the CAs that are believed, the one that signs first.
    fn believed(&self) -> String {
        let old = self.old_ca.as_ref().map(|old| old.ca.certificate.as_str());
        format!("{}{}", self.ca.certificate, old.unwrap_or_default())
    }
}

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

/// The keys as they are used: the record, with its CAs read.
pub(crate) struct LoadedKeys {
    pub(crate) keys: ClusterKeys,
    pub(crate) ca: Ca,
    /// Signs this master's own certificate, as long as clients may know the old CA only.
    pub(crate) old_ca: Option<Ca>,
}

impl LoadedKeys {
    pub(crate) fn read(keys: ClusterKeys) -> Result<Self, PkiError> {
        let old_ca = keys.old_ca.as_ref().map(|old| old.ca.read()).transpose()?;
        Ok(LoadedKeys { ca: keys.ca.read()?, old_ca, keys })
    }

    /// The CA by which clients know masters: the old one, while some may believe in no other.
    pub(crate) fn masters_ca(&self) -> &Ca {
        self.old_ca.as_ref().unwrap_or(&self.ca)
    }
}

/// What commits said of the master candidates since the record was written.
#[derive(Default)]
struct Seen {
    candidates: Candidates,
    left: BTreeSet<NodeName>,
}

/// The master candidates, by the uuids of their nodes.
type Candidates = BTreeMap<Uuid, NodeName>;

/// The owner of the key record, through which all changes go.
pub struct KeyManager {
    writer: Arc<dyn RecordWriter>,
    held: RwLock<Option<Arc<LoadedKeys>>>,
    seen: Mutex<Option<Seen>>,
    /// Held during a change.
    changing: tokio::sync::Mutex<()>,
}

impl KeyManager {
    /// There are no keys yet.
    pub fn new(writer: Arc<dyn RecordWriter>) -> Self {
        Self {
            writer,
            held: RwLock::default(),
            seen: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        }
    }

    /// Takes over what a store holds.
    pub fn load(&self, records: &Records) -> Result<(), KeyError> {
        let keys = records.get(keys::CLUSTER_KEYS).map(|text| ClusterKeys::read(text)).transpose()?;
        self.hold(keys)
    }

    /// Forgets the keys; their record is the caller's business.
    pub fn forget(&self) {
        *lock_write(&self.held) = None;
    }

    fn hold(&self, keys: Option<ClusterKeys>) -> Result<(), KeyError> {
        *lock_write(&self.held) = keys.map(LoadedKeys::read).transpose()?.map(Arc::new);
        Ok(())
    }

    pub(crate) fn held(&self) -> Result<Arc<LoadedKeys>, KeyError> {
        lock_read(&self.held).clone().ok_or(KeyError::None)
    }

    /// Makes the keys of a new cluster; those that were made for this cluster already stay.
    pub async fn create(&self, cluster: Uuid, now_ms: u64) -> Result<(), KeyError> {
        let _turn = self.changing.lock().await;
        if self.held().is_ok_and(|held| held.keys.cluster == cluster) {
            return Ok(());
        }
        self.keep(ClusterKeys::create(cluster, now_ms)?).await
    }

    /// Removes the keys; that there are none is no error.
    pub async fn remove(&self) -> Result<(), KeyError> {
        let _turn = self.changing.lock().await;
        let deletes = vec![keys::CLUSTER_KEYS.to_owned()];
        self.writer.write(Batch { deletes, ..Batch::default() }).await?;
        self.forget();
        Ok(())
    }

    async fn keep(&self, keys: ClusterKeys) -> Result<(), KeyError> {
        let puts = vec![(keys::CLUSTER_KEYS.to_owned(), encode(&keys))];
        self.writer.write(Batch { puts, ..Batch::default() }).await?;
        self.hold(Some(keys))
    }

    /// Makes a change durable, then uses it. Gives whether nodes have to hear of it.
    async fn change(
        &self,
        change: impl FnOnce(&mut ClusterKeys) -> Result<(), PkiError>,
    ) -> Result<bool, KeyError> {
        let _turn = self.changing.lock().await;
        let held = self.held()?;
        let mut next = held.keys.clone();
        change(&mut next)?;
        if next == held.keys {
            return Ok(false);
        }
        let is_news = next.trust()? != held.keys.trust()?;
        if is_news && next.saved == Saved::Now {
            next.saved = Saved::Before;
        }
        self.keep(next).await?;
        Ok(is_news)
    }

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

    /// The record's text, private keys and all, for an admin who saves it.
    pub async fn export(&self) -> Result<String, KeyError> {
        let saved = self.change(|keys| {
            keys.saved = Saved::Now;
            Ok(())
        });
        saved.await?;
        Ok(encode(&self.held()?.keys))
    }

    /// Whether an admin has saved keys that have changed since.
    pub fn changed_since_saved(&self) -> bool {
        self.held().is_ok_and(|held| held.keys.saved == Saved::Before)
    }

    /// Whom nodes are to go by.
    pub fn trust(&self) -> Result<v1::Trust, KeyError> {
        Ok(self.held()?.keys.trust()?)
    }

    /// The certificates of the CAs that are believed, PEM.
    pub fn certificate_pem(&self) -> Result<String, KeyError> {
        Ok(self.held()?.keys.believed())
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

    /// The master key, and those that nodes may still obey: the newest first.
    pub(crate) fn master_keys(&self) -> Result<Vec<PrivateKeyPem>, KeyError> {
        let held = self.held()?;
        let old = held.keys.old_master_keys.iter().rev();
        Ok([&held.keys.master_key].into_iter().chain(old).cloned().map(PrivateKeyPem::new).collect())
    }
}

pub(crate) fn moment(ms: u64) -> OffsetDateTime {
    // Beyond the year 9999 only for a clock that is broken anyway; certificates from 1970 are then refused.
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000)
        .unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

/// All nodes, and those that were removed and have not been told yet.
fn uuids(cluster: &Cluster) -> BTreeSet<Uuid> {
    let leaving = cluster.cleanups.values().filter_map(|cleanup| match &cleanup.call {
        Call::Master(MasterCall::NodeLeave { uuid, .. }) => Some(*uuid),
        Call::Master(_) | Call::Node(..) => None,
    });
    cluster.nodes.values().map(|node| node.uuid).chain(leaving).collect()
}

fn names(cluster: &Cluster, uuids: &BTreeSet<Uuid>) -> Vec<NodeName> {
    let nodes = cluster.nodes.values().filter(|node| uuids.contains(&node.uuid));
    nodes.map(|node| node.name.clone()).collect()
}

#[cfg(test)]
pub(crate) mod tests;
