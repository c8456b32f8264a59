//! Client certificates, API tokens and the console's certificate become problems before they expire.

use std::process::Command;

use serde_json::Value;

use super::clock::Clock;
use crate::{
    harness::cluster::{Cluster, run, wait_for},
    teams::Member,
    web::{checked_metrics, serve},
};

/// Lists the objects of the events that announced a problem with this code.
fn opened(cluster: &Cluster, code: &str) -> Vec<String> {
    let listed = cluster.ok("cluster events --after 0 --kind problem --json").stdout;
    let events: Vec<Value> = serde_json::from_str(&listed).unwrap();
    let events = events.iter().filter(|it| it["type"] == "problem_opened" && it["problem"]["code"] == code);
    events.map(|it| it["problem"]["object"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_client_certificate_is_announced_until_it_is_replaced_or_revoked() {
    let cluster = Cluster::up(1);
    let sign = |flags: &str| {
        let out = tempfile::tempdir().unwrap();
        cluster.ok(&format!("cluster client-cert sign --out {} {flags}", out.path().display()));
    };
    sign("--role reader ci");
    sign("--role operator --gateway portal");
    cluster.ok("cluster client-cert list").does_not_say("Expires");
    let listed = cluster.ok("cluster client-cert list --no-headers -o ctime,expires").stdout;
    let page = checked_metrics(&serve(&cluster, ""));
    let series = r#"muster_client_certificate_expiry_seconds{client="ci"} "#;
    let left_s: u64 = page.lines().find_map(|line| line.strip_prefix(series)).unwrap().parse().unwrap();
    assert_eq!(left_s.div_ceil(86_400), 365);

    let clock = Clock::of(&cluster, &["node1", "master"]);
    clock.set_days(334);
    cluster.ok("cluster verify").does_not_say("ECLIENTCERT");
    clock.set_days(336);
    let date = &listed.lines().next().unwrap().split_whitespace().last().unwrap()[..10];
    cluster.ok("cluster verify").says(&[
        &format!("warning: client ci: ECLIENTCERT: its client certificate expires at {date}"),
        "client-cert revoke ci",
        "warning: client portal: ECLIENTCERT: its gateway certificate expires at",
    ]);
    wait_for("a problem for each", || opened(&cluster, "ECLIENTCERT") == ["ci", "portal"]);
    let blue = Member::team(&cluster, "blue", "");
    for line in ["cluster status --json", "cluster events --after 0 --json"] {
        blue.ok(line).does_not_say("portal").does_not_say("ECLIENTCERT");
    }

    clock.set_days(366);
    cluster.gnt("cluster verify").exits(1).says(&[
        "error: client portal",
        "warning: client ci",
        "expired at",
    ]);
    cluster.ok("cluster client-cert revoke ci");
    cluster.ok("cluster client-cert revoke portal");
    sign("--role operator --gateway portal");
    cluster.gnt("cluster verify").does_not_say("ECLIENTCERT");
}

#[test]
fn only_a_token_in_use_is_announced_also_by_the_next_master() {
    let cluster = Cluster::up(1);
    let clock = Clock::of(&cluster, &["node1", "master"]);
    let blue = Member::team(&cluster, "blue", "");
    cluster.ok("token add blue unused");
    blue.ok("instance list");
    cluster.ok("cluster verify").does_not_say("ETOKEN");

    clock.set_days(80);
    wait_for("the problem", || opened(&cluster, "ETOKEN") == ["blue/ci"]);
    cluster.devcluster(&["kill", "master"]).exits(0);
    clock.start(&cluster, "master");
    cluster
        .gnt("cluster verify")
        .says(&["warning: token blue/ci: ETOKEN: is in use and expires at", "gnt-token remove blue ci"])
        .does_not_say("blue/unused");
    let red = Member::team(&cluster, "red", "");
    for line in ["cluster status --json", "cluster events --after 0 --json"] {
        red.ok(line).does_not_say("blue").does_not_say("ETOKEN");
    }

    clock.set_days(91);
    cluster.gnt("cluster verify").says(&["blue/ci: ETOKEN: is in use and expired at"]);
    clock.set_days(98);
    cluster.gnt("cluster verify").does_not_say("ETOKEN");
}

#[test]
fn the_consoles_certificate_is_announced_until_a_new_one_is_loaded() {
    let cluster = Cluster::up(1);
    let clock = Clock::of(&cluster, &["node1", "master"]);
    let web = serve(&cluster, "");
    let install = |days: u32| {
        let mut command = Command::new("openssl");
        let line = format!(
            "req -x509 -newkey ed25519 -nodes -subj /CN=web -keyout key.pem -out cert.pem -days {days}"
        );
        command.args(line.split(' ')).current_dir(&web.directory);
        run(command).exits(0);
        web.reload().exits(0);
    };
    let verified = || cluster.gnt("cluster verify").stdout;
    install(90);
    clock.set_days(80);
    wait_for("the warning", || verified().contains("EWEBCERT: its server certificate expires at"));
    cluster.ok("cluster status").says(&["EWEBCERT", "systemctl reload muster-web"]);
    clock.set_days(91);
    cluster
        .gnt("cluster verify")
        .exits(1)
        .says(&["error: console ", "EWEBCERT: its server certificate expired at"]);
    install(400);
    wait_for("the end of the warning", || !verified().contains("EWEBCERT"));
}
