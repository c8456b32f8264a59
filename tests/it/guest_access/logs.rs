//! `gnt-instance console --log`.

use rustix::process::{Signal, kill_process};
use serde_json::Value;

use crate::harness::{cluster::wait_until, guests};

#[test]
fn the_log_shows_why_an_empty_disk_does_not_boot() {
    let cluster = guests::cluster(1);
    cluster.ok("instance add -t file -n node1 -s 1M --no-nics -o none web1");
    let log = || cluster.gnt("instance console --log web1");
    let has_failed = wait_until(guests::BOOT_LIMIT, || log().stdout.contains("No bootable device"));
    assert!(has_failed, "{}", log());
    log().says(&["\nSeaBIOS (version ", "\nBooting from Hard Disk"]).does_not_say("\u{1b}");
}

#[test]
fn logs_outlive_a_shutdown_a_crash_and_a_failover() {
    let cluster = guests::cluster(2);
    cluster.ok("instance add -t diskless -n node1 -o tiny -B on_failure=none --no-start web1");
    let log = "instance console --log web1";
    let boots = |line: &str| cluster.ok(line).stdout.matches("GUEST READY name=web1").count();
    cluster.gnt(log).exits(1).says(&["node1 has no log of web1", "--node"]);

    cluster.ok("instance start web1");
    guests::booted(&cluster, 1, "web1", 1);
    guests::ask(&cluster, "web1", "printf 'fir\\033[31mst\\033]0;title\\007 run\\n'\n", " run\r");
    cluster.ok("instance shutdown web1");
    let headings = ["==> console log of web1 on node1 <==", "==> QEMU log of web1 on node1 <=="];
    cluster.ok(log).says(&headings).says(&["first run\n", "GUEST DOWN"]).does_not_say("\u{1b}");

    cluster.ok("instance start web1");
    guests::booted(&cluster, 1, "web1", 1);
    assert_eq!(boots(log), 2, "the running guest follows the earlier run");
    kill_process(guests::pid(&cluster, 1, "web1"), Signal::KILL).unwrap();
    guests::has_status(&cluster, "web1", "ERROR_crashed");
    assert_eq!(boots(log), 2);

    cluster.ok("instance failover -f -n node2 web1");
    guests::booted(&cluster, 2, "web1", 1);
    assert_eq!((boots(log), boots("instance console --log --node node1 web1")), (1, 2));
    let printed: Value = serde_json::from_str(&cluster.ok(&format!("{log} --json")).stdout).unwrap();
    assert_eq!(printed["node"], "node2");
    assert!(printed["console"].as_str().unwrap().contains("GUEST READY"), "{printed}");
    cluster.gnt("instance console --log --node node3 web1").exits(1).says(&["node3"]);
}
