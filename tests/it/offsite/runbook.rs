//! The loss of a whole site, with the commands of the manual.

use std::{fs, os::unix::fs::FileExt};

use super::vault::{ON_MASTER, Vault, becomes, has_fuse, stored};
use crate::{
    backups::{create, disk_files, disks, list, write},
    harness::cluster::Cluster,
};

mod labs {
    use std::fs;

    use crate::{
        backups::{
            self, disks,
            writer::{self, assert_moment, during},
        },
        harness::guests::{self, ask, booted},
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
        vault.sh(&new, &vault.block("Into a new cluster", 0)).exits(0);
        booted(&new, 1, "web1", 1);
        ask(&new, "web1", "cat /sys/class/net/eth0/address\n", &mac);
        assert!(disks(&new, "web1") == contents[3]);
        assert!((1..4).all(|number| restored(&new, number) == contents[number - 1]));
        let by_hand = [vault.block("What you need", 0), vault.block("Without Muster", 0)].concat();
        vault.sh(&new, &by_hand).exits(0);
        assert!(fs::read(vault.safe.path().join("sda.raw")).unwrap() == contents[3][0]);

        new.gnt("backup export -n node1 --remote vault web1").exits(1).says(&["take-over"]);
        server.allow("read,write,delete");
        vault.sh(&new, &vault.block("Taking the remote over", 0)).exits(0);
        new.ok("backup export -n node1 --remote vault web1");
    }
}

const GUESTS: [&str; 5] = ["db", "installer", "retired", "shop1", "web1"];

/// Three master candidates, five guests, a network, a project, a user, a token, a hook set and two images.
fn old_site(vault: Vault) -> (Cluster, Vault) {
    let old = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    let vault = vault.add(&old, "-n node3");
    let mut iso = vec![0; 1 << 16];
    iso[0x8000..0x8006].copy_from_slice(b"\x01CD001");
    (iso[0x8050], iso[0x8081]) = (32, 8);
    fs::write(vault.safe.path().join("setup.iso"), iso).unwrap();
    let lines = r"truncate -s 1M base.raw; printf '\x55\xaa' | dd of=base.raw bs=1 seek=510 conv=notrunc
        gnt-os add setup setup.iso; gnt-os add base base.raw
        gnt-network add --network 192.0.2.0/24 lan; gnt-network connect -N mode=bridged,link=br0 lan
        gnt-project add shop; gnt-user add --no-password alice; gnt-grant add --user alice --project shop --role operator
        gnt-token add alice laptop >token
        add='gnt-instance add -s 2M -m 32M'
        $add -o none -t mirror -n node2:node3 -B on_failure=recover,protected=true db
        $add -o none -t file -n node3 -H cdrom_image_path=setup,boot_order=cdrom installer
        $add -o none -t file -n node1 --no-start retired
        $add -o base -t file -n node3 --project shop shop1
        $add -o none -t mirror -n node1:node2 --net 0:network=lan,ip=pool web1
        gnt-instance snapshot create shop1
        gnt-backup schedule add -n node2 --instances db,installer,retired,shop1,web1 --remote vault nightly
        site=$MUSTER_DIR/site; mkdir -p $site/{lib,instance-remove-pre.d}
        printf '#!/bin/sh\necho kept; exit 1\n' >$site/lib/deny; chmod +x $site/lib/deny
        ln -s ../lib/deny $site/instance-remove-pre.d/10-deny";
    vault.sh(&old, lines).exits(0);
    let source = fs::read_to_string(old.node_dir(1).join("masterd.toml")).unwrap();
    let source = source.lines().find_map(|line| line.strip_prefix("hooks_source = ")).unwrap();
    vault.sh(&old, &format!("cp -a $MUSTER_DIR/site/. {source}; gnt-hooks sync")).exits(0);
    for (name, byte) in GUESTS.into_iter().zip(1..) {
        fs::File::options()
            .write(true)
            .open(&disk_files(&old, name)[0])
            .unwrap()
            .write_all_at(&[byte], 1 << 20)
            .unwrap();
        old.ok(&format!("backup export -n node2 --schedule nightly {name}"));
    }
    wait_for_uploads(&old);
    old.ok("instance modify --disk add:size=1M web1");
    old.ok("backup remote save-config vault");
    (old, vault)
}

