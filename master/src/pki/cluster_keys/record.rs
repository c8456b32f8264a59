//! The stored record of the cluster's keys, and its parsed form.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    calls::{Call, MasterCall},
    model::Cluster,
    names::NodeName,
};
use muster_proto::{
    transport::{Ca, Fingerprint, PkiError, PrivateKeyPem, key_fingerprint, new_key_and_csr},
    v1,
};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use uuid::Uuid;

use crate::store::{ValueError, decode, keys};

/// The stored record of the cluster's keys.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterKeys {
    pub cluster: Uuid,
    /// The CA that signs what nodes and clients get.
    pub(super) ca: CaPem,
    /// The one before, while it is still believed.
    pub(super) old_ca: Option<OldCa>,
    /// The master key, PEM.
    pub(super) master_key: String,
    /// Master keys of before.
    pub(super) old_master_keys: Vec<String>,
    /// Nodes that may still obey one of those.
    pub(super) behind: BTreeSet<Uuid>,
    /// The master candidates, who may have all of this.
    pub(super) candidates: Candidates,
    /// Hosts that may have the CA's key and are no candidates any more.
    pub(super) left: BTreeSet<NodeName>,
    /// Whether an admin has saved them in a file.
    pub(super) saved: Saved,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) remotes: BTreeMap<Uuid, super::remotes::StoredSecrets>,
}

/// The master candidates, by the uuids of their nodes.
pub(super) type Candidates = BTreeMap<Uuid, NodeName>;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Saved {
    #[default]
    Never,
    Now,
    /// And they have changed since.
    Before,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CaPem {
    certificate: String,
    key: String,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OldCa {
    pub(super) ca: CaPem,
    /// The job that made the new one.
    pub(super) job: u64,
    /// Nodes whose certificates are still by this one.
    pub(super) nodes: BTreeSet<Uuid>,
}

impl CaPem {
    pub(super) fn of(ca: &Ca) -> Self {
        CaPem { certificate: ca.certificate_pem(), key: ca.key_pem().as_str().to_owned() }
    }

    fn read(&self) -> Result<Ca, PkiError> {
        Ca::from_pem(&self.certificate, &self.key)
    }
}

pub(super) fn new_master_key() -> Result<String, PkiError> {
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
            remotes: BTreeMap::new(),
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

    /// Whom nodes are to go by.
    pub(super) fn trust(&self) -> Result<v1::Trust, PkiError> {
        Ok(v1::Trust { master_key: self.master_key()?.to_string(), ca_pem: self.believed() })
    }

    /// The certificates of the CAs that are believed, the one that signs first.
    pub(super) fn believed(&self) -> String {
        let old = self.old_ca.as_ref().map(|old| old.ca.certificate.as_str());
        format!("{}{}", self.ca.certificate, old.unwrap_or_default())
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

pub(crate) fn moment(ms: u64) -> OffsetDateTime {
    // Beyond the year 9999 only for a clock that is broken anyway; certificates from 1970 are then refused.
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000)
        .unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

/// All nodes, and those that were removed and have not been told yet.
pub(super) fn uuids(cluster: &Cluster) -> BTreeSet<Uuid> {
    let leaving = cluster.cleanups.values().filter_map(|cleanup| match &cleanup.call {
        Call::Master(MasterCall::NodeLeave { uuid, .. }) => Some(*uuid),
        Call::Master(_) | Call::Node(..) => None,
    });
    cluster.nodes.values().map(|node| node.uuid).chain(leaving).collect()
}
