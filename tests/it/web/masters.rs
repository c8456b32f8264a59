//! How `muster-web` finds the master: on its own host or by a certificate, and after the master has died.

use serde_json::json;

use super::{ask, browser::Browser, serve_as};
use crate::harness::cluster::{Cluster, run};

#[test]
fn the_same_address_goes_on_answering_after_a_change_of_master() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    let dir = cluster.dir();
    for line in ["--gateway web", "joe"] {
        cluster.ok(&format!("cluster client-cert sign --role operator --out {} {line}", dir.display()));
    }
    cluster.ok("cluster client-cert list -o name,gateway").says(&["web  Y", "joe  N"]);
    let sockets: Vec<_> =
        (1..=3).map(|node| cluster.node_dir(node).join("run/master.sock").display().to_string()).collect();
    let ports: Vec<_> = (1..=3).map(|node| format!("{}:1810", cluster.address(node))).collect();
    let by_certificate = |name: &str| {
        let file = |file: &str| dir.join(file);
        let config = format!(
            "master = {:?}\ncert = {:?}\nkey = {:?}\nca = {:?}",
            ports.join(","),
            file(&format!("{name}.pem")),
            file(&format!("{name}.key")),
            file("ca.pem"),
        );
        serve_as(&cluster, &format!("by-{name}"), "", &config)
    };
    let webs = [serve_as(&cluster, "by-socket", &sockets.join(","), ""), by_certificate("web")];

    let writer = "writer:writer";
    let add = |name: &str| {
        let new = json!({ "name": name, "pnode": "node2", "disk_template": "diskless", "os": "none", "start": false });
        json!(["POST", "/2/instances", writer, new.to_string()])
    };
    let get = json!(["GET", "/2/instances", writer, ""]);
    let refused = &ask(&by_certificate("joe"), 1, std::slice::from_ref(&get))[0];
    assert!(refused.0 == 403 && refused.1.contains("it was signed without --gateway"), "{refused:?}");

    // A job that the next master inherits, and somebody who waits for it at each address.
    let gate = dir.join("gate");
    let wait = format!("while [ ! -e {} ]; do sleep 0.05; done", gate.display());
    cluster.script(2, "instance-add-pre.d", "10-wait", &wait);
    let (status, job) = ask(&webs[1], 1, &[add("web1")]).remove(0);
    assert_eq!(status, 200, "{job}");
    let path = format!("/2/jobs/{job}/wait");
    let follow = &[json!(["GET", path, writer, r#"{"fields": ["status"]}"#, "success"])];
    let Some(browser) = Browser::open(&format!("https://{}/console/jobs", webs[1].address)) else { return };
    browser.log_in("writer");
    browser.see(&["Creation of web1"]);
    std::thread::scope(|scope| {
        let following = webs.each_ref().map(|web| scope.spawn(move || ask(web, 1, follow).remove(0)));
        cluster.devcluster(&["kill", "master"]).exits(0);
        for (web, name) in webs.iter().zip(["web2", "web3"]) {
            let answers = ask(web, 1, &[get.clone(), add(name)]);
            assert!(answers.iter().all(|(status, _)| *status == 200), "{answers:?}");
        }
        std::fs::write(&gate, "").unwrap();
        for followed in following {
            let (status, text) = followed.join().unwrap();
            assert_eq!(status, 200, "{text}");
        }
    });
    // Its page was not loaded again.
    browser.see(&["Creation of web3"]);
    let mut jobs = cluster.gnt_command(&["job", "list", "-o", "user"]);
    jobs.env("MUSTER_SOCKET", sockets.join(","));
    run(jobs).exits(0).says(&["writer via web\n"]);
}
