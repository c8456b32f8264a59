//! Firewall rules as users type them, and the policy that a node receives. The input goes to both parsers.

use muster_core::{
    firewall::{Peer, Policies, Rule, Service},
    ops::examples,
};
use muster_proto::{
    convert::firewall::{endpoint, read_policy, write_policy},
    v1,
};
use prost::Message;

pub(crate) fn read(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    match text.parse::<Rule>() {
        Ok(rule) => check(&rule),
        Err(error) => assert!(!error.to_string().contains(char::is_control), "{error:?}"),
    }
    if let Ok(service) = Service::parse_single(&text) {
        assert_eq!(Service::parse_single(&service.to_string()), Ok(service));
    }
    drop(endpoint("source", &text));
    if let Ok(Ok(policy)) = v1::FirewallPolicy::decode(data).map(read_policy) {
        policy.rules.values().flatten().for_each(check);
        assert_eq!(read_policy(write_policy(policy.clone())), Ok(policy));
    }
}

fn check(rule: &Rule) {
    assert_eq!(rule.to_string().parse().as_ref(), Ok(rule));
    // nft refuses a set of ranges that overlap.
    assert!(rule.service.ports().is_sorted_by(|one, next| one.last < next.first), "{rule}");
    if let Peer::Prefix(prefix) = &rule.peer {
        assert!(
            prefix.to_string().bytes().all(|it| it.is_ascii_hexdigit() || b".:/".contains(&it)),
            "{rule}"
        );
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "in tcp/22,80-90,85-100 from 192.0.2.0/24",
        "OUT udp to 2001:db8::/32",
        "in icmp from group:blue.web",
        "out 112 to 224.0.0.18",
        "in any from any",
        "tcp/5432",
    ];
    let cluster = examples::with_firewall(examples::networked());
    let policy = Policies::of(&cluster).of_node(&cluster, &cluster.master, [].into_iter());
    texts.map(Vec::from).into_iter().chain([write_policy(policy).encode_to_vec()]).collect()
}
