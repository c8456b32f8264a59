//! Writes that may exist nowhere else stay until an admin decides.

use super::{add, byte, entries, mark, use_default_limit};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests,
    small_disk::SmallDisk,
};

fn lose_node2(cluster: &Cluster) {
    crate::safe_copies::power_off(cluster, 2);
    cluster.ok("node modify --offline yes node2");
}

fn bring_back_node2(cluster: &Cluster) {
    cluster.devcluster(&["start", "node2"]).exits(0);
    cluster.ok("node modify --offline no node2");
    wait_for("it is a problem", || cluster.gnt("cluster status").stdout.contains("gnt-trash restore"));
}

#[test]
fn the_disk_of_a_returning_node_is_kept_without_a_period_and_in_a_full_pool() {
    let cluster = Cluster::up(3);
    cluster.ok("cluster modify --upkeep trash_period=none");
    let small = SmallDisk::mount(&cluster.node_dir(2).join("storage"), 32);
    use_default_limit(&cluster, 2);
    add(&cluster, "-t file -n node2", "db", 1);
    cluster.ok("backup export -n node3 --incremental db");
    mark(&cluster, "db", 2);
    lose_node2(&cluster);
    cluster.ok("backup restore -f --purge -n node3 db").says(&["may have writes that exist nowhere else"]);
    small.iter().for_each(|disk| disk.fill_but(4));
    bring_back_node2(&cluster);
    cluster.ok("trash purge -f --all");
    cluster.gnt("node remove node2").exits(1).says(&["exist nowhere else", "db"]);
    assert_eq!(entries(&cluster), ["db:writes"]);

    cluster.ok("trash restore -f db");
    assert_eq!((cluster.instance("db").primary.as_str(), byte(&cluster, "db")), ("node3", 2));
    wait_for("the problem ends", || !cluster.gnt("cluster status").stdout.contains("gnt-trash restore"));
}

#[test]
fn a_diverged_replica_is_replaced_and_not_overwritten() {
    let cluster = guests::cluster(3);
    for name in ["db1", "db2", "db3"] {
        add(&cluster, "-t file -n node2 -m 32M --no-nics", name, 1);
        cluster.ok(&format!("instance modify -t mirror -n node3 {name}"));
        cluster.ok(&format!("instance start {name}"));
    }
    // These writes have not reached the replicas.
    let old = ["db1", "db2", "db3"].map(|name| mark(&cluster, name, 2));
    lose_node2(&cluster);
    for name in ["db1", "db2", "db3"] {
        cluster.ok(&format!("instance failover -f --fenced {name}")).says(&["stays in the trash"]);
    }
    bring_back_node2(&cluster);
    for name in ["db1", "db2", "db3"] {
        cluster.ok(&format!("instance sync-mirrors --wait {name}"));
    }
    assert!(old.iter().all(|file| std::fs::read(file).unwrap()[0] == 2));

    cluster.ok("trash restore --name look db1");
    cluster.ok("instance shutdown --timeout 0 db2");
    cluster.ok("trash restore -f db2");
    cluster.ok("trash purge -f db3");
    assert_eq!(["db1", "look", "db2", "db3"].map(|name| byte(&cluster, name)), [1, 2, 2, 1]);
    assert_eq!((old[2].exists(), entries(&cluster)), (false, vec!["db2:content".to_owned()]));
    cluster.ok("cluster verify").does_not_say("trash");
}
