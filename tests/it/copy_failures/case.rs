//! One cell of the table: an operation is held in mid-copy, meets a failure, and is released.

use std::{fs, path::PathBuf};

use rustix::process::Signal;
use serde_json::json;

use super::{
    Failure, Operation,
    guest::{Guest, assert_holds, has_record},
    site::{MIRRORED, Site, Variant},
};
use crate::{
    backups::settle,
    harness::{
        ask::is_ended,
        guests::{has_status, pid},
        small_disk::SmallDisk,
        tools::not_run,
    },
};

impl Operation {
    fn command(self) -> &'static str {
        match self {
            Self::Backup => "backup export -n node1 --incremental web1",
            Self::Export => "backup export -n node1 --noshutdown web1",
            Self::Snapshot => "instance snapshot create web1 saved",
            Self::PoolMove => "instance modify --disk 0:pool=other web1",
            Self::NodeMove => "instance move -f --live -n node3 web1",
            Self::Migration => "instance migrate -f web1",
            Self::Resync => "instance sync-mirrors web1",
            Self::NewSecondary => "instance replace-disks -n node1 web1",
        }
    }

    /// Returns the directory that it writes to.
    fn target(self, site: &Site) -> PathBuf {
        site.cluster.dir().join(match self {
            Self::Backup | Self::Export => "node1/export",
            Self::Snapshot => "node2/storage",
            Self::PoolMove => return site.other_pool(),
            Self::NodeMove | Self::Migration | Self::Resync => "node3/storage",
            Self::NewSecondary => "node1/storage",
        })
    }

    fn captures(self) -> bool {
        matches!(self, Self::Backup | Self::Export | Self::Snapshot)
    }

    /// Whether it ends by pausing the guest, which would not stop writes through the monitor.
    fn switches(self) -> bool {
        matches!(self, Self::PoolMove | Self::NodeMove | Self::Migration)
    }

    /// Starts a guest that has something to copy, on a slow disk.
    pub(super) fn prepare(self, site: &Site) -> Guest {
        let mut guest =
            site.add_guest(if self == Self::NodeMove { "-t file -n node2 -s 80M" } else { MIRRORED });
        match self {
            Self::Backup | Self::Export | Self::Snapshot => guest.preallocate(),
            Self::PoolMove => {
                site.cluster.ok(&format!("storage add other file dir={}", site.other_pool().display()));
            }
            Self::Migration => drop(site.cluster.ok("cluster modify -H migration_bandwidth=1")),
            Self::Resync => site.kill_secondary(),
            Self::NodeMove | Self::NewSecondary => {}
        }
        guest.write_extents();
        guest.add_brake();
        guest.write_some();
        guest.drain();
        if self == Self::Resync {
            site.start_node(3);
        }
        guest
    }

    /// Submits its job, and returns in mid-copy.
    pub(super) fn hold(self, site: &Site, guest: &mut Guest) -> u64 {
        let job = site.cluster.submit(self.command());
        // The job of a resync only starts it.
        let is_over = || self != Self::Resync && is_ended(&site.cluster.job(job));
        guest.write_until("the copy has begun", |guest| {
            assert!(!is_over(), "{}", site.cluster.gnt(&format!("job info {job}")));
            if self.captures() {
                !guest.list("query-block-exports").is_empty()
            } else if self == Self::Migration {
                guest.monitor.execute("query-migrate", json!({}))["status"] == "active"
            } else {
                guest.is_copying()
            }
        });
        if self == Self::Migration {
            guest.limit_migration(64 << 10);
        }
        guest.write_some();
        assert!(!is_over(), "the copy is not held");
        job
    }

    /// Restores what a capture has saved, and returns the volume.
    fn restore(self, site: &Site) -> PathBuf {
        if self == Self::Snapshot {
            site.cluster.ok("instance shutdown --timeout 0 web1");
            site.cluster.ok("instance snapshot rollback -f web1 saved");
            return site.volumes("web1").remove(0);
        }
        site.cluster.ok("backup import -t file -n node1 --src-node node1 --src-dir web1 -B on_failure=none --no-start copy");
        site.volumes("copy").remove(0)
    }
}

struct Case<'a> {
    site: &'a Site,
    operation: Operation,
    guest: Guest,
    job: u64,
}

