//! The certificates currently accepted, each for one holder. The set is checked on every request and updated on every
//! commit.
//!
//! It contains the certificates in the configuration, those of pending hosts that are being added, and those of a
//! renewal in progress. Removal takes effect immediately and closes the certificate's connections. Any other
//! certificate is rejected, even if its signature is valid.
//!
//! With a commit: add [`AcceptedCertificates::settled`] to its deletes, and call [`AcceptedCertificates::apply`] once it is durable.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{RwLock, RwLockReadGuard},
};

use muster_core::{
    edit::ConfigPart,
    model::{Cluster, Node},
    names::{ClientName, NodeName},
};
use muster_host::{lock_read, lock_write};
use muster_proto::transport::{
    Admission, Certificate, Connections, Fingerprint, Identity, IdentityKind, NotAdmitted, Role,
};
use uuid::Uuid;

use super::ca::{Issued, identity_of};
use crate::store::{Records, ValueError, decode, keys, with_prefix};

/// Why a certificate is accepted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// A node of the configuration.
    Node(NodeName),
    /// A client of the configuration.
    Client(ClientName),
    /// A node's certificate that was signed and is not in the configuration yet.
    Renewal(NodeName),
    /// A host that is being added.
    Pending(NodeName),
}

#[derive(Debug, Default)]
struct Table {
    groups: BTreeMap<Group, BTreeMap<Fingerprint, Identity>>,
    accepted: BTreeMap<Fingerprint, BTreeMap<Group, Identity>>,
    /// Of the nodes.
    addresses: BTreeMap<NodeName, Vec<IpAddr>>,
}

impl Table {
    /// Gives a group these certificates and no others; the fingerprints that nobody holds any more are returned.
    fn set(&mut self, group: &Group, certificates: BTreeMap<Fingerprint, Identity>) -> BTreeSet<Fingerprint> {
        let old = match certificates.is_empty() {
            true => self.groups.remove(group),
            false => self.groups.insert(group.clone(), certificates.clone()),
        };
        let mut gone = BTreeSet::new();
        for fingerprint in old.unwrap_or_default().into_keys() {
            let holders = self.accepted.entry(fingerprint).or_default();
            holders.remove(group);
            if holders.is_empty() {
                self.accepted.remove(&fingerprint);
                gone.insert(fingerprint);
            }
        }
        for (fingerprint, identity) in certificates {
            gone.remove(&fingerprint);
            self.accepted.entry(fingerprint).or_default().insert(group.clone(), identity);
        }
        gone
    }

    fn of(&self, group: &Group) -> BTreeMap<Fingerprint, Identity> {
        self.groups.get(group).cloned().unwrap_or_default()
    }
}

/// The accepted certificates.
#[derive(Debug, Default)]
pub struct AcceptedCertificates {
    table: RwLock<Table>,
    connections: Connections,
}

impl AcceptedCertificates {
    /// Nothing is accepted; connections are those of the TLS server.
    pub fn new(connections: Connections) -> Self {
        Self { table: RwLock::default(), connections }
    }

    /// Accepts what the records of a starting master say. `pending` are the certificates of hosts that are being added,
    /// which [`AcceptedCertificates::accept_pending`] has pinned. Gives the keys of records that serve no more, to be deleted.
    pub(crate) fn load(
        &self,
        cluster: &Cluster,
        records: &Records,
        pending: &BTreeSet<Fingerprint>,
    ) -> Result<Vec<String>, ValueError> {
        self.apply(cluster, [&ConfigPart::All]);
        let mut stale = Vec::new();
        for (key, text) in with_prefix(records, keys::ISSUED) {
            let issued: Issued = decode(key, text)?;
            let fingerprint = key[keys::ISSUED.len()..].parse::<Fingerprint>();
            let (Ok(fingerprint), Ok(identity)) = (fingerprint, issued.identity.parse::<Identity>()) else {
                tracing::warn!(key, "dropping an unreadable certificate record");
                stale.push(key.clone());
                continue;
            };
            match renewed_node(cluster, &identity) {
                Some(node) if !node.fingerprints.contains(&fingerprint.to_string()) => {
                    self.accept_renewal(&node.name, identity, fingerprint);
                }
                Some(_) => stale.push(key.clone()),
                None if pending.contains(&fingerprint) => {}
                None => stale.push(key.clone()),
            }
        }
        Ok(stale)
    }

