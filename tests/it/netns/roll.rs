//! A rolling reboot of hosts that run a real guest.

use std::{fs, time::Duration};

use super::{hosts::CANDIDATES, site::Site};
use crate::{
    harness::{cluster::wait_until, guests::BOOT_LIMIT},
    sparse_disks::in_guest,
};

/// Longer than it takes to declare a node lost.
const DOWNTIME: Duration = Duration::from_secs(10);

mod long {
    use super::*;

    #[test]
    fn a_rolling_reboot_of_three_hosts_keeps_a_mirrored_guest_running() {
        let Some(site) = Site::new(1, 2) else { return };
        let cluster = &site.hosts.cluster;
        let log = cluster.dir().join("reboots");
        let reboots = || fs::read_to_string(&log).unwrap_or_default();
        for host in CANDIDATES {
            cluster.script(
                host,
                "node-roll.d",
                "90-reboot",
                &format!("echo $GANETI_NODE_NAME >>{}; sleep 100", log.display()),
            );
        }
        // It lasts only as long as the guest's memory.
        in_guest(cluster, "touch /same-boot");
        site.gnt("cluster roll -f --expect-reboot --submit").exits(0);
        for (host, guest_on) in [(2, 1), (3, 1), (1, 2)] {
            let is_due = wait_until(BOOT_LIMIT, || reboots().ends_with(&format!("node{host}\n")));
            assert!(is_due, "{}", site.gnt("job list"));
            assert_eq!(site.guest(host), None);
            assert_ne!(site.hosts.master(&CANDIDATES), host);
            site.power_off(host);
            site.writes_for(guest_on, DOWNTIME);
            site.power_on(host);
        }
        site.shows("cluster roll --status", "There is no unfinished roll");
        assert_eq!(reboots(), "node2\nnode3\nnode1\n");
        site.gnt("instance info web1").says(&["consistent (in sync)"]).does_not_say("stale");
        in_guest(cluster, "test -e /same-boot");
        site.gnt("job list").exits(0).does_not_say("NODE_RECOVER").does_not_say("INSTANCE_START");
        site.gnt("cluster verify").exits(0).does_not_say("maintenance");
        site.finish(2);
    }
}