impl Case<'_> {
    fn devcluster(&self, verb: &str, daemon: &str) {
        self.site.cluster.devcluster(&[verb, daemon]).exits(0);
    }

    /// Checks that the guest still writes, and lets the copy continue.
    fn release(&mut self) {
        self.guest.write_some();
        if self.operation.switches() {
            self.guest.drain();
        }
        if self.operation == Operation::Migration {
            self.guest.limit_migration(1 << 30);
        } else {
            self.guest.release_reads();
        }
    }

    fn write_until_end(&mut self) {
        self.guest.write_until("the job has ended", |_| is_ended(&self.site.cluster.job(self.job)));
    }

    fn await_end(&mut self) {
        if self.operation.switches() {
            self.site.cluster.gnt(&format!("job wait {}", self.job));
        } else if self.operation == Operation::Resync {
            self.guest.write_until("the resync has ended", |guest| guest.list("query-block-jobs").len() < 2);
        } else {
            self.write_until_end();
        }
        has_status(&self.site.cluster, "web1", "running");
    }

    /// Applies a failure. It lasts until the job has ended, unless the job needs the failed daemon for that.
    fn fail(&mut self, failure: Failure, target: Option<&SmallDisk>) {
        let site = self.site;
        match failure {
            Failure::SecondaryDies => {
                site.kill_secondary();
                self.release();
                self.await_end();
                site.start_node(3);
            }
            Failure::SecondaryHangs => {
                site.signal_secondary(Signal::STOP);
                self.devcluster("pause", "node3");
                self.release();
                self.await_end();
                site.signal_secondary(Signal::CONT);
                self.devcluster("resume", "node3");
            }
            Failure::TargetFull => {
                target.unwrap().fill();
                self.release();
                self.await_end();
                target.unwrap().make_room();
            }
            Failure::NodeDaemonDies | Failure::MasterDies => {
                let daemon = if failure == Failure::MasterDies { "master" } else { "node2" };
                self.devcluster("kill", daemon);
                self.guest.write_some();
                self.devcluster("start", daemon);
                self.release();
                self.await_end();
            }
            Failure::JobKilled => {
                let kill = site.cluster.begin(&format!("job cancel --kill {}", self.job));
                self.write_until_end();
                kill.finish().exits(0);
                self.release();
            }
        }
    }
}

pub(super) fn check(variant: Variant, operation: Operation, failure: Failure) {
    println!("{variant:?}, {operation:?}, {failure:?}");
    let site = Site::new(variant);
    let (cluster, target) = (&site.cluster, operation.target(&site));
    fs::create_dir_all(&target).unwrap();
    let small = match (failure == Failure::TargetFull).then(|| SmallDisk::mount(&target, 256)) {
        Some(None) => return not_run("a copy to a full file system: this needs the right to mount"),
        small => small.flatten(),
    };
    let mut guest = operation.prepare(&site);
    let (process, before) = (pid(cluster, 2, "web1"), guest.records);
    let job = operation.hold(&site, &mut guest);
    let after = guest.records;
    let mut case = Case { site: &site, operation, guest, job };
    case.fail(failure, small.as_ref());

    let (mut guest, succeeded) = (case.guest, settle(cluster, job));
    println!("{}", cluster.ok(&format!("job info {job}")).stdout);
    match failure {
        Failure::TargetFull | Failure::JobKilled => assert!(!succeeded || operation == Operation::Resync),
        Failure::SecondaryDies | Failure::SecondaryHangs => assert!(succeeded || !operation.captures()),
        Failure::NodeDaemonDies | Failure::MasterDies => {}
    }
    if succeeded && matches!(operation, Operation::NodeMove | Operation::Migration) {
        guest = Guest::connect(cluster, 3, guest.records);
    } else {
        assert_eq!(pid(cluster, 2, "web1"), process);
        guest.release_reads();
    }
    if site.volumes("web1")[0].starts_with(site.other_pool()) {
        guest.remove_brake();
    }
    site.assert_intact(&mut guest);
    if succeeded && operation.captures() {
        let restored = operation.restore(&site);
        assert_holds(&restored, before);
        // A restarted daemon repeats the call, and captures a later moment.
        assert!(
            failure == Failure::NodeDaemonDies || !has_record(&restored, after),
            "the copy has a later write"
        );
    }
}
