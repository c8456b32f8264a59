//! Packets that no rule describes, and those that try to get around the rules.

use serde_json::Value;

use super::{
    Mode,
    lab::{ADD, Lab, mac, v4, v6},
    packets::{ACK, Kind, Packet, SYN, octets, raw, summed},
};
use crate::harness::cluster::wait_for;

/// g1 accepts ports 22 and 53, and opens anything. g2 has no rule at all. g3 and g4 have no group.
fn check_all(mode: Mode) {
    let Some(lab) = Lab::new(mode) else { return };
    lab.ok("firewall add shut");
    lab.ok(
        "firewall add server --rule 'in tcp/22 from any' --rule 'in udp/53 from any' --rule 'out any to any'",
    );
    lab.ok("instance modify --net 0:security_groups=server g1");
    lab.ok("instance modify --net 0:security_groups=shut,spoof_filter=false g2");
    assert!(
        lab.reaches(3, 1, 22) && !lab.reaches(3, 1, 23) && !lab.reaches(1, 2, 22) && lab.reaches(3, 4, 23)
    );
    a_member_cannot_spoof(&lab);
    a_forged_request_makes_no_reply(&lab);
    fragments_follow_their_rule(&lab);
    the_errors_of_a_connection_pass(&lab);
    if mode == Mode::Bridged {
        a_member_without_rules_gets_its_addresses(&lab);
        a_vlan_tag_hides_nothing(&lab);
        frames_between_open_nics_are_not_tracked(&lab);
    }
    a_new_member_changes_only_a_set(&lab);
    a_connection_ends_with_its_rule(&lab);
    if mode == Mode::Bridged {
        the_rules_work_with_br_netfilter(&lab);
    }
    lab.ok("instance modify --net 0:security_groups=none g1");
    lab.ok("instance modify --net 0:security_groups=none g2");
    assert!(lab.reaches(3, 1, 23));
    assert_eq!(lab.on_node("nft list tables"), "");
}

fn a_member_cannot_spoof(lab: &Lab) {
    assert!(!lab.passes(1, 3, &lab.packet(4, 3, Kind::Udp, 9)));
}

/// g3 poses as g1 towards g4, and then sends g1 what looks like the answer.
fn a_forged_request_makes_no_reply(lab: &Lab) {
    let forged = Packet { addresses: [v4(1), v4(4)], ports: [23, 5000], kind: Kind::Udp };
    assert!(lab.passes(3, 4, &forged));
    assert!(!lab.passes(4, 1, &forged.reply()));
    // The same through the filtered port, to which a bridge delivers by the MAC address.
    if lab.mode == Mode::Bridged {
        let forged = Packet { ports: [24, 53], ..forged };
        assert!(lab.passes(3, 1, &forged));
        assert!(!lab.passes(4, 1, &forged.reply()));
    }
    for flags in [ACK, SYN | ACK] {
        assert!(!lab.passes(3, 1, &lab.packet(3, 1, Kind::Tcp(flags), 23)));
    }
}

fn fragments_follow_their_rule(lab: &Lab) {
    for (port, passes) in [(53, true), (54, false)] {
        let (packet, tag) = (lab.packet(3, 1, Kind::Udp, port), lab.tag());
        let (protocol, segment) = packet.segment(tag);
        lab.send_bytes(3, 1, &raw(packet.addresses, protocol, 0x2000, &segment[..8]));
        lab.send_bytes(3, 1, &raw(packet.addresses, protocol, 1, &segment[8..]));
        assert_eq!(lab.arrives(1, tag), passes);
    }
}

/// A router says that a packet of g1 is too big.
fn the_errors_of_a_connection_pass(lab: &Lab) {
    let headers = [(1, [3, 4, 0, 0, 0, 0, 5, 0]), (58, [2, 0, 0, 0, 0, 0, 5, 0])];
    for (address, (protocol, header)) in [v4, v6].into_iter().zip(headers) {
        let sent = Packet { addresses: [1, 3].map(address), ..lab.packet(1, 3, Kind::Udp, 9) };
        let error_arrives = || {
            let (addresses, tag) = ([4, 1].map(address), lab.tag());
            let error = summed(addresses, protocol, [&header[..], &sent.bytes(tag)[2..]].concat());
            lab.send_bytes(4, 1, &raw(addresses, protocol, 0, &error));
            lab.arrives(1, tag)
        };
        assert!(!error_arrives());
        assert!(lab.passes(1, 3, &sent) && error_arrives());
    }
}

