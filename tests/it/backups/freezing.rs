//! A real guest agent freezes ext4, and the guest is thawed whichever process dies.

use std::{fs, os::unix::net::UnixStream};

use super::{disk_files, list, restored, settle};
use crate::{
    harness::{
        cluster::wait_for,
        guests::{self, booted, said},
        node_programs::{prefer, restart_node, wrapper},
    },
    sparse_disks::in_guest,
    storage_lab::{is_root, sh},
};

mod labs {
    use super::*;

    #[test]
    fn file_systems_are_frozen_and_never_stay_so() {
        let cluster = guests::cluster(2);
        cluster.ok("instance add -t file -n node2 -s 16M -m 128M -o tiny --no-start web1");
        sh(&format!("mkfs.ext4 -q {}", disk_files(&cluster, "web1")[0].display()));
        cluster.ok("instance start web1");
        booted(&cluster, 2, "web1", 1);
        cluster.ok("instance snapshot create web1 agentless");
        // The hook delays a freeze until the console says so.
        let hook = r"#!/bin/sh\necho HOOK $1 >/dev/console\nwhile [ -e /hold ]; do sleep 0.1; done\n[ ! -e /refuse ]\n";
        in_guest(
            &cluster,
            &format!(
                "printf '{hook}' >/hook; chmod +x /hook; agent -F/hook; mkdir /m; mount -t ext4 /dev/vda /m"
            ),
        );
        in_guest(&cluster, "echo unflushed >/m/file");
        cluster.ok("instance snapshot create web1 frozen").does_not_say("warning");
        in_guest(&cluster, "echo later >/m/file");
        cluster.ok("backup export -n node1 --incremental web1");
        in_guest(&cluster, "touch /refuse");
        cluster.ok("instance snapshot create web1 refused").says(&["only crash-consistent"]);
        in_guest(&cluster, "rm /refuse");
        assert_eq!(list(&cluster, "instance snapshot list", "consistency"), "crash frozen crash");
        assert_eq!(list(&cluster, "backup list", "consistency"), "frozen");

        let (uuid, count) = (cluster.instance("web1").uuid, |word| {
            said(&cluster, 2, "web1").matches(&format!("HOOK {word}")).count()
        });
        for (kills_daemon, kills_guard) in [(true, false), (false, true), (true, true)] {
            in_guest(&cluster, "touch /hold");
            let (freezes, thaws, job) =
                (count("freeze"), count("thaw"), cluster.submit("backup export -n node1 --incremental web1"));
            wait_for("the freeze begins", || count("freeze") > freezes);
            if kills_guard {
                sh(&format!(
                    "kill -9 $(grep -ls 'thaw-guar[d].*{uuid}' -aP /proc/[0-9]*/cmdline | cut -d/ -f3)"
                ));
            }
            if kills_daemon {
                cluster.devcluster(&["kill", "node2"]).exits(0);
            }
            let mut console = UnixStream::connect(cluster.node_dir(2).join(format!("run/{uuid}.c"))).unwrap();
            std::io::Write::write_all(&mut console, b"rm /hold\n").unwrap();
            if kills_daemon && kills_guard {
                cluster.devcluster(&["start", "node2"]).exits(0);
            }
            wait_for("the thaw", || count("thaw") > thaws);
            if kills_daemon && !kills_guard {
                cluster.devcluster(&["start", "node2"]).exits(0);
            }
            drop(console);
            settle(&cluster, job);
            in_guest(&cluster, "echo thawed >/m/file && sync");
        }

        cluster.ok("instance shutdown --timeout 0 web1");
        cluster.ok("instance snapshot rollback -f web1 frozen");
        let backup = cluster.dir().join("backup.raw");
        fs::write(&backup, &restored(&cluster, 1, 1)[0]).unwrap();
        for (image, content) in [(&disk_files(&cluster, "web1")[0], "unflushed"), (&backup, "later")] {
            assert!(!sh(&format!("dumpe2fs -h {}", image.display())).contains("needs_recovery"));
            assert_eq!(sh(&format!("debugfs -R 'cat file' {}", image.display())), content);
        }
    }
}

mod long {
    use super::*;

    #[test]
    fn a_large_guest_has_time_to_flush_before_it_is_frozen() {
        if !is_root() {
            return;
        }
        // Only the node takes the guest for large.
        let (cluster, program) = (guests::cluster(2), "qemu-system-x86_64");
        let bin = cluster.dir().join("smaller");
        wrapper(&bin, program, &format!("exec /usr/bin/{program} \"$@\" -m size=128M"));
        restart_node(&cluster, 2, &prefer(&bin));
        let add = "instance add -t file -n node2 -s 16M -m 256G -o tiny --ignore-capacity --ignore-ipolicy";
        cluster.ok(&format!("{add} --no-start web1"));
        sh(&format!("mkfs.ext4 -q {}", disk_files(&cluster, "web1")[0].display()));
        cluster.ok("instance start web1");
        booted(&cluster, 2, "web1", 1);
        // Longer than a small guest may be held in all.
        let hook = r"#!/bin/sh\n[ $1 = thaw ] || sleep 62\n";
        in_guest(
            &cluster,
            &format!(
                "printf '{hook}' >/hook; chmod +x /hook; agent -F/hook; mkdir /m; mount -t ext4 /dev/vda /m"
            ),
        );
        let job = cluster.submit("instance snapshot create web1 slow");
        assert!(settle(&cluster, job), "{}", cluster.gnt(&format!("job info {job}")));
        assert_eq!(list(&cluster, "instance snapshot list", "consistency"), "frozen");
        in_guest(&cluster, "echo thawed >/m/file && sync");
    }
}
