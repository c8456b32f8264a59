//! The meaning of `gnt-instance reboot` with `ganeti_compat` on and off.

use crate::harness::cluster::Cluster;

/// Reboots web1, and returns the type that its hooks saw.
fn reboot_type(cluster: &Cluster, flags: &str) -> String {
    cluster.take_dumps();
    let output = cluster.ok(&format!("instance reboot {flags} web1"));
    let kind = cluster.take_dumps().remove(0).env.remove("GANETI_REBOOT_TYPE").unwrap();
    assert_eq!(output.stderr.contains("unlike Ganeti's"), flags == "-t hard" && kind == "hard", "{output}");
    kind
}

#[test]
fn the_switch_selects_the_meaning_of_reboot() {
    let cluster = Cluster::bare(1);
    cluster.ok("cluster init --enabled-hypervisors fake --hooks-version 2 --ganeti-compat yes dev");
    cluster.install_dumps(1, &["instance-reboot"]);
    cluster.ok("instance add -t diskless -n node1 -o none web1");
    let types =
        || ["", "-t hard", "-t soft", "-t reset", "-t full"].map(|flags| reboot_type(&cluster, flags));
    assert_eq!(types(), ["full", "full", "soft", "hard", "full"]);
    cluster.ok("instance shutdown web1");
    cluster.ok("instance reboot web1");
    assert_eq!(cluster.ok("instance list --no-headers -o status").stdout.trim(), "running");

    cluster.ok("cluster modify --ganeti-compat no");
    assert_eq!(types(), ["soft", "hard", "soft", "hard", "full"]);
    cluster.ok("instance shutdown web1");
    cluster.gnt("instance reboot web1").exits(1).says(&["start it instead"]);
}
