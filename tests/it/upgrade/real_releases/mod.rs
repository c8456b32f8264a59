//! Upgrades of running clusters from builds of the released commits.

mod from_0_2_0;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use super::{BEFORE_RAFT, FIRST_RAFT, V0_2_0, V0_3_0, VERSION, incompatible::is_refused_and_named};
use crate::{
    certificates::remote,
    harness::{
        ask,
        cluster::{Cluster, Output, run, start, wait_for},
        guests::{
            self, booted, copies_are_identical, give_guest, in_sync, last_ack, processes, records,
            writes_past,
        },
        python::tests_dir,
        tools::lives,
    },
};

const BUILD_LIMIT: Duration = Duration::from_secs(1500);

/// Returns the directory of a release's programs, built if necessary.
pub(crate) fn programs(release: &str) -> PathBuf {
    // Tests of the same release must not build it side by side.
    let mut build = Command::new("flock");
    let script = tests_dir().join("releases/build.sh");
    build.arg(&script).arg(&script).arg(release);
    Path::new(start(build, "").finish_within(BUILD_LIMIT).exits(0).stdout.trim()).join("bin")
}

fn master_daemon(node: u32) -> String {
    if node == 1 { "master".to_owned() } else { format!("master{node}") }
}

/// Stops a daemon as systemd does.
fn stop(cluster: &Cluster, daemon: &str) {
    let file =
        cluster.dir().join(daemon).join(if daemon.starts_with("node") { "noded.pid" } else { "masterd.pid" });
    let pid = fs::read_to_string(&file).unwrap().trim().parse().unwrap();
    kill_process(Pid::from_raw(pid).unwrap(), Signal::TERM).unwrap();
    wait_for("the daemon has stopped", || !lives(&file));
}

fn upgrade(cluster: &Cluster, daemon: &str) {
    stop(cluster, daemon);
    cluster.devcluster(&["start", daemon]).exits(0);
}

/// Starts daemons of a release side by side.
fn start_old(cluster: &Cluster, old: &Path, daemons: &[&str]) {
    let begin = |daemon: &&str| {
        let mut command = Command::new(old.join("muster-devcluster"));
        command.arg("--dir").arg(cluster.dir()).args(["start", daemon]);
        start(command, "")
    };
    daemons
        .iter()
        .map(begin)
        .collect::<Vec<_>>()
        .into_iter()
        .for_each(|starting| drop(starting.finish().exits(0)));
}

/// Runs a release's `gnt` on node1.
fn old_gnt(cluster: &Cluster, old: &Path, line: &str) -> Output {
    let mut command = Command::new(old.join("gnt"));
    command.args(line.split_whitespace()).env("MUSTER_SOCKET", cluster.socket());
    run(command)
}

/// Makes a cluster with a guest on node1 that writes all the time, mirrored to node2.
fn with_writer(old: &Path, masters: &str) -> Cluster {
    let args = ["--nodes", "3", "--masters", masters, "--hypervisor", "qemu"];
    let cluster = Cluster::of_build(old, &args, |cluster| give_guest(cluster, 3));
    old_gnt(&cluster, old, "cluster modify --accel tcg").exits(0);
    old_gnt(&cluster, old, "instance add -t mirror -n node1:node2 -s 16M -m 96M -o tiny web1").exits(0);
    booted(&cluster, 1, "web1", 1);
    in_sync(&cluster, "web1");
    guests::ask(&cluster, "web1", "record on\n", "ACK 3");
    cluster
}

fn boot_id(cluster: &Cluster) -> String {
    let said = guests::ask(
        cluster,
        "web1",
        "echo \"boot\"=$(cat /proc/sys/kernel/random/boot_id)=\"end\"\n",
        "=end",
    );
    let id = said.rsplit_once("boot=").and_then(|(_, rest)| rest.split_once("=end")).unwrap().0;
    uuid::Uuid::parse_str(id).unwrap().to_string()
}

fn keeps_writing(cluster: &Cluster, node: u32) {
    writes_past(cluster, node, "web1", last_ack(cluster, node, "web1") + 3);
}

