//! What goes on without a call: the nodes' states are kept, facts are brought, the configuration is followed.

use std::{collections::BTreeMap, time::Duration};

use muster_core::{
    edit::ConfigPart,
    hooks::HookPolicy,
    model::{Cluster, Node},
    names::ClusterName,
};
use muster_proto::{transport::Identity, v1};
use uuid::Uuid;

use super::{
    super::NodeRegistry,
    fixture::{name, patient, registry, within},
    server::TestNode,
    tls::{TlsNode, cluster_uuid, new_ca, signed, tls_node},
};

pub(super) fn member(node: &TlsNode, text: &str) -> Node {
    Node {
        uuid: node.uuid,
        name: name(text),
        primary_ip: node.address.ip(),
        secondary_ip: node.address.ip(),
        port: node.address.port(),
        offline: false,
        drained: false,
        hooks_only: false,
        master_candidate: false,
        group: Uuid::nil(),
        tags: Default::default(),
        fingerprints: vec![node.fingerprint.clone()],
        out_of_service: None,
    }
}

pub(super) fn cluster(serial: u64, nodes: Vec<Node>) -> Cluster {
    Cluster {
        uuid: cluster_uuid(),
        name: ClusterName::parse("dev").unwrap(),
        serial,
        master: name("node1"),
        hooks: HookPolicy::default(),
        hypervisor: Default::default(),
        defaults: Default::default(),
        ganeti_compat: false,
        fence_command: None,
        master_address: None,
        allowed: Default::default(),
        resume_limit_ms: 0,
        tags: Default::default(),
        groups: Default::default(),
        networks: Default::default(),
        nodes: nodes.into_iter().map(|node| (node.name.clone(), node)).collect(),
        instances: Default::default(),
        exports: Default::default(),
        clients: BTreeMap::new(),
        cleanups: Default::default(),
        trash: Default::default(),
        images: Default::default(),
        roll: None,
        pools: Default::default(),
        backup_schedules: Default::default(),
        security_groups: Default::default(),
        offsite: Default::default(),
        transition: None,
        unconfirmed: Default::default(),
        is_upgrading: false,
        access: Default::default(),
    }
}

