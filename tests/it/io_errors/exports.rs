//! The scratch file of a live export fails, and the guest does not notice.

use std::{
    fs,
    os::unix::{fs::FileExt, process::CommandExt},
    process::Command,
};

use serde_json::{Value, json};

use super::{MIB, Monitor, Shell, assert_holds, first_disk, pattern, small_storage};
use crate::harness::{
    cluster::{Cluster, Running, run, wait_for},
    guests::{booted, cluster, disk_file, pid, process_status},
};

const EXPORT: &str = "backup export --noshutdown -n node1 web1";
/// The data on the first disk. A throttled export takes four seconds for each MiB.
const DATA_MIB: u64 = 12;

/// A running instance with two disks, whose exports can be held in the middle of the first.
struct Exporter<'a> {
    cluster: &'a Cluster,
    monitor: Monitor,
    /// The QOM path of each disk's device.
    disks: Vec<String>,
}

impl<'a> Exporter<'a> {
    fn new(cluster: &'a Cluster) -> Self {
        // The first disk is larger than the file system, so its scratch file must be sparse.
        cluster.ok("instance add -t file -n node2 --disk 0:size=48M --disk 1:size=32M -m 96M -o tiny --no-start --ignore-capacity web1");
        let file = fs::OpenOptions::new().write(true).open(first_disk(cluster)).unwrap();
        (0..DATA_MIB).for_each(|at_mib| file.write_all_at(&pattern("old"), at_mib * MIB).unwrap());
        let second = disk_file(cluster, "node2", &cluster.instance("web1").disks[1].uuid);
        let file = fs::OpenOptions::new().write(true).open(second).unwrap();
        file.write_all_at(&pattern("old"), 20 * MIB).unwrap();
        cluster.ok("instance start web1");
        booted(cluster, 2, "web1", 1);
        let mut monitor = Monitor::open(cluster);
        let devices = monitor.execute("query-block", json!({}));
        let (mut disks, mut nodes) = (Vec::new(), Vec::new());
        for disk in cluster.instance("web1").disks {
            let is_it = |device: &&Value| device["inserted"]["file"].to_string().contains(&disk.uuid);
            let device = devices.as_array().unwrap().iter().find(is_it).unwrap();
            let node = device["inserted"]["node-name"].as_str().unwrap();
            disks.push(device["qdev"].as_str().unwrap().to_owned());
            nodes.push(node);
        }
        monitor.execute("object-add", json!({ "qom-type": "throttle-group", "id": "limits" }));
        let slow = json!({ "driver": "throttle", "node-name": "slow", "throttle-group": "limits", "file": nodes[0], "discard": "unmap" });
        monitor.execute("blockdev-add", slow);
        monitor.execute("qom-set", json!({ "path": disks[0], "property": "drive", "value": "slow" }));
        Exporter { cluster, monitor, disks }
    }

    fn limit_reads(&mut self, per_second: u32) {
        let limits =
            json!({ "path": "/objects/limits", "property": "limits", "value": { "iops-read": per_second } });
        self.monitor.execute("qom-set", limits);
    }

    /// Starts a throttled export, and returns when the disks are captured.
    fn begin(&mut self) -> Running {
        self.limit_reads(4);
        let export = self.cluster.begin(EXPORT);
        wait_for("the capture", || {
            self.monitor.execute("query-block-exports", json!({})).as_array().unwrap().len() == 2
        });
        export
    }

    fn release(&mut self) {
        self.limit_reads(0);
    }

    /// Makes the snapshot of the second disk fail, by overwriting its data beyond a lowered file size limit.
    fn break_second_snapshot(&mut self) {
        let qemu = pid(self.cluster, 2, "web1");
        let id = process_status(qemu, "Uid").split_whitespace().next().unwrap().parse().unwrap();
        let mut command = Command::new("prlimit");
        command.uid(id).gid(id).arg(format!("--pid={}", qemu.as_raw_nonzero()));
        command.arg(format!("--fsize={}:", 16 * MIB));
        run(command).exits(0);
        let line = format!("qemu-io -d {} \"write 20M 4k\"", self.disks[1]);
        self.monitor.execute("human-monitor-command", json!({ "command-line": line }));
    }

