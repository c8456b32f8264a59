//! A team manages its own groups, cannot loosen the cluster's, and learns nothing of another project's.

use super::{ADD, groups, quoted, simulated};
use crate::{
    harness::cluster::{Cluster, Output, run},
    teams::Member,
};

const OPERATOR: &str = "role operator";

#[track_caller]
fn as_member(cluster: &Cluster, member: &Member<'_>, line: &str) -> Output {
    let mut command = cluster.gnt_command(&shlex::split(line).unwrap());
    command.env("MUSTER_TOKEN", &member.token);
    run(command)
}

#[test]
fn a_team_can_neither_see_nor_name_another_projects_groups() {
    let cluster = simulated(1);
    let [blue, red] = ["blue", "red"].map(|name| Member::team(&cluster, name, "--networks lan"));
    as_member(&cluster, &red, "firewall add red.secret --rule 'in tcp/1 from any'").exits(0);
    red.ok(&format!("{ADD} --net 0:network=lan,ip=192.0.2.9 hidden"));
    cluster.ok("network modify --security-groups web,red.secret lan");
    blue.ok("firewall add blue.own");
    blue.ok(&format!("{ADD} --net 0:network=lan,ip=pool web1"));
    assert_eq!([groups(&cluster, "web1"), groups(&cluster, "hidden")], ["web", "red.secret+web"]);

    for line in [
        "firewall list",
        "firewall info",
        "network info lan",
        "instance info web1",
        "job list",
        "firewall explain web1 192.0.2.9 tcp/80",
    ] {
        blue.ok(line).does_not_say("secret").does_not_say("hidden");
    }
    blue.refused("firewall info red.secreu", "no security group").does_not_say("secret");
    blue.refused("firewall explain web1 hidden tcp/1", "no instance");
    // Each answer is the same for a group that exists and for one that does not.
    for line in [
        "firewall info NAME",
        "firewall add NAME",
        "firewall remove NAME",
        "firewall modify --add-rule 'in any from any' NAME",
        "firewall modify --add-rule 'in any from group:NAME' blue.own",
        "instance modify --net 0:security_groups=NAME web1",
    ] {
        let [there, absent] = ["red.secret", "red.absent"].map(|name| {
            let output = as_member(&cluster, &blue, &line.replace("NAME", name)).exits(1);
            output.stderr.replace(name, "NAME").replace(|it: char| it.is_ascii_digit(), "")
        });
        assert_eq!(there, absent);
    }
    // Through the cluster's groups or instances, a name would reach other projects.
    quoted(&cluster, "firewall modify --add-rule 'in any from group:red.secret' web").exits(1);
    cluster.gnt("instance modify --net 0:security_groups=red.secret web1").exits(1).says(&["may not use"]);
    blue.ok("instance modify --net 0:security_groups=blue.own web1");
    cluster
        .gnt("instance modify --project red web1")
        .exits(1)
        .says(&["project red may not use security group blue.own"]);
    blue.ok("instance remove -f web1");
    cluster.gnt("project remove -f blue").exits(1).says(&["security group blue.own"]);
}

#[test]
fn a_team_narrows_the_clusters_groups_but_cannot_loosen_them() {
    let cluster = simulated(1);
    let team = Member::team(&cluster, "blue", "--networks lan,dmz");
    cluster.ok("network modify --security-groups web lan");
    as_member(
        &cluster,
        &team,
        "firewall add blue.web --rule 'in tcp/22,80 from group:db' --rule 'in tcp/22,80 from any'",
    )
    .exits(0);
    team.ok(&format!("{ADD} --no-start --net 0:network=lan,ip=pool,security_groups=blue.web web1"));
    team.ok("firewall explain 203.0.113.9 web1 tcp/80");
    team.refused("firewall explain 203.0.113.9 web1 tcp/22", "no rule of the cluster's groups");
    team.refused("firewall explain 203.0.113.9 web1 tcp/443", "no rule of the project's groups");

    team.ok(&format!("{ADD} --no-start --net 0:network=dmz,ip=pool db1"));
    team.ok("instance snapshot create db1 open");
    cluster.ok("instance modify --net 0:security_groups=db db1");
    for line in [
        "firewall add mine",
        "firewall modify --add-rule 'in any from any' web",
        "firewall remove db",
        "network modify --security-groups none lan",
        "instance modify --net 0:security_groups=db web1",
        "instance modify --net 0:security_groups=none db1",
        "instance modify --net 0:security_groups=db+web db1",
        "instance modify --net 0:network=lan,ip=pool db1",
        "instance modify --net 0:network=none db1",
        "instance modify --net 0:remove db1",
        "instance modify --net add:network=dmz db1",
        "instance clone --no-start --net 0:network=lan db1 db2",
        &format!("{ADD} --net 0:network=dmz,security_groups=db db2"),
    ] {
        as_member(&cluster, &team, line).exits(1).says(&[OPERATOR]);
    }
    team.ok("instance modify --net 0:security_groups=db+blue.web db1");
    team.ok("instance snapshot rollback -f db1 open");
    team.ok("instance clone --no-start db1 db2");
    assert_eq!([groups(&cluster, "db1"), groups(&cluster, "db2")], ["blue.web+db"; 2]);

    // A backup must not bring back a group that the admin has taken away.
    team.ok("backup export -n node1 db1");
    team.ok("instance remove -f db2");
    cluster.ok("instance modify --net 0:security_groups=none db1");
    team.refused("backup import -t file --src-node node1 --src-dir db1 db3", OPERATOR);
}
