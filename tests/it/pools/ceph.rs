//! Real guests on a real Ceph.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    os::unix::net::UnixStream,
    time::{Duration, Instant},
};

use rustix::process::{Signal, kill_process};
use serde_json::json;

use super::{activate, field, has_every_record, keeps_writing, writer};
use crate::{
    backups,
    harness::{
        cluster::{Cluster, wait_for},
        guests::{self, booted, give_guest, pid},
        tools::is_alive,
    },
    sparse_disks::in_guest,
    storage_lab::{ceph, sh},
};

fn image(cluster: &Cluster) -> String {
    format!("muster/{}", cluster.instance("web1").disks[0].volume)
}

mod labs {
    use super::*;

    #[test]
    fn a_guest_migrates_while_it_writes_and_no_key_leaks() {
        let Some(params) = ceph() else { return };
        let cluster = guests::cluster(2);
        cluster.ok(&format!("storage add ceph rbd {params}"));
        cluster.script(1, "instance-add-post.d", "10-env", "env; cat $GANETI_OPERATION_PATH");
        writer(&cluster, 1, "-t rbd -n node1 -s 16M");
        let before = image(&cluster);
        // An outage that is longer than the limit of a QMP command.
        sh("osd=$(cat $MUSTER_LAB/osd.pid); kill -STOP $osd; sleep 15; kill -CONT $osd");
        keeps_writing(&cluster, 1);
        for node in [2, 1] {
            cluster.ok("instance migrate -f web1").does_not_say("copy");
            keeps_writing(&cluster, node);
        }
        assert_eq!(image(&cluster), before);
        cluster.ok("instance grow-disk web1 0 1M");
        in_guest(&cluster, "until grep -qx 34816 /sys/block/vda/size; do sleep 1; done");
        for (line, node) in [
            ("modify -t file", 1),
            ("modify -t rbd", 1),
            ("migrate -f --pool file", 2),
            ("migrate -f --pool ceph", 1),
            ("modify --disk add:size=1", 1),
        ] {
            cluster.ok(&format!("instance {line} web1")).does_not_say("warning");
            keeps_writing(&cluster, node);
        }
        cluster.ok("backup export --noshutdown -n node2 web1");
        cluster.ok("cluster verify");
        let places = format!(
            "{} /proc/[0-9]*/cmdline /proc/{}/environ",
            cluster.dir().display(),
            pid(&cluster, 1, "web1").as_raw_nonzero()
        );
        let holders = sh(&format!(
            "grep -rlsF -D skip -f $MUSTER_LAB/node.key -f $MUSTER_LAB/guest.key {places} || true"
        ));
        assert!(
            holders.lines().count() == 4 && holders.lines().all(|path| path.contains("/node1/run/volumes/")),
            "{holders}"
        );
        has_every_record(&cluster, 1);
        cluster.ok("instance remove --purge -f web1");
        assert_eq!(sh("rbd ls muster"), "");
    }

    /// The hardest case: the old guest has never written, so it holds no lock, and Ceph has forgotten it.
    #[test]
    fn no_write_of_a_thawed_guest_reaches_the_image_after_a_failover() {
        let Some(params) = ceph() else { return };
        sh("ceph config set osd osd_client_watch_timeout 10");
        let cluster = guests::cluster(2);
        cluster.ok(&format!("storage add ceph rbd {params}"));
        cluster.ok("instance add -t rbd -n node2 -s 16M -m 96M -o tiny web1");
        booted(&cluster, 2, "web1", 1);
        let (old, image, uuid) = (pid(&cluster, 2, "web1"), image(&cluster), cluster.instance("web1").uuid);
        cluster.devcluster(&["pause", "node2"]).exits(0);
        kill_process(old, Signal::STOP).unwrap();
        wait_for("Ceph forgets the client", || {
            sh(&format!("rbd status {image}; rbd lock ls {image}")) == "Watchers: none"
        });
        cluster.ok("node modify --offline yes node2");
        cluster.ok("instance failover -f web1");
        assert_eq!(sh("ceph osd blocklist ls").lines().count(), 1);
        booted(&cluster, 1, "web1", 1);
        in_guest(&cluster, "echo new-guest | dd of=/dev/vda seek=100 conv=fsync");

        kill_process(old, Signal::CONT).unwrap();
        let socket =
            |kind| UnixStream::connect(cluster.node_dir(2).join(format!("run/{uuid}.{kind}"))).unwrap();
        let (mut monitor, mut console) = (socket("o"), socket("c"));
        monitor.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
        monitor.write_all(br#"{"execute":"qmp_capabilities"}"#).unwrap();
        let mut events = BufReader::new(monitor).lines().map(Result::unwrap);
        events.find(|line| line.contains("return")).unwrap();
        console
            .write_all(b"yes old-guest | dd of=/dev/vda bs=64k count=1 iflag=fullblock conv=fsync\n")
            .unwrap();
        println!(
            "{}",
            events.find(|line| line.contains("BLOCK_IO_ERROR") && line.contains("write")).unwrap()
        );
        assert_eq!(sh(&format!("rbd export --no-progress {image} - | grep -ao '...-guest'")), "new-guest");
        cluster.devcluster(&["resume", "node2"]).exits(0);
        wait_for("its node kills the old guest, without a master", || !is_alive(old));
    }
}

mod long {
    use super::*;

