//! The caller and the project in hook environments, real and pretended.

use std::fs;

use super::{Holder, parsed};
use crate::harness::cluster::Cluster;

#[test]
fn e7_hooks_of_both_versions_get_the_caller_and_the_project() {
    let cluster = Cluster::up(1);
    let alice = Holder::alice(&cluster);
    let body = r#"echo "$GANETI_CALLER_KIND $GANETI_CALLER_NAME $GANETI_CALLER_GROUPS $GANETI_CALLER_ROLE $GANETI_PROJECT"
        echo "user=$GANETI_JOB_USER"
        jq -c '.job | [.caller.kind, .caller.groups, .project]' "$GANETI_OPERATION_PATH"; exit 1"#;
    cluster.script(1, "instance-add-pre.d", "10-show", body);
    for version in [2, 1] {
        cluster.ok(&format!("cluster modify --hooks-version {version}"));
        alice.gnt("instance add -t diskless -o none web1").exits(1).says(&[
            "token alice/ci dev,ops operator shop",
            "user=token:alice/ci",
            r#"["token",["dev","ops"],"shop"]"#,
        ]);
    }
}

#[test]
fn explain_and_rehearse_take_another_caller() {
    let cluster = Cluster::up(1);
    Holder::alice(&cluster);
    let body = r#"[ "$GANETI_CALLER_GROUPS/$GANETI_CALLER_ROLE" = interns/operator ] || exit 0
        jq -e '.job.caller.name != "eve"' "$GANETI_OPERATION_PATH""#;
    cluster.script(1, "instance-add-pre.d", "10-guard", body);
    cluster.ok("instance add -t diskless -o none --project shop web1");
    cluster.ok("grant add --group oidc:interns --project shop --role operator");
    let eve = "--as oidc:eve --as-groups interns";
    let explained = parsed(&cluster.ok(&format!("hooks explain --json {eve} instance stop web1")));
    let env = &explained["phases"][0]["nodes"][0]["env"];
    let seen = ["CALLER_KIND", "CALLER_ROLE", "PROJECT"].map(|name| &env[format!("GANETI_{name}")]);
    assert_eq!(seen, ["oidc", "operator", "shop"]);
    cluster.gnt("hooks explain --as eve instance stop web1").exits(2).says(&["KIND:NAME"]);
    let cases = cluster.dir().join("cases.json");
    fs::write(&cases, cluster.ok("hooks cases").stdout).unwrap();
    let offline = format!("--cases {} --set {}/hooks", cases.display(), cluster.node_dir(1).display());
    for place in ["", &offline] {
        cluster.ok(&format!("hooks rehearse {place} {eve} --as-role admin"));
        cluster.gnt(&format!("hooks rehearse {place} {eve}")).exits(1).says(&["10-guard", "web1"]);
    }
}
