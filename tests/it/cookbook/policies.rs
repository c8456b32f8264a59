//! Policies that sites have asked for, and that the cookbook leaves out. Their scripts are in the directory `policies`.

use std::fs;

use super::site::Site;
use crate::{firewall::blocks, harness::cluster::Cluster, offsite::vault::has_fuse, tidy::files::top};

const LINES_MAX: usize = 16;
const ADD: &str = "instance add -t file -s 1M -o none --no-start";

/// Installs a policy in its directories, after checking that it is short, calls no `gnt` and names no operation.
pub(crate) fn install(cluster: &Cluster, name: &str) {
    let text = fs::read_to_string(top().join("tests/it/cookbook/policies").join(name)).unwrap();
    assert!(text.lines().count() <= LINES_MAX, "{name}");
    for word in ["gnt", "OP_", "op_id", ".request"] {
        assert!(!text.contains(word), "{name} has {word}");
    }
    let directories = text.lines().find_map(|line| line.strip_prefix("# Directories: ")).unwrap();
    for directory in directories.split(' ') {
        cluster.script(1, directory, name, &text);
    }
}

fn with_networks() -> Site {
    let site = Site::new(2, "2");
    site.ok("cluster modify -N mode=bridged,link=br0");
    for (name, subnet) in [("lan", "10.1.0.0/24"), ("dmz", "198.51.100.0/24")] {
        site.ok(&format!("network add --network {subnet} {name}"));
        site.ok(&format!("network connect -N link=br0 {name} default"));
    }
    site.ok("firewall add web --rule 'in tcp/80,443 from any' --rule 'out any to any'");
    site.ok("firewall add db --rule 'in tcp/5432 from group:web'");
    site
}

#[test]
fn a_public_address_needs_a_group() {
    let site = with_networks();
    install(&site.cluster, "public-address");
    site.add("inner", "--net 0:network=lan,ip=pool");
    site.add("own", "--net 0:network=dmz,ip=pool,security_groups=web");
    let reason = "a public address needs a security group";
    site.denies(&format!("{ADD} --net 0:network=dmz,ip=pool bare"), reason);
    site.denies("instance modify --net 0:network=dmz,ip=pool inner", reason);
    site.denies("instance modify --net add:network=dmz,ip=pool inner", reason);
    site.denies("instance modify --net 0:security_groups= own", reason);
    site.ok("network modify --security-groups web dmz");
    site.add("heir", "--net 0:network=dmz,ip=pool");
    site.denies("network modify --security-groups none dmz", reason);
    site.ok("instance rename heir heir2");
    site.ok("instance remove -f own");
}

#[test]
fn only_restorers_read_backups() {
    let site = Site::new(2, "2");
    let restorer = site.operator("rita", "--groups restorers");
    site.add("db", "--no-nics");
    install(&site.cluster, "backup-readers");
    site.ok("backup export -n node2 --incremental db");
    site.ok("backup verify db");
    site.ok("instance clone --no-start db twin");
    let reason = "only restorers may read backups";
    site.denies("backup restore -f db", reason);
    site.denies("backup import -t file -n node2 --src-node node2 --src-dir db copy", reason);
    site.denies("backup drill db", reason);
    site.denies("backup list-files db", reason);
    site.ok_with_token(&restorer, "backup restore -f db");
}

#[test]
fn every_change_can_name_its_ticket() {
    let site = Site::new(2, "2");
    site.add("db", "");
    site.ok("backup export -n node2 --incremental db");
    install(&site.cluster, "ticket");
    site.ok("cluster verify");
    let webhook = "webhook --secret-file $DIR/secret --url http://127.0.0.1:9/";
    for line in [
        "instance modify -m 256M db",
        "cluster silence add --code ENODEN1 --for 1d",
        "cluster silence remove 1",
        &format!("cluster notify add {webhook} --severity error tickets"),
        "cluster notify remove tickets",
    ] {
        site.denies(&format!("{line} --reason none"), "Name a ticket");
        site.ok(&format!("{line} --reason CHG-7"));
    }
    site.denies("backup list-files db", "Name a ticket");
    // It ends the request before a reader boots.
    site.cluster.script(1, "effect-send-offsite-pre.d", "99-stop", "exit 1");
    site.gnt("backup list-files --reason CHG-7 db").says(&["99-stop"]).does_not_say("Name a ticket");
}

#[test]
fn rights_only_shrink_at_night() {
    let site = Site::new(2, "2");
    site.ok("project add shop");
    site.add("db", "");
    for name in ["ann", "bob", "eve"] {
        site.operator(name, "--groups staff");
    }
    site.ok("user modify --disable eve");
    site.write("node1/hooks/night", &String::from_iter((0..24).map(|hour| format!("{hour:02}\n"))));
    install(&site.cluster, "night");
    for line in [
        "grant add --user ann --role admin",
        "grant add --group staff --role reader",
        "grant add --user ann --project shop --role admin",
        "user modify --add-groups admins ann",
        "user modify --enable eve",
        "user add --no-password mallory",
        "token add ann second",
        "cluster client-cert sign --role admin --out $DIR night",
        "instance modify --project shop db",
        "hooks mode night warn",
    ] {
        site.denies(line, "no more rights at night");
    }
    for line in [
        "grant add --user ann --role reader",
        "token remove ann ci",
        "grant remove --user ann",
        "user modify --disable bob",
        "user remove -f eve",
        "instance modify -m 256M db",
    ] {
        site.ok(line);
    }
}

