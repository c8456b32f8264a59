//! Who is accepted, and from when to when.

use muster_core::{certificates::ClientRole, model::Client, names::ClientName, ops};
use muster_proto::transport::Role;

use super::*;
use crate::{pki::ca::wire_role, store::encode};

fn fingerprint(number: u8) -> Fingerprint {
    Fingerprint::of(&[number])
}

fn name(text: &str) -> NodeName {
    NodeName::parse(text).unwrap()
}

/// A cluster whose node1 has certificate 1, and node2 certificate 2.
fn cluster() -> Cluster {
    let mut cluster = ops::examples::cluster();
    cluster.nodes.update(|node| node.fingerprints.clear());
    for (node, number) in [("node1", 1), ("node2", 2)] {
        cluster.nodes.get_mut(&name(node)).unwrap().fingerprints = vec![fingerprint(number).to_string()];
    }
    cluster
}

fn identity(cluster: &Cluster, node: &str) -> Identity {
    Identity::node(cluster.uuid, cluster.nodes[&name(node)].uuid)
}

/// Commits as the driver does.
fn commit(accepted: &AcceptedCertificates, cluster: &Cluster, touched: ConfigPart) -> Vec<String> {
    let settled = accepted.settled(cluster, [&touched]);
    accepted.apply(cluster, [&touched]);
    settled
}

fn is_accepted(accepted: &AcceptedCertificates, identity: &Identity, number: u8) -> bool {
    accepted.admit(&shown(identity, number)).is_ok()
}

fn shown(identity: &Identity, number: u8) -> Certificate {
    Certificate {
        identity: identity.clone(),
        fingerprint: fingerprint(number),
        key: Fingerprint::of(b"key"),
        not_after: time::OffsetDateTime::UNIX_EPOCH,
    }
}

#[test]
fn a_certificate_is_accepted_for_its_own_holder_only() {
    let (accepted, cluster) = (AcceptedCertificates::default(), cluster());
    let (node1, node2) = (identity(&cluster, "node1"), identity(&cluster, "node2"));
    assert!(!is_accepted(&accepted, &node1, 1));
    accepted.apply(&cluster, [&ConfigPart::All]);
    assert_eq!(accepted.admit(&shown(&node1, 1)).unwrap(), Role::Node);
    assert!(
        accepted.admit(&shown(&node1, 2)).unwrap_err().to_string().contains("registered to another holder")
    );
    assert!(accepted.admit(&shown(&node2, 3)).unwrap_err().to_string().contains("was revoked"));
    let elsewhere = Identity { cluster: Uuid::from_u128(99), ..node1.clone() };
    assert!(!is_accepted(&accepted, &elsewhere, 1));
    let master = Identity::master(cluster.uuid, cluster.nodes[&name("node1")].uuid);
    assert!(!is_accepted(&accepted, &master, 1));
    accepted.clear();
    assert!(!is_accepted(&accepted, &node1, 1));
}

#[test]
fn a_removed_node_is_out_with_the_commit() {
    let (accepted, mut cluster) = (AcceptedCertificates::default(), cluster());
    accepted.apply(&cluster, [&ConfigPart::All]);
    let node2 = identity(&cluster, "node2");
    accepted.accept_renewal(&name("node2"), node2.clone(), fingerprint(12));
    assert!(is_accepted(&accepted, &node2, 2) && is_accepted(&accepted, &node2, 12));
    cluster.nodes.remove(&name("node2"));
    let settled = commit(&accepted, &cluster, ConfigPart::Node(name("node2")));
    assert!(!is_accepted(&accepted, &node2, 2) && !is_accepted(&accepted, &node2, 12));
    assert_eq!(settled, [keys::issued(&fingerprint(12))]);
    assert!(is_accepted(&accepted, &identity(&cluster, "node1"), 1));
}

#[test]
fn old_and_new_certificate_are_accepted_until_the_commit() {
    let (accepted, mut cluster) = (AcceptedCertificates::default(), cluster());
    accepted.apply(&cluster, [&ConfigPart::All]);
    let node1 = identity(&cluster, "node1");
    // A first try that came to nothing, and a second one.
    accepted.accept_renewal(&name("node1"), node1.clone(), fingerprint(10));
    accepted.accept_renewal(&name("node1"), node1.clone(), fingerprint(11));
    assert_eq!(accepted.of_node(&name("node1")).len(), 3);
    // Another change of the node is no reason to forget the new one.
    cluster.nodes.get_mut(&name("node1")).unwrap().drained = true;
    assert!(commit(&accepted, &cluster, ConfigPart::Node(name("node1"))).is_empty());
    assert!([1, 10, 11].into_iter().all(|number| is_accepted(&accepted, &node1, number)));
    cluster.nodes.get_mut(&name("node1")).unwrap().fingerprints = vec![fingerprint(11).to_string()];
    let settled = commit(&accepted, &cluster, ConfigPart::Node(name("node1")));
    assert_eq!(BTreeSet::from_iter(settled), BTreeSet::from([10, 11].map(|n| keys::issued(&fingerprint(n)))));
    assert_eq!(accepted.of_node(&name("node1")), [fingerprint(11)]);
    assert!(!is_accepted(&accepted, &node1, 1) && !is_accepted(&accepted, &node1, 10));
}