fn wait_for_uploads(cluster: &Cluster) {
    let is_done =
        || list(cluster, "backup status", "task,status").matches("upload:ok").count() == GUESTS.len();
    assert!(
        crate::harness::cluster::wait_until(super::vault::LIMIT, is_done),
        "{}",
        cluster.ok("backup status").stdout
    );
}

/// Follows "With the configuration" on so many hosts, and returns the new cluster with what `restore-site` has said.
fn come_back(vault: &Vault, hosts: u32) -> (Cluster, crate::harness::cluster::Output) {
    let new = Cluster::with(&["--nodes", &hosts.to_string(), "--masters", &hosts.to_string(), "--bare"]);
    let source = "sed -i \"/^hooks_source/c hooks_source = '$PWD/hooks'\" $MUSTER_DIR/node1/masterd.toml";
    vault.sh(&new, source).exits(0);
    vault.restore_configuration(&new);
    new.gnt("backup restore-site vault").exits(1).says(&["node2", "Let its host join"]);
    for node in 2..=3 {
        if node <= hosts {
            new.join(node);
        }
        let block = vault.block("Joining the hosts", usize::from(node > hosts));
        vault.sh(&new, &block.replace("node2", "node3").replace("node3", &format!("node{node}"))).exits(0);
    }
    let said = vault.sh(&new, &vault.block("Restoring the instances", 0)).exits(1);
    (new, said)
}

fn identities(cluster: &Cluster) -> String {
    list(cluster, "instance list", "name,uuid,mac,ip,project,be/protected,status")
}

mod long {
    use super::*;

    #[test]
    fn every_guest_that_ran_runs_again_on_as_many_hosts_or_on_fewer() {
        if !has_fuse() {
            return;
        }
        let (old, vault) = old_site(Vault::new());
        let before = identities(&old);
        drop(old);
        let commands =
            ["Restoring the master", "Restoring the instances"].map(|it| vault.block(it, 0)).concat();
        assert!(commands.lines().count() <= 8, "{commands}");

        for hosts in [3, 2] {
            crate::storage_lab::sh(&format!(
                "cd {}; [ -e lost ] || cp -a repo lost; rm -rf repo; cp -a lost repo",
                vault.safe.path().display()
            ));
            let (new, said) = come_back(&vault, hosts);
            said.says(&["image setup is lost", "image base is lost", "snapshots are lost", "disk 1 is lost"])
                .says(&["disk 1 was lost, and came back empty", "gnt-instance start web1"]);
            new.gnt("backup restore-site --start -f vault").exits(1).says(&["--allow-empty-disks"]);
            assert_eq!(
                list(&new, "instance list", "name,status"),
                "db:running installer:running retired:ADMIN_down shop1:running web1:ADMIN_down"
            );
            new.ok(if hosts == 3 {
                "backup restore-site --start --allow-empty-disks -f vault"
            } else {
                "instance start web1"
            });
            assert_eq!(identities(&new), before);
            assert_eq!(GUESTS.map(|name| disks(&new, name)[0][1 << 20]), [1, 2, 3, 4, 5]);
            new.becomes_healthy();
            new.gnt("instance remove -f retired").exits(1).says(&["10-deny", "kept"]);
            vault.sh(&new, "MUSTER_TOKEN=$(cat token) gnt-instance list").exits(1).says(&["is suspended"]);
            new.ok("user modify --enable alice");
            new.ok("token resume alice laptop");
            vault
                .sh(&new, "MUSTER_TOKEN=$(cat token) gnt-instance list; gnt-os add setup setup.iso")
                .exits(0)
                .says(&["shop1"]);
            new.ok("backup restore-site --start -f vault").says(&["no instance is missing"]);
            new.ok("backup export -n node1 --remote vault db");
            assert_eq!(list(&new, "backup remote backups vault --instance db", "generation"), "1 2");
        }
    }

