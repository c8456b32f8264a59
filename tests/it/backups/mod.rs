//! Snapshots, backup generations and schedules. `noded/src/backup/tests.rs` tests the files, and `pool_contract` each pool.

pub(crate) mod forced_stops;
mod freezing;
mod ganeti;
mod generations;
mod inventory;
pub(crate) mod kills;
mod owners;
mod paths;
mod running;
mod schedules;
mod snapshots;
pub(crate) mod writer;

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::PathBuf,
};

use muster_proto::v1;

use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::disk_file,
};

/// Returns the rows of a listing, separated by spaces.
pub(crate) fn list(cluster: &Cluster, command: &str, fields: &str) -> String {
    cluster.ok(&format!("{command} --no-headers --separator=: -o {fields}")).stdout.trim().replace('\n', " ")
}

/// Adds the schedule `nightly` for web1 on node2, at a time that no test reaches.
pub(crate) fn add_schedule(cluster: &Cluster) {
    let at = muster_core::hooks::timestamp(schedules::now_ms() + 12 * 3_600_000);
    cluster.ok(&format!("backup schedule add -n node2 --instances web1 --at {} nightly", &at[11..16]));
}

/// Creates a stopped web1 on node1, writes to it, and returns its disks.
pub(crate) fn create(cluster: &Cluster, byte: u8) -> Vec<Vec<u8>> {
    cluster.ok("instance add -t file -n node1 -s 2M -o none --no-nics --no-start web1");
    write(cluster, 1, byte)
}

pub(crate) fn disk_files(cluster: &Cluster, instance: &str) -> Vec<PathBuf> {
    let info = cluster.instance(instance);
    info.disks.iter().map(|disk| disk_file(cluster, &info.primary, &disk.uuid)).collect()
}

pub(crate) fn disks(cluster: &Cluster, instance: &str) -> Vec<Vec<u8>> {
    disk_files(cluster, instance).iter().map(|file| fs::read(file).unwrap()).collect()
}

/// Fills a chunk in every disk of web1, and returns the disks.
pub(crate) fn write(cluster: &Cluster, chunk: u64, byte: u8) -> Vec<Vec<u8>> {
    for file in disk_files(cluster, "web1") {
        File::options()
            .write(true)
            .open(file)
            .unwrap()
            .write_all_at(&vec![byte; 1 << 16], chunk << 16)
            .unwrap();
    }
    disks(cluster, "web1")
}

/// Imports a generation of web1, and returns its disks.
pub(crate) fn restored(cluster: &Cluster, node: u32, generation: usize) -> Vec<Vec<u8>> {
    cluster.ok(&format!("backup import -t file -n node1 --src-node node{node} --src-dir web1 --generation {generation} --no-start copy"));
    let found = disks(cluster, "copy");
    cluster.ok("instance remove -f copy");
    found
}

/// Waits for a job and for the nodes, and repairs the job if it needs that. Returns whether it has succeeded.
pub(crate) fn settle(cluster: &Cluster, id: u64) -> bool {
    let job = cluster.job_end(id);
    wait_for("the nodes are back", || {
        list(cluster, "node list --live", "state").split(' ').all(|it| it == "online")
    });
    if !job.failed_undos.is_empty() {
        cluster.ok(&format!("job repair {id}"));
    }
    job.status() == v1::JobStatus::Success
}
