//! The loss of a whole site, with the commands of the manual.

use super::vault::{Vault, has_fuse, stored};
use crate::{
    backups::{disks, list, write},
    cluster::Cluster,
};

const RUNBOOK: &str = include_str!("../../../docs/site-is-gone.md");

/// Returns a block of commands, for this repository.
fn block(vault: &Vault, heading: &str, number: usize) -> String {
    let (_, below) = RUNBOOK.split_once(&format!("\n## {heading}\n")).expect(heading);
    let block = below.split("```\n").skip(1).step_by(2).nth(number).unwrap();
    block.replace("s3:https://s3.example.org/backups", &vault.location)
}

mod labs {
    use std::fs;

    use super::block;
    use crate::{
        backups::{
            self, disks,
            writer::{self, assert_moment, during},
        },
        guests::{self, ask, booted},
        offsite::{
            s3::{CREDENTIALS, Server},
            vault::{has_fuse, restored},
        },
    };

    #[test]
    fn a_new_cluster_restores_four_generations_of_a_writing_guest_from_s3() {
        if !has_fuse() {
            return;
        }
        let (old, (server, vault)) = (guests::cluster(2), Server::start());
        let vault = vault.add(&old, CREDENTIALS);
        writer::start(&old, 1, "-t file -n node1");
        let contents = [1, 2, 3, 4].map(|number| {
            let rounds = during(&old, 1, || drop(old.ok("backup export -n node2 --remote vault web1")));
            let content = backups::restored(&old, 2, number);
            assert_moment(&content, &rounds);
            content
        });
        let mac = old.instance("web1").mac;
        drop(old);

        let new = guests::cluster(1);
        vault.sh(&new, "restic check --read-data").exits(0).says(&["no errors were found"]);
        server.allow("read");
        vault.sh(&new, &block(&vault, "Into a new cluster", 0)).exits(0);
        booted(&new, 1, "web1", 1);
        ask(&new, "web1", "cat /sys/class/net/eth0/address\n", &mac);
        assert!(disks(&new, "web1") == contents[3]);
        assert!((1..4).all(|number| restored(&new, number) == contents[number - 1]));
        let by_hand = [block(&vault, "What you need", 0), block(&vault, "Without Muster", 0)].concat();
        vault.sh(&new, &by_hand).exits(0);
        assert!(fs::read(vault.safe.path().join("sda.raw")).unwrap() == contents[3][0]);

        new.gnt("backup export -n node1 --remote vault web1").exits(1).says(&["take-over"]);
        server.allow("read,write,delete");
        vault.sh(&new, &block(&vault, "Taking the remote over", 0)).exits(0);
        new.ok("backup export -n node1 --remote vault web1");
    }
}

/// Restores the configuration on new hosts, with the exported keys or without.
fn the_configuration_comes_back(has_keys: bool) {
    let old = Cluster::up(2);
    let vault = Vault::new().add(&old, "");
    old.ok("instance add -t mirror -n node2:node1 -s 2M --ip 192.0.2.7 -o none web1");
    let identity = |cluster: &Cluster| list(cluster, "instance list", "uuid,mac,ip,pnode,snodes,status");
    let (content, before) = (write(&old, 1, 1), identity(&old));
    // The daemons of a test cluster are no services.
    let host = r#"systemctl() { muster-devcluster ${1/stop/kill} master; }
        muster-masterd() { command muster-masterd --config $MUSTER_DIR/node1/masterd.toml "$@"; }
        sync_hooks() { sed -i "/^hooks_source/c hooks_source = '$PWD/$1'" $MUSTER_DIR/node1/masterd.toml; systemctl stop; systemctl start; gnt-hooks sync; }"#;
    let sh = |cluster: &Cluster, lines: &str| vault.sh(cluster, &format!("{host}\n{lines}")).exits(0);
    sh(
        &old,
        r"mkdir -p site/{lib,instance-remove-pre.d}; printf '#!/bin/sh\necho kept; exit 1\n' >site/lib/deny; chmod +x site/lib/deny
        ln -s ../lib/deny site/instance-remove-pre.d/10-deny; sync_hooks site
        gnt-backup export -n node1 --remote vault web1; gnt-backup remote save-config vault; gnt-cluster export-keys prod-keys",
    );
    drop(old);

    let (new, step) = (Cluster::bare(2), |number| block(&vault, "With the configuration", number));
    let listing = sh(&new, "find repo -type f | sort").stdout;
    sh(
        &new,
        &step(0)
            .replace("name=prod", "name=dev")
            .replace("--keys prod-keys", if has_keys { "--keys prod-keys" } else { "" }),
    );
    if !has_keys {
        new.gnt("backup remote backups vault").exits(1).says(&["lacks its key"]);
        sh(&new, &step(1).replace("--credentials-file s3.env", ""));
    }
    let synced = vault.sh(&new, &format!("{host}\nsync_hooks hooks"));
    synced.exits(1).says(&["node1: updated", "node2: unreachable"]);
    new.join(2);
    sh(&new, &step(2).replace("--adopt", "--adopt || [ $? = 1 ]")).says(&["web1: missing"]);
    assert!(disks(&new, "web1") == content);
    assert_eq!(identity(&new), before);
    new.gnt("instance remove -f web1").exits(1).says(&["10-deny", "kept"]);
    new.gnt("backup remote prune vault").exits(1).says(&["read-only"]);
    assert_eq!(sh(&new, "find repo -type f | sort").stdout, listing);
    sh(&new, &block(&vault, "Taking the remote over", 0));
    new.ok("backup export -n node1 --remote vault web1");
    assert_eq!(stored(&new, "generation"), "1 2");
}

mod long {
    #[test]
    fn new_hosts_get_the_configuration_the_hooks_and_the_disks_and_only_read_the_remote() {
        [true, false].into_iter().filter(|_| super::has_fuse()).for_each(super::the_configuration_comes_back);
    }
}
