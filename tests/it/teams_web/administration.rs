//! The console's pages for projects, users, grants, tokens and the audit trail.

use muster_proto::v1::JobStatus;

use super::{add_user, http::Client};
use crate::{
    harness::cluster::{Cluster, wait_for},
    web::{Web, serve},
};

/// Posts a form, and waits for the success of its job.
#[track_caller]
fn confirm(cluster: &Cluster, web: &Web, client: &Client, path: &str, values: &str) {
    let reply = client.post(web, &format!("/console/{path}"), values);
    let job = cluster.job_end(reply.between("?submitted=", "\r").parse().unwrap());
    assert_eq!(job.status(), JobStatus::Success, "{path}: {:?}", job.error);
}

#[test]
fn an_admin_sets_up_a_team_whose_user_manages_tokens_and_password() {
    let cluster = Cluster::up(1);
    add_user(&cluster, "boss", "--role admin");
    cluster.ok("instance add -t diskless -n node1 -o none --no-start -B protected=true web1");
    let web = serve(&cluster, "");
    let boss = Client::logged_in(&web, "boss");
    let administer = |path, values| confirm(&cluster, &web, &boss, path, values);
    administer("new-project", "name=shop&instances=3&memory=2G&vcpus=7&pools=file");
    administer("projects/shop/modify", "instances=4&vcpus=none");
    administer("instances/web1/change-project", "project=shop");
    // A preview would send the password in a URL.
    boss.post(&web, "/console/new-user", "name=ann&password=hunter2&repeated=other")
        .is(400)
        .lacks("hunter2")
        .lacks("data-check");
    administer("new-user", "name=ann&password=ann&repeated=ann");
    administer("edit-user", "user=ann&add_groups=staff");
    administer("new-grant", "type=group&subject=staff&role=operator&project=shop");

    let ann = Client::logged_in(&web, "ann");
    confirm(&cluster, &web, &ann, "new-instance", "name=web2&os=none&disk=1M");
    ann.get(&web, "/console").has("2 of 4").lacks(" of 7");
    ann.get(&web, "/console/instances/web1").has(">protected<").lacks("web1/remove\"");
    let shown =
        ann.post(&web, "/console/new-token", "user=ann&name=ci&days=1").is(200).lacks("becomes valid");
    let token = format!("muster_{}", shown.between(">muster_", "<"));
    ann.get(&web, "/console/access").has(">ci<").lacks(&token).lacks("boss");
    let ci = Client::default().with_token(&token);
    ci.get(&web, "/2/instances").has("web1");
    confirm(&cluster, &web, &ann, "remove-token", "user=ann&name=ci");
    ci.get(&web, "/2/instances").is(401);
    for present in ["", "wrong"] {
        let form = format!("user=ann&present_password={present}&password=x&repeated=x");
        ann.post(&web, "/console/set-password", &form).is(400).has("the present password is wrong");
    }
    confirm(
        &cluster,
        &web,
        &ann,
        "set-password",
        "user=ann&present_password=ann&password=+hunter2&repeated=+hunter2",
    );
    assert!(ann.get(&web, "/console").asks_for_login());
    Client::default().post(&web, "/console/login", "name=ann&password=+hunter2").is(303);
    boss.post(&web, "/console/end-sessions", "subject=ann").has("ended=").lacks("ended=0");

    administer("remove-grant", "type=group&subject=staff&project=shop");
    administer("remove-user", "user=ann");
    let audit = |search: &str| boss.get(&web, &format!("/console/audit?{search}"));
    wait_for("the audit entry", || audit("user=ann&since=2020-01-01").text.contains("OP_TOKEN_ADD"));
    audit("").has("OP_PROJECT_ADD").lacks("hunter2").lacks("argon2").lacks(&token);
    boss.get(&web, "/console/audit.csv?user=ann")
        .is(200)
        .has("text/csv")
        .has("\"OP_TOKEN_ADD\"")
        .lacks("OP_PROJECT_ADD");
    audit("before=2").has("Newest").lacks("OP_PROJECT_ADD");
    audit("until=2020-01-01").has("No entries");
    audit("until=soon").is(400);
}
