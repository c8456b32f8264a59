//! Copies onto real thin LVM, which allocates whatever is written to it, zeros too.

mod long {
    use crate::{
        data_paths::{fill, guest_io},
        harness::{cluster::Cluster, guests::in_sync},
        storage_lab::{enter, sh},
    };

    /// Returns the MiB that are in use in the thin pool of 64 MiB.
    fn used_mib() -> f64 {
        sh("dmsetup status --noflush >/dev/null; lvs --noheadings -o data_percent muster/pool")
            .parse::<f64>()
            .unwrap()
            * 0.64
    }

    /// Checks the content of an instance's volumes, and the pool's usage.
    #[track_caller]
    fn holds(cluster: &Cluster, instance: &str, used_mib_max: f64) {
        let disk = cluster.instance(instance).disks.remove(0);
        cluster.ok(&format!("instance activate-disks {instance}"));
        for volume in [&disk.volume].into_iter().chain(disk.mirrors.iter().map(|it| &it.volume)) {
            sh(&format!("cmp -n 16M {}/expected /dev/muster/{volume}", cluster.dir().display()));
        }
        cluster.gnt(&format!("instance deactivate-disks {instance}"));
        assert!(used_mib() <= used_mib_max, "{} MiB are in use", used_mib());
    }

    /// The disk is larger than the pool, so a path that fills its holes fails.
    #[test]
    fn a_copy_allocates_about_its_data_and_clones_share_it() {
        if enter("lvm").is_none() {
            return;
        }
        let cluster = Cluster::with(&["--nodes", "2", "--hypervisor", "qemu"]);
        cluster.ok("cluster modify --accel tcg --ipolicy-disk-ratio 1000 --upkeep trash_period=none");
        cluster.ok("storage add thin lvm vg=muster thinpool=pool devices=/dev/ubda");
        let expected = cluster.dir().join("expected");
        [0..2, 14..16].into_iter().for_each(|part| fill(&expected, part));
        cluster.ok(&format!("os add data {}", expected.display()));
        let add = "instance add -n node1 -s 8G -m 32M --no-nics -o data --no-cloud-init --no-start";

        cluster.ok(&format!("{add} -t file web1"));
        cluster.ok("instance start web1");
        cluster.ok("instance modify --disk 0:pool=thin web1");
        holds(&cluster, "web1", 4.5);
        guest_io(&cluster, ["discard 1G 1G".to_owned()]);
        cluster.ok("instance modify -t mirror -n node2 web1");
        in_sync(&cluster, "web1");
        holds(&cluster, "web1", 9.0);
        cluster.ok("instance clone --no-start -t plain --pool thin -n node1 web1 clone");
        cluster.ok("backup export -n node2 --incremental web1");
        holds(&cluster, "clone", 9.0);
        cluster.ok("instance remove -f --shutdown-timeout 0 web1");
        cluster.ok("instance move -f -n node2 clone");
        holds(&cluster, "clone", 4.5);
        cluster.ok(
            "backup import -t plain --pool thin -n node1 --src-node node2 --src-dir web1 --no-start copy",
        );
        holds(&cluster, "copy", 9.0);
        cluster.ok("instance remove -f copy");
        cluster.ok("instance remove -f clone");

        for name in ["first", "second"] {
            cluster.ok(&format!("{add} -t plain --pool thin {name}"));
        }
        cluster.gnt("cluster verify").does_not_say("belong to no instance");
        cluster.ok("instance remove -f first");
        holds(&cluster, "second", 4.5);
        assert_eq!(sh("lvs --noheadings -o lv_name muster | grep -c ba5e0000"), "1");
    }
}