    #[test]
    fn snapshots_have_one_moment_and_a_guest_is_resumed_without_its_daemon() {
        let Some(params) = ceph() else { return };
        let cluster = guests::cluster(2);
        sh("rbd namespace create muster/site");
        cluster.ok(&format!("storage add ceph rbd {params},namespace=site"));
        backups::writer::start(&cluster, 2, "-t rbd -n node2");
        let during = |node, line| backups::writer::during(&cluster, node, || drop(cluster.ok(line)));
        let (mut monitor, job) = (
            crate::io_errors::Monitor::open(&cluster),
            cluster.submit("instance snapshot create web1 killed"),
        );
        wait_for("the pause", || {
            monitor.execute("query-status", json!({}));
            monitor.events.contains(&"STOP".to_owned())
        });
        cluster.devcluster(&["kill", "node2"]).exits(0);
        keeps_writing(&cluster, 2);
        cluster.devcluster(&["start", "node2"]).exits(0);
        backups::settle(&cluster, job);

        let cloned = during(2, "instance snapshot create web1 cloned");
        cluster.ok("instance migrate -f web1").does_not_say("stay on");
        for generation in [1, 2] {
            let rounds = during(1, "backup export -n node1 --incremental web1");
            backups::writer::assert_moment(&backups::restored(&cluster, 1, generation), &rounds);
        }
        cluster.ok("instance modify --disk 1:modify,pool=file web1");
        let mixed = during(1, "instance snapshot create web1 mixed");
        cluster.ok("instance shutdown --timeout 0 web1");
        for (generation, name, rounds) in [(3, "cloned", cloned), (4, "mixed", mixed)] {
            cluster.ok(&format!("instance snapshot rollback -f web1 {name}")).does_not_say("warning");
            cluster.ok("backup export -n node1 --incremental web1");
            backups::writer::assert_moment(&backups::restored(&cluster, 1, generation), &rounds);
        }
        cluster.ok("cluster verify");
        cluster.ok("instance remove -f web1");
        crate::trash::empty(&cluster);
        assert_eq!(sh("rbd ls muster/site; rbd trash ls --all muster/site"), "");
    }

    #[test]
    fn a_full_pool_is_reported_and_an_image_is_removed_from_it() {
        let Some(params) = ceph() else { return };
        let cluster = guests::cluster(1);
        cluster.ok(&format!("storage add ceph rbd {params}"));
        cluster.ok("instance add -t rbd -n node1 -s 16M -m 32M -o none --no-start web1");
        // The first removal creates the pool's trash, which a full pool does not allow (docs/storage/ceph.md).
        sh("rbd create --size 1M muster/first; rbd rm --no-progress muster/first");

        // An OSD raises each ratio to the one before it.
        sh("for level in nearfull backfillfull full; do ceph osd set-$level-ratio 0.00001; done");
        wait_for("verify reports it", || cluster.gnt("cluster verify").stdout.contains("marked it as full"));
        cluster.gnt("instance add -t rbd -n node1 -s 16M -m 32M -o none web2").exits(1).says(&["pool ceph"]);
        cluster.ok("instance remove --purge -f web1").does_not_say("warning");
        assert_eq!(sh("rbd ls muster; rados -p muster ls | grep muster_clients || true"), "");
    }