#[test]
fn an_added_host_goes_from_pending_to_node_without_a_gap() {
    let (accepted, mut cluster) = (AcceptedCertificates::default(), cluster());
    accepted.apply(&cluster, [&ConfigPart::All]);
    let mut node = cluster.nodes[&name("node1")].clone();
    (node.name, node.uuid) = (name("node9"), Uuid::from_u128(909));
    node.fingerprints = vec![fingerprint(9).to_string()];
    let identity = Identity::node(cluster.uuid, node.uuid);
    accepted.accept_pending(&node.name, identity.clone(), fingerprint(9));
    assert!(is_accepted(&accepted, &identity, 9));
    cluster.nodes.insert(node.name.clone(), node);
    assert_eq!(commit(&accepted, &cluster, ConfigPart::Node(name("node9"))), [keys::issued(&fingerprint(9))]);
    accepted.drop_pending(&name("node9"));
    assert!(is_accepted(&accepted, &identity, 9));
}

#[test]
fn a_withdrawn_host_and_a_revoked_client_are_out() {
    let (accepted, mut cluster) = (AcceptedCertificates::default(), cluster());
    let pending = Identity::node(cluster.uuid, Uuid::from_u128(909));
    accepted.accept_pending(&name("node9"), pending.clone(), fingerprint(9));
    accepted.drop_pending(&name("node9"));
    assert!(!is_accepted(&accepted, &pending, 9));

    let client = ClientName::parse("monitor").unwrap();
    let record = Client {
        name: client.clone(),
        uuid: Uuid::from_u128(7),
        role: ClientRole::Operator,
        is_gateway: false,
        fingerprint: fingerprint(7).to_string(),
        created_ms: 0,
        project: None,
    };
    cluster.clients.insert(client.clone(), record.clone());
    assert_eq!(
        commit(&accepted, &cluster, ConfigPart::Client(client.clone())),
        [keys::issued(&fingerprint(7))]
    );
    let identity = Identity::client(cluster.uuid, record.uuid, wire_role(ClientRole::Operator));
    assert_eq!(accepted.admit(&shown(&identity, 7)).unwrap(), Role::Operator);
    let admin = Identity::client(cluster.uuid, record.uuid, wire_role(ClientRole::Admin));
    assert!(!is_accepted(&accepted, &admin, 7));
    let gateway = Identity::gateway(cluster.uuid, record.uuid, wire_role(ClientRole::Operator));
    assert!(!is_accepted(&accepted, &gateway, 7));
    cluster.clients.remove(&client);
    commit(&accepted, &cluster, ConfigPart::Client(client));
    assert!(!is_accepted(&accepted, &identity, 7));
}

#[test]
fn a_starting_master_accepts_what_the_records_say_and_names_those_that_serve_no_more() {
    let (accepted, cluster) = (AcceptedCertificates::default(), cluster());
    let node1 = identity(&cluster, "node1");
    let pending = Identity::node(cluster.uuid, Uuid::from_u128(909));
    let gone = Identity::node(cluster.uuid, Uuid::from_u128(910));
    accepted.accept_pending(&name("node9"), pending.clone(), fingerprint(9));
    let issued = [
        (1, node1.clone()),
        (11, node1.clone()),
        (9, pending.clone()),
        (10, gone.clone()),
        (24, Identity::master(cluster.uuid, Uuid::from_u128(1))),
        (30, Identity::client(cluster.uuid, Uuid::from_u128(7), wire_role(ClientRole::Admin))),
    ];
    let record = |identity: &Identity| encode(&Issued { identity: identity.to_string(), issued_ms: 0 });
    let mut records: Records =
        issued.iter().map(|(number, it)| (keys::issued(&fingerprint(*number)), record(it))).collect();
    records.insert("issued/no-fingerprint".to_owned(), record(&node1));
    let stale = accepted.load(&cluster, &records, &BTreeSet::from([fingerprint(9)])).unwrap();
    let mut expected: BTreeSet<String> = [1, 10, 24, 30].map(|n| keys::issued(&fingerprint(n))).into();
    expected.insert("issued/no-fingerprint".to_owned());
    assert_eq!(BTreeSet::from_iter(stale), expected);
    // In the configuration, of a renewal under way, of a host being added.
    assert!(is_accepted(&accepted, &node1, 1) && is_accepted(&accepted, &node1, 11));
    assert!(is_accepted(&accepted, &pending, 9));
    assert!(!is_accepted(&accepted, &gone, 10) && !is_accepted(&accepted, &issued[5].1, 30));
}
