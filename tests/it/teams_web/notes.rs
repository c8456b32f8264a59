//! Notes on instances, and the pages that show or find them.

use serde_json::Value;

use super::{http::Client, two_teams};
use crate::{
    harness::cluster::{Cluster, Output, run, wait_for},
    web::{browser::Browser, serve},
};

const NOTES: &str = "Ask Änne: \"x\" # y\n\n</textarea><img src=x>\tcostcentre 7";

fn set_notes(cluster: &Cluster, instance: &str, notes: &str) -> Output {
    run(cluster.gnt_command(&["instance", "modify", "--notes", notes, instance]))
}

#[test]
fn notes_are_text_and_survive_a_rename_and_a_rollback() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t file -s 1M -n node2 -o none web1");
    cluster.ok("instance snapshot create web1 before");
    set_notes(&cluster, "web1", NOTES).exits(0).does_not_say("next start");
    assert_eq!(cluster.instance("web1").running.unwrap().pending, []);
    set_notes(&cluster, "web1", &"x".repeat(4097)).exits(2).says(&["4097 bytes", "4096"]);
    set_notes(&cluster, "web1", "a\n\x1b[2J").exits(2).says(&["line 2", r"\u{1b}"]).does_not_say("\x1b");
    cluster.ok("instance shutdown web1");
    cluster.ok("instance snapshot rollback -f web1 before");
    cluster.ok("instance rename web1 web2");
    let listed: Value =
        serde_json::from_str(&cluster.ok("instance list --json -o name,notes").stdout).unwrap();
    assert_eq!(listed[0]["notes"], NOTES);
    for options in ["", " --separator :"] {
        let listed = cluster.ok(&format!("instance list --no-headers -o name,notes{options}"));
        assert_eq!(listed.says(&["costcentre"]).stdout.lines().count(), 1);
    }
    cluster.ok("instance info web2").says(&["Instance notes:", "costcentre 7"]);

    cluster.devcluster(&["kill", "node2"]).exits(0);
    wait_for("the node is unreachable", || cluster.instance("web2").status == "ERROR_nodedown");
    set_notes(&cluster, "web2", "").exits(0);
    cluster.ok("instance info web2").does_not_say("Instance notes");
}

#[test]
fn the_search_finds_only_what_the_user_may_see() {
    let cluster = two_teams();
    let web = serve(&cluster, "");
    let [red, blue, reader] = ["reduser", "blueuser", "reader"].map(|user| Client::logged_in(&web, user));
    red.post(&web, "/console/instances/redvm/notes", "notes=a%E2%80%AEb").is(400).has("control character");
    red.post(&web, "/console/instances/redvm/notes", "notes=Payroll").is(303);
    let (job, instance) = (cluster.job_end(cluster.last_job().id).id, cluster.instance("redvm"));
    let find = |client: &Client, text: &str| client.get(&web, &format!("/console/search?find={text}"));
    for (text, link) in [
        ("REDV", "instances/redvm"),
        ("payroll+redtag", "instances/redvm"),
        (instance.ip(), "instances/redvm"),
        (&instance.mac, "instances/redvm"),
        (&instance.uuid, "instances/redvm"),
        ("192.0.2.0", "networks/rednet"),
        ("team", "projects/redteam"),
        (&job.to_string(), &format!("jobs/{job}\"")),
    ] {
        find(&reader, text).has(link);
        find(&red, text).has(link).lacks("blue");
        find(&blue, text).is(200).lacks(link).lacks("redvm").lacks("role=\"alert\"");
    }
    find(&reader, "node2").has("nodes/node2");
    find(&red, "node2").has("Nothing matches");
    find(&reader, "payroll+bluetag").has("Nothing matches");
    find(&reader, &"x".repeat(201)).is(400).has("201 bytes");
}

#[test]
fn markup_in_notes_reasons_and_script_output_stays_text() {
    let cluster = two_teams();
    set_notes(&cluster, "redvm", NOTES).exits(0);
    cluster.ok("instance modify -m 300M -H kernel_args=<img/src=k> redvm");
    cluster.script(1, "instance-shutdown-pre.d", "10-deny", "echo '<img src=s>'; exit 1");
    cluster.script(1, "instance-shutdown-pre.d", "<img src=n>", "true");
    cluster.gnt("instance shutdown redvm").exits(1);
    let web = serve(&cluster, "");
    let Some(browser) = Browser::logged_in(&web, "writer") else { return };
    let shows = |texts: &[&str]| {
        browser.see(texts);
        assert_eq!(browser.run("return document.images.length"), 0);
    };
    browser.enter("find", "<img\n");
    shows(&["Results for “<img”", "</textarea><img src=x>"]);
    browser.press("redvm");
    shows(&["<img src=x>", "<img src=s>", "memory 300M, kernel args <img/src=k>", "notes (3 lines)"]);
    assert!(!browser.text().contains("maxmem"));
    browser.press("Change of redvm");
    shows(&["Requested: memory 300M", "): memory, kernel args"]);
    browser.press("redvm");
    browser.press("Edit notes");
    shows(&["Edit notes: redvm"]);
    browser.confirm(&[("notes", "\nmore")]);
    assert_eq!(cluster.instance("redvm").notes, format!("{NOTES}\nmore"));

    browser.visit("silence?code=ENODETIME");
    browser.enter("reason", "<img src=r>\n");
    shows(&["Silences", "<img src=r>"]);
    assert!(!browser.text().contains("<img src=n>"));
    browser.press("Run a full check");
    shows(&["Checked 2 nodes", "<img src=n>"]);
    browser.press("Help");
    browser.until("return document.querySelector(':target').innerText == 'Problems'");
}
