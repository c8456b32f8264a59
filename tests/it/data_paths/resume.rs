//! Copies that lose the master or a node halfway. The network's own counter says how much was sent.

use std::path::PathBuf;

use super::{
    IMPORT, MIB, add_with_data, assert_copy, disk, fill, guest_io, in_network, on_own_network, traffic,
};
use crate::harness::{
    cluster::{Cluster, Output, devcluster_program, wait_for},
    node_programs::is_online,
};

const DATA_MIB: u64 = 64;

fn site(args: &[&str]) -> (Cluster, PathBuf) {
    let cluster = on_own_network(args);
    let expected = add_with_data(&cluster, DATA_MIB);
    cluster.ok("cluster modify --copy-bandwidth 16M");
    (cluster, expected)
}

/// Runs a job, with a fault once half of its data has been sent. Returns its description, and the traffic in % of the data.
fn at_half(cluster: &Cluster, line: &str, fault: impl FnOnce()) -> (Output, u64) {
    let (before, job) = (traffic(cluster), cluster.submit(line));
    let percent = || (traffic(cluster) - before) * 100 / (DATA_MIB * MIB);
    wait_for("half of the data is sent", || percent() >= 50);
    assert!(percent() < 90, "the fault comes too late");
    fault();
    let mut info = None;
    wait_for("the job has ended", || {
        let output = info.insert(cluster.gnt(&format!("job info --json {job}")));
        ["success", "error"]
            .iter()
            .any(|status| output.stdout.contains(&format!("\n  \"status\": \"{status}\"")))
    });
    (cluster.ok(&format!("job info {job}")), percent())
}

fn restart(cluster: &Cluster, daemon: &str, meanwhile: impl FnOnce()) {
    cluster.devcluster(&["kill", daemon]).exits(0);
    meanwhile();
    in_network(
        cluster,
        &format!("{} --dir {} start {daemon}", devcluster_program().display(), cluster.dir().display()),
    );
}

#[track_caller]
fn survives_the_master(cluster: &Cluster, line: &str) {
    let (info, percent) = at_half(cluster, line, || restart(cluster, "master", || {}));
    info.says(&["success"]);
    assert!((100..=110).contains(&percent), "{line}: {percent} % of the data was sent");
}

#[test]
fn a_master_that_dies_at_half_costs_less_than_a_tenth_of_the_data() {
    let (cluster, expected) = site(&[]);
    survives_the_master(&cluster, "backup export -n node3 --incremental web1");
    survives_the_master(&cluster, &format!("{IMPORT} -n node2 copy"));
    survives_the_master(&cluster, "instance move -f -n node3 web1");
    for instance in ["web1", "copy"] {
        assert_copy(&disk(&cluster, instance), &expected);
    }
}

#[test]
fn a_copy_resumes_after_a_restart_of_either_node_unless_the_source_has_changed() {
    let (cluster, expected) = site(&[]);
    // The target loses what it has received since its last checkpoint.
    for (line, daemon, percent_max) in [
        ("backup export -n node3 --incremental web1", "node3", 140),
        (&format!("{IMPORT} -n node2 copy"), "node3", 110),
    ] {
        let (info, percent) = at_half(&cluster, line, || restart(&cluster, daemon, || {}));
        info.says(&["success", "the copy was interrupted"]);
        assert!(percent <= percent_max, "{line}: {percent} % of the data was sent");
    }
    assert_copy(&disk(&cluster, "copy"), &expected);

    let source = disk(&cluster, "web1");
    let change = || [&source, &expected].into_iter().for_each(|path| fill(path, 0..1));
    let (info, percent) =
        at_half(&cluster, "instance move -f -n node3 web1", || restart(&cluster, "node2", change));
    info.says(&["success"]);
    assert!(percent >= 150, "{percent} % of the data was sent");
    assert_copy(&disk(&cluster, "web1"), &expected);
}

mod labs {
    use super::*;
    use crate::{data_paths::copying, pools::loop_pool, storage_lab};

    #[test]
    fn the_backup_of_a_stopped_disk_that_other_hosts_can_write_starts_again() {
        if !storage_lab::is_root() {
            return;
        }
        let (cluster, expected) = site(&[]);
        let pool = loop_pool(&cluster);
        cluster.ok("instance modify -t ext --pool san web1");
        let volume = PathBuf::from(format!("{pool}/{}", cluster.instance("web1").disks[0].volume));
        let change = || [&volume, &expected].into_iter().for_each(|path| fill(path, 0..1));
        let (info, _) = at_half(&cluster, "backup export -n node3 --incremental web1", || {
            restart(&cluster, "node3", change)
        });
        info.says(&["success"]);
        cluster.ok(&format!("{IMPORT} -n node3 copy"));
        assert_copy(&disk(&cluster, "copy"), &expected);
    }

    #[test]
    fn the_backup_of_a_running_guest_goes_on_from_its_capture_under_another_master() {
        let (cluster, expected) = site(&["--masters", "3", "--hypervisor", "qemu"]);
        cluster.ok("cluster modify --accel tcg");
        cluster.ok("instance start web1");
        let (info, percent) = at_half(&cluster, "backup export -n node3 --incremental web1", || {
            guest_io(&cluster, ["write -P 1 8M 1M", "write -P 2 71M 2M"].map(str::to_owned));
            restart(&cluster, "master", || {
                wait_for("another master has taken over", || cluster.gnt_at(2, "job list").status.success());
            });
        });
        info.says(&["success"]);
        assert!(percent <= 110, "{percent} % of the data was sent");
        cluster.ok(&format!("{IMPORT} -n node3 --bwlimit 1G copy"));
        assert_copy(&disk(&cluster, "copy"), &expected);
    }

    #[test]
    fn a_dead_peer_fails_the_job_by_name_and_spares_the_source_and_earlier_backups() {
        let (cluster, expected) = site(&[]);
        cluster.ok("backup export -n node3 --incremental web1");
        let job = cluster.submit("backup export -n node3 web1");
        copying(&cluster, job);
        restart(&cluster, "node2", || {
            drop(cluster.gnt(&format!("job watch {job}")).exits(1).says(&["unreachable: node2"]))
        });
        is_online(&cluster, 2);
        cluster.ok(&format!("{IMPORT} -n node3 copy"));
        for instance in ["web1", "copy"] {
            assert_copy(&disk(&cluster, instance), &expected);
        }
    }
}
