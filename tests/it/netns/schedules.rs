//! The failure scenarios of `docs/internals/recovery-scenarios.md`, by their numbers, with a real guest.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use super::{
    hosts::{CANDIDATES, daemon, others, soon, took},
    site::Site,
};
use crate::{
    harness::{guests, small_disk::SmallDisk},
    recovery::{Gate, write_mib},
    sparse_disks::in_guest,
};

/// The primary's and the secondary's host.
const P: u32 = 2;
const S: u32 = 3;
/// A host that is no master candidate.
const PLAIN: u32 = 4;
const OUTAGE: Duration = Duration::from_secs(90);
/// Longer than a recovery takes.
const PATIENCE: Duration = Duration::from_secs(30);

fn power_loss(site: Site) {
    let since = Instant::now();
    site.power_off(P);
    site.is_recovered(P, S, since);
    site.shows("node list -o mode node2", "lost");
    site.power_on(P);
    site.shows("node list -o mode node2", "probation");
    site.finish(S);
}

mod labs {
    use super::*;

    #[test]
    fn s6_the_primary_is_cut_off() {
        let Some(site) = Site::new(P, S) else { return };
        let since = Instant::now();
        site.isolate(P);
        let before = site.last_ack(P);
        soon("the old guest is frozen", || site.is_frozen(P).then_some(()));
        took("the old guest is frozen", since);
        site.is_recovered(P, S, since);
        assert!(site.last_ack(P) <= before + 1, "writes are held at once");
        site.reconnect(P);
        soon("the old guest is killed", || site.guest(P).is_none().then_some(()));
        assert!(site.last_ack(P) <= before + 1);
        site.finish(S);
    }
}

mod long {
    use super::*;

    #[test]
    fn s3_the_primarys_daemon_dies() {
        let Some(site) = Site::new(P, S) else { return };
        let guest = site.guest(P);
        site.control("kill", "node2");
        site.shows("instance info web1", "its host is alive");
        site.writes_for(P, PATIENCE);
        site.control("start", "node2");
        site.is_untouched(P, guest);
        site.finish(P);
    }

    #[test]
    fn s4_all_masters_are_down_for_90_s() {
        let Some(site) = Site::new(P, S) else { return };
        let guest = site.guest(P);
        CANDIDATES.iter().for_each(|host| site.control("kill", &daemon(*host)));
        site.writes_for(P, OUTAGE);
        thread::scope(|scope| {
            for host in &CANDIDATES {
                scope.spawn(|| site.control("start", &daemon(*host)));
            }
        });
        site.is_untouched(P, guest);
        site.finish(P);
    }

    #[test]
    fn s4_the_control_network_is_down() {
        let Some(site) = Site::new(P, S) else { return };
        let (guest, network) = (site.guest(P), &site.hosts.network);
        network.unplug(P);
        site.shows("cluster watcher info", "its host is alive");
        CANDIDATES.iter().for_each(|host| network.unplug(*host));
        site.writes_for(P, PATIENCE);
        CANDIDATES.iter().for_each(|host| network.plug(*host));
        site.is_untouched(P, guest);
        site.finish(P);
    }

    #[test]
    fn s5_the_secondary_dies_or_the_data_network_fails() {
        let Some(site) = Site::new(P, S) else { return };
        let (guest, network, cluster) = (site.guest(P), &site.hosts.network, &site.hosts.cluster);
        write_mib(cluster, "vdb", 0, 32);
        let since = Instant::now();
        site.power_off(S);
        site.keeps_writing(P);
        took("from the secondary's death to the fourth write after it", since);
        site.gnt("instance info web1").says(&["is stale"]);
        site.power_on(S);
        site.is_untouched(P, guest);

        network.unplug_data(S);
        site.writes_for(P, PATIENCE);
        in_guest(cluster, "record off");
        write_mib(cluster, "vdb", 16, 32);
        let before = network.data_bytes(S);
        network.plug_data(S);
        site.settle();
        println!("{} bytes on the wire for 32 MiB of changes", network.data_bytes(S) - before);
        in_guest(cluster, "record on");
        site.is_untouched(P, guest);
        site.finish(P);
    }

    #[test]
    fn s7_the_primary_returns_at_any_moment() {
        let Some(site) = Site::new(P, S) else { return };
        let (mut primary, mut secondary) = (P, S);
        for seconds in [2, 5, 7, 9, 12, 15] {
            let guest = site.guest(primary);
            site.isolate(primary);
            thread::sleep(Duration::from_secs(seconds));
            let promised = site.last_ack(primary);
            site.reconnect(primary);
            let has_moved = soon("one of the hosts goes on", || {
                let has_moved = site.guest(secondary).is_some();
                (has_moved || site.last_ack(primary) > promised + 3).then_some(has_moved)
            });
            println!("back after {seconds} s; moved: {has_moved}");
            if has_moved {
                site.keeps_writing(secondary);
                assert!(site.acknowledged(secondary)[0] > promised.max(site.last_ack(primary)));
                (primary, secondary) = (secondary, primary);
            }
            // The master pauses longer and longer before it resyncs a mirror that keeps breaking.
            soon("a resync starts", || {
                site.gnt("instance sync-mirrors --wait web1").status.success().then_some(())
            });
            site.settle();
            assert!(has_moved || site.guest(primary) == guest);
        }
        site.finish(primary);
    }

