//! Restore drills of a full guest, from a remote.

mod long {
    use std::fs;

    use crate::{
        backups::disk_files,
        debian::lab::{self, SLOW_LIMIT, booted, in_guest, slowly},
        harness::guests,
        offsite::vault::{Vault, has_fuse},
        storage_lab::sh,
    };

    const PAGE: &str = include_str!("../../../docs/backup/restore-drills.md");

    #[test]
    fn a_drill_passes_for_debian_fails_for_a_wiped_boot_disk_and_leaves_nothing() {
        let Some(files) = lab::guest_files().filter(|_| has_fuse()) else { return };
        let cluster = lab::cluster(2, None, &[]);
        let _vault = Vault::new().add(&cluster, "-n node2");
        slowly(&cluster, &format!("os add debian13 {}/debian.qcow2", files.display()));
        let add = "instance add -t file -n node1 -s 4G -m 1G -o debian13 --net 0:network=lan,ip=pool";
        slowly(&cluster, &format!("{add} --ssh-key {}/id_ed25519.pub web1", cluster.dir().display()));
        booted(&cluster, 1, "web1");
        // The manual's script runs this in the guest.
        let test = "#!/bin/sh\\ntest \"$(ls /sys/class/net)\" = lo && echo isolated\\n";
        in_guest(
            &cluster,
            "web1",
            &format!("printf '{test}' >t && sudo install t /usr/local/sbin/self-test"),
        );
        let script = PAGE.split("```python\n").nth(1).unwrap().split("```").next().unwrap();
        let seen = cluster.dir().join("seen");
        cluster.script(
            2,
            "backup-drill.d",
            "50-self-test",
            &format!("python3 >{} <<'END'\n{script}END", seen.display()),
        );
        slowly(&cluster, "backup export -n node1 --remote vault web1");
        slowly(&cluster, "backup drill --remote vault web1");
        assert_eq!(fs::read_to_string(seen).unwrap().trim(), "isolated");
        let proven = cluster.instance("web1").proven_ms;
        assert!(proven.is_some() && guests::machines(&cluster) == 1);

        cluster.ok("instance shutdown --timeout 0 web1");
        sh(&format!("fallocate --punch-hole --length 4G {}", disk_files(&cluster, "web1")[0].display()));
        slowly(&cluster, "backup export -n node1 --remote vault web1");
        cluster
            .begin("backup drill --remote vault --timeout 90s web1")
            .finish_within(SLOW_LIMIT)
            .exits(1)
            .says(&["did not boot"]);
        cluster.gnt("cluster verify").exits(1).says(&["EINSTANCEDRILL"]).does_not_say("ORPHAN");
        assert_eq!(
            (cluster.instance("web1").proven_ms, cluster.instances().len(), guests::machines(&cluster)),
            (proven, 1, 0)
        );
        // Volumes, labels, logs and sockets are all named by UUIDs.
        assert_eq!(sh(&format!("find {} -name '????????-????-????-*'", cluster.node_dir(2).display())), "");
    }
}
