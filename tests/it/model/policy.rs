//! Instance policies of the cluster and of groups.

use crate::harness::cluster::Cluster;

const ADD: &str = "instance add -t file -o none --no-start";

#[test]
fn a_policy_limits_new_and_changed_instances() {
    let cluster = Cluster::up(1);
    cluster.ok(&format!("{ADD} -n node1 -s 1M -B vcpus=4 old1"));
    let limit = cluster.ok("cluster modify --ipolicy-bounds-specs max:cpu-count=2,disk-size=4M");
    limit.says(&["instance old1 now violates the policy: cpu-count is 4, above the maximum of 2"]);
    cluster.gnt("cluster verify").says(&["old1", "cpu-count is 4"]);
    cluster.install_dumps(1, &["instance-add", "instance-modify"]);
    cluster.gnt(&format!("{ADD} -n node1 -s 8M web1")).exits(1).says(&["disk-size of disk 0 is 8 MiB"]);
    assert_eq!(cluster.take_dumps(), []);
    cluster.ok(&format!("{ADD} -n node1 -s 4M web1"));
    cluster.gnt("instance grow-disk web1 0 1M").exits(1).says(&["above the maximum of 4 MiB"]);
    cluster.gnt("instance modify -B vcpus=3 web1").exits(1).says(&["cpu-count is 3", "--ignore-ipolicy"]);
    cluster.ok("instance modify -B vcpus=3 --ignore-ipolicy web1").says(&["cpu-count is 3"]);
    cluster.gnt("cluster modify --ipolicy-std-specs cpu-count=3").exits(1).says(&["standard instance"]);
    cluster.ok("cluster modify --ipolicy-bounds-specs default");
    cluster.ok("instance grow-disk web1 0 1M");
}

#[test]
fn a_group_overrides_only_the_parts_that_it_sets() {
    let cluster = Cluster::up(2);
    cluster.ok("cluster modify --ipolicy-bounds-specs max:cpu-count=2 --ipolicy-disk-templates file,drbd");
    cluster.ok("group add --ipolicy-bounds-specs max:cpu-count=8 large");
    cluster.ok("group assign-nodes large node2");
    cluster.gnt(&format!("{ADD} -n node1 -s 1M -B vcpus=8 web1")).exits(1).says(&["maximum of 2"]);
    cluster.ok(&format!("{ADD} -n node2 -s 1M -B vcpus=8 web1"));
    cluster.gnt("instance add -t diskless -o none -n node2 null1").exits(1).says(&["disk template diskless"]);
    cluster.ok("group modify --ipolicy-bounds-specs default large").says(&["instance web1 now violates"]);
}