    #[test]
    fn s8_the_whole_network_fails_for_90_s() {
        let Some(site) = Site::new(P, S) else { return };
        site.gnt("cluster modify --fence-command /bin/false").exits(0);
        let guest = site.guest(P);
        CANDIDATES.iter().for_each(|host| site.isolate(*host));
        thread::sleep(OUTAGE);
        assert!(site.is_frozen(P));
        // The primary's link is the last to come back.
        site.reconnect(1);
        site.reconnect(S);
        site.shows("cluster watcher info", "the cluster was without a master");
        let since = Instant::now();
        site.reconnect(P);
        site.keeps_writing(P);
        took("the guest writes again", since);
        site.is_untouched(P, guest);
        site.gnt("job list").exits(0).does_not_say("NODE_FENCE");
        site.finish(P);
    }

    #[test]
    fn s9_the_secondary_dies_and_then_the_primary() {
        let Some(site) = Site::new(P, PLAIN) else { return };
        site.power_off(PLAIN);
        site.keeps_writing(P);
        site.power_off(P);
        let promised = site.last_ack(P);
        site.power_on(PLAIN);
        site.shows("node list -o mode node2", "lost");
        thread::sleep(PATIENCE);
        site.gnt("instance info web1").says(&["pending: the replica of disk 0 on node4 is stale"]);
        assert_eq!(site.guest(PLAIN), None);

        fs::remove_file(site.file(P, "console.log")).unwrap();
        site.power_on(P);
        site.keeps_writing(P);
        assert!(site.acknowledged(P)[0] > promised);
        site.finish(P);
    }

    #[test]
    fn s10_the_secondarys_disk_is_full_and_the_primary_dies_before_it_tells() {
        let mut disk = None;
        let site = Site::prepared(P, S, |hosts| {
            disk = SmallDisk::mount(&hosts.cluster.node_dir(S).join("storage"), 128)
        });
        let Some(site) = site else { return };
        let disk = disk.expect("root may mount");
        site.hosts.network.unplug(P);
        disk.fill();
        soon("the guest is frozen", || site.is_frozen(P).then_some(()));
        site.power_off(P);
        disk.make_room();
        site.shows("instance list -o recovery", "a write to it has failed");
        assert_eq!(site.guest(S), None);
    }

    #[test]
    fn s12_the_master_dies_at_each_step() {
        let Some(site) = Site::new(PLAIN, S) else { return };
        let kill_master = || {
            let master = site.hosts.master(&CANDIDATES);
            site.control("kill", &daemon(master));
            site.hosts.master(&others(&[master]));
            site.control("start", &daemon(master));
        };
        let steps = [
            "node-recover-pre.d",
            "node-recover-post.d",
            "instance-failover-pre.d",
            "instance-failover-post.d",
            "instance-start-pre.d",
        ];
        let gates = steps.map(|directory| Gate::new(&site.hosts.cluster, &CANDIDATES, directory));
        let since = Instant::now();
        site.isolate(PLAIN);
        site.shows("cluster watcher info", "is silent");
        kill_master();
        for (step, gate) in steps.into_iter().zip(gates) {
            gate.is_reached();
            kill_master();
            gate.open();
            if step == "instance-failover-pre.d" {
                // Between the revocation and the commit.
                soon("the replicas are revoked", || {
                    guests::processes_on(&site.hosts.cluster, S).is_empty().then_some(())
                });
                kill_master();
            }
        }
        site.is_recovered(PLAIN, S, since);
        site.reconnect(PLAIN);
        site.finish(S);
    }

    #[test]
    fn s12_a_deposed_master_wakes_and_grants_no_permit() {
        let Some(site) = Site::new(PLAIN, S) else { return };
        let (network, since) = (&site.hosts.network, Instant::now());
        site.control("pause", "master");
        network.cut(&[1, PLAIN], &[2, S]);
        network.unplug_data(PLAIN);
        site.hosts.master(&[2, S]);
        // With half of the nodes silent, it takes an operator.
        site.hosts.gnt(&[2, S], "node recover node4").exits(0);
        site.is_recovered(PLAIN, S, since);
        let promised = site.last_ack(PLAIN);
        site.control("resume", "master");
        site.writes_for(S, PATIENCE);
        assert!(site.is_frozen(PLAIN));
        assert_eq!(site.last_ack(PLAIN), promised);
        network.heal(&[1, PLAIN], &[2, S]);
        network.plug_data(PLAIN);
        site.finish(S);
    }

    #[test]
    fn s14_a_shared_disk_moves_only_when_its_heartbeat_has_stopped_and_the_fence_works() {
        let Some(site) = Site::new(P, S) else { return };
        let cluster = &site.hosts.cluster;
        cluster.ok("cluster modify --fence-command /bin/false");
        cluster.ok("instance add -t sharedfile -n node2 -s 16M -m 96M -o tiny shared");
        guests::booted(cluster, P, "shared", 1);
        guests::ask(cluster, "shared", "record on\n", "ACK 3");
        site.isolate(P);
        site.shows("cluster watcher info", "heartbeat");
        let since = Instant::now();
        site.power_off(P);
        site.is_recovered(P, S, since);
        site.shows("instance list -o recovery shared", "must be fenced first");
        cluster.ok("cluster modify --fence-command /bin/true");
        site.shows("instance list -o status shared", "running");
        let new = if cluster.instance("shared").primary == "node1" { 1 } else { S };
        guests::writes_past(cluster, new, "shared", 0);
        assert!(
            guests::acknowledged(cluster, new, "shared").unwrap().0 > guests::last_ack(cluster, P, "shared")
        );
    }

    #[test]
    fn s2_the_primary_loses_power() {
        let Some(site) = Site::new(P, S) else { return };
        power_loss(site);
    }

    #[test]
    fn s2_the_primary_is_the_master_and_loses_power() {
        let Some(site) = Site::new(P, S) else { return };
        site.hosts.gnt(&[P], "cluster master-failover -f").exits(0);
        assert_eq!(site.hosts.master(&CANDIDATES), P);
        power_loss(site);
    }
}
