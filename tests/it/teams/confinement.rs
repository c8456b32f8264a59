//! Isolation of a project's operator from the hosts, and from other projects when names are reused.

use muster_proto::v1::JobStatus;

use super::{ADD, Member};
use crate::harness::cluster::Cluster;

#[test]
fn a_team_cannot_reach_the_host() {
    let cluster = Cluster::up(2);
    let dir = cluster.dir().display();
    cluster.ok(&format!("cluster modify --allow-path {dir}"));
    for (name, subnet) in [("lan", "10.66.0.0/24"), ("backbone", "10.67.0.0/24")] {
        cluster.ok(&format!("network add --network {subnet} {name}"));
        cluster.ok(&format!("network connect {name} -N mode=bridged,link=br0"));
    }
    cluster.ok("group add spare");
    cluster.ok("group assign-nodes spare node1");
    let team =
        Member::team(&cluster, "blue", "--networks lan --pools file --images debian --node-groups default");
    for (flags, why) in [
        (format!("-H kernel_path={dir}/kernel").as_str(), "parameter kernel_path"),
        (&format!("-H cdrom_image_path={dir}/disk"), "a CD-ROM image that is a file on the node"),
        ("-H vnc_bind_address=127.0.0.1", "parameter vnc_bind_address"),
        ("-B start_priority=100", "parameter start_priority"),
        ("-O mirror=x", "OS parameters"),
        ("--net 0:link=br0", "parameter link"),
        ("--net 0:ssh_port=2222", "parameter ssh_port"),
        ("--net 0:mode=routed,ip=10.68.0.1", "restrict=true"),
        ("--net 0:restrict=false", "restrict=true"),
        ("--net 0:mac=aa:00:00:00:00:01", "MAC address"),
        ("--net 0:network=backbone", "may not use network backbone"),
        ("-n node2", "choosing a node"),
        ("-g spare", "may not use node group spare"),
        ("--ignore-ipolicy", "ignoring the instance policy"),
        ("--ignore-capacity", "overriding placement"),
        ("--priority high", "a higher priority"),
        ("--project default", "there is no project default"),
    ] {
        team.refused(&format!("{ADD} {flags} web1"), why);
    }
    team.refused("instance add -t plain -o none --disk 0:adopt=root web1", "role admin");
    team.refused("instance add -t sharedfile -s 1M -o none web1", "may not use pool");
    team.refused("instance add -t file -s 1M -o windows web1", "may not use OS windows");
    team.refused(
        &format!("backup import -t file --src-node node2 --src-dir {dir}/x web1"),
        "import from the path",
    );
    assert!(cluster.instances().is_empty());

    // The NIC in the network is in user mode too, as long as that is the cluster's default.
    team.ok("instance add -t diskless -o none --net 0:network=lan --net 1:name=nat web1");
    let web1 = cluster.instance("web1");
    assert_eq!((web1.primary.as_str(), web1.running.unwrap().reaches_node), ("node2", false));
    team.refused("backup export -n node1 web1", "may not use node node1");

    cluster.ok("cluster modify -N mode=bridged,link=br0");
    cluster.ok(&format!("{ADD} --project blue bridged"));
    team.ok("instance modify -B vcpus=2 --net 0:name=uplink bridged");
    team.ok(&format!("{ADD} plain"));
    team.ok("instance clone --no-start bridged copy");
    team.ok("instance modify --no-hotplug --net 0:network=none web1");
    let nic = |name| {
        Vec::from_iter(
            cluster.instance(name).nics[0].params.iter().map(|it| format!("{}={}", it.name, it.value)),
        )
        .join(",")
    };
    assert!(nic("bridged").contains("mode=bridged"));
    for params in ["copy", "web1", "plain"].map(nic) {
        assert!(params.contains("restrict=True") && !params.contains("bridged"), "{params}");
    }
}

#[test]
fn a_name_gives_no_access_to_another_projects_backups_or_instance() {
    let cluster = Cluster::up(2);
    let [blue, red] = ["blue", "red"].map(|name| Member::team(&cluster, name, ""));
    red.ok(&format!("{ADD} --net 0:ip=10.66.0.5 web1"));
    red.ok("backup export -n node2 web1");
    red.ok("backup export -n node2 --incremental web1");
    red.ok("instance rename web1 crimson1");
    let theirs = cluster.exports();
    blue.refused("instance clone crimson1 copy", "there is no instance crimson1");
    blue.refused(&format!("{ADD} --net 0:ip=10.66.0.5 web1"), "already has the address")
        .does_not_say("crimson");
    blue.ok(&format!("{ADD} web1"));
    for source in ["web1", "crimson1", &theirs[0].uuid] {
        blue.refused(&format!("backup import -t file --src-node node2 --src-dir {source} copy"), "no export");
    }
    blue.ok("backup export -n node2 web1").does_not_say("crimson");
    blue.refused("backup verify -n node2 --generation 1 web1", "no generation 1");
    blue.ok("instance remove -f web1");
    red.ok("instance remove -f crimson1");
    blue.ok("backup remove -f --all -n node2 web1");
    assert_eq!(
        Vec::from_iter(cluster.exports().iter().map(|it| &it.uuid)),
        [&theirs[0].uuid, &theirs[1].uuid]
    );
    red.ok("backup import -t file --src-node node2 --src-dir web1 web1");

    // A job that waits while its instance changes hands.
    cluster.ok("cluster queue pause");
    let moved = cluster.submit("instance modify --project blue web1");
    let late = red.ok("instance remove -f --submit web1").job();
    red.refused(&format!("job cancel {moved}"), "on the whole cluster");
    blue.refused(&format!("{ADD} --depend {late} web2"), "there is no job");
    cluster.ok("cluster queue resume");
    assert_eq!([moved, late].map(|id| cluster.job_end(id).status()), [JobStatus::Success, JobStatus::Error]);
    red.ok("backup list").does_not_say("web1");
    blue.ok("backup list").says(&["web1"]);

    cluster.ok("project remove -f red");
    cluster.ok("project add red");
    Member::new(&cluster, "newcomer", "--project red --role reader").ok("job list").does_not_say("web1");
    red.refused("instance list", "no role");
}
