//! Tests of the cluster's keys, and a keeper for the tests of other modules.

use std::sync::Arc;

use muster_core::{
    model::Cluster,
    names::{ClientName, NodeName},
    ops::examples,
};
use uuid::Uuid;

use super::{ClusterKeys, KeyManager, OldCaUsers};
use crate::store::{Batch, RecordWriter, WriteError};

/// 2026-11-29.
const NOW_MS: u64 = 1_795_910_400_000;

/// Everything is written, nothing kept.
struct Written;

#[tonic::async_trait]
impl RecordWriter for Written {
    async fn write(&self, _: Batch) -> Result<(), WriteError> {
        Ok(())
    }
}

/// The keys of a cluster, as a master that starts finds them.
pub(crate) fn keeper(cluster: Uuid, now_ms: u64) -> KeyManager {
    let keeper = KeyManager::new(Arc::new(Written));
    keeper.hold(Some(ClusterKeys::create(cluster, now_ms).unwrap())).unwrap();
    keeper
}

fn node(cluster: &Cluster, name: &str) -> Uuid {
    cluster.nodes[&NodeName::parse(name).unwrap()].uuid
}

fn make_candidate(cluster: &mut Cluster, name: &str, candidate: bool) {
    cluster.nodes.get_mut(&NodeName::parse(name).unwrap()).unwrap().master_candidate = candidate;
}

#[tokio::test]
async fn a_host_that_is_no_candidate_any_more_has_no_key_that_counts() {
    let mut cluster = examples::cluster();
    for name in ["node1", "node2"] {
        make_candidate(&mut cluster, name, true);
    }
    make_candidate(&mut cluster, "node3", false);
    let keeper = keeper(cluster.uuid, NOW_MS);
    let first = keeper.trust().unwrap();
    assert!(keeper.export().await.unwrap().contains("PRIVATE KEY"));
    let follow = async |cluster: &Cluster| {
        keeper.see(cluster);
        keeper.follow(cluster).await.unwrap()
    };
    assert!(!follow(&cluster).await, "nobody has left");
    assert!(!keeper.changed_since_saved());
    make_candidate(&mut cluster, "node2", false);
    assert!(follow(&cluster).await);
    let second = keeper.trust().unwrap();
    assert!(first.master_key != second.master_key && first.ca_pem == second.ca_pem);
    assert_eq!(keeper.left(), [NodeName::parse("node2").unwrap()]);
    assert!(keeper.changed_since_saved());
    keeper.export().await.unwrap();
    assert!(!keeper.changed_since_saved());
    assert!(!follow(&cluster).await);

    // The old key is there for nodes that were away.
    assert_eq!(keeper.behind(&cluster).len(), cluster.nodes.len());
    assert_eq!(keeper.master_keys().unwrap().len(), 2);
    let (one, rest) = (node(&cluster, "node1"), ["node2", "node3"].map(|name| node(&cluster, name)));
    keeper.obeyed(&cluster, &[one].into()).await.unwrap();
    assert_eq!(keeper.behind(&cluster).len(), 2);
    keeper.obeyed(&cluster, &rest.into()).await.unwrap();
    assert_eq!(keeper.behind(&cluster).len(), 0);
    assert_eq!(keeper.master_keys().unwrap().len(), 2, "for a host that is being added");

    // Two commits that are acted on together.
    make_candidate(&mut cluster, "node1", false);
    keeper.see(&cluster);
    make_candidate(&mut cluster, "node1", true);
    assert!(follow(&cluster).await);
}

#[tokio::test]
async fn a_ca_is_believed_until_nobody_needs_it() {
    let mut cluster = examples::cluster();
    let keeper = keeper(cluster.uuid, NOW_MS);
    let (first, digest) = (keeper.certificate_pem().unwrap(), keeper.digest().unwrap());
    let key = keeper.trust().unwrap().master_key;
    assert!(keeper.begin_ca(7, &cluster, NOW_MS).await.unwrap());
    let both = keeper.certificate_pem().unwrap();
    assert!(both.ends_with(&first) && both.len() > first.len());
    assert_eq!(keeper.digest().unwrap(), digest, "tokens name the CA by which this master is known");
    assert_ne!(keeper.trust().unwrap().master_key, key);
    assert!(!keeper.begin_ca(7, &cluster, NOW_MS).await.unwrap(), "a repeat of the same call");
    let key = keeper.trust().unwrap().master_key;
    assert!(keeper.begin_ca(8, &cluster, NOW_MS).await.unwrap());
    assert_eq!(keeper.certificate_pem().unwrap(), both, "it goes on with the same CA");
    assert_ne!(keeper.trust().unwrap().master_key, key, "which may have been why it was asked for");

    let nodes: Vec<_> = cluster.nodes.values().map(|node| (node.name.clone(), node.uuid)).collect();
    for (name, uuid) in &nodes {
        assert!(keeper.end_ca(7, &cluster).await.unwrap().nodes.contains(name));
        keeper.renewed(*uuid).await.unwrap();
    }
    let client = muster_core::model::Client {
        name: ClientName::parse("ci").unwrap(),
        uuid: Uuid::from_u128(9),
        role: muster_core::certificates::ClientRole::Reader,
        is_gateway: false,
        fingerprint: String::new(),
        created_ms: 0,
        project: None,
    };
    let need = OldCaUsers { clients: vec![client.name.clone()], ..OldCaUsers::default() };
    cluster.clients.insert(client.name.clone(), client);
    assert_eq!(keeper.end_ca(7, &cluster).await.unwrap(), need);
    let ended = OldCaUsers { begun_by: Some(7), ..OldCaUsers::default() };
    assert_eq!(keeper.end_ca(8, &cluster).await.unwrap(), ended);
    assert_eq!(format!("{}{first}", keeper.certificate_pem().unwrap()), both);
    assert_ne!(keeper.digest().unwrap(), digest);
}
