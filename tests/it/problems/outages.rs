//! Dead nodes and masters, maintenance and silences.

use std::fs::{self, File};

use serde_json::{Value, json};

use super::{
    ADD, Process, control, events, json, make_due, receivers::Receivers, status, summaries, wait_for_event,
};
use crate::{
    harness::cluster::{Cluster, run, wait_for},
    restarts::end_guest,
    teams::{Member, take_over},
    web::{metrics::checked_metrics, serve},
};

#[test]
fn a_killed_node_with_20_guests_is_announced_once_and_once_more_when_it_returns() {
    let cluster = Cluster::up(3);
    cluster.ok("cluster modify --ipolicy-vcpu-ratio 100");
    let [blue, red] = ["blue", "red"].map(|name| Member::team(&cluster, name, ""));
    cluster.ok(&format!("{ADD} -t file -n node2 --project red red1"));
    cluster.ok(&format!("{ADD} -t file -n node3 --project blue blue1"));
    (1..20).for_each(|it| drop(cluster.ok(&format!("{ADD} -t file -n node3 web{it}"))));
    cluster.ok("backup schedule add -n node1 --instances web1 --window 1s nightly");
    let (to, web) = (Receivers::start(&cluster), serve(&cluster, ""));
    to.add_mail("mail", "");
    to.add_hooks(1);
    for (name, flags) in
        [("webhook", "--severity error"), ("blue", "--projects blue"), ("red", "--projects red")]
    {
        to.add_webhook(name, flags);
    }
    cluster.ok("cluster status").says(&["Health:    ok", "21 running", "3 of 3 up"]);
    let memory = status(&cluster)["capacity"]["memory_total_mib"].as_u64().unwrap();

    control(&cluster, "kill", "node3");
    let mail = &to.until("mail", "node3")[0];
    assert_eq!(mail["authenticated"], true);
    assert!(
        (1..20).all(|it| mail["body"].as_str().unwrap().contains(&format!("- instance web{it}: "))),
        "{mail}"
    );
    make_due(&cluster);
    wait_for("the backup is missed", || {
        status(&cluster)["problems"][0].to_string().contains("EINSTANCEBACKUP")
    });
    let now = status(&cluster);
    assert_eq!(now["problems"].as_array().unwrap().len(), 1, "{now}");
    assert_eq!(now["capacity"]["memory_total_mib"], memory / 3 * 2);
    let screen =
        cluster.gnt("cluster status").exits(1).says(&["Node unreachable: node3", "and 15 more", "Remedy:"]);
    assert!(screen.stdout.lines().count() <= 20, "{screen}");
    let verified = cluster.gnt("cluster verify --error-codes").exits(1);
    for it in now["problems"][0]["consequences"].as_array().unwrap() {
        let line = format!("{}:instance:{}:", it["code"], it["object"]).replace('"', "");
        assert!(verified.stdout.contains(&line), "{line} {verified}");
    }
    assert!(
        checked_metrics(&web)
            .contains(r#"muster_problems{code="ENODEREACH",severity="error",silenced="false"} 1"#)
    );
    run(blue.command("cluster status -v"))
        .exits(1)
        .says(&["node3", "blue1"])
        .does_not_say("web")
        .does_not_say("Memory");
    red.ok("cluster status").says(&["1 running"]).does_not_say("node3");
    // The outage remains one problem, although its code changes.
    cluster.ok("node modify -f --offline yes node3");
    let offline = &status(&cluster)["problems"][0];
    assert_eq!((&offline["code"], &offline["id"]), (&json!("ENODEOFFLINE"), &now["problems"][0]["id"]));

    control(&cluster, "start", "node3");
    cluster.ok("node modify -f --offline no node3");
    for name in ["mail", "webhook", "hooks"] {
        let got = to.until(name, "resolved");
        let [opened, closed] = summaries(&got)[..] else { panic!("{name}: {got:?}") };
        assert_eq!(opened, "error: Node unreachable: node3 (20 consequences)");
        assert!(closed.starts_with("resolved: Node unreachable: node3"), "{closed}");
    }
    let variables = fs::read_to_string(to.file("variables")).unwrap();
    assert_eq!(variables, "problem-open error ENODEREACH node3\nproblem-close error ENODEREACH node3\n");
    let own = to.until("blue", "resolved");
    assert_eq!((own.len(), summaries(&own)[0]), (2, "error: Node unreachable: node3 (1 consequence)"));
    assert!(!json!(own).to_string().contains("web") && to.got("red").is_empty());
    assert_eq!(json(red.ok("cluster events --kind problem --json")), json!([]));
    wait_for("no problem is left", || status(&cluster)["problems"] == json!([]));
    assert_eq!(events(&cluster, "--kind problem").len(), 2);
}

/// Waits for a target to have the node's outage and return, and checks that any repetition has the same ID.
#[track_caller]
fn assert_delivered(to: &Receivers<'_>, name: &str, expected: &[Value]) {
    let got = to.until(name, "resolved: Node unreachable: node4");
    let mut ids =
        Vec::from_iter(got.iter().filter(|it| it["problem"]["object"] == "node4").map(|it| &it["id"]));
    ids.dedup();
    assert!(ids.iter().copied().eq(expected.iter().map(|it| &it["id"])), "{name}: {got:?}");
}

#[test]
fn takeovers_lose_no_notification_and_a_stream_has_each_event_once_in_order() {
    let cluster = Cluster::with(&["--nodes", "4", "--masters", "3"]);
    cluster.ok(&format!("{ADD} -t file -n node4 web1"));
    let to = Receivers::start(&cluster);
    to.add_mail("mail", "");
    to.add_webhook("webhook", "");
    to.answer("webhook", "hang");
    (1..=3).for_each(|node| to.add_hooks(node));
    let (mut follow, output) = (
        cluster.gnt_command(&["cluster", "events", "-f", "--after", "0", "--json"]),
        to.file("stream.jsonl"),
    );
    let _client = Process(follow.stdout(File::create(&output).unwrap()).spawn().unwrap());
    to.until("stream", "web1 is running");

    // The first master dies before the problem opens, and the second while it delivers the event.
    control(&cluster, "kill", "node4");
    take_over(&cluster);
    to.until("webhook-refused", "node4");
    let second = cluster.ok("cluster getmaster").stdout.trim().to_owned();
    let job = cluster.submit("cluster add-tags between");
    control(&cluster, "kill", &second.replace("node", "master"));
    control(&cluster, "start", "node4");
    to.answer("webhook", "204");
    wait_for_event(&cluster, &format!("took over from {second}"));
    control(&cluster, "start", &second.replace("node", "master"));

    let mails = json!(to.until("mail", "resolved: Node unreachable: node4")).to_string();
    let all = events(&cluster, "--after 0");
    let those = |kind: &str, field: &str, value: Value| {
        Vec::from_iter(all.iter().filter(|it| it[kind][field] == value).cloned())
    };
    let outage = those("problem", "object", json!("node4"));
    assert_eq!(
        summaries(&outage),
        ["error: Node unreachable: node4 (1 consequence)", "resolved: Node unreachable: node4"]
    );
    assert_eq!(outage[0]["problem"]["id"], outage[1]["problem"]["id"]);
    assert!(outage.iter().all(|it| mails.contains(it["id"].as_str().unwrap())), "{mails}");
    assert_delivered(&to, "webhook", &outage);
    assert_delivered(&to, "hooks", &outage);
    assert!(those("job", "id", json!(job)).iter().map(|it| &it["type"]).eq(["job_submitted", "job_ended"]));
    let guest = those("guest", "instance", json!("web1"));
    let last = [
        "web1 is ERROR_nodedown on node4, was running on node4",
        "web1 is running on node4, was ERROR_nodedown on node4",
    ];
    assert!(summaries(&guest).ends_with(&last), "{guest:?}");
    assert_eq!(to.until("stream", all.last().unwrap()["id"].as_str().unwrap())[..all.len()], all);
}

#[test]
fn maintenance_and_silences_announce_nothing_until_they_end() {
    let cluster = Cluster::up(3);
    cluster.ok(&format!("{ADD} -t mirror -n node3:node1 db1"));
    for name in ["old1", "web2"] {
        cluster.ok(&format!("{ADD} -t file -n node1 -B on_failure=none {name}"));
    }
    cluster.ok("cluster silence add --instance old1 --for 1h --reason flaky").says(&["Silence 1"]);
    for line in ["shutdown old1", "rename old1 web1", "start web1"] {
        cluster.ok(&format!("instance {line}"));
    }
    ["kill", "start"].into_iter().for_each(|verb| control(&cluster, verb, "master"));
    cluster.ok("cluster silence list").says(&["web1", "flaky"]);
    cluster.ok("node maintenance on node3");
    control(&cluster, "kill", "node3");
    end_guest(&cluster, "web1", "crashed");
    wait_for_event(&cluster, "web1 is ERROR_crashed");
    cluster.ok("cluster status").says(&[
        "1 in maintenance",
        "Planned:",
        "Node unreachable",
        "silenced: Instance down: web1",
    ]);

    // This problem starts last, so the others would have opened before it.
    end_guest(&cluster, "web2", "crashed");
    wait_for_event(&cluster, "Instance down: web2");
    assert_eq!(summaries(&events(&cluster, "--kind problem")), ["error: Instance down: web2"]);
    cluster.ok("cluster silence remove 1");
    wait_for_event(&cluster, "Instance down: web1");
    cluster.ok("cluster audit --action silence").says(&["AddSilence", "RemoveSilence", "flaky"]);
    for (flags, code, why) in [
        ("add --for 1h", 2, "--code"),
        ("add --code ENOPE --for 1h", 2, "no code ENOPE"),
        ("add --node node9 --for 1h", 2, "no node node9"),
        ("add --node node1 --for 400d", 2, "365 days"),
        ("remove 1", 1, "no silence 1"),
    ] {
        cluster.gnt(&format!("cluster silence {flags}")).exits(code).says(&[why]);
    }
}

#[test]
fn heartbeats_stop_without_a_quorum_and_status_says_why() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    let to = Receivers::start(&cluster);
    cluster.ok(&format!(
        "cluster notify add heartbeat alive --url http://{}/alive --interval 1s",
        to.server("http")
    ));
    wait_for("heartbeats", || to.got("alive").len() >= 2);
    ["master2", "master3"].into_iter().for_each(|it| control(&cluster, "kill", it));
    wait_for("the status has it", || cluster.gnt("cluster status").stdout.contains("ECLUSTEREPOCH"));
    let count = to.got("alive").len();
    // This waits for ten intervals.
    cluster.gnt("cluster silence add --code ENODEN1 --for 1h").exits(1).says(&["may still be made"]);
    assert!(to.got("alive").len() <= count + 1);
    control(&cluster, "start", "master2");
    wait_for("more heartbeats", || to.got("alive").len() > count + 1);
}
