//! The console's forms, each reached by its button and checked by its effect.

use std::fs;

use serde_json::json;

use super::{browser::Browser, pages, serve, serve_as};
use crate::harness::cluster::{Cluster, wait_for};

#[test]
fn maintenance_is_run_and_a_deferred_job_is_retried() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t diskless -n node2 -o none web1");
    let web = serve(&cluster, "");
    let Some(browser) = &Browser::logged_in(&web, "admin") else { return };
    browser.act("maintenance?q=node2", "Start maintenance", &[]);
    browser.open_job();
    browser.see(&["Jobs that it submitted", "web1"]);
    wait_for("the node is empty", || cluster.instance("web1").primary == "node1");
    browser.visit("");
    browser.click("//summary[.='Silenced or planned (1)']");
    browser.press("End maintenance");
    browser.confirm(&[]);
    assert_eq!(cluster.nodes()[1].mode, "");
    let gate = cluster.dir().join("gate");
    cluster.script(
        2,
        "node-roll.d",
        "10-fail",
        &format!("until [ -e {gate:?} ]; do sleep 0.05; done; exit 1"),
    );
    browser.act("maintenance", "Start roll", &[("nodes", "node2")]);
    let (status, page) = pages(&web, "admin", &[json!(["/console/skip-roll", { "form": "1" }])]).remove(0);
    assert!(status == 400 && page.contains("the roll is still running"), "{page}");
    fs::write(gate, "").unwrap();
    browser.press("Maintenance");
    browser.see(&["stopped", "Resume roll"]);
    browser.act("maintenance", "Abort roll", &[]);
    browser.press("Maintenance");
    browser.press("Pause for an hour");
    browser.press("Continue");
    browser.see(&["No roll is in progress", "Pause for an hour"]);

    cluster.script(1, "instance-shutdown-pre.d", "10-window", "echo not before six; exit 75");
    cluster.ok("hooks policy set instance-shutdown-pre.d defer=on defer_interval=1h defer_deadline=3d");
    browser.press("Deferred");
    let job = cluster.submit("instance shutdown web1");
    browser.see(&["not before six"]);
    browser.press("Retry now");
    // A part of the page that holds a form is updated too.
    browser.see(&["Retried by", "Retry now"]);
    cluster.ok(&format!("job cancel {job}"));
    browser.until("return document.querySelector('#state .badge').innerText == 'canceled'");
}

#[test]
fn buttons_follow_the_lower_of_the_users_and_the_daemons_role() {
    let cluster = Cluster::up(1);
    let (dir, master) = (cluster.dir().display(), cluster.address(1));
    for (role, expected) in [("reader", [false, false]), ("operator", [true, false]), ("admin", [true, true])]
    {
        cluster.ok(&format!("cluster client-cert sign --gateway --role {role} --out {dir} {role}"));
        let config = format!(
            "master = '{master}:1810'\ncert = '{dir}/{role}.pem'\nkey = '{dir}/{role}.key'\nca = '{dir}/ca.pem'"
        );
        let (status, page) =
            pages(&serve_as(&cluster, role, "", &config), "admin", &[json!(["/console/maintenance"])])
                .remove(0);
        assert_eq!(
            (status, ["/drain", "/start-maintenance"].map(|it| page.contains(it))),
            (200, expected),
            "{page}"
        );
    }
}

