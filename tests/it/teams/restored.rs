//! A restored configuration revives no access that was revoked after its backup.

use std::fs;

use super::{ADD, Member};
use crate::{backups::list, harness::cluster::Cluster};

fn restore(cluster: &Cluster, stopped: &[&str]) {
    for daemon in ["master"].iter().chain(stopped) {
        // It may be down already.
        cluster.devcluster(&["kill", daemon]);
    }
    cluster.program("masterd", 1, &["--restore", &format!("{}/saved", cluster.dir().display())]).exits(0);
    cluster.accept_loss(1);
    cluster.devcluster(&["start", "master"]).exits(0);
}

fn back_up(cluster: &Cluster) {
    cluster.ok(&format!("cluster backup {}/saved", cluster.dir().display()));
}

#[test]
fn what_the_newest_register_of_the_nodes_lacks_stays_revoked() {
    let cluster = Cluster::up(3);
    let [ann, bob, cleo, dana] =
        ["ann", "bob", "cleo", "dana"].map(|name| Member::new(&cluster, name, "--role operator"));
    for name in ["kept", "lost"] {
        cluster
            .ok(&format!("cluster client-cert sign --role reader --out {} {name}", cluster.dir().display()));
    }
    cluster.ok(&format!("{ADD} -n node1 web1"));
    cluster.nodes_have_seen(&[1, 2, 3], "web1");
    back_up(&cluster);
    let files = ["access.json", "facts.json"].map(|name| cluster.node_dir(1).join("state/node").join(name));
    let outdated = files.each_ref().map(|file| fs::read(file).unwrap());
    cluster.ok("user remove -f ann");
    cluster.ok("token remove bob ci");
    cluster.ok("grant add --user cleo --role reader");
    cluster.ok("cluster client-cert revoke lost");
    cluster.ok(&format!("{ADD} -n node1 web2"));
    cluster.nodes_have_seen(&[1, 2, 3], "web2");

    // The master's own node has missed all that, and node3 does not answer.
    for daemon in ["master", "node1"] {
        cluster.devcluster(&["kill", daemon]).exits(0);
    }
    for (file, content) in files.iter().zip(outdated) {
        fs::write(file, content).unwrap();
    }
    cluster.devcluster(&["start", "node1"]).exits(0);
    // The second restore finds the register of the first.
    for stopped in [&["node3"][..], &[]] {
        restore(&cluster, stopped);
        ann.refused("instance list", "ann/ci is suspended");
        bob.refused("instance list", "bob/ci is suspended");
        cleo.refused("instance add-tags web1 mine", "has reader");
        dana.ok("instance add-tags web1 mine");
        assert_eq!(list(&cluster, "user list", "name,disabled"), "ann:Y bob:N cleo:N dana:N");
        assert_eq!(list(&cluster, "cluster client-cert list", "name"), "kept");
    }
}

#[test]
fn without_most_nodes_every_user_and_token_waits_for_an_admin() {
    let cluster = Cluster::up(3);
    let [ann, bob, cleo] = ["ann", "bob", "cleo"].map(|name| Member::new(&cluster, name, "--role reader"));
    back_up(&cluster);
    cluster.ok("user remove -f ann");
    restore(&cluster, &["node2", "node3"]);
    assert_eq!(list(&cluster, "user list", "name,disabled"), "ann:Y bob:Y cleo:Y");
    for name in ["bob", "cleo"] {
        cluster.ok(&format!("user modify --enable {name}"));
    }
    cluster.ok("token resume bob ci");
    // It happens once.
    for verb in ["kill", "start"] {
        cluster.devcluster(&[verb, "master"]).exits(0);
    }
    bob.ok("instance list");
    ann.refused("instance list", "is suspended");
    cleo.refused("instance list", "is suspended");
}