#[test]
fn only_web_ports_are_public() {
    let site = with_networks();
    install(&site.cluster, "web-ports");
    site.add("web1", "--net 0:network=lan,ip=pool,security_groups=web");
    site.add("db1", "--net 0:network=lan,ip=pool,security_groups=db");
    site.add("web2", "--net 0:link=br0,security_groups=web");
    site.ok("firewall modify --add-rule 'in tcp/22 from 10.0.0.0/8' web");
    site.ok("instance modify --net 0:allowed_addresses=10.1.0.200 web1");
    site.ok("instance modify --net 0:mode=none web2");
    for line in [
        "firewall modify --add-rule 'in tcp/22 from any' web",
        "firewall modify --add-rule 'in tcp/80-443 from 0.0.0.0/1' web",
        "instance modify --net 0:security_groups= db1",
        "instance modify --net 0:allowed_addresses=203.0.113.7 web1",
        &format!("{ADD} --net 0:link=br0,ip=203.0.113.7,security_groups=web outsider"),
    ] {
        site.denies(line, "is public");
    }
}

#[test]
fn licensed_software_stays_on_licensed_nodes() {
    let site = Site::new(3, "2");
    site.ok("node add-tags node2 licensed");
    site.ok("node add-tags node3 licensed");
    site.ok(&format!("{ADD} -n node1 --no-nics plain"));
    install(&site.cluster, "licensed-nodes");
    site.ok("node remove-tags node3 licensed");
    for name in ["ora1", "ora2", "ora3"] {
        site.ok(&format!("{ADD} --no-nics --tags oracle {name}"));
        assert_eq!(site.cluster.instance(name).primary, "node2");
    }
    site.ok("os capture ora1 gold");
    site.ok("node add-tags node2 fast");
    for line in [
        "instance move -f -n node3 ora1",
        "instance add-tags plain oracle",
        "instance remove-tags ora1 oracle",
        "node remove-tags node2 licensed",
        "instance clone --no-tags -n node3 ora1 copy",
        "instance add -t file -s 1M --no-start -n node3 -o gold copy",
        "instance reinstall -f -o gold plain",
    ] {
        site.denies(line, "has no licence");
    }
    site.ok("instance add -t file -s 1M --no-start -o gold --tags oracle copy");
}

#[test]
fn production_has_a_schedule() {
    let site = Site::new(2, "2");
    site.add("db", "");
    site.add("toy", "");
    site.add("web", "--tags saved");
    site.ok("backup schedule add -n node1 --instances db --tags saved night");
    install(&site.cluster, "schedule");
    site.ok("instance add-tags db prod");
    site.ok("instance add-tags web prod");
    site.ok("instance rename db pg");
    site.ok("backup schedule modify --at 03:00 night");
    for line in [
        &format!("{ADD} --tags prod new"),
        "instance add-tags toy prod",
        "instance remove-tags web saved",
        "backup schedule modify --instances toy night",
        "backup schedule modify --tags '' night",
        "backup schedule remove night",
    ] {
        site.denies(line, "production needs a schedule");
    }
    site.ok("backup schedule add -n node1 --tags prod all");
    site.ok("backup schedule remove night");
    site.ok("instance remove -f pg");
}

/// `mirrors::trim` tries a growth and a trim, which need a real guest.
#[test]
fn production_stays_redundant() {
    let site = Site::new(3, "2");
    let add = "instance add -t mirror -n node1:node2 --disk 0:size=2M --disk 1:size=2M,name=data -o none";
    site.add("single", "");
    install(&site.cluster, "redundancy");
    site.ok(&format!("{add} --tags prod db"));
    site.ok(&format!("{add} toy"));
    for line in [
        "instance remove-mirror -b data -p 2 db",
        "instance add-tags single prod",
        &format!("{ADD} --tags prod new"),
    ] {
        site.denies(line, "production stays redundant");
    }
    for line in [
        "instance remove-mirror -b data -p 2 toy",
        "instance failover -f db",
        "instance replace-disks -n node3 db",
        "instance shutdown db",
    ] {
        site.ok(line);
    }
    site.denies("instance modify -f -t file db", "production stays redundant");
    site.ok("instance remove -f db");
}

#[test]
fn the_manual_s_legal_hold_covers_each_backup_on_a_remote() {
    if !has_fuse() {
        return;
    }
    let site = Site::new(2, "2");
    site.add_vault();
    site.ok("backup remote modify --keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0 vault");
    site.add("held", "--tags hold");
    site.add("toy", "");
    let guard = blocks("hooks/effects.md").remove(0);
    for directory in ["effect-destroy-data-pre.d", "effect-reconfigure-pre.d"] {
        site.cluster.script(1, directory, "20-legal-hold", &guard);
    }
    let stored = |name: &str| {
        let all = site.list("backup remote backups vault", "name,id");
        Vec::from_iter(
            all.split(' ').filter_map(|it| it.strip_prefix(&format!("{name}:")).map(str::to_owned)),
        )
    };
    for name in ["held", "toy", "held", "toy"] {
        site.ok(&format!("backup export -n node2 --remote vault {name}"));
    }
    let reason = "under a legal hold";
    site.denies("instance remove-tags held hold", reason);
    site.ok("os capture held evidence");
    site.denies("os remove -f evidence", reason);
    site.denies(&format!("backup remote prune -f --forget {} vault", stored("held")[0]), reason);
    site.denies("backup remote prune -f vault", reason);
    site.ok(&format!("backup remote prune -f --forget {} vault", stored("toy")[0]));
    assert_eq!((stored("held").len(), stored("toy").len()), (2, 1));
}
