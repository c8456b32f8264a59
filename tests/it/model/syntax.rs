//! Ganeti's spellings on the command line, each with its effect on a cluster.

use crate::harness::cluster::Cluster;

/// Returns the rows of a listing, with `|` between fields and a blank between rows.
fn listed(cluster: &Cluster, group: &str, fields: &str) -> String {
    let output = cluster.ok(&format!("{group} list --no-headers --separator | -o {fields}"));
    output.stdout.lines().collect::<Vec<_>>().join(" ")
}

fn instances(cluster: &Cluster, fields: &str) -> String {
    listed(cluster, "instance", fields)
}

#[test]
fn add_modify_and_grow_take_lists_and_device_names() {
    let cluster = Cluster::up(2);
    cluster.ok("cluster modify --backend-parameters memory=64M,vcpus=3 -N link=br7");
    cluster.ok(
        "instance add --disk-template=file --node=node1 --os-type=none --disk 0:size=4M --disk=1:size=8,name=data \
         --net 1:link=br1 -H kvm:cpu_type=qemu64\\,+pcid --no-name-check --no-ip-check --no-install web1",
    );
    let fields = "status,be/maxmem,be/vcpus,disk.sizes,nic.links,hv/cpu_type";
    assert_eq!(instances(&cluster, fields), "ADMIN_down|64|3|4,8|br7,br1|qemu64,+pcid");
    cluster
        .ok("instance modify --net -1:add,link=br2 --net 0:remove -H -cpu_type -m 96 --no-hotplug -f web1");
    cluster.ok("instance grow-disk --absolute web1 data 20M");
    cluster.ok("instance grow-disk web1 0 1");
    assert_eq!(instances(&cluster, fields), "ADMIN_down|96|3|5,20|br1,br2|auto");

    // Ganeti asks for neither a removal nor a conversion, and there is no terminal here.
    cluster.ok(&format!("instance modify --disk {}:remove web1", instances(&cluster, "disk.uuid/0")));
    cluster.ok("instance modify -t drbd -n node2 web1");
    assert_eq!(instances(&cluster, "disk.sizes,snodes"), "20|node2");
    cluster.ok("instance replace-disks -a web1").says(&["No disks need replacement"]);
    cluster.gnt("instance migrate -f web1").exits(1);
    cluster.ok("instance migrate -f --allow-fail web1");
    assert_eq!(instances(&cluster, "pnode"), "node2");
    cluster.ok("instance modify -t file web1");
    cluster.gnt("instance replace-disks -a web1").exits(1).says(&["not mirrored"]);
    cluster.ok("instance modify --offline web1");
    cluster.gnt("instance shutdown web1").exits(1);
    cluster.ok("instance shutdown -f web1");
    cluster.gnt("instance console --show-cmd web1").exits(1).says(&["is down"]);
    cluster.ok("instance add -t diskless -n node1 -o none --no-nics a1");
    assert_eq!(instances(&cluster, "nic.count"), "0 2");
    assert_eq!(cluster.ok("instance console --show-cmd a1").stdout, "gnt-instance console a1\n");
}

#[test]
fn instances_are_selected_by_node_and_by_tag() {
    let cluster = Cluster::up(3);
    cluster.ok("instance shutdown --all").says(&["no instances"]);
    cluster.ok("instance add -t diskless -n node1 -o none --tags web a");
    cluster.ok("instance add -t drbd -n node1:node2 -s 1M -o none b");
    cluster.ok("instance add -t diskless -n node2 -o none --tags db c");
    cluster.ok("node add-tags node2 rack:2");
    let down = || instances(&cluster, "name -F status==\"ADMIN_down\"");
    cluster
        .gnt("instance shutdown -f --all")
        .exits(2)
        .says(&["3 instances: a, b, c", "use --force-multiple"]);
    cluster.gnt("instance shutdown --primary node3").exits(1).says(&["matches no instances"]);
    cluster.gnt("instance shutdown --node nodee2").exits(1).says(&["node2"]);
    cluster.ok("hooks explain instance shutdown --tags db").says(&["OP_INSTANCE_SHUTDOWN"]);
    assert_eq!(down(), "");
    for (selection, expected) in [
        ("--all", "a b c"),
        ("--primary node1", "a b"),
        ("--secondary node2", "b"),
        ("--node node2", "b c"),
        ("--tags web db", "a c"),
        ("--node-tags rack:2", "b c"),
        ("--pri-node-tags rack:2", "c"),
        ("--sec-node-tags rack:2", "b"),
    ] {
        cluster.ok(&format!("instance shutdown --force-multiple {selection}"));
        assert_eq!(down(), expected, "{selection}");
        cluster.ok(&format!("instance startup --force-multiple {selection}"));
    }
    // Instance b is on both nodes, and gets one job.
    let jobs = cluster.ok("instance reboot --force-multiple --submit --node node1 node2").stdout;
    assert_eq!(jobs.lines().count(), 3, "{jobs}");
    cluster.ok("instance reboot a c");
}

