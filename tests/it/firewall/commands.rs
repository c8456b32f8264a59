//! `gnt-firewall`, its errors, and the manual's guard.

use serde_json::Value;

use super::{ADD, blocks, groups, quoted, simulated};

#[test]
fn explain_names_the_rule_of_each_end() {
    let cluster = simulated(1);
    cluster.ok(&format!("{ADD} --net 0:network=lan,ip=192.0.2.2,security_groups=web web1"));
    cluster.ok(&format!("{ADD} --net 0:network=lan,ip=192.0.2.3,security_groups=db db1"));
    cluster.ok(&format!("{ADD} --net 0:network=lan,ip=192.0.2.4 open1"));
    let said = cluster.ok("firewall explain web1 db1 tcp/5432").stdout;
    assert!(include_str!("../../../docs/guests/firewall.md").contains(&said), "{said}");
    cluster.gnt("firewall explain open1 192.0.2.3 tcp/5432").exits(1).says(&[
        "tcp/5432 from open1 (192.0.2.4) to db1 (192.0.2.3) is dropped",
        "out of open1, NIC 0: allowed, because no security group filters it",
        "into db1, NIC 0: no rule of the cluster's groups allows it (db)",
    ]);
    let json: Value =
        serde_json::from_str(&cluster.ok("firewall explain --json 203.0.113.9 web1 tcp/443").stdout).unwrap();
    assert_eq!(json["destination"]["verdicts"][0]["rule"], "in tcp/80,443 from any");

    cluster.ok("instance shutdown web1");
    cluster.ok("instance rename web1 www");
    cluster.ok("network rename lan inside");
    cluster.ok("network modify --security-groups web inside");
    assert_eq!(groups(&cluster, "db1"), "db+web");
    cluster.ok("firewall explain open1 db1 tcp/5432");
    cluster.ok("firewall info web").says(&[
        "inside",
        "instance www, nic/0, 192.0.2.2",
        "in tcp/80,443 from any",
    ]);
    cluster.ok("instance modify --net 0:network=none,mode=user db1").says(&["in user mode"]);
    cluster.gnt("firewall explain 203.0.113.9 db1 tcp/1").exits(2).says(&["no addresses of one IP version"]);

    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
    let listed = cluster.ok("firewall list --no-headers --separator ; -o name,rule_cnt,networks,member_cnt");
    assert_eq!(listed.stdout, "db;2;;1\nweb;2;inside;2\n");
}

#[test]
fn a_mistake_is_refused_with_its_value() {
    let cluster = simulated(1);
    cluster.ok(&format!("{ADD} --net 0:network=lan,ip=pool,security_groups=db db1"));
    for (line, code, said) in [
        ("firewall add x --rule 'in tcp/70000 from any'", 2, "invalid port \"70000\""),
        ("firewall add x --rule 'in tcp/22 from any; flush ruleset'", 2, "expected four words"),
        ("firewall add x --rule 'in tcp/22 from group:webs'", 1, "did you mean web?"),
        ("firewall add 'a;b'", 2, "only letters"),
        ("firewall add none", 2, "reserved word"),
        ("firewall add web", 1, "already exists"),
        ("firewall add shop.web", 1, "a name with a dot is PROJECT.NAME"),
        ("firewall modify --remove-rule 'in tcp/80 from any' web", 1, "has no rule \"in tcp/80 from any\""),
        ("firewall modify --add-rule 'in tcp/443,80 from any' web", 1, "already has the rule"),
        ("firewall remove web", 1, "a rule of db uses it"),
        ("firewall remove db", 1, "NIC 0 of db1 uses it"),
        ("firewall explain db1 web9 tcp/1", 1, "web9"),
        ("firewall explain db1 192.0.2.999 tcp/1", 2, "192.0.2.999"),
        ("firewall explain db1 192.0.2.9 tcp", 2, "one protocol and port"),
        ("instance modify --net 0:security_groups=db+gone db1", 1, "security group gone"),
        ("network modify --security-groups gone lan", 1, "security group gone"),
        ("cluster modify -N security_groups=web", 1, "attach groups to a network"),
    ] {
        quoted(&cluster, line).exits(code).says(&[said]);
    }
    cluster.ok("firewall add empty").says(&["no outbound rule"]);
    cluster.ok("instance modify --net 0:security_groups=none db1").says(&["loses its last security group"]);
    cluster.ok("firewall remove db");
}

#[test]
fn the_manuals_guard_sees_every_way_to_open_ssh() {
    let cluster = simulated(1);
    quoted(&cluster, "firewall add ssh --rule 'in tcp/22 from any'").exits(0);
    quoted(&cluster, "firewall add default.all --rule 'in any from ::/0'").exits(0);
    cluster.ok("network modify --security-groups web lan");
    cluster.ok(&format!("{ADD} --net 0:network=lan,ip=pool web1"));
    cluster.ok(&format!("{ADD} --net 0:network=dmz,ip=pool,security_groups=web+default.all web2"));
    let guard = blocks("guests/firewall.md").into_iter().find(|it| it.starts_with("#!")).unwrap();
    cluster.script(1, "effect-change-firewall-pre.d", "20-no-public-ssh", &guard);
    for line in [
        "firewall add x --rule 'in tcp/22 from any'",
        "firewall modify --add-rule 'in tcp/20-30 from 0.0.0.0/1' web",
        "firewall modify --add-rule 'in tcp from 10.0.0.0/7' web",
        "firewall modify --add-rule 'in any from 2001:db8::/32' web",
        "instance modify --net 0:security_groups=ssh web1",
        "instance modify --net 0:network=dmz,ip=pool web1",
        "instance modify --net add:network=dmz,ip=pool web1",
        "instance modify --net 0:network=none,mode=user web2",
        "instance modify --net 0:security_groups=none web2",
        // Without the cluster's group, the project's applies in full.
        "instance modify --net 0:security_groups=default.all web2",
        "network modify --security-groups web,ssh lan",
        "network modify --security-groups none lan",
        "network add --network 203.0.113.0/24 --security-groups ssh wan",
        "instance clone --no-start web2 web3",
        &format!("{ADD} --net 0:network=lan,security_groups=ssh web3"),
    ] {
        quoted(&cluster, line).exits(1).says(&["opens SSH"]);
    }
    for rule in
        ["in tcp/22 from 10.1.0.0/16", "in tcp/22 from group:db", "in udp/22 from any", "out tcp/22 to any"]
    {
        quoted(&cluster, &format!("firewall modify --add-rule '{rule}' web")).exits(0);
    }
    cluster.ok(&format!("{ADD} --net 0:network=lan,ip=pool web3"));
}
