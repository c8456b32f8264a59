//! Tests of the rules' text, of verdicts, and of the policies of nodes.

use super::*;
use crate::{
    model::Cluster,
    ops::examples::{self, label},
};

#[test]
fn a_rule_has_one_canonical_text() {
    for (given, canonical) in [
        ("in tcp/22 from any", "in tcp/22 from any"),
        (" IN  TCP/443,80,80\tFROM ANY ", "in tcp/80,443 from any"),
        ("in 6/10-20,15-30,25,40 from 192.0.2.7/32", "in tcp/10-30,40 from 192.0.2.7"),
        ("out icmpv6 to 2001:DB8::/32", "out icmp to 2001:db8::/32"),
        ("out 112 to group:blue.Routers", "out 112 to group:blue.Routers"),
    ] {
        assert_eq!(given.parse::<Rule>().unwrap().to_string(), canonical);
        assert_eq!(canonical.parse::<Rule>(), given.parse());
    }
}

#[test]
fn a_bad_rule_is_refused_with_its_value() {
    for (given, said) in [
        ("in tcp/22", "expected four words"),
        ("in tcp/22 from any; flush ruleset", "expected four words"),
        ("up tcp/22 from any", "invalid direction \"up\""),
        ("in tcp/22 to any", "invalid word \"to\": expected from"),
        ("in tcp:22 from any", "invalid protocol \"tcp:22\""),
        ("in 44 from any", "invalid protocol \"44\""),
        ("in icmp/8 from any", "invalid service \"icmp/8\""),
        ("in tcp/ from any", "invalid port \"\""),
        ("in tcp/0 from any", "invalid port \"0\""),
        ("in tcp/65536 from any", "invalid port \"65536\""),
        ("in tcp/90-80 from any", "invalid port \"90-80\""),
        ("in tcp/22 from 192.0.2.1/24", "invalid peer \"192.0.2.1/24\""),
        ("in tcp/22 from ::ffff:192.0.2.1", "invalid peer"),
        ("in tcp/22 from web", "or group:NAME"),
        ("in tcp/22 from group:a}", "\"a}\" is not valid"),
    ] {
        let error = given.parse::<Rule>().unwrap_err().to_string();
        assert!(error.contains(said) && error.contains(given), "{error}");
    }
}

fn attach(cluster: Cluster, instance: &str, groups: &[&str]) -> Cluster {
    let groups = groups.iter().map(|name| label(name)).collect();
    examples::with_instance(cluster, instance, |it| {
        it.nics[0].params = it.nics[0].params.with_groups(&groups)
    })
}

/// Returns the rule or `-` for each tier of the source, and then of the destination.
fn verdicts(cluster: &Cluster, from: &str, to: &str, service: &str) -> String {
    let end = |text: &str| text.parse().map_or_else(|_| Endpoint::Instance(label(text)), Endpoint::Address);
    let service = Service::parse_single(service).unwrap();
    let found = cluster.explain_connection(cluster, [&end(from), &end(to)], &service).unwrap();
    let rule = |check: &Check| check.rule.as_ref().map_or("-".to_owned(), |(group, _)| group.to_string());
    let text = [&found.source, &found.destination]
        .map(|side| Vec::from_iter(side.checks.iter().map(rule)).join(","));
    assert_eq!(found.passes(), !text.concat().contains('-'));
    text.join(" > ")
}

#[test]
fn a_connection_needs_a_rule_in_each_tier_of_both_ends() {
    let mut cluster = examples::with_firewall(examples::networked());
    assert_eq!(verdicts(&cluster, "web1", "mail1", "tcp/443"), "web > web");
    assert_eq!(verdicts(&cluster, "web1", "mail1", "udp/443"), "web > -");
    assert_eq!(verdicts(&cluster, "web1", "203.0.113.9", "icmp"), "web > ");
    cluster = attach(cluster, "mail1", &["web", "ssh"]);
    assert_eq!(verdicts(&cluster, "web1", "mail1", "tcp/22"), "web > ssh");
    assert_eq!(verdicts(&cluster, "198.51.100.99", "198.51.100.7", "tcp/22"), " > -");
    // A group that does not exist allows nothing.
    cluster = attach(cluster, "mail1", &["web", "default.gone"]);
    assert_eq!(verdicts(&cluster, "web1", "mail1", "tcp/443"), "web > web,-");
}

#[test]
fn only_single_allowed_addresses_make_a_member() {
    let cluster = examples::with_instance(examples::networked(), "web1", |it| {
        it.nics[0].params = examples::overrides("allowed_addresses=0.0.0.0/0+198.51.100.50");
    });
    let addresses = cluster.member_addresses(&cluster.instances[&label("web1")].nics[0]);
    assert_eq!(
        Vec::from_iter(addresses.iter().filter(|it| it.is_ipv4()).map(ToString::to_string)),
        ["198.51.100.1", "198.51.100.50"]
    );
}

#[test]
fn a_claim_adds_nics_to_a_policy_but_changes_none() {
    let cluster = attach(examples::with_firewall(examples::networked()), "mail1", &["ssh"]);
    let (policies, node) = (Policies::of(&cluster), label("node1"));
    let before = policies.of_node(&cluster, &node, [].into_iter());
    assert_eq!(Vec::from_iter(before.rules.keys()), [&label("web")]);
    assert!(before.members.is_empty());

    let detached = attach(cluster.clone(), "web1", &[]);
    assert_eq!(policies.of_node(&cluster, &node, [&detached.instances[&label("web1")]].into_iter()), before);

    let arriving = examples::with_instance(cluster.clone(), "mail1", |it| it.primary = node.clone());
    let after = policies.of_node(&cluster, &node, [&arriving.instances[&label("mail1")]].into_iter());
    assert_eq!(after.nics.len(), before.nics.len() + 1);
    assert_eq!(*after.members[&label("web")], cluster.addresses_of(&label("web")));
}

#[test]
fn a_cluster_without_groups_has_the_default_policy_unless_a_nic_names_one() {
    let policy = |cluster: &Cluster| Policies::of(cluster).of_node(cluster, &label("node1"), [].into_iter());
    assert_eq!(policy(&examples::networked()), NodePolicy::default());
    assert!(policy(&attach(examples::networked(), "web1", &["gone"])).filters());
}
