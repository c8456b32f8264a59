//! The console as people use it: in a browser.

use std::fs;

use super::{browser::Browser, pages, serve};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests,
};

/// Passes when the file beside it is there.
fn wait_for_file(cluster: &Cluster, node: u32, directory: &str, then: &str) -> std::path::PathBuf {
    let file = cluster.dir().join(format!("go-{node}-{directory}"));
    let body = format!("while [ ! -e '{}' ]; do sleep 0.05; done\n{then}", file.display());
    cluster.script(node, directory, "20-window", &body);
    file
}

/// Creates an instance with the form, and opens its page.
fn create_web1(cluster: &Cluster, browser: &Browser) {
    browser.visit("new-instance");
    browser.click("//summary[.='Storage and placement']");
    for (field, value) in [
        ("name", "web1"),
        ("primary", "node9"),
        ("template", "on one node"),
        ("disk", "16"),
        ("memory", "96"),
        ("os", "tiny"),
    ] {
        browser.enter(field, value);
    }
    // Before it is sent.
    browser.see(&["This would be refused", "node9"]);
    browser.enter("primary", "node1");
    browser.see(&["No hook scripts run before this operation"]);
    // A creation that outlasts the form's wait continues on the list.
    let go = wait_for_file(cluster, 1, "instance-add-post.d", "exit 0");
    browser.press("Create instance");
    browser.see(&["Creation of web1", "Any status"]);
    fs::write(go, "").unwrap();
    browser.see(&["Creation of web1", "success"]);
    browser.press("web1");
}

/// Follows an operator through a creation, a denied change, a canceled job and the serial console.
#[test]
fn an_instance_is_made_denied_a_change_typed_into_and_its_job_canceled() {
    let cluster = guests::cluster(2);
    let web = serve(&cluster, "novnc_dir = '/nonexistent'\nxterm_dir = '/nonexistent'");
    let Some(browser) = Browser::open(&format!("https://{}/", web.address)) else { return };
    browser.enter("name", "writer");
    browser.enter("password", "nonsense");
    browser.press("Log in");
    browser.see(&["wrong username or password"]);
    browser.log_in("writer");
    browser.see(&["dev", "2 of 2 nodes up"]);

    create_web1(&cluster, &browser);

    // The page has all that comes without being loaded again.
    let why = "no window for <img src=x onerror=document.title=1> today";
    cluster.script(1, "instance-modify-pre.d", "10-quota", "exit 0");
    let go = wait_for_file(&cluster, 1, "instance-modify-pre.d", &format!("echo '{why}' >&2\nexit 3"));
    browser.press("Modify");
    browser.enter("memory", "128");
    browser.see(&["2 scripts will run before this operation and can deny it"]);
    browser.press("Modify");
    browser.open_job();
    browser.see(&["10-quota\t20-window", "ok", "running"]);
    fs::write(go, "").unwrap();
    browser.see(&["Denied by hooks on node1; nothing was changed", "exit 3", why]);
    assert_eq!(browser.run("return document.images.length"), 0);

    let _window = wait_for_file(&cluster, 1, "instance-shutdown-pre.d", "exit 0");
    browser.go(&format!("https://{}/console/instances/web1/shutdown", web.address));
    browser.press("Shut down");
    browser.open_job();
    browser.see(&["running", "20-window"]);
    browser.press("Cancel job");
    browser.see(&["A running job stops at its next safe point"]);
    browser.press("Cancel job");
    browser.see(&["canceled"]);

    guests::booted(&cluster, 1, "web1", 1);
    // Another spelling of the name.
    browser.visit("instances/WEB1/screen");
    browser.see(&["apt install novnc"]);
    browser.press("Serial console");
    browser.see(&["apt install node-xterm"]);
    browser.enter("line", "record write 3; record count\n");
    browser.see(&["RECORDS 3"]);
    assert_eq!(cluster.instance("web1").memory_mib, 96);

    cluster.unscript(1, "instance-modify-pre.d", "20-window");
    browser.go(&format!("https://{}/console/instances/web1/modify", web.address));
    browser.run("document.querySelectorAll('details').forEach(it => it.open = true)");
    browser.enter("hv.cpu_cores", "many");
    browser.see(&["cpu_cores=many: expected a whole number"]);
    browser.enter("hv.cpu_cores", "1");
    browser.enter("hv.disk_cache", "writethrough");
    browser.see(&["1 script will run"]);
    browser.press("Modify");
    browser.see(&["success"]);
    browser.see(&[
        "Pending until the next start",
        "disk cache\tauto\twritethrough",
        &cluster.instance("web1").mac,
    ]);
}

#[test]
fn everything_can_be_done_without_scripts() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t diskless -n node1 -o none web1");
    let web = serve(&cluster, "");
    let start = format!("https://{}/console", web.address);
    let Some(browser) = Browser::open(&start) else { return };
    browser.ignore_scripts();
    browser.log_in("writer");
    for press in ["Instances", "web1", "Modify"] {
        browser.press(press);
    }
    browser.enter("memory", "much");
    browser.press("Update preview");
    browser.see(&["memory is \"much\": "]);
    browser.enter("memory", "256");
    browser.press("Modify");
    browser.see(&["Change of web1"]);
    wait_for("the page says so when it is loaded again", || {
        browser.go(&browser.address());
        browser.text().contains("success")
    });
    assert_eq!(cluster.instance("web1").memory_mib, 256);
}

#[test]
fn nobody_gets_in_with_a_forged_session_or_by_another_sites_page() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t diskless -n node1 -o none web1");
    let web = serve(&cluster, "");
    let start = format!("https://{}/console", web.address);
    let Some(browser) = Browser::open(&start) else { return };
    browser.run("document.cookie = '__Host-muster=00112233; Path=/; Secure'; return 1");
    browser.go(&format!("{start}/jobs"));
    browser.see(&["Password"]);
    browser.log_in("writer");
    assert!(browser.address().ends_with("/console/jobs"), "where he wanted to go");
    assert_eq!(browser.run("return document.cookie"), "", "scripts can't read the session");
    for address in ["instances/web1/shutdown", "logout"] {
        let form =
            format!("data:text/html,<form method=post action={start}/{address}><button>Win</button></form>");
        browser.go(&form);
        browser.press("Win");
        browser.see(&["Access denied", "cross-site requests are refused"]);
    }
    browser.go(&start);
    browser.see(&["Log out"]);
    let jobs = || cluster.gnt("job list").exits(0).stdout;
    assert!(!jobs().contains("SHUTDOWN"), "{}", jobs());
    // Who is taken out of the file is out.
    fs::write(cluster.dir().join("web/users"), "reader reader read\n").unwrap();
    wait_for("the session ends with its user", || {
        browser.go(&start);
        browser.text().contains("Password")
    });
}

#[test]
fn a_renamed_instance_has_its_backups_under_both_names() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -n node1 -s 4M -o none --no-start web1");
    cluster.ok("backup export -n node1 --incremental web1");
    cluster.ok("instance rename web1 web2");
    let web = serve(&cluster, "");
    let requests = ["web1", "web2"].map(|name| serde_json::json!([format!("/console/backups/{name}")]));
    for (status, page) in pages(&web, "reader", &requests) {
        assert!(status == 200 && page.contains("generation 1"), "{status}: {page}");
    }
}