    #[test]
    fn a_writing_guest_is_recovered_without_a_fence_command() {
        let Some(params) = ceph() else { return };
        let cluster =
            Cluster::with_prepared(&["--nodes", "3", "--masters", "3", "--hypervisor", "qemu"], |it| {
                give_guest(it, 3)
            });
        cluster.ok(&format!("storage add ceph rbd {params}"));
        writer(&cluster, 3, "-t rbd -n node3 -s 16M -H accel=tcg -B on_failure=recover");
        // A record is smaller than a page. If the old guest had to read that page first, the read would fail instead of a write.
        in_guest(&cluster, "dd if=/dev/vda of=/dev/null bs=1M count=4");
        cluster.ok("node modify --drained yes node2");
        let (old, image, acknowledged) =
            (pid(&cluster, 3, "web1"), image(&cluster), keeps_writing(&cluster, 3));
        cluster.devcluster(&["pause", "node3"]).exits(0);
        kill_process(old, Signal::STOP).unwrap();
        // Once the frozen daemon's accept queue is full, its address is as silent as that of a frozen host.
        let address = format!("{}:1811", cluster.address(3)).parse().unwrap();
        assert!((0..10_000).any(|_| TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_err()));
        wait_for("the blocklisting", || cluster.instance("web1").primary == "node1");
        let blocklisted = Instant::now();
        sh(&format!("qemu-io -f raw -c 'write 15M 4k' rbd:{image}:conf=$CEPH_CONF"));
        println!("first write after the blocklisting: {:?}", blocklisted.elapsed());
        wait_for("the start", || field(&cluster, "status") == "running");
        booted(&cluster, 1, "web1", 1);
        assert!(guests::acknowledged(&cluster, 1, "web1").is_none_or(|(first, _)| first > acknowledged));
        has_every_record(&cluster, 1);

        // The old guest's next records would land in these zeros.
        sh(&format!("qemu-io -f raw -c 'write -P 0 0 16M' rbd:{image}:conf=$CEPH_CONF"));
        kill_process(old, Signal::CONT).unwrap();
        wait_for("the old guest tries to write", || {
            let monitor = UnixStream::connect(guests::monitor(&cluster, 3, "web1")).unwrap();
            (&monitor).write_all(br#"{"execute":"qmp_capabilities"}{"execute":"query-status"}"#).unwrap();
            BufReader::new(monitor)
                .lines()
                .map(Result::unwrap)
                .find(|line| line.contains("\"status\""))
                .unwrap()
                .contains("io-error")
        });
        sh(&format!("rbd export --no-progress {image} - | cmp -n 16M - /dev/zero"));
        cluster.devcluster(&["resume", "node3"]).exits(0);
    }

    #[test]
    fn os_scripts_get_a_file_and_an_outage_fails_only_the_jobs_on_ceph() {
        let Some(params) = ceph() else { return };
        let cluster = guests::cluster(1);
        sh("rbd namespace create muster/site");
        cluster.ok(&format!("storage add ceph rbd {params},namespace=site"));
        cluster.os(1, "ext4", "set -e; test $DISK_0_BACKEND_TYPE = file:loop; device=$(losetup -f --show $DISK_0_PATH); mkfs.ext4 -qL mine $device; losetup -d $device");
        cluster.ok("instance add -t rbd -s 16M -H firmware=uefi -o ext4 web1");
        cluster.ok("instance modify -t file web1");
        cluster.ok("instance modify -t rbd web1");
        cluster.ok("instance shutdown --timeout 0 web1");
        cluster.ok("backup export -n node1 web1");
        cluster.ok("instance remove -f web1");
        cluster.ok("backup import -t rbd --src-node node1 --no-start web1");
        assert!(sh(&format!("e2fsck -fn {}", activate(&cluster))).contains("mine: "));
        cluster.ok("instance deactivate-disks web1");

        cluster.ok("storage modify ceph timeout=4");
        sh("kill -STOP $(cat $MUSTER_LAB/mon.pid)");
        let jobs =
            ["instance start web1", "instance add -t rbd -n node1 -s 1M -o none web2", "cluster verify"]
                .map(|line| cluster.begin(line));
        cluster.ok("instance add -t file -s 1M -o none --no-start other");
        for job in jobs {
            job.finish().exits(1).says(&["timed out"]).does_not_say("missing");
        }
        sh("kill -CONT $(cat $MUSTER_LAB/mon.pid)");
        cluster.ok("storage modify ceph timeout=");
        cluster.ok("cluster verify");
    }

    #[test]
    fn the_removal_of_an_image_gets_time_for_its_size() {
        let Some(params) = ceph() else { return };
        let cluster = guests::cluster(1);
        cluster.ok(&format!("storage add ceph rbd {params}"));
        // Without an object map, Ceph deletes each of the 1,024 possible objects.
        sh("rbd create --size 32G --object-size 32M --image-feature layering muster/large");
        let add = "instance add -t rbd -n node1 -m 32M -o none --no-start --no-install --ignore-ipolicy";
        cluster.ok(&format!("{add} --disk 0:adopt=large large1"));
        // The OSD sleeps before each request of a connection, so that the duration hardly depends on the machine.
        sh("ceph config set osd osd_debug_inject_dispatch_delay_duration 0.015
            ceph config set osd osd_debug_inject_dispatch_delay_probability 1");
        cluster.ok("storage modify ceph timeout=10");
        let begun = Instant::now();
        cluster.ok("instance remove --purge -f large1").does_not_say("timed out");
        assert!(begun.elapsed() > Duration::from_secs(10), "the delay had no effect");
        assert_eq!(sh("rbd ls muster"), "");
    }
}