/// Migrates the guest from node1 to node2, and checks that the disk has every record that it acknowledged.
fn migrates_and_has_lost_nothing(cluster: &Cluster, boot: &str) {
    in_sync(cluster, "web1");
    cluster.ok("instance migrate -f web1");
    assert_eq!(cluster.instance("web1").primary, "node2");
    keeps_writing(cluster, 2);
    assert_eq!(boot_id(cluster), boot);
    in_sync(cluster, "web1");
    cluster.ok("cluster verify").does_not_say("ENODEVERSION");
    let acknowledged = last_ack(cluster, 2, "web1");
    cluster.ok("instance shutdown web1");
    assert!(records(cluster, "web1") >= acknowledged, "{} of {acknowledged}", records(cluster, "web1"));
    copies_are_identical(cluster, "web1");
}

/// Upgrades both daemons of a host under the writing guest. `still_old` lists the hosts that are left.
fn upgrade_host(cluster: &Cluster, node: u32, still_old: &str) {
    upgrade(cluster, &format!("node{node}"));
    upgrade(cluster, &master_daemon(node));
    wait_for("a change is committed", || {
        cluster.gnt_at(node, &format!("cluster add-tags after{node}")).status.success()
    });
    // This asks the master, so it must follow the election.
    keeps_writing(cluster, 1);
    let warning = format!("still need the upgrade to Muster {VERSION}: {still_old}\n");
    wait_for("the old hosts are named", || {
        let listed = cluster.gnt_at(node, "node list --live");
        listed.status.success()
            && if still_old.is_empty() { listed.stderr.is_empty() } else { listed.stderr.ends_with(&warning) }
    });
}

/// Returns the guest's PCI devices with their IDs, and the PCI address of each disk and NIC by its name in the guest.
fn devices(cluster: &Cluster) -> Vec<String> {
    let script = "echo \"from\"=$(for d in /sys/bus/pci/devices/*; do echo ${d##*/}/$(cat $d/device); done; \
                  readlink -f /sys/block/vda; readlink -f /sys/block/vdb; readlink -f /sys/class/net/eth0; \
                  cat /sys/block/vd?/size /sys/class/net/eth0/address)=\"end\"\n";
    let said = guests::ask(cluster, "web1", script, "=end");
    let found = said.rsplit_once("from=").and_then(|(_, rest)| rest.split_once("=end")).unwrap().0;
    found.split_whitespace().map(str::to_owned).collect()
}

/// Checks a cluster in which only node2 runs the old release.
fn old_node_refuses_images_seeds_and_logs(cluster: &Cluster) {
    let image = cluster.dir().join("disk.raw");
    std::fs::write(&image, [7; 4096]).unwrap();
    cluster.ok(&format!("os add cloud {}", image.display()));
    cluster.ok("instance add -t diskless -n node2 -o tiny --cloud-init --no-start web3");
    for line in [
        "instance add -t file -n node2 -s 1M -o cloud --no-start web2",
        "instance start web3",
        "instance console --log --node node2 web1",
    ] {
        cluster.gnt(line).exits(1).says(&["node2", "upgrade"]);
    }
    cluster.ok("instance remove -f web3");
    cluster.ok("os remove cloud");
    cluster.gnt("cluster verify").does_not_say("ECLEANUP");
    cluster.gnt("instance console --vnc web1").exits(1).says(&["has no screen"]);
}

fn the_way_back(release: &str, masters: u32) {
    let old = programs(release);
    let cluster = Cluster::of_build(&old, &["--nodes", "3", "--masters", &masters.to_string()], |_| {});
    cluster.ok("instance add -t mirror -n node2:node3 -s 1M -o none web1");
    let daemons: Vec<String> =
        (1..=3).map(|node| format!("node{node}")).chain((1..=masters).rev().map(master_daemon)).collect();
    daemons.iter().for_each(|daemon| upgrade(&cluster, daemon));
    wait_for("a change is committed", || cluster.gnt("cluster add-tags lost").status.success());

    daemons.iter().rev().for_each(|daemon| stop(&cluster, daemon));
    let shell = |node, script: &str| {
        let mut command = Command::new("sh");
        command.current_dir(cluster.node_dir(node).join("state")).args(["-ec", script]);
        run(command).exits(0);
    };
    for node in 1..=3 {
        if node <= masters {
            shell(node, &format!("mv master master.{VERSION}"));
        }
        if release == BEFORE_RAFT {
            shell(node, &format!("rm -r node/calls; cp -a node.before-{VERSION}/. node/"));
        }
    }
    shell(1, &format!("cp -a master.before-{VERSION} master"));
    if release != BEFORE_RAFT {
        let mut accept = Command::new(old.join("muster-masterd"));
        accept.arg("--config").arg(cluster.node_dir(1).join("masterd.toml")).arg("--accept-loss");
        run(accept).exits(0);
    }
    start_old(&cluster, &old, &daemons.iter().map(String::as_str).collect::<Vec<_>>());
    for node in 2..=masters {
        old_gnt(&cluster, &old, &format!("node modify --master-candidate yes node{node}")).exits(0);
    }
    old_gnt(&cluster, &old, "cluster list-tags").exits(0).does_not_say("lost");
    old_gnt(&cluster, &old, "instance failover -f web1").exits(0);
    // Until then it reports the lost commits.
    stop(&cluster, "master");
    start_old(&cluster, &old, &["master"]);
    wait_for("the cluster is whole", || old_gnt(&cluster, &old, "cluster verify").status.success());
}