#[test]
fn bad_input_is_named_and_kept_in_the_form() {
    let cluster = Cluster::up(1);
    let (web, before) = (serve(&cluster, ""), cluster.last_job().id);
    for (field, value, error) in [
        ("memory", "1,5G", "memory is &quot;1,5G"),
        ("disk", "-1", "disk is &quot;-1"),
        ("vcpus", "0", "cannot be 0"),
        ("os", "", "Image&quot; is empty"),
    ] {
        let mut form = json!({ "name": "web1", "os": "none" });
        form[field] = value.into();
        let (status, page) = pages(&web, "writer", &[json!(["/console/new-instance", form])]).remove(0);
        assert!(status == 400 && page.contains(error) && page.contains(r#"value="web1""#), "{field}: {page}");
    }
    assert_eq!(cluster.last_job().id, before);
}

mod long {
    use super::*;

    #[test]
    fn networks_and_devices_are_edited() {
        let cluster = Cluster::up(2);
        let web = serve(&cluster, "");
        let Some(browser) = &Browser::logged_in(&web, "writer") else { return };
        browser.act(
            "networks",
            "Add network",
            &[("name", "lan"), ("subnet", "192.0.2.0/24"), ("gateway", "192.0.2.1")],
        );
        browser.act("networks/lan", "Modify", &[("reserve", "192.0.2.2, 192.0.2.3")]);
        browser.act("networks/lan", "Connect", &[("group", "default"), ("link", "br0")]);
        browser.act(
            "instances",
            "Create instance",
            &[("name", "web1"), ("os", "none"), ("memory", "0.25G"), ("disk", "4M")],
        );
        let web1 = || cluster.instance("web1");
        assert_eq!((web1().memory_mib, web1().secondaries.len()), (256, 1));
        assert!(web1().be_params.iter().all(|it| it.name != "vcpus"), "the default stays inherited");

        browser.act("instances/web1", "Add disk", &[("size", "2M"), ("name", "data")]);
        browser.act("instances/web1#disks", "Remove", &[("confirm", "web1")]);
        browser.act("instances/web1", "Grow", &[("size", "3M")]);
        assert_eq!(
            Vec::from_iter(web1().disks.iter().map(|it| (it.name.as_str(), it.size_mib))),
            [("data", 3)]
        );

        assert_eq!(web1().ip(), "192.0.2.4", "the only network is the default");
        browser.act("instances/web1#nics", "Edit", &[("ip", "192.0.2.9")]);
        assert_eq!((web1().ip(), web1().network()), ("192.0.2.9", "lan"));
        browser.act("instances/web1", "Add NIC", &[("name", "second")]);
        browser.act("instances/web1#nics", "Remove", &[]);
        assert_eq!(Vec::from_iter(web1().nics.iter().map(|it| it.name())), ["second"]);
        browser.act("instances/web1", "Add tags", &[("tags", "a b")]);
        browser.act("instances/web1", "Remove tags", &[("tags", "a")]);
        assert_eq!(web1().tags, ["b"]);

        browser.act("instances/web1", "Modify", &[("memory", "0.5G")]);
        browser.see(&["512M pending"]);
        browser.act("instances/web1", "Apply with a reboot", &[]);
        wait_for("the guest has the memory", || web1().running.is_some_and(|it| it.memory_mib == 512));
        browser.act("networks/lan", "Disconnect", &[]);
        browser.act("networks/lan", "Remove", &[]);
        cluster.ok("network list").does_not_say("lan");
    }

    #[test]
    fn snapshots_backups_and_pools_are_managed() {
        let cluster = Cluster::up(1);
        cluster.ok("instance add -t file -s 2M -m 100M -n node1 -o none --no-start web1");
        let web = serve(&cluster, "");
        let Some(browser) = &Browser::logged_in(&web, "admin") else { return };
        browser.act("instances/web1", "Take snapshot", &[]);
        cluster.ok("instance modify -m 200M web1");
        browser.act("instances/web1", "Back up", &[("node", "node1")]);
        browser.act("instances/web1#snapshots", "Clone", &[("name", "earlier")]);
        assert_eq!(cluster.instance("earlier").memory_mib, 100);
        browser.act("instances/web1", "Roll back", &[("confirm", "web1")]);
        browser.act("instances/web1#snapshots", "Remove", &[]);
        assert_eq!((cluster.instance("web1").memory_mib, cluster.instance("web1").snapshots.len()), (100, 0));

        cluster.ok("backup export -n node1 --incremental web1");
        cluster.ok("instance remove -f web1");
        browser.press("Backups");
        browser.press("web1");
        browser.click("//tr[contains(., 'generation 1')]//a[.='Restore as new']");
        browser.confirm(&[("name", "web2")]);
        assert_eq!(cluster.instance("web2").memory_mib, 200);
        browser.act("backups/web1", "Verify", &[]);
        browser.act("backups/web1", "Remove", &[]);
        assert_eq!(
            Vec::from_iter(cluster.exports().into_iter().map(|it| it.generation.unwrap().number)),
            [1]
        );

        browser.act("backups", "Add schedule", &[("name", "nightly"), ("node", "node1"), ("tags", "prod")]);
        browser.act("backups", "Edit", &[("keep_daily", "3")]);
        browser.press("Backups");
        browser.see(&["3 daily, 4 weekly", "tags: prod"]);
        browser.act("backups", "Remove", &[]);
        cluster.ok("backup schedule list").does_not_say("nightly");

        let directory = cluster.dir().join("fast");
        fs::create_dir(&directory).unwrap();
        browser.act(
            "pools",
            "Add pool",
            &[("name", "fast"), ("params", &format!("dir={}", directory.display()))],
        );
        browser.act("instances/web2", "Move disks", &[("pool", "fast")]);
        assert_eq!(cluster.instance("web2").disks[0].pool, "fast");
        browser.act("instances/web2#state", "Remove", &[("confirm", "web2")]);
        browser.act("pools/fast", "Remove", &[]);
        cluster.ok("storage list").does_not_say("fast");
    }
}