fn a_member_without_rules_gets_its_addresses(lab: &Lab) {
    for (from, to) in [(2, 3), (3, 2)] {
        let tag = lab.tag();
        let arp = [
            &[8, 6, 0, 1, 8, 0, 6, 4, 0, 1][..],
            &mac(from),
            &octets(v4(from)),
            &[0; 6],
            &octets(v4(to)),
            &tag,
        ];
        lab.send_bytes(from, to, &arp.concat());
        assert!(lab.arrives(to, tag), "ARP from {from}");
        let (addresses, tag) = ([v6(from), v6(to)], lab.tag());
        let solicitation = [&[135, 0, 0, 0, 0, 0, 0, 0][..], &octets(v6(to)), &[1, 1], &tag].concat();
        lab.send_bytes(from, to, &raw(addresses, 58, 0, &summed(addresses, 58, solicitation)));
        assert!(lab.arrives(to, tag), "neighbour discovery from {from}");
    }
    let packet = |addresses: [&str; 2], ports| Packet {
        addresses: addresses.map(|it| it.parse().unwrap()),
        ports,
        kind: Kind::Udp,
    };
    assert!(lab.passes(2, 3, &packet(["0.0.0.0", "255.255.255.255"], [68, 67])));
    assert!(lab.passes(3, 2, &packet(["192.0.2.3", "192.0.2.2"], [67, 68])));
    assert!(lab.passes(2, 3, &packet(["fe80::a800:ff:fe00:2", "ff02::1:2"], [546, 547])));
    assert!(lab.passes(3, 2, &packet(["fe80::3", "fe80::a800:ff:fe00:2"], [547, 546])));
}

/// A guest strips tags with the ID 0.
fn a_vlan_tag_hides_nothing(lab: &Lab) {
    for (tags, port, passes) in [(1, 22, true), (1, 23, false), (2, 23, false)] {
        let (packet, tag) = (lab.packet(3, 1, Kind::Tcp(SYN), port), lab.tag());
        lab.send_bytes(3, 1, &[[0x81, 0, 0, 0].repeat(tags), packet.bytes(tag)].concat());
        assert_eq!(lab.arrives(1, tag), passes, "{tags} tags, port {port}");
    }
}

fn frames_between_open_nics_are_not_tracked(lab: &Lab) {
    assert!(lab.reaches(3, 4, 7777) && lab.reaches(1, 4, 8888));
    let table = lab.on_node("cat /proc/net/nf_conntrack");
    assert!(table.contains("dport=8888") && !table.contains("dport=7777"), "{table}");
}

fn a_new_member_changes_only_a_set(lab: &Lab) {
    lab.ok("firewall add friends");
    lab.ok("firewall modify --add-rule 'in tcp/25 from group:friends' server");
    let friend = Packet { addresses: [v4(77), v4(1)], ..lab.packet(3, 1, Kind::Tcp(SYN), 25) };
    assert!(!lab.passes(3, 1, &friend));
    // A rule that is written again gets another handle.
    let rules = || lab.on_node("nft --handle --stateless --terse list ruleset");
    let before = rules();
    lab.ok(&format!("{ADD} --no-start --net 0:network=lan,ip=192.0.2.77,security_groups=friends friend"));
    assert!(lab.passes(3, 1, &friend));
    lab.ok("instance remove -f friend");
    assert!(!lab.passes(3, 1, &friend));
    assert_eq!(rules(), before);
}

fn a_connection_ends_with_its_rule(lab: &Lab) {
    let packets = || {
        let info: Value =
            serde_json::from_str(&lab.cluster.ok("firewall info --json server").stdout).unwrap();
        let rules = info["rules"].as_array().unwrap();
        rules.iter().find(|it| it["rule"] == "in tcp/22 from any").unwrap()["packets"].as_u64().unwrap()
    };
    let (before, opening) = (packets(), lab.packet(3, 1, Kind::Tcp(SYN), 22));
    let data = Packet { kind: Kind::Tcp(ACK), ..opening };
    assert!(lab.passes(3, 1, &opening) && lab.passes(1, 3, &opening.reply()) && lab.passes(3, 1, &data));
    // Neither the connection nor the count depends on another rule.
    lab.ok("firewall modify --remove-rule 'in udp/53 from any' server");
    assert!(lab.passes(1, 3, &data.reply()));
    assert_eq!(packets(), before + 4);

    lab.ok("firewall modify --remove-rule 'in tcp/22 from any' server");
    assert!(!lab.passes(1, 3, &data.reply()) && !lab.passes(3, 1, &data));
    assert!(lab.reaches(1, 3, 22));
}

/// The module shows bridged packets to the host's own rules, which must still see their state.
fn the_rules_work_with_br_netfilter(lab: &Lab) {
    lab.on_node("$(cat /proc/sys/kernel/modprobe) br_netfilter");
    lab.on_node("nft 'table ip site { chain forward { type filter hook forward priority 0; ct state untracked drop; }; }'");
    wait_for("the frames of open NICs are tracked", || lab.reaches(3, 4, 23));
    let opening = lab.packet(1, 3, Kind::Tcp(SYN), 80);
    assert!(lab.passes(1, 3, &opening) && lab.passes(3, 1, &opening.reply()) && !lab.reaches(3, 1, 23));
    lab.on_node("nft delete table ip site");
}