mod long {
    use super::*;

    #[test]
    fn a_cluster_of_8560023_is_upgraded_host_by_host_while_a_mirrored_guest_writes() {
        let old = programs(FIRST_RAFT);
        let cluster = with_writer(&old, "3");
        let (boot, qemus) = (boot_id(&cluster), processes(&cluster));

        // An upgraded candidate follows the old master, and can't take over.
        upgrade_host(&cluster, 3, "node1, node2");
        cluster.gnt_at(3, "cluster watcher info").exits(1).says(&["no watcher", "upgrade"]);
        cluster.gnt_at(3, "instance modify --dry-run -m 112M --no-hotplug web1").exits(0);
        cluster.gnt_at(3, "cluster verify").exits(0).says(&["still need the upgrade", ": node1, node2"]);
        cluster.gnt_at(3, "cluster master-failover -f").exits(1).says(&["older release: node1, node2"]);
        // With an upgraded majority it can, and the old candidate is left behind.
        upgrade_host(&cluster, 1, "node2");
        wait_for("node3 is the master", || cluster.gnt_at(3, "cluster master-failover -f").status.success());
        cluster.ok("cluster add-tags mixed");
        wait_for("verify names the old host", || {
            let findings = cluster.gnt("cluster verify").stdout;
            findings.contains("node2: ENODEVERSION: muster-noded runs version 0.1.0")
                && findings.contains("until muster-masterd is upgraded")
        });
        cluster.script(2, "instance-shutdown-pre.d", "10-busy", "echo 'it is busy'; exit 1");
        cluster.gnt("instance shutdown web1").exits(1).says(&["it is busy"]);
        cluster.unscript(2, "instance-shutdown-pre.d", "10-busy");
        upgrade_host(&cluster, 2, "");

        cluster.gnt_at(2, "cluster master-failover -f").exits(0);
        assert_eq!(cluster.ok("cluster list-tags").stdout, "after1\nafter2\nafter3\nmixed\n");
        assert_eq!(processes(&cluster), qemus, "the guest and the server of its mirror were adopted");
        assert!(cluster.jobs().iter().all(|job| !job.summary.contains("MIRRORS")), "the mirror never broke");
        assert_eq!(boot_id(&cluster), boot);
        old_gnt(&cluster, &old, "instance list").exits(0).says(&["web1"]);
        migrates_and_has_lost_nothing(&cluster, &boot);
    }

