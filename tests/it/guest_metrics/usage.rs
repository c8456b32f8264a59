//! The counters of a real guest that writes, reads, sends and computes known amounts.

use std::{path::Path, process::Command};

use rustix::process::{Signal, kill_process};
use serde_json::Value;

use super::{console_shows, info, sample};
use crate::{
    harness::{
        cluster::{Cluster, wait_until},
        guests::{self, BOOT_LIMIT, ask, booted, in_sync},
        tools::not_run,
    },
    web::{checked_metrics, serve},
};

const MIB: u64 = 1 << 20;
/// In a network namespace of the test's own.
const BRIDGE: &str = "ip link add br0 type bridge; ip address add 10.9.8.254/24 dev br0; ip link set br0 up";

/// Waits until the counters of web1 meet a condition, and returns them.
#[track_caller]
fn stats_when(cluster: &Cluster, holds: impl Fn(&Value) -> bool) -> Value {
    let mut stats = Value::Null;
    let held = wait_until(BOOT_LIMIT, || {
        stats = info(cluster)["stats"].take();
        !stats.is_null() && holds(&stats)
    });
    assert!(held, "{stats}");
    stats
}

fn count(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

fn seconds(value: &Value) -> f64 {
    value.as_f64().unwrap()
}

mod long {
    use super::*;

    #[test]
    fn disk_traffic_cpu_time_and_memory_are_counted_across_a_restart_of_the_daemon() {
        let cluster = guests::cluster(2);
        cluster.ok(
            "instance add -t mirror -n node1:node2 --disk 0:size=16M --disk 1:size=16M,name=data -m 96M -o tiny web1",
        );
        booted(&cluster, 1, "web1", 1);
        in_sync(&cluster, "web1");
        let work = "dd if=/dev/urandom of=/dev/vdb bs=1M count=8 conv=fsync && echo written $?; while :; do :; done &\n";
        ask(&cluster, "web1", work, "written 0");
        let before = stats_when(&cluster, |stats| count(&stats["disks"][1]["written_bytes"]) >= 8 * MIB);
        // Neither the mirror's writes nor its first copy count.
        let written = [0, 1].map(|index| count(&before["disks"][index]["written_bytes"]));
        assert_eq!(written, [0, 8 * MIB], "{before}");
        assert!(count(&before["disks"][1]["read_bytes"]) < 8 * MIB, "{before}");
        assert!((16 * MIB..2048 * MIB).contains(&count(&before["resident_bytes"])), "{before}");
        let busy =
            stats_when(&cluster, |stats| seconds(&stats["cpu_time"]) > seconds(&before["cpu_time"]) + 1.0);

        cluster.ok("instance info web1").says(&["Resource use:", "CPU time: ", "wrote 8.0 MiB in "]);
        cluster.ok("instance info --static web1").does_not_say("Resource use");
        let listed =
            cluster.ok("instance list --no-headers --separator : -o disk_written,net_sent,pause_cause");
        assert_eq!(listed.stdout, "8:-:-\n");
        let web = serve(&cluster, "");
        let metrics = checked_metrics(&web);
        let of_guest = |name, more| {
            sample(&metrics, &format!(r#"muster_guest_{name}{{guest="web1",node="node1"{more}}}"#))
        };
        assert_eq!(of_guest("disk_written_bytes_total", r#",disk="data""#), 8_388_608.0);
        assert_eq!(of_guest("disk_writes_total", r#",disk="0""#), 0.0);
        assert!(of_guest("cpu_seconds_total", "") > 1.0 && of_guest("uptime_seconds", "") > 1.0, "{metrics}");
        assert_eq!(of_guest("io_error", r#",cause="no_space""#), 0.0);
        console_shows(&web, "/console/instances/web1", &["Resource use", "8.0 MiB written"]);

        cluster.ok("instance modify --disk add:size=16M web1");
        let work = "until [ -b /dev/vdc ]; do sleep 1; done; \
                    dd if=/dev/urandom of=/dev/vdc bs=1M count=2 conv=fsync && echo plugged $?\n";
        ask(&cluster, "web1", work, "plugged 0");
        let plugged = stats_when(&cluster, |stats| count(&stats["disks"][2]["written_bytes"]) == 2 * MIB);

        // A QEMU that does not answer keeps its last disk counters, and a new daemon still reports its process.
        let qemu = guests::pid(&cluster, 1, "web1");
        kill_process(qemu, Signal::STOP).unwrap();
        let uptime = seconds(&info(&cluster)["stats"]["uptime"]);
        let hung = stats_when(&cluster, |stats| seconds(&stats["uptime"]) > uptime + 6.0);
        assert_eq!(hung["disks"][2]["written_bytes"], plugged["disks"][2]["written_bytes"]);
        for verb in ["kill", "start"] {
            cluster.devcluster(&[verb, "node1"]).exits(0);
        }
        let frozen = stats_when(&cluster, |stats| stats["disks"][0].is_null());
        kill_process(qemu, Signal::CONT).unwrap();
        for counter in ["uptime", "cpu_time"] {
            assert!(seconds(&frozen[counter]) >= seconds(&busy[counter]), "{frozen} after {busy}");
        }
        stats_when(&cluster, |stats| count(&stats["disks"][1]["written_bytes"]) == 8 * MIB);

        cluster.ok("instance shutdown --timeout 0 web1");
        assert!(wait_until(BOOT_LIMIT, || info(&cluster)["stats"].is_null()));
        assert!(!checked_metrics(&web).contains("muster_guest_cpu_seconds_total{"));
    }

    #[test]
    fn network_traffic_is_counted_from_the_guests_side() {
        let probe = Command::new("unshare").args(["--mount", "--net", "sh", "-ec", BRIDGE]).output();
        if !probe.is_ok_and(|output| output.status.success()) || !Path::new("/dev/net/tun").exists() {
            return not_run(
                "the counters of a NIC: this needs root, `ip`, network namespaces and /dev/net/tun",
            );
        }
        // The bridge ignores the guest's pings, so that traffic flows one way.
        let cluster = guests::isolated_cluster(
            1,
            &format!("{BRIDGE}; echo 1 >/proc/sys/net/ipv4/icmp_echo_ignore_all"),
        );
        let nics = "--net 0:mode=user --net 1:link=br0,name=lan";
        cluster
            .ok(&format!("instance add -t file -n node1 -s 16M -H disk_type=ide {nics} -m 96M -o tiny web1"));
        booted(&cluster, 1, "web1", 1);
        let send = "ifconfig eth1 10.9.8.1 up; until arping -c 1 -I eth1 10.9.8.254; do sleep 1; done; \
                    ping -q -c 100 -i 0.05 -W 1 -s 1400 10.9.8.254\n";
        ask(&cluster, "web1", send, "100 packets transmitted");
        let stats = stats_when(&cluster, |stats| count(&stats["nics"][0]["sent_bytes"]) >= 140_000);
        let [nic] = &stats["nics"].as_array().unwrap()[..] else {
            panic!("a user-mode NIC has counters: {stats}")
        };
        assert_eq!(nic["index"], 1);
        assert!(count(&nic["sent_packets"]) >= 100 && count(&nic["sent_bytes"]) < 200_000, "{nic}");
        assert!((1..50_000).contains(&count(&nic["received_bytes"])), "{nic}");
        assert!(stats["disks"][0]["reads"].is_u64(), "an IDE disk has counters too: {stats}");

        cluster.ok("instance info web1").says(&["nic/1: received "]);
        let web = serve(&cluster, "");
        let series = r#"muster_guest_network_transmit_bytes_total{guest="web1",node="node1",nic="lan"}"#;
        assert!(wait_until(BOOT_LIMIT, || sample(&checked_metrics(&web), series) >= 140_000.0));
    }
}
