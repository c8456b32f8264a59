//! Targets: their settings, their secrets and their failures.

use std::fs;

use serde_json::json;

use super::{
    ADD, add_due_schedule,
    receivers::{PASSWORD, Receivers, SECRET, URL_TOKEN},
    summaries,
};
use crate::{
    harness::cluster::{Cluster, run},
    teams::Member,
};

#[test]
fn a_dead_target_is_a_problem_delays_nothing_and_catches_up_and_script_output_stays_text() {
    let cluster = Cluster::up(2);
    let to = Receivers::start(&cluster);
    to.add_mail("mail", "");
    for (name, flags) in [("dead", ""), ("hung", ""), ("errors", "--severity error")] {
        to.add_webhook(name, flags);
    }
    to.answer("dead", "503");
    to.answer("hung", "hang");
    cluster.ok(&format!("{ADD} -t file -n node1 web1"));
    cluster.ok("backup schedule add -n node2 --tags nothing empty");
    let output = r#"printf '"},<b>ü\033[2J\r\nBcc: spy@example.org\r\n.\r\nQUIT'; exit 1"#;
    cluster.script(1, "instance-export-pre.d", "10-deny", output);
    add_due_schedule(&cluster, "-n node2 --instances web1");

    to.until("hung-refused", "problem_opened");
    cluster.ok("instance reboot web1");
    to.until("mail", "EINSTANCEBACKUP");
    let mails = to.until("mail", "Notifications not delivered: dead");
    let bodies = String::from_iter(mails.iter().map(|it| it["body"].as_str().unwrap()));
    assert!(bodies.contains("ECLUSTERBACKUP") && bodies.contains("503 Service Unavailable"), "{bodies}");
    assert!(
        bodies.contains("\"},<b>ü") && !bodies.contains('\u{1b}') && !bodies.contains("\nBcc"),
        "{bodies}"
    );
    assert!(to.got("spy").is_empty() && mails.iter().all(|it| !it["headers"].to_string().contains("spy")));
    let errors = to.until("errors", "EINSTANCEBACKUP");
    assert!(summaries(&errors).iter().all(|it| it.starts_with("error")), "{errors:?}");
    assert!(errors.iter().any(|it| it["problem"]["text"].as_str().unwrap().contains("\"},<b>ü")));
    cluster.gnt("cluster verify").exits(1).says(&["ENOTIFY", "503"]);

    let refused = to.got("dead-refused");
    assert!((2..10).contains(&refused.len()) && refused.iter().all(|it| *it == refused[0]), "{refused:?}");
    to.answer("dead", "204");
    cluster.ok("cluster notify test dead");
    assert!(to.until("dead", "EINSTANCEBACKUP").contains(&refused[0]));
    crate::harness::cluster::wait_for("it clears", || {
        cluster.gnt("cluster status").stdout.contains("clearing: Notifications")
    });

    let mut shown = cluster.log("master") + &json!(mails).to_string();
    for line in [
        "notify list --json",
        "notify list",
        "status -v",
        "verify",
        "audit --json",
        "events --after 0 --json",
        "info",
    ] {
        shown += &cluster.gnt(&format!("cluster {line}")).stdout;
    }
    shown += &cluster.ok("job list -o +oplog").stdout;
    assert!(shown.contains("password=<redacted>") && !shown.contains('\u{1b}'));
    assert!(![PASSWORD, SECRET, URL_TOKEN].iter().any(|secret| shown.contains(secret)), "{shown}");
}

#[test]
fn a_test_message_succeeds_only_with_the_right_tls_and_credentials() {
    let cluster = Cluster::up(1);
    let to = Receivers::start(&cluster);
    fs::write(to.file("wrong"), "not-the-right-secret").unwrap();
    let (wrong, anonymous) = (to.file("wrong"), "--user= --password-file=");
    to.answer("moved", "302");
    for (name, flags, failure) in [
        ("mail", "--to mail@example.org --to second@example.org".to_owned(), None),
        ("mail", format!("--tls implicit --server {} {anonymous}", to.server("implicit")), None),
        ("mail", format!("--tls none --server {} {anonymous}", to.server("none")), None),
        ("mail", format!("--server {}", to.server("none")), Some("STARTTLS")),
        ("mail", format!("--password-file {wrong}"), Some("<redacted> is wrong")),
        ("mail", "--ca-file=".to_owned(), Some("certificate")),
        ("hook", format!("--url http://{}/hook", to.server("http")), None),
        ("hook", format!("--url http://{}/moved", to.server("http")), Some("302")),
        ("hook", format!("--secret-file {wrong}"), Some("401")),
        ("hook", "--ca-file=".to_owned(), Some("certificate")),
    ] {
        if name == "mail" {
            to.add_mail(name, "")
        } else {
            to.add_webhook(name, "")
        }
        cluster.ok(&format!("cluster notify modify {name} {flags}"));
        let tested = cluster.gnt(&format!("cluster notify test {name}"));
        tested.exits(failure.is_some().into()).says(&[failure.unwrap_or("accepted")]).does_not_say(URL_TOKEN);
        cluster.ok(&format!("cluster notify remove {name}"));
    }
    assert_eq!(["mail", "second", "hook", "redirected"].map(|name| to.got(name).len()), [3, 1, 1, 0]);
    assert!(!cluster.log("master").contains("not-the-right"));
}

#[test]
fn bad_settings_are_refused_and_change_nothing() {
    let cluster = Cluster::up(1);
    let (to, team) = (Receivers::start(&cluster), Member::team(&cluster, "blue", ""));
    to.add_mail("mail", "--projects blue");
    to.add_webhook("hook", "");
    let before = cluster.ok("cluster notify list --json").stdout;
    for (line, why) in [
        ("add mail mail", "the name is taken"),
        ("add mail a/b", "its name must be"),
        ("add mail other", "needs the setting server"),
        ("modify mail", "nothing to change"),
        ("modify mail --tls none", "not sent without TLS"),
        ("modify mail --user=", "set together"),
        ("modify mail --to nobody", "invalid to 'nobody'"),
        ("modify mail --to a@example.org\r\nBcc:b@example.org", "line break"),
        ("modify mail --server host:99999", "HOST:PORT"),
        ("modify mail --severity info", "invalid severity 'info'"),
        ("modify mail --projects bleu", "no project bleu"),
        ("modify mail --interval 1m", "a mail target has"),
        (&format!("modify mail --ca-file {}", to.file("secret")), "PEM"),
        (&format!("modify hook --secret-file {}", to.file("password")), "needs 16"),
        (&format!("modify hook --url ftp://{}/{URL_TOKEN}", to.server("http")), "https://"),
    ] {
        let words = Vec::from_iter(["cluster", "notify"].into_iter().chain(line.split(' ')));
        assert!(!run(cluster.gnt_command(&words)).exits(2).says(&[why]).stderr.contains(URL_TOKEN));
    }
    assert_eq!(cluster.ok("cluster notify list --json").stdout, before);
    team.refused("cluster notify list", "admin");
    team.refused("cluster silence list", "whole cluster");
    cluster.ok("grant remove --user blue --project blue");
    cluster.ok("project remove -f blue");
    cluster.ok("cluster notify list").says(&["(removed)"]);
}