    #[test]
    fn a_guest_of_8560023_migrates_with_pending_changes_and_keeps_its_addresses_after_a_restart() {
        let old = programs(FIRST_RAFT);
        let args = ["--nodes", "2", "--hypervisor", "qemu"];
        let cluster = Cluster::of_build(&old, &args, |cluster| give_guest(cluster, 2));
        old_gnt(&cluster, &old, "cluster modify --accel tcg").exits(0);
        let add = "instance add -t mirror -n node1:node2 -s 16M --swap-size 4M -m 96M -o tiny web1";
        old_gnt(&cluster, &old, add).exits(0);
        booted(&cluster, 1, "web1", 1);
        let (boot, before) = (boot_id(&cluster), devices(&cluster));
        assert!(
            before.iter().any(|path| path.contains("0000:00:07.0/") && path.ends_with("/eth0")),
            "{before:?}"
        );

        upgrade(&cluster, "node1");
        upgrade(&cluster, "master");
        wait_for("both nodes report", || cluster.nodes().iter().all(|node| node.not_reached.is_none()));
        in_sync(&cluster, "web1");
        cluster.gnt("instance migrate -f web1").exits(1).says(&["node2", "upgrade"]);
        cluster.gnt("instance add -t diskless -n node2 -o tiny web2").exits(1).says(&["node2", "upgrade"]);
        old_node_refuses_images_seeds_and_logs(&cluster);
        upgrade(&cluster, "node2");
        wait_for("node2 is upgraded", || {
            let verified = cluster.gnt("cluster verify");
            verified.status.success() && !verified.stdout.contains("ENODEVERSION")
        });
        in_sync(&cluster, "web1");

        cluster.ok("instance modify -B memory=112 -H disk_discard=ignore web1");
        cluster.ok("instance migrate -f web1");
        assert_eq!((boot_id(&cluster), devices(&cluster)), (boot.clone(), before.clone()));
        cluster.ok("instance info web1").says(&["be/maxmem", "hv/disk_discard"]);

        cluster.ok("instance shutdown web1");
        cluster.ok("instance start web1");
        booted(&cluster, 2, "web1", 1);
        assert_ne!(boot_id(&cluster), boot);
        let (kept, new): (Vec<_>, Vec<_>) =
            devices(&cluster).into_iter().partition(|line| before.contains(line));
        assert_eq!(
            (kept, new.len()),
            (before, 2),
            "only the VGA adapter and the agent's port are new: {new:?}"
        );
        cluster.ok("instance info web1").does_not_say("be/maxmem");
        let disk = cluster.ok("instance list --no-headers -o disk.uuid/1 web1").stdout.replace('-', "");
        let serial = guests::ask(&cluster, "web1", "echo $(cat /sys/block/vdb/serial)=\"end\"\n", "=end");
        assert!(serial.contains(&disk.trim()[..20]), "{serial}");
    }

    #[test]
    fn guests_and_jobs_of_5759b74_outlast_its_upgrade() {
        let old = programs(BEFORE_RAFT);
        let cluster = with_writer(&old, "1");
        let boot = boot_id(&cluster);
        for _ in 0..2 {
            old_gnt(&cluster, &old, "instance migrate -f web1").exits(0);
            in_sync(&cluster, "web1");
        }
        let jobs = ask::jobs(&cluster.socket());
        let daemons = ["node1", "node2", "node3", "master"];
        daemons.iter().rev().for_each(|daemon| stop(&cluster, daemon));
        daemons.iter().for_each(|daemon| drop(cluster.devcluster(&["start", daemon]).exits(0)));
        keeps_writing(&cluster, 1);
        for job in jobs {
            assert_eq!((cluster.job(job.id).summary, cluster.job(job.id).status), (job.summary, job.status));
        }
        migrates_and_has_lost_nothing(&cluster, &boot);
    }

    #[test]
    fn r3_daemons_of_5759b74_and_of_this_release_skip_no_guard_of_each_other() {
        let old = programs(BEFORE_RAFT);
        let cluster = Cluster::of_build(&old, &["--nodes", "3"], |_| {});
        cluster.ok("cluster modify --hooks-version 2");
        cluster.ok(&format!("cluster client-cert sign --role reader --out {} ci", cluster.dir().display()));
        run(remote(&cluster, 1, "ci", "node list")).exits(0).says(&["node3"]);

        upgrade(&cluster, "node3");
        old_gnt(&cluster, &old, "node modify --drained yes node3").exits(1).says(&["upgrade the master"]);
        upgrade(&cluster, "master");
        // The master reaches its own node by a socket, without TLS.
        cluster.gnt("cluster add-tags new").exits(1).says(&["node1 runs release 5759b74"]);
        upgrade(&cluster, "node1");
        wait_for("node1 is back", || cluster.nodes()[0].not_reached.is_none());
        is_refused_and_named(&cluster);
        upgrade(&cluster, "node2");
        wait_for("the cluster is whole", || cluster.gnt("cluster verify").status.success());
        old_gnt(&cluster, &old, "node modify --drained yes node2").exits(0);
    }

    #[test]
    fn the_way_back_to_67e0b052_works_as_documented() {
        the_way_back(V0_3_0, 3);
    }

    #[test]
    fn the_way_back_to_f737f81d_works_as_documented() {
        the_way_back(V0_2_0, 3);
    }

    #[test]
    fn the_way_back_to_8560023_works_as_documented() {
        the_way_back(FIRST_RAFT, 3);
    }

    #[test]
    fn the_way_back_to_5759b74_works_as_documented() {
        the_way_back(BEFORE_RAFT, 1);
    }
}
