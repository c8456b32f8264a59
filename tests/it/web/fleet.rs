//! The console's pages about many instances: the overview, the list, selections and balancing.

use std::fs;

use muster_proto::v1::JobStatus;
use serde_json::json;

use super::{browser::Browser, pages, serve};
use crate::harness::cluster::{Cluster, wait_for};

fn cluster_with(nodes: u32, names: &[&str]) -> Cluster {
    let cluster = Cluster::up(nodes);
    for name in names {
        cluster.ok(&format!("instance add -t diskless -n node1 -o none {name}"));
    }
    cluster
}

#[test]
fn a_selection_survives_updates_and_is_restarted() {
    let cluster = cluster_with(1, &["web1", "web2", "web3", "web4"]);
    let web = serve(&cluster, "");
    let Some(browser) = Browser::logged_in(&web, "writer") else { return };
    browser.visit("instances?sort=memory");
    for name in ["web1", "web3", "web4"] {
        browser.click(&format!("//input[@value='{name}']"));
    }
    cluster.ok("instance modify -m 300M web2");
    cluster.ok("instance shutdown web4");
    browser.see(&["300M", "shut down", "3 selected"]);
    browser.press("Reboot");
    browser.see(&["web4 shut down does not apply"]);
    browser.press("Reboot");
    browser.see(&["Batch of 2 jobs", "2 succeeded"]);
    let rebooted = cluster.jobs().into_iter().map(|job| job.summary).filter(|it| it.contains("REBOOT"));
    assert_eq!(Vec::from_iter(rebooted), ["INSTANCE_REBOOT(web1)", "INSTANCE_REBOOT(web3)"]);

    browser.press("Instances");
    browser.click("//*[@id='select-all']");
    browser.see(&["4 selected"]);
    browser.click("//summary[@aria-label='Actions on web4']");
    browser.click("//details[@open]//a[.='Start']");
    browser.see(&["Start: web4"]);
}

#[test]
fn a_batch_stops_at_a_failure_and_reports_what_was_not_submitted() {
    let cluster = cluster_with(1, &["web1", "web2"]);
    let gate = cluster.dir().join("gate");
    let deny = format!("until [ -e {gate:?} ]; do sleep 0.05; done\n[ $GANETI_INSTANCE_NAME != web1 ]");
    cluster.script(1, "instance-shutdown-pre.d", "10-deny", &deny);
    let web = serve(&cluster, "");
    let post = |user, form| pages(&web, user, &[json!(["/console/selection/shutdown", form])]).remove(0);
    let (form, before) = (json!({ "instance": "web1 web2", "in_turn": "yes" }), cluster.last_job().id);
    assert_eq!(["reader", "writer", "writer"].map(|user| post(user, form.clone()).0), [403, 303, 303]);
    assert_eq!(cluster.last_job().id, before + 2, "the repeated form makes no jobs");
    fs::write(gate, "").unwrap();
    assert_ne!(cluster.job_end(before + 2).status(), JobStatus::Success);
    assert!(cluster.instance("web2").admin_up);

    let (status, page) = post("writer", json!({ "instance": "<img> web2" }));
    assert!(status == 409 && page.contains("1 of 2 jobs were submitted") && !page.contains("<img"), "{page}");
    let (status, page) =
        post("writer", json!({ "instance": String::from_iter((0..101).map(|it| format!("i{it} "))) }));
    assert!(status == 400 && page.contains("the limit is 100"), "{page}");
}

