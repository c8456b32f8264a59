//! The trash of projects, and the guards' view of it.

use super::{add, entries, newest};
use crate::{
    harness::cluster::{Cluster, Output, run},
    teams_web::{add_user, http::Client},
    web::serve,
};

fn as_holder(cluster: &Cluster, token: &str, line: &str) -> Output {
    let mut command = cluster.gnt_command(&Vec::from_iter(line.split_whitespace()));
    command.env("MUSTER_TOKEN", token);
    run(command)
}

#[test]
fn a_member_restores_only_its_own_within_its_quota_and_only_an_admin_purges() {
    let cluster = Cluster::up(1);
    cluster.ok("project add shop --quota instances=2");
    cluster.ok("project add blog");
    let [member, boss, stranger] =
        [("ann", "shop --role operator"), ("boss", "shop --role admin"), ("eve", "blog --role admin")].map(
            |(name, grant)| {
                add_user(&cluster, name, &format!("--project {grant}"));
                cluster.ok(&format!("token add {name} ci")).stdout.trim().to_owned()
            },
        );
    let gnt = |token: &str, line: &str| as_holder(&cluster, token, line);
    for name in ["web1", "web2"] {
        add(&cluster, "-t file -n node1 --project shop", name, 1);
    }
    gnt(&member, "instance remove -f --purge web1").exits(1).says(&["admin"]);
    gnt(&member, "instance remove -f web1").exits(0);
    let id = newest(&cluster);
    gnt(&stranger, "trash list").exits(0).does_not_say("web1");
    for verb in ["restore", "purge -f"] {
        gnt(&stranger, &format!("trash {verb} {id}")).exits(1).does_not_say("web1");
    }
    gnt(&member, "trash purge -f web1").exits(1).says(&["admin"]);

    // The trash counts for no quota, but what leaves it does.
    gnt(&member, "instance add -t file -s 1M -o none --no-start web3").exits(0);
    gnt(&member, "trash restore web1").exits(1).says(&["quota"]);
    gnt(&boss, "instance remove -f --purge web3").exits(0);
    gnt(&member, "trash restore web1").exits(0);
    cluster.ok("backup export -n node1 --incremental web1");
    gnt(&member, "backup export -n node1 --incremental --keep 1 web1").exits(0);
    assert_eq!(entries(&cluster), ["web1:backup"]);
    gnt(&member, "trash restore web1").exits(0);
    assert_eq!(cluster.exports().len(), 2);
    cluster.ok("backup verify web1");
    gnt(&member, "instance remove -f web2").exits(0);
    gnt(&boss, "trash purge -f web2").exits(0);
    assert_eq!(entries(&cluster), [""; 0]);
}

#[test]
fn guards_judge_the_removal_and_see_a_restore_with_the_owner_and_the_tags() {
    let cluster = Cluster::up(1);
    cluster.ok("project add shop");
    add(&cluster, "-t file -n node1 --project shop --tags secret", "web1", 1);
    let guard = "! grep -q secret \"$GANETI_OPERATION_PATH\"";
    cluster.script(1, "effect-destroy-data-pre.d", "10-keep", guard);
    cluster.gnt("instance remove -f web1").exits(1).says(&["10-keep"]);
    cluster.unscript(1, "effect-destroy-data-pre.d", "10-keep");
    cluster.ok("instance remove -f web1");
    cluster.script(1, "effect-destroy-data-pre.d", "10-keep", guard);
    cluster.gnt("trash purge -f web1").exits(1).says(&["10-keep"]);

    let saved = cluster.dir().join("operation.json");
    cluster.script(
        1,
        "effect-copy-data-pre.d",
        "10-save",
        &format!("cp \"$GANETI_OPERATION_PATH\" {}", saved.display()),
    );
    cluster.ok("trash restore --name other web1");
    let file: serde_json::Value = serde_json::from_slice(&std::fs::read(saved).unwrap()).unwrap();
    let effects = file["effects"].as_array().unwrap();
    let source = &effects.iter().find(|effect| effect["source"]["kind"] == "trash").unwrap()["source"];
    assert_eq!((&source["project"], &source["tags"][0]), (&"shop".into(), &"secret".into()), "{source}");
}

#[test]
fn the_console_restores_and_purges() {
    let cluster = Cluster::up(1);
    add_user(&cluster, "boss", "--role admin");
    for name in ["web1", "web2", "web3"] {
        add(&cluster, "-t file -n node1", name, 1);
        cluster.ok(&format!("instance remove -f {name}"));
    }
    let uuids = cluster.ok("trash list --no-headers -o uuid").stdout;
    let web = serve(&cluster, "");
    let boss = Client::logged_in(&web, "boss");
    boss.get(&web, "/console/trash").is(200).has("web1").has("web3");
    for (uuid, (action, values)) in uuids.split_whitespace().zip([("restore", "name=web1"), ("purge", "")]) {
        let reply = boss.post(&web, &format!("/console/trash/{uuid}/{action}"), values);
        let job = cluster.job_end(reply.between("?submitted=", "\r").parse().unwrap());
        assert_eq!(job.error, None);
        assert_eq!(reply.between("location: ", "?"), "/console/trash");
    }
    assert_eq!((cluster.instances().len(), entries(&cluster)), (1, vec!["web3:instance".to_owned()]));
}

#[test]
fn entries_follow_their_instance_and_a_namesake_in_another_project_blocks_no_backup() {
    let cluster = Cluster::up(1);
    let [shop, blog] = ["shop", "blog"].map(|project| {
        cluster.ok(&format!("project add {project}"));
        add_user(&cluster, project, &format!("--project {project} --role operator"));
        cluster.ok(&format!("token add {project} ci")).stdout.trim().to_owned()
    });
    add(&cluster, "-t file -n node1 --project shop", "web1", 1);
    cluster.ok("instance snapshot create web1 first");
    cluster.ok("instance snapshot remove -f web1 first");
    cluster.ok("instance modify --project blog web1");
    as_holder(&cluster, &shop, "trash list").exits(0).does_not_say("web1");
    as_holder(&cluster, &blog, "trash restore web1").exits(0);

    cluster.ok("backup export -n node1 web1");
    cluster.ok("backup remove -f web1");
    cluster.ok("instance remove -f --purge web1");
    add(&cluster, "-t file -n node1 --project shop", "web1", 2);
    as_holder(&cluster, &blog, "trash restore web1").exits(0);
    as_holder(&cluster, &shop, "backup list").exits(0).does_not_say("web1");
}