#[test]
fn node_migrate_and_failover_report_as_ganeti_does() {
    let cluster = Cluster::up(2);
    assert_eq!(cluster.ok("node migrate node2").stdout, "No primary instances on node node2, exiting.\n");
    cluster.ok("instance add -t drbd -n node2:node1 -s 1M -o none a");
    cluster.ok("node migrate -f node2").says(&["All instances migrated successfully."]);
    cluster.gnt("node failover node1").exits(2).says(&["fails over 1 instance: a", "use -f"]);
    cluster.ok("node failover -f node1");
    assert_eq!(instances(&cluster, "pnode"), "node2");
    cluster.ok("instance add -t file -n node2 -s 1M -o none b");
    cluster.ok("node migrate -f --ignore-unmovable node2").does_not_say("All instances");
    let id = cluster.ok("node modify -f -D yes --print-jobid node2").stdout;
    cluster.ok(&format!("job info {}", id.lines().next().unwrap())).says(&["node2"]);
    assert_eq!(listed(&cluster, "node", "drained"), "N Y");
}

#[test]
fn a_network_is_connected_to_all_groups_and_tags_are_found_by_regex() {
    let cluster = Cluster::up(1);
    cluster.ok("group add rack2");
    cluster.ok("group add rack3");
    cluster.ok("network add --network=192.0.2.0/24 --tags=site:north,site:south,cc lan");
    cluster.ok("network connect -N link=br0 lan rack3");
    cluster.ok("network connect --nic-parameters mode=bridged,link=br1,vlan=7 lan").says(&["rack3"]);
    cluster.ok("network info lan").says(&["default", "rack2", "br0", "br1"]);
    cluster.ok("instance add -t diskless -n node1 -o none --cloud-init --net 0:ip=pool,network=lan a");
    assert_eq!(instances(&cluster, "nic.link/0,nic.vlan/0"), "br1|.7");
    cluster.ok("instance modify --network none a");
    cluster.ok("network disconnect lan");
    let found = |pattern: &str| cluster.ok(&format!("cluster search-tags {pattern}")).stdout.lines().count();
    assert_eq!(
        ["^site:(n|x)", "site:.*th", "site:*", "s.te", "--regex s.te", "--regex c{2}"].map(found),
        [1, 2, 2, 0, 2, 1]
    );
    cluster.gnt("cluster search-tags c{2}").exits(2).says(&["--regex"]);
    cluster.ok("network remove -f lan");
}

#[test]
fn cluster_verbs_of_ganeti() {
    let cluster = Cluster::bare(2);
    let init = "cluster init --enabled-hypervisors=fake --no-ssh-init --no-etc-hosts --vg-name=vg0 \
                --enabled-disk-templates=drbd,diskless -D drbd:resync-rate=1000 dev";
    cluster.ok(init).says(&["--no-ssh-init has no effect", "--no-etc-hosts has no effect", "rate is stored"]);
    cluster.ok("storage list --separator=: -o name,kind,default_for").says(&["vg0:lvm:plain"]);
    cluster.join(2);
    cluster.ok("node add --no-ssh-key-check node2");
    cluster.gnt("instance add -t file -n node1 -s 1M -o none a").exits(1).says(&["policy"]);
    cluster.ok("instance add -t file -n node2 -s 1M -o none --ignore-ipolicy --no-start a");
    cluster.ok("cluster modify --enabled-hypervisors fake");
    cluster.gnt("cluster modify --enabled-hypervisors kvm -B vcpus=2").exits(1).says(&["cannot change"]);
    cluster.ok("cluster version").says(&["Software version: "]);
    for verb in ["master-ping", "redist-conf", "verify-disks", "renew-crypto -f --new-node-certificates"] {
        cluster.ok(&format!("cluster {verb}"));
    }

    cluster.ok("group add rack2");
    cluster.gnt("cluster command -g rack2 true").exits(1).says(&["no online nodes"]);
    cluster.ok("group assign-nodes --force rack2 node2");
    cluster.ok("cluster modify --allow-command /bin/pwd");
    let output = cluster.ok("cluster command -M -g rack2 pwd").does_not_say("node1");
    output.says(&["\nnode2: /\nreturn code = 0\n"]);
    assert_eq!(cluster.ok("cluster command --failure-only pwd").stdout, "");

    let disk = std::fs::read_dir(cluster.node_dir(2).join("storage")).unwrap().next().unwrap().unwrap();
    std::fs::remove_file(disk.path()).unwrap();
    cluster.gnt("cluster verify-disks").exits(1).says(&["ENODEDISK"]);
    cluster.gnt("cluster verify --error-codes").exits(1).says(&["  - ERROR:ENODEDISK:node:node2:"]);
    cluster.ok("cluster verify --error-codes -I ENODEDISK").says(&["  - WARNING:ENODEDISK:"]);
}

#[test]
fn replace_disks_auto_syncs_a_degraded_replica_and_reinstall_passes_os_parameters() {
    let cluster = crate::harness::guests::cluster(2);
    let seen = cluster.dumps().join("suite");
    for node in 1..=2 {
        cluster.os(node, "noop", &format!("echo \"$OSP_SUITE\" >>{}", seen.display()));
        std::fs::write(cluster.os_dir(node, "noop").join("parameters.list"), "suite Release\n").unwrap();
    }
    cluster.ok("instance add -t drbd -n node1:node2 -s 8M -m 64M -o noop -O suite=a --no-start --no-wait-for-sync web1");
    cluster.ok("instance reinstall -f -O suite=b web1");
    assert_eq!(std::fs::read_to_string(seen).unwrap(), "a\nb\n");

    assert_eq!(cluster.instance("web1").disks[0].mirrors[0].state, "inconsistent");
    cluster.ok("instance start web1");
    cluster.ok("instance replace-disks -a web1");
    crate::harness::guests::in_sync(&cluster, "web1");
}