    #[track_caller]
    fn assert_nothing_is_left(&mut self) {
        let nodes = self.monitor.execute("query-named-block-nodes", json!({ "flat": true })).to_string();
        assert!(!nodes.contains("snap-"), "{nodes}");
        let files = fs::read_dir(self.cluster.node_dir(2).join("storage")).unwrap();
        assert_eq!(files.filter(|file| file.as_ref().unwrap().file_name() != "filler").count(), 2);
    }

    #[track_caller]
    fn assert_exported(&self, word: &str, at_mib: u64) {
        let export = self.cluster.exports().remove(0);
        assert_holds(&std::path::Path::new(&export.path).join("sda.raw"), word, at_mib);
    }
}

mod long {
    use super::*;

    #[test]
    fn an_export_whose_target_fails_neither_fails_nor_pauses_the_writes_of_the_guest() {
        let cluster = cluster(2);
        let Some(storage) = small_storage(&cluster) else { return };
        let mut exporter = Exporter::new(&cluster);
        let mut shell = Shell::open(&cluster, 2);
        let last = DATA_MIB - 1;

        let export = exporter.begin();
        shell.write("first", last);
        // QEMU 7.2 would show both to a reader that spans them and their neighbours.
        for command in ["write 10M 4k", "discard 10496k 64k"] {
            let line = format!("qemu-io -d {} \"{command}\"", exporter.disks[0]);
            exporter.monitor.execute("human-monitor-command", json!({ "command-line": line }));
        }
        exporter.release();
        export.finish().exits(0);
        exporter.assert_exported("old", last - 1);
        exporter.assert_exported("old", last);
        exporter.assert_nothing_is_left();

        // The daemon gives up when space runs out, and does not start without enough.
        let export = exporter.begin();
        storage.fill();
        shell.write("second", last);
        export.finish().exits(1).says(&["not enough space"]);
        exporter.assert_nothing_is_left();
        cluster.gnt(EXPORT).exits(1).says(&["not enough space"]);
        let filler =
            fs::OpenOptions::new().write(true).open(cluster.node_dir(2).join("storage/filler")).unwrap();
        filler.set_len(filler.metadata().unwrap().len() - 6 * MIB).unwrap();
        drop(filler);
        // Half the size of the data is enough.
        exporter.release();
        cluster.ok(EXPORT);
        exporter.assert_exported("second", last);
        exporter.assert_nothing_is_left();
        storage.make_room();

        // Without a daemon, QEMU gives up. The next daemon cleans up, and the previous export stays.
        let export = exporter.begin();
        cluster.devcluster(&["kill", "node2"]).exits(0);
        exporter.release();
        storage.fill();
        shell.write("third", last);
        storage.make_room();
        cluster.devcluster(&["start", "node2"]).exits(0);
        let finished = export.finish().exits(1);
        wait_for("the daemon cleans up", || {
            cluster.log("node2").contains("removing the leftovers of an interrupted snapshot")
        });
        // On a busy machine, the master has given up on the node meanwhile, and perhaps on the undo too.
        if !finished.stderr.contains("node unreachable") {
            finished.says(&["the capture of the disks is lost"]);
        }
        let job = cluster.jobs().iter().map(|job| job.id).max().unwrap();
        wait_for("node2 is back", || cluster.ok("node list --live -o state node2").stdout.contains("online"));
        if !cluster.job(job).failed_undos.is_empty() {
            cluster.ok(&format!("job repair {job}"));
        }
        exporter.assert_exported("second", last);
        cluster.ok(EXPORT);
        exporter.assert_exported("third", last);
        exporter.assert_nothing_is_left();

        // A snapshot that is given up fails the export.
        let export = exporter.begin();
        exporter.break_second_snapshot();
        exporter.release();
        export.finish().exits(1).says(&["could not read the disk from QEMU"]);
        exporter.assert_nothing_is_left();

        assert_holds(&first_disk(&cluster), "third", last);
        let events = &exporter.monitor.events;
        assert!(!events.iter().any(|event| event == "STOP" || event == "BLOCK_IO_ERROR"), "{events:?}");
    }
}