    /// Keys of the records of signatures that a commit settles: they are in the configuration now, or their holder is
    /// gone. To be deleted in the same commit; that one isn't there is no error.
    pub fn settled<'a>(
        &self,
        cluster: &Cluster,
        touched: impl IntoIterator<Item = &'a ConfigPart>,
    ) -> Vec<String> {
        let table = self.read();
        let mut settled = BTreeSet::new();
        for touched in touched {
            match touched {
                ConfigPart::Node(name) => {
                    settled.extend(settled_of_node(&table, cluster.nodes.get(name), name))
                }
                ConfigPart::Client(name) => {
                    settled.extend(
                        cluster
                            .clients
                            .get(name)
                            .and_then(|client| client.fingerprint.parse::<Fingerprint>().ok()),
                    );
                }
                ConfigPart::All => {
                    let nodes = cluster.nodes.iter();
                    settled.extend(nodes.flat_map(|(name, node)| settled_of_node(&table, Some(node), name)));
                    let clients = cluster.clients.values();
                    settled
                        .extend(clients.filter_map(|client| client.fingerprint.parse::<Fingerprint>().ok()));
                }
                ConfigPart::Globals
                | ConfigPart::Instance(_)
                | ConfigPart::Export(_)
                | ConfigPart::Image(_)
                | ConfigPart::Trash(_)
                | ConfigPart::SecurityGroup(_)
                | ConfigPart::Cleanup(_)
                | ConfigPart::Group(_)
                | ConfigPart::Network(_)
                | ConfigPart::ClusterTags
                | ConfigPart::Roll
                | ConfigPart::Access(_)
                | ConfigPart::Pools
                | ConfigPart::BackupSchedules
                | ConfigPart::Remotes
                | ConfigPart::BackupHistory(_)
                | ConfigPart::Transition
                | ConfigPart::Unconfirmed
                | ConfigPart::Destroyed => {}
            }
        }
        settled.iter().map(keys::issued).collect()
    }

    /// Follows a commit that is durable. Cost follows what was touched.
    pub fn apply<'a>(&self, cluster: &Cluster, touched: impl IntoIterator<Item = &'a ConfigPart>) {
        self.change(|table| {
            let mut gone = BTreeSet::new();
            for touched in touched {
                match touched {
                    ConfigPart::Node(name) => gone.extend(apply_node(table, cluster, name)),
                    ConfigPart::Client(name) => gone.extend(apply_client(table, cluster, name)),
                    ConfigPart::All => gone.extend(apply_all(table, cluster)),
                    ConfigPart::Globals
                    | ConfigPart::Instance(_)
                    | ConfigPart::Export(_)
                    | ConfigPart::Image(_)
                    | ConfigPart::Trash(_)
                    | ConfigPart::SecurityGroup(_)
                    | ConfigPart::Cleanup(_)
                    | ConfigPart::Group(_)
                    | ConfigPart::Network(_)
                    | ConfigPart::ClusterTags
                    | ConfigPart::Roll
                    | ConfigPart::Access(_)
                    | ConfigPart::Pools
                    | ConfigPart::BackupSchedules
                    | ConfigPart::Remotes
                    | ConfigPart::BackupHistory(_)
                    | ConfigPart::Transition
                    | ConfigPart::Unconfirmed
                    | ConfigPart::Destroyed => {}
                }
            }
            gone
        });
    }

    /// Accepts nobody: there is no cluster, or it has another master.
    pub fn clear(&self) {
        self.change(|table| std::mem::take(table).accepted.into_keys().collect());
    }

    /// Accepts the certificate of a host that is being added.
    pub fn accept_pending(&self, name: &NodeName, identity: Identity, fingerprint: Fingerprint) {
        let certificates = BTreeMap::from([(fingerprint, identity)]);
        self.change(|table| table.set(&Group::Pending(name.clone()), certificates));
    }

    /// The host is not being added any more. If it became a node, its certificate is in the configuration.
    pub fn drop_pending(&self, name: &NodeName) {
        self.change(|table| table.set(&Group::Pending(name.clone()), BTreeMap::new()));
    }

    /// Accepts a node's new certificate beside those of the configuration, until a commit changes these.
    pub fn accept_renewal(&self, name: &NodeName, identity: Identity, fingerprint: Fingerprint) {
        self.change(|table| {
            let group = Group::Renewal(name.clone());
            let mut certificates = table.of(&group);
            certificates.insert(fingerprint, identity);
            table.set(&group, certificates)
        });
    }

    /// The certificates by which this node is accepted: those of the configuration, one of a renewal, and one signed
    /// for its adding. For whoever dials the node.
    pub fn of_node(&self, name: &NodeName) -> Vec<Fingerprint> {
        let table = self.read();
        let groups = [Group::Node(name.clone()), Group::Renewal(name.clone()), Group::Pending(name.clone())];
        let all: BTreeSet<Fingerprint> =
            groups.iter().flat_map(|group| table.of(group).into_keys()).collect();
        all.into_iter().collect()
    }

    fn read(&self) -> RwLockReadGuard<'_, Table> {
        lock_read(&self.table)
    }

    /// First the certificates are refused, then their connections closed: one made in between is refused at its first
    /// request.
    fn change(&self, change: impl FnOnce(&mut Table) -> BTreeSet<Fingerprint>) {
        let mut gone = {
            let mut table = lock_write(&self.table);
            let mut gone = change(&mut table);
            gone.retain(|fingerprint| !table.accepted.contains_key(fingerprint));
            gone
        };
        while let Some(fingerprint) = gone.pop_first() {
            let closed = self.connections.close(&fingerprint);
            tracing::info!(%fingerprint, closed, "a certificate is no longer accepted");
        }
    }
}

