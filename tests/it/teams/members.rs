//! A project's admin, and the end of a member's access.

use muster_proto::v1::JobStatus;

use super::{ADD, Member};
use crate::harness::cluster::Cluster;

#[test]
fn a_project_admin_manages_only_the_projects_members() {
    let cluster = Cluster::up(1);
    cluster.ok("project add shop");
    let (lab, lead) =
        (Member::team(&cluster, "lab", ""), Member::new(&cluster, "lead", "--project shop --role admin"));
    lead.ok("user add --project shop --no-password shop.ci");
    lead.ok("grant add --user shop.ci --project shop --role operator");
    let ci =
        Member { cluster: &cluster, token: lead.ok("token add shop.ci deploy").stdout.trim().to_owned() };
    ci.ok(&format!("{ADD} web1"));
    lead.ok("token list -o name,creator").says(&["deploy", "lead"]);
    lead.ok("user list").says(&["shop.ci"]).does_not_say("lab");
    for line in [
        "grant add --user shop.ci --role reader",
        "grant add --user shop.ci --project lab --role reader",
        "grant remove --user lab --project lab",
        "user add --no-password eve",
        "user add --project lab --no-password lab.eve",
        "user modify shop.ci --add-groups ops",
        "user modify lab --disable",
        "user remove -f lab",
        "token add lab stolen",
        "project modify shop --quota instances=99",
        "user policy --second-factor optional",
    ] {
        lead.refused(line, "");
    }
    ci.refused("user add --project shop --no-password shop.eve", "");
    lab.ok("instance list");
    // The project's admins could act as this user, so it gets no other role.
    cluster.gnt("grant add --user shop.ci --role admin").exits(1).says(&["shop"]);
    lead.ok("user remove -f shop.ci");
    ci.refused("instance list", "");
}

#[test]
fn the_tokens_that_a_removed_or_disabled_admin_has_made_are_suspended() {
    let cluster = Cluster::up(1);
    cluster.ok("project add shop");
    let [ann, bob, cleo] =
        ["ann", "bob", "cleo"].map(|name| Member::new(&cluster, name, "--project shop --role admin"));
    ann.ok("user add --project shop --no-password shop.ci");
    ann.ok("grant add --user shop.ci --project shop --role operator");
    let [by_ann, by_bob, by_cleo] = [(&ann, "a"), (&bob, "b"), (&cleo, "c")].map(|(admin, name)| Member {
        cluster: &cluster,
        token: admin.ok(&format!("token add shop.ci {name}")).stdout.trim().to_owned(),
    });
    cluster.ok("user remove -f ann").says(&["suspended: shop.ci/a;"]);
    cluster.ok("user modify bob --disable").says(&["suspended: shop.ci/b;"]);
    // A namesake revives nothing.
    cluster.ok("user add ann --no-password");
    by_ann.refused("instance list", "shop.ci/a is suspended");
    by_bob.refused("instance list", "shop.ci/b is suspended");
    by_cleo.ok("instance list");
    cluster.ok("cluster verify").says(&["token shop.ci/a: ETOKEN: is suspended"]);

    by_cleo.refused("token resume shop.ci b", "role admin");
    cleo.refused("token resume shop.ci c", "not suspended");
    cleo.ok("token resume shop.ci b");
    by_bob.ok("instance list");
    cleo.ok("token remove shop.ci a");
    let listed = cleo.ok("token list --no-headers --separator=: -o user,name,creator,suspended");
    listed.says(&["shop.ci:b:password:cleo:N"]).does_not_say("shop.ci:a");
}

#[test]
fn every_reduction_passes_a_drained_queue_and_ends_waiting_jobs() {
    let cluster = Cluster::up(1);
    cluster.ok("project add shop");
    cluster.ok("grant add --group staff --project shop --role operator");
    let [ann, bob] = ["ann", "bob"].map(|name| Member::new(&cluster, name, ""));
    for name in ["ann", "bob"] {
        cluster.ok(&format!("user modify {name} --add-groups staff"));
    }
    ann.ok(&format!("{ADD} web1"));
    let gate = cluster.dir().join("gate");
    cluster.script(
        1,
        "instance-start-pre.d",
        "10-hold",
        &format!("until [ -e {gate:?} ]; do sleep 0.1; done"),
    );
    let slow = cluster.submit("instance start web1");
    let removals = [&ann, &bob].map(|member| member.ok("instance remove -f --submit web1").job());
    cluster.ok("cluster queue drain");
    cluster.gnt("user modify ann --add-groups more").exits(1);
    cluster.ok("user modify ann --remove-groups staff").says(&[&removals[0].to_string()]);
    cluster.ok("user remove -f bob").says(&[&removals[1].to_string()]);
    std::fs::write(gate, "").unwrap();
    cluster.job_end(slow);
    assert_eq!(removals.map(|job| cluster.job_end(job).status()), [JobStatus::Canceled; 2]);
    assert_eq!(cluster.instances().len(), 1);
}
