//! `gnt-web user`, against a running `muster-web`.

use std::fs;

use serde_json::json;

use super::{Web, ask, pages, serve};
use crate::harness::cluster::{Cluster, Output, start};

fn user(cluster: &Cluster, line: &str, input: &str) -> Output {
    let config = cluster.dir().join("web/web.toml").display().to_string();
    let words: Vec<&str> =
        ["web", "user"].into_iter().chain(line.split(' ')).chain(["--config", &config]).collect();
    start(cluster.gnt_command(&words), input).finish()
}

/// Returns the status of a read and of a write with each login.
fn statuses(web: &Web, logins: &[&str]) -> Vec<u16> {
    let both = |login| [json!(["GET", "/2/info", login, ""]), json!(["PUT", "/2/tags?tag=a", login, ""])];
    ask(web, 8, &logins.iter().flat_map(both).collect::<Vec<_>>())
        .into_iter()
        .map(|(status, _)| status)
        .collect()
}

#[test]
fn users_are_added_changed_listed_and_removed_beside_existing_ones() {
    let cluster = Cluster::up(1);
    let web = serve(&cluster, "");
    let file = cluster.dir().join("web/users");
    let before = fs::read_to_string(&file).unwrap();
    user(&cluster, "add alice", "pass: wört\r\n").exits(0);
    user(&cluster, "add --rights write bob", "bob").exits(0);
    let text = fs::read_to_string(&file).unwrap();
    assert!(
        text.starts_with(&format!("{before}alice {{ARGON2}}$argon2id$")) && !text.contains("wört"),
        "{text}"
    );
    let logins = ["alice:pass: wört", "alice:pass", "bob:bob", "writer:writer"];
    assert_eq!(statuses(&web, &logins), [200, 403, 401, 401, 200, 200, 200, 200]);
    assert_eq!(pages(&web, "bob", &[json!(["/console/nodes"])])[0].0, 200);
    let listed = user(&cluster, "list --no-headers --separator=,", "").exits(0).stdout;
    assert_eq!(
        listed,
        "admin,admin,cleartext\nalice,read,argon2\nbob,write,argon2\nreader,read,cleartext\nwriter,write,cleartext\n"
    );

    user(&cluster, "modify --rights write alice", "").exits(0);
    user(&cluster, "modify --password-file - writer", "new\n").exits(0);
    user(&cluster, "remove bob", "").exits(0);
    let logins = ["alice:pass: wört", "bob:bob", "writer:writer", "writer:new"];
    assert_eq!(statuses(&web, &logins), [200, 200, 401, 401, 401, 401, 200, 200]);

    let before = fs::read(&file).unwrap();
    for (line, input, code, why) in [
        ("add alice", "other", 1, "alice already exists"),
        ("add carol", "\n", 1, "it is empty"),
        ("add carol", "one\ntwo\n", 1, "several lines"),
        ("add carol", &"x".repeat(600), 1, "longer than 512 bytes"),
        ("add ca:rol", "secret", 2, "a user name has"),
        ("add --password-file /nonexistent carol", "", 1, "could not read /nonexistent"),
        ("modify --rights read bob", "", 1, "there is no user \"bob\""),
        ("remove bob", "", 1, "there is no user \"bob\""),
    ] {
        user(&cluster, line, input).exits(code).says(&[why]);
    }
    assert_eq!(fs::read(&file).unwrap(), before);
}

#[test]
fn an_entry_that_a_stored_user_hides_gets_a_warning_unless_there_is_no_master() {
    let cluster = Cluster::up(1);
    let _web = serve(&cluster, "");
    cluster.ok("user add --no-password alice");
    user(&cluster, "add bob", "secret").exits(0).does_not_say("warning");
    user(&cluster, "add alice", "secret")
        .exits(0)
        .says(&["warning: the stored user alice hides", "web/users"]);
    user(&cluster, "remove alice", "").exits(0);
    cluster.devcluster(&["kill", "master"]).exits(0);
    user(&cluster, "add alice", "secret").exits(0).does_not_say("warning");
}