    #[test]
    fn a_rehearsal_only_reads_and_a_second_run_finishes_the_first() {
        if !has_fuse() {
            return;
        }
        let old = Cluster::up(2);
        let vault = Vault::new().add(&old, "");
        old.ok("instance add -t mirror -n node2:node1 -s 2M -o none web1");
        old.ok("instance add -t file -n node1 -s 1M -o none unsaved");
        old.ok("instance add -t diskless -n node1 -o none router");
        old.ok("backup export -n node1 --remote vault web1");
        vault.sh(&old, "gnt-backup remote save-config vault; gnt-cluster export-keys prod-keys").exits(0);
        let content = write(&old, 1, 1);
        old.ok("instance add -t file -n node1 -s 1M -o none late");
        ["web1", "late"]
            .iter()
            .for_each(|name| drop(old.ok(&format!("backup export -n node1 --remote vault {name}"))));
        drop(old);

        let new = Cluster::bare(1);
        let listing = || vault.sh(&new, "find repo -type f | sort").exits(0).stdout;
        let before = listing();
        let master =
            vault.block("Restoring the master", 0).replace("cluster.db", "cluster.db --keys prod-keys");
        let master = Vec::from_iter(master.lines().filter(|line| !line.contains("remote modify"))).join("\n");
        vault
            .sh(
                &new,
                &format!(
                    "{ON_MASTER}\n{master}\n{}",
                    vault.block("Joining the hosts", 1).replace("node3", "node2")
                ),
            )
            .exits(0);
        new.gnt("backup restore-site --dry-run vault").says(&["the backup is generation 2 of web1"]);
        new.gnt("backup restore-site --start vault").exits(2).says(&["-f"]);
        new.gnt("backup restore-site vault").exits(1).says(&[
            "no backup of unsaved",
            "instance late",
            "no longer mirrored",
        ]);
        assert!(disks(&new, "web1") == content);
        assert_eq!(listing(), before);
        assert!(!list(&new, "instance list", "status").contains("running"));

        new.gnt("cluster reconcile --adopt --keep node1 unsaved");
        new.ok("instance recreate-disks unsaved");
        new.ok("backup restore-site --start --allow-empty-disks -f vault");
        assert_eq!(list(&new, "instance list", "name,status"), "router:running unsaved:running web1:running");
        new.ok("instance shutdown web1");
        new.ok("backup restore-site --start -f vault").says(&["no instance is missing"]);
        vault.sh(&new, &vault.block("Taking the remote over", 0)).exits(0);
        new.ok("backup export -n node1 --remote vault web1");
        assert_eq!(stored(&new, "generation"), "1 2 3");
    }

    #[test]
    fn a_new_cluster_imports_every_guest_and_does_not_hide_the_old_configuration() {
        if !has_fuse() {
            return;
        }
        let (old, vault) = old_site(Vault::new());
        let uuid = list(&old, "backup remote backups vault --instance db", "cluster_uuid");
        drop(old);
        let new = Cluster::up(1);
        vault
            .sh(&new, "gnt-network add --network 192.0.2.0/24 lan; gnt-network connect -N mode=bridged,link=br0 lan")
            .exits(0);
        vault
            .sh(&new, &vault.block("Into a new cluster", 0).replace("--credentials-file s3.env", ""))
            .exits(0);
        let import = |name: &str| new.ok(&format!("backup import -t file --remote vault {name}"));
        import("db").says(&["cannot have on_failure=recover"]);
        import("installer").says(&["no ISO image setup"]);
        new.ok("backup import -t file --remote vault --dry-run shop1").says(&["it was in project shop"]);
        new.ok("project add shop");
        import("shop1");
        assert_eq!(new.instance("shop1").project, "shop");

        new.ok("backup remote take-over -f vault");
        becomes(&new, "save-config:ok");
        vault.sh(&new, "gnt-backup fetch-config dev >saved.tar").exits(1).says(&["several clusters", &uuid]);
        vault.sh(&new, &format!("gnt-backup fetch-config {uuid} | tar -t")).exits(0).says(&["10-deny"]);
    }

    #[test]
    fn the_commands_without_muster_rebuild_the_newest_generation_of_a_backlog() {
        if !has_fuse() {
            return;
        }
        let cluster = Cluster::up(1);
        create(&cluster, 1);
        cluster.ok("backup export -n node1 --incremental web1");
        let content = write(&cluster, 1, 2);
        let vault = Vault::new().add(&cluster, "");
        cluster.ok("backup export -n node1 --remote vault web1");
        cluster.ok("backup upload --remote vault --generation 1 web1");
        vault.sh(&cluster, &vault.block("Without Muster", 0)).exits(0);
        assert!(fs::read(vault.safe.path().join("sda.raw")).unwrap() == content[0]);
    }
}