#[test]
fn a_balance_is_previewed_and_run_unless_its_instances_have_moved() {
    let names = ["web1", "web2", "web3", "web4"];
    let cluster = cluster_with(2, &names);
    let on = |node: &str| {
        Vec::from_iter(cluster.instances().into_iter().filter(|it| it.primary == node).map(|it| it.name))
    };
    wait_for("all nodes have reported", || cluster.nodes().iter().all(|node| node.commit_limit.is_some()));
    // The imbalance is then the same on any host.
    cluster.ok(&format!("cluster modify -B vcpus={}", cluster.nodes()[0].state.as_ref().unwrap().cpus));
    let web = serve(&cluster, "");
    let Some(browser) = Browser::logged_in(&web, "writer") else { return };
    let preview = || {
        browser.visit("balance");
        browser.press("Preview");
        browser.see(&["2 steps", "Run this plan"]);
        Vec::from_iter(names.into_iter().filter(|name| browser.text().contains(name)))
    };
    let moved = preview()[0];
    assert_eq!(on("node1"), names);
    cluster.ok(&format!("instance failover -f -n node2 {moved}"));
    browser.press("Run this plan");
    browser.see(&[&format!("{moved} has been moved or removed")]);
    cluster.ok(&format!("instance failover -f -n node1 {moved}"));

    let planned = preview();
    browser.press("Run this plan");
    browser.see(&["Balancing of the cluster", "Jobs that it submitted"]);
    assert_eq!(cluster.job_end(cluster.last_job().parent_job).child_jobs.len(), 2);
    assert_eq!(on("node2"), planned);
}

#[test]
fn the_instance_list_is_filtered_and_sorted() {
    let cluster = Cluster::up(2);
    for options in [
        "-n node1 -i 192.0.2.10 --tags db a",
        "-n node2 -i 192.0.2.9 --tags db2 -m 200M b",
        "-n node2 --no-start -m 150M c",
    ] {
        cluster.ok(&format!("instance add -t diskless -o none {options}"));
    }
    let web = serve(&cluster, "");
    for (query, expected) in [
        ("sort=-name", "cba"),
        ("sort=ip", "bac"),
        ("sort=memory", "bca"),
        ("tag=db", "a"),
        ("q=DB", "ab"),
        ("q=2.9", "b"),
        ("node=node2&status=stopped", "c"),
        ("node=node", ""),
        ("page=99", "abc"),
    ] {
        let page = pages(&web, "reader", &[json!([format!("/console/instances?{query}")])]).remove(0).1;
        assert_eq!(
            String::from_iter(page.split("/console/instances/").skip(1).map(|it| &it[..1])),
            expected,
            "{query}"
        );
    }
}

#[test]
fn the_overview_offers_a_fix_and_a_long_error_squeezes_no_column() {
    let cluster = cluster_with(3, &["web04.example.org"]);
    cluster.ok("instance add -t mirror -s 1M -m 200M -n node1:node2 -o none db1");
    cluster.script(
        1,
        "instance-shutdown-pre.d",
        "10-deny",
        &format!("echo {}the end; exit 1", "not today, ".repeat(60)),
    );
    cluster.gnt("instance shutdown web04").exits(1);
    cluster.faults(2, "[guest_start]\nfail = 'no'\n[disk_remove]\nfail = 'no'\n");
    cluster.gnt("instance add -t file -s 1M -n node2 -o none failed").exits(1);
    cluster.faults(2, "");
    cluster.ok("node modify --offline yes node3");
    assert_eq!(Vec::from_iter(cluster.nodes().iter().map(|node| node.reserved_memory_mib)), [0, 200, 0]);
    let web = serve(&cluster, "");
    let Some(browser) = Browser::logged_in(&web, "writer") else { return };
    browser.see(&["Memory by node", "Mark it online once it is repaired", "not today"]);
    assert!(!browser.text().contains("the end"));
    browser.click("//*[@id='failed']//summary[contains(., 'not today')]");
    browser.see(&["the end"]);
    assert_eq!(
        browser.run("return document.querySelector('#failed tr:last-child td a').getClientRects().length"),
        1
    );
    for fix in ["Repair job", "Mark online"] {
        browser.press(fix);
        browser.confirm(&[]);
        browser.press("Overview");
    }
    browser.see(&["no problems found"]);
}