#[test]
fn nothing_gets_around_the_rules_of_a_routed_nic() {
    check_all(Mode::Routed);
}

/// The flows of g1 are older than the node's first group, and those of g2 are older than its own.
#[test]
fn a_flow_that_is_older_than_the_first_group_goes_on() {
    let Some(lab) = Lab::new(Mode::Routed) else { return };
    lab.on_node(
        "nft 'table inet site { chain forward { type filter hook forward priority 0; ct state new; }; }'",
    );
    lab.ok("firewall add client --rule 'out any to any'");
    for guest in [1, 2] {
        let flows = [Kind::Udp, Kind::Ping, Kind::Other(50)].map(|kind| lab.packet(guest, 3, kind, 500));
        let all_pass =
            || flows.iter().all(|it| lab.passes(guest, 3, it) && lab.passes(3, guest, &it.reply()));
        assert!(all_pass());
        lab.ok(&format!("instance modify --net 0:security_groups=client g{guest}"));
        assert!(all_pass(), "g{guest}");
    }
}

#[test]
fn one_guest_cannot_fill_the_connection_table() {
    let Some(lab) = Lab::new(Mode::Routed) else { return };
    lab.ok("firewall add all --rule 'in any from any' --rule 'out any to any'");
    lab.ok("instance modify --net 0:security_groups=all g1");
    let setting = |name: &str| -> u32 {
        lab.on_node(&format!("cat /proc/sys/net/netfilter/nf_conntrack_{name}")).trim().parse().unwrap()
    };
    lab.on_node("echo 600 >/proc/sys/net/netfilter/nf_conntrack_udp_timeout");
    let open = lab.packet(1, 3, Kind::Udp, 9);
    assert!(lab.passes(1, 3, &open) && lab.passes(3, 1, &open.reply()));
    let one_way = [1, 4].map(|guest| (guest, lab.packet(guest, 3, Kind::Udp, 4789)));
    let one_way_flows_pass = || one_way.iter().all(|(guest, packet)| lab.passes(*guest, 3, packet));
    assert!(one_way_flows_pass());
    // A member floods, and then a guest without a group.
    for flooder in [1, 4] {
        let mut flows = (1..u16::MAX).flat_map(|one| (1000..u16::MAX).map(move |other| [one, other]));
        let before = setting("count");
        wait_for("the flooder has used up its share", || {
            for ports in flows.by_ref().take(10_000) {
                lab.send_bytes(
                    flooder,
                    2,
                    &Packet { addresses: [v4(flooder), v4(2)], ports, kind: Kind::Udp }.bytes([0; 6]),
                );
            }
            // After a pause, the limit on the rate would let this pass.
            std::thread::sleep(std::time::Duration::from_millis(100));
            !lab.reaches(flooder, 3, 80)
        });
        let added = setting("count") - before;
        assert!((setting("max") / 9..setting("max") / 4).contains(&added), "{added}");
    }
    assert!(lab.passes(1, 3, &open) && lab.reaches(3, 1, 80) && lab.reaches(2, 3, 80));
    assert!(one_way_flows_pass());
    assert!(lab.cluster.log("node1").contains("used up its share of the connection table"));
}

/// The kernel calls each packet of such a flow `new`. g1 and g2 are members.
fn check_flows_without_replies(mode: Mode) {
    let Some(lab) = Lab::new(mode) else { return };
    lab.ok("firewall add all --rule 'in any from any' --rule 'out any to any'");
    lab.ok("instance modify --net 0:security_groups=all g1");
    lab.ok("instance modify --net 0:security_groups=all g2");
    let capacity: u32 = lab.on_node("cat /proc/sys/net/netfilter/nf_conntrack_max").trim().parse().unwrap();
    for (from, to) in [(3, 4), (1, 2), (3, 1), (1, 3)] {
        let flow = lab.packet(from, to, Kind::Udp, 4789);
        // This is four times the larger burst of new connections.
        assert_eq!(lab.losses(from, to, &flow, capacity / 4), 0, "from g{from} to g{to}");
    }
}

#[test]
fn a_routed_flow_without_replies_loses_no_packet() {
    check_flows_without_replies(Mode::Routed);
}

mod long {
    #[test]
    fn a_bridged_flow_without_replies_loses_no_packet() {
        super::check_flows_without_replies(super::Mode::Bridged);
    }

    #[test]
    fn nothing_gets_around_the_rules_of_a_bridged_nic() {
        super::check_all(super::Mode::Bridged);
    }
}
