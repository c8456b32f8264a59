//! The verbs with which an admin manages access.

use std::fs;

use serde_json::json;

use super::{Holder, command, parsed};
use crate::harness::cluster::{Cluster, start};

#[test]
fn projects_are_added_filled_changed_and_removed() {
    let cluster = Cluster::up(1);
    cluster.ok("project add shop --dry-run");
    cluster.gnt("instance list --project shop").exits(1).says(&["shop"]);
    cluster.gnt("project add shop --quota vcpus=1,vcpus=2").exits(2).says(&["twice"]);
    cluster.ok("project add shop --quota instances=1,memory=1G --description Webshop");
    cluster.gnt("project modify shop").exits(2);
    let file = cluster.dir().join("batch.json");
    let entries = json!([
        {"name": "web1", "os": "none", "disk_template": "diskless"},
        {"name": "web2", "os": "none", "disk_template": "diskless", "project": "default"},
    ]);
    fs::write(&file, entries.to_string()).unwrap();
    cluster.ok(&format!("instance batch-create --project shop {}", file.display()));
    cluster.ok("instance info web1").says(&["Project: shop"]);
    cluster.ok("instance info web2").does_not_say("Project");
    cluster.ok("job list --project shop").says(&["web1"]).does_not_say("ADD(web2)");
    cluster.gnt("instance modify --project shop web2").exits(1).says(&["quota"]);
    cluster.ok("project modify shop --quota instances=none");
    cluster.ok("instance clone --project shop web2 web3");
    assert_eq!(
        parsed(&cluster.ok("project list shop --json -o instances,max_instances,max_memory,pools,networks")),
        json!([{"instances": 2, "max_instances": null, "max_memory": 1024, "pools": "all", "networks": []}])
    );
    cluster.ok("project info").says(&["Project shop", "Webshop", "node1"]);
    cluster.gnt("project remove -f shop").exits(1);
    cluster.ok("instance modify --project default web1 web3");
    cluster.gnt("project remove shop").exits(2).says(&["-f"]);
    cluster.ok("project remove -f shop");
}

#[test]
fn users_and_grants_decide_what_a_token_can_do() {
    let cluster = Cluster::up(1);
    let alice = Holder::alice(&cluster);
    let roles = || parsed(&alice.ok("user whoami --json"))["project_roles"].clone();
    assert_eq!(roles(), json!({"shop": "operator"}));
    cluster.ok("grant list --project shop").says(&["group", "dev", "operator"]);
    cluster.ok("user modify alice --remove-groups dev");
    alice.ok("user whoami").says(&["token:alice/ci", "no role"]);
    cluster.ok("grant add --user alice --project shop --role reader");
    assert_eq!(roles(), json!({"shop": "reader"}));
    cluster.ok("user modify alice --disable");
    alice.gnt("instance list").exits(1);
    cluster.ok("user modify alice --enable");
    alice.ok("instance list");
    cluster.ok("grant remove --user alice --project shop");
    alice.gnt("instance list").exits(1);
    cluster.ok("user logout alice").says(&["0 sessions"]);
    cluster.gnt("user remove alice").exits(2);
    cluster.ok("user remove -f alice");
    cluster.ok("token list").does_not_say("alice");
}

#[test]
fn secrets_are_printed_once_and_never_recorded() {
    let cluster = Cluster::up(1);
    let piped = |line, input| start(command(&cluster, line), input).finish();
    piped("user add bob", "stray input\n").exits(2).says(&["--password-stdin"]);
    piped("user add bob --password-stdin", "\n").exits(1).says(&["empty"]);
    piped("user add bob --password-stdin --json", "hunter2\n").exits(0).does_not_say("argon2");
    assert_eq!(parsed(&cluster.ok("user list --json"))[0]["password"], true);
    assert_eq!(cluster.ok("token add bob ci --dry-run").stdout, "");
    let bob = Holder::new(&cluster, "bob ci --role reader --expires 1h");
    assert_eq!((&bob.token[..7], bob.token.len()), ("muster_", 71));
    assert_eq!(cluster.gnt("token add bob ci").exits(1).stdout, "");
    let submitted = parsed(&cluster.ok("token add bob later --submit --json"));
    cluster.ok(&format!("job wait {}", submitted["id"]));
    Holder { cluster: &cluster, token: submitted["secret"].as_str().unwrap().to_owned() }.ok("user whoami");
    let set = "cluster oidc set --issuer http://127.0.0.1:1 --client-id muster --client-secret-file -";
    piped(set, "").exits(2).says(&["empty"]);
    piped(set, "hunter2\n").exits(0);
    assert_eq!(parsed(&cluster.ok("cluster oidc info --json"))["client_id"], "muster");
    for line in ["job list -o +oplog", "cluster audit", "token list", "cluster oidc info"] {
        cluster.ok(&format!("{line} --json")).does_not_say("hunter2").does_not_say(&bob.token);
    }
    cluster.ok("cluster oidc remove -f");
    cluster.ok("cluster oidc info").says(&["off"]);
    cluster.ok("token remove bob ci");
    bob.gnt("user whoami").exits(1).does_not_say(&bob.token);
}

#[test]
fn the_audit_trail_is_filtered_and_paged() {
    let cluster = Cluster::up(1);
    let alice = Holder::alice(&cluster);
    alice.gnt("node list").exits(1);
    alice.ok("instance add -t diskless -o none web1");
    let actions = |flags: &str| cluster.ok(&format!("cluster audit --no-headers -o action {flags}"));
    crate::harness::cluster::wait_for("both entries", || actions("--user alice").stdout.lines().count() == 2);
    for flags in ["--project shop --action instance", "--target web1", "--text WEB1 --since 1h"] {
        assert_eq!(actions(flags).stdout, "OP_INSTANCE_ADD\n", "{flags}");
    }
    assert_eq!(actions("--result refused").stdout, "ListNodes\n");
    assert_eq!(actions("--until 1h").stdout, "");
    let first = actions("--limit 2").says(&["--before"]);
    let rest = actions(&format!("--before {}", first.stderr.split_whitespace().last().unwrap()));
    assert_eq!(first.stdout + &rest.stdout, actions("").stdout);
    cluster.gnt("cluster audit --since 1h --until 2h").exits(2);
}