impl Admission for AcceptedCertificates {
    fn admit(&self, certificate: &Certificate) -> Result<Role, NotAdmitted> {
        let table = self.read();
        let Some(holders) = table.accepted.get(&certificate.fingerprint) else {
            return Err("it is unknown to the cluster or was revoked".into());
        };
        match holders.values().any(|holder| *holder == certificate.identity) {
            true => Ok(certificate.identity.role()),
            false => Err("this certificate is registered to another holder".into()),
        }
    }

    fn is_member(&self, address: IpAddr) -> bool {
        self.read().addresses.values().any(|addresses| addresses.contains(&address))
    }
}

/// The node of the configuration that this is a certificate of.
fn renewed_node<'a>(cluster: &'a Cluster, identity: &Identity) -> Option<&'a Node> {
    match identity.kind {
        IdentityKind::Node { node } if identity.cluster == cluster.uuid => {
            cluster.nodes.values().find(|known| known.uuid == node)
        }
        IdentityKind::Node { .. } | IdentityKind::Master { .. } | IdentityKind::Client { .. } => None,
    }
}

fn settled_of_node(table: &Table, node: Option<&Node>, name: &NodeName) -> BTreeSet<Fingerprint> {
    let renewal = table.of(&Group::Renewal(name.clone())).into_keys();
    let Some(node) = node else { return renewal.collect() };
    let new = certificates(node.fingerprints.iter(), || Identity::node(Uuid::nil(), node.uuid));
    match same(&new, &table.of(&Group::Node(name.clone()))) {
        true => BTreeSet::new(),
        false => new.into_keys().chain(renewal).collect(),
    }
}

/// Whether both have the same fingerprints.
fn same(one: &BTreeMap<Fingerprint, Identity>, other: &BTreeMap<Fingerprint, Identity>) -> bool {
    one.keys().eq(other.keys())
}

fn apply_node(table: &mut Table, cluster: &Cluster, name: &NodeName) -> BTreeSet<Fingerprint> {
    let node = cluster.nodes.get(name);
    match node {
        Some(node) => table.addresses.insert(name.clone(), node.addresses()),
        None => table.addresses.remove(name),
    };
    let new =
        node.map(|node| certificates(node.fingerprints.iter(), || Identity::node(cluster.uuid, node.uuid)));
    let new = new.unwrap_or_default();
    let changed = !same(&new, &table.of(&Group::Node(name.clone())));
    let mut gone = table.set(&Group::Node(name.clone()), new);
    if changed || node.is_none() {
        // What was signed for the node is in the configuration now, or came to nothing.
        gone.extend(table.set(&Group::Renewal(name.clone()), BTreeMap::new()));
    }
    gone
}

fn apply_client(table: &mut Table, cluster: &Cluster, name: &ClientName) -> BTreeSet<Fingerprint> {
    let client = cluster.clients.get(name);
    let new = client.map(|client| {
        certificates([&client.fingerprint], || {
            identity_of(cluster.uuid, client.uuid, client.role, client.is_gateway)
        })
    });
    table.set(&Group::Client(name.clone()), new.unwrap_or_default())
}

fn apply_all(table: &mut Table, cluster: &Cluster) -> BTreeSet<Fingerprint> {
    let known = table.groups.keys();
    let known = known.filter_map(|group| match group {
        Group::Node(name) | Group::Renewal(name) => Some(name.clone()),
        Group::Client(_) | Group::Pending(_) => None,
    });
    let nodes: BTreeSet<NodeName> = known.chain(cluster.nodes.keys().cloned()).collect();
    let known = table.groups.keys();
    let known = known.filter_map(|group| match group {
        Group::Client(name) => Some(name.clone()),
        Group::Node(_) | Group::Renewal(_) | Group::Pending(_) => None,
    });
    let clients: BTreeSet<ClientName> = known.chain(cluster.clients.keys().cloned()).collect();
    let mut gone = BTreeSet::new();
    for name in &nodes {
        gone.extend(apply_node(table, cluster, name));
    }
    for name in &clients {
        gone.extend(apply_client(table, cluster, name));
    }
    gone
}

/// The certificates that can be read; others could not be presented either.
fn certificates<'a>(
    fingerprints: impl IntoIterator<Item = &'a String>,
    identity: impl Fn() -> Identity,
) -> BTreeMap<Fingerprint, Identity> {
    let parsed = fingerprints.into_iter().filter_map(|text| text.parse::<Fingerprint>().ok());
    parsed.map(|fingerprint| (fingerprint, identity())).collect()
}

#[cfg(test)]
mod tests;
