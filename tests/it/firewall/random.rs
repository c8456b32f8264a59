//! Seeded random rule sets give real packets the verdict that `explain` gives.

use std::{collections::BTreeSet, net::IpAddr};

use muster_proto::v1::{ExplainConnectionRequest, firewall_service_client::FirewallServiceClient};
use muster_sim::Random;
use muster_tests::rpc;

use super::{
    Mode,
    lab::{GUESTS, Lab, v4, v6},
    packets::{Kind, Packet, SYN},
};

const PORTS: [u16; 7] = [1, 22, 79, 80, 85, 91, 65535];
const SERVICES: [&str; 13] = [
    "any",
    "any",
    "tcp",
    "udp",
    "icmp",
    "112",
    "tcp/22",
    "udp/22",
    "tcp/80-90",
    "udp/1,85",
    "tcp/22,80,91-65535",
    "udp/2-79,81-84",
    "tcp/1-80",
];
const PREFIXES: [&str; 10] = [
    "any",
    "any",
    "any",
    "0.0.0.0/0",
    "::/0",
    "192.0.2.0/31",
    "192.0.2.2/31",
    "192.0.2.4",
    "2001:db8::a800:ff:fe00:2/127",
    "2001:db8::/64",
];

/// Gives the network and three guests new groups, of the cluster and of their project.
fn attach_groups(lab: &Lab, random: &mut Random, seed: u64) {
    let names = ["a", "b", "default.c", "default.d"].map(|name| format!("{name}{seed}"));
    for (index, name) in names.iter().enumerate() {
        let mut rules = BTreeSet::new();
        for _ in 0..random.range(4, 14) {
            let peer = match random.permille(300) {
                true => format!("group:{}", random.pick(&names[..=index])),
                false => (*random.pick(&PREFIXES)).to_owned(),
            };
            let (service, [direction, word]) =
                (random.pick(&SERVICES), random.pick(&[["in", "from"], ["out", "to"]]));
            rules.insert(format!("--rule '{direction} {service} {word} {peer}'"));
        }
        lab.ok(&format!("firewall add {name} {}", Vec::from_iter(rules).join(" ")));
    }
    let mut some = |chance| {
        let chosen = Vec::from_iter(names.iter().filter(|_| random.permille(chance)).cloned());
        if chosen.is_empty() { "none".to_owned() } else { chosen.join("+") }
    };
    lab.ok(&format!("network modify --security-groups {} lan", some(120)));
    for guest in 1..=3 {
        lab.ok(&format!("instance modify --net 0:security_groups={} g{guest}", some(450)));
    }
}

fn explain(lab: &Lab, packet: &Packet) -> bool {
    let service = match packet.kind {
        Kind::Tcp(_) => format!("tcp/{}", packet.ports[1]),
        Kind::Udp => format!("udp/{}", packet.ports[1]),
        Kind::Ping | Kind::Pong => "icmp".to_owned(),
        Kind::Other(protocol) => protocol.to_string(),
    };
    let [source, destination] = packet.addresses.each_ref().map(IpAddr::to_string);
    let request = ExplainConnectionRequest { source, destination, service };
    let verdict = rpc::ask(&lab.cluster.socket(), |channel| async move {
        FirewallServiceClient::new(channel).explain_connection(request).await
    });
    verdict.unwrap().into_inner().passes
}

fn compare(mode: Mode, rule_sets: u64, packets: u32) {
    let Some(lab) = Lab::new(mode) else { return };
    let mut verdicts = [0; 2];
    let [fixed, of_commit] = crate::seeds::halves(1, rule_sets);
    for seed in fixed.clone().chain(of_commit) {
        let random = &mut Random::new(seed);
        attach_groups(&lab, random, seed);
        let mut sent = Vec::new();
        for _ in 0..packets {
            let from = *random.pick(&GUESTS);
            let to = (from + random.index(GUESTS.len() - 1)) % GUESTS.len() + 1;
            let mut kind = *random.pick(&[
                Kind::Tcp(SYN),
                Kind::Tcp(SYN),
                Kind::Udp,
                Kind::Udp,
                Kind::Ping,
                Kind::Other(112),
            ]);
            // Without ports, the way back would be a reply to the same connection.
            if kind == Kind::Other(112) && from > to {
                kind = Kind::Other(113);
            }
            let mut packet = lab.packet(from, to, kind, *random.pick(&PORTS));
            packet.addresses = [from, to].map(*random.pick(&[v4, v6]));
            let tag = lab.send(from, to, &packet);
            let passes = explain(&lab, &packet);
            sent.push((to, tag, passes, packet));
            if passes {
                sent.push((from, lab.send(to, from, &packet.reply()), true, packet.reply()));
            }
            verdicts[usize::from(passes)] += u32::from(fixed.contains(&seed));
        }
        for (guest, tag, passes, packet) in sent {
            let has_arrived = if passes { lab.arrives(guest, tag) } else { lab.has(guest, tag) };
            assert_eq!(
                has_arrived,
                passes,
                "seed {seed}: {packet:?}\n{}",
                lab.cluster.ok("firewall info").stdout
            );
        }
    }
    assert!(verdicts.iter().all(|count| *count > packets / 10), "dropped and passed: {verdicts:?}");
}

#[test]
fn routed_packets_get_the_verdict_of_explain() {
    compare(Mode::Routed, 12, 150);
}

mod long {
    use super::*;

    #[test]
    fn routed_packets_get_the_verdict_of_explain_on_debians_kernel() {
        if Mode::Bridged.can_run() {
            compare(Mode::Routed, 2, 100);
        }
    }

    #[test]
    fn bridged_packets_get_the_verdict_of_explain_on_debians_kernel() {
        compare(Mode::Bridged, 6, 100);
    }
}