/// Waits until the cached state is the one with this version.
pub(super) async fn state_becomes(registry: &NodeRegistry, node: &str, version: &str) {
    within(async {
        while registry.state(&name(node)).is_none_or(|(state, _)| state.version != version) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

pub(super) fn push(node: &TestNode, version: &str) {
    node.pushed.send_replace(v1::NodeState { version: version.to_owned(), ..v1::NodeState::default() });
}

#[tokio::test]
async fn states_and_facts_follow_the_configuration() {
    let ca = new_ca();
    let (two, three) = (tls_node(&ca, 2).await, tls_node(&ca, 3).await);
    let registry = registry("/nonexistent".as_ref(), patient());
    registry.set_trust(
        vec![signed(&ca, &Identity::master(cluster_uuid(), Uuid::from_u128(1)))],
        v1::Trust::default(),
    );
    let mut offline = member(&three, "node3");
    offline.offline = true;
    push(&two.node, "a");
    registry.update(&cluster(8, vec![member(&two, "node2"), offline]));
    state_becomes(&registry, "node2", "a").await;
    two.node.called("put_facts 8", 1).await;
    push(&two.node, "b");
    state_becomes(&registry, "node2", "b").await;
    assert!(registry.not_reached(&name("node3")).unwrap().contains("offline"));
    assert!(three.node.calls().is_empty(), "an offline node is not contacted");

    // Commits in quick succession: the last one counts.
    let both = || vec![member(&two, "node2"), member(&three, "node3")];
    registry.update(&cluster(9, both()));
    registry.update(&cluster(10, both()));
    two.node.called("put_facts 10", 1).await;
    three.node.called("put_facts 10", 1).await;
    let live = within(registry.refresh_live(&[name("node2"), name("node3"), name("node4")])).await;
    assert_eq!(live[&name("node2")].as_ref().unwrap().version, "b");
    assert!(live[&name("node3")].is_ok() && live[&name("node4")].is_err(), "{live:?}");

    // A certificate that is withdrawn is not accepted any more.
    let mut withdrawn = member(&two, "node2");
    withdrawn.fingerprints = vec!["0".repeat(64)];
    registry.update(&cluster(11, vec![withdrawn]));
    within(async {
        while registry.not_reached(&name("node2")).is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    assert!(
        registry.not_reached(&name("node2")).unwrap().contains("is not accepted, or is no longer accepted")
    );
    assert!(registry.state(&name("node3")).is_none(), "a removed node is forgotten");
}

#[tokio::test]
async fn a_commit_that_changes_nothing_for_scripts_sends_no_facts() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let ca = new_ca();
    let local = member(&tls_node(&ca, 1).await, "node1");
    let registry = registry(&socket, patient());
    registry.update(&cluster(8, vec![local.clone()]));
    node.called("put_facts 8", 1).await;
    let serial = || *registry.facts_serial().borrow();
    let group = ConfigPart::Group(Uuid::nil());
    // Each commit touches the record that has the serial.
    registry.follow(&cluster(9, vec![local.clone()]), &[ConfigPart::Globals, group].into());
    assert_eq!(serial(), 8);
    let mut renamed = cluster(10, vec![local.clone()]);
    renamed.name = muster_core::names::ClusterName::parse("other").unwrap();
    registry.follow(&renamed, &[ConfigPart::Globals].into());
    assert_eq!(serial(), 10);
}

/// Two streams deliver node states, so the order of gathering counts, not the order of arrival.
#[tokio::test]
async fn a_state_that_took_long_to_gather_does_not_replace_a_newer_one() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let _serving = node.serve(&socket);
    let registry = registry(&socket, patient());
    let refreshed = async |number, version: &str| {
        let state = v1::NodeState { number, version: version.to_owned(), ..v1::NodeState::default() };
        node.pushed.send_replace(state);
        let live = within(registry.refresh_live(&[name("node1")])).await;
        let said = live[&name("node1")].as_ref().unwrap().version.clone();
        (said, registry.state(&name("node1")).unwrap().0.version.clone())
    };
    let both = |said: &str, kept: &str| (said.to_owned(), kept.to_owned());
    assert_eq!(refreshed(2, "new").await, both("new", "new"));
    assert_eq!(refreshed(1, "old").await, both("old", "new"));
    assert_eq!(refreshed(3, "newer").await, both("newer", "newer"));
    // A daemon that was started again counts anew.
    registry.local().reset();
    assert_eq!(refreshed(1, "again").await, both("again", "again"));
}

#[tokio::test]
async fn the_watch_and_the_facts_come_back_with_the_daemon() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("node.sock");
    let node = TestNode::new();
    let ca = new_ca();
    let local = member(&tls_node(&ca, 1).await, "node1");
    let registry = registry(&socket, patient());
    registry.update(&cluster(8, vec![local.clone()]));
    within(async {
        while registry.not_reached(&name("node1")).is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    push(&node, "a");
    let serving = node.serve(&socket);
    state_becomes(&registry, "node1", "a").await;
    node.called("put_facts 8", 1).await;
    assert_eq!(registry.not_reached(&name("node1")), None);
    serving.stop().await;
    registry.update(&cluster(9, vec![local]));
    push(&node, "b");
    let _serving = node.serve(&socket);
    state_becomes(&registry, "node1", "b").await;
    node.called("put_facts 9", 1).await;
    // A new epoch: everybody is greeted again.
    let greeted = node.calls().iter().filter(|call| *call == "hello").count();
    let office =
        super::super::Leadership { cluster: Some(cluster_uuid()), epoch: 4, serial: 9, ..Default::default() };
    registry.set_office(office);
    node.called("hello", greeted + 1).await;
    registry.clear();
    assert!(registry.state(&name("node1")).is_some(), "the local node stays known");
}
