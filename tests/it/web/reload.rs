//! Reloading `muster-web`, and its start without a master.

use std::{fs, process::Command};

use serde_json::json;

use super::{Web, ask, serve};
use crate::{
    daemons::reload::request,
    harness::cluster::{Cluster, run, wait_for},
};

fn anonymous(web: &Web) -> (u16, String) {
    ask(web, 1, &[json!(["GET", "/2/info", "", ""])]).remove(0)
}

#[test]
fn a_renewed_certificate_is_served_and_a_broken_one_is_not() {
    let cluster = Cluster::up(1);
    let web = serve(&cluster, "");
    let directory = cluster.dir().join("web");
    let shell = |line: &str| {
        let mut command = Command::new("sh");
        command.args(["-ec", line]).current_dir(&directory);
        run(command).exits(0)
    };
    let subject =
        || shell(&format!("openssl s_client -connect {} | openssl x509 -noout -subject", web.address));
    let reload = || request("muster-web", &web.process.id().to_string());
    shell("openssl req -x509 -newkey ed25519 -nodes -subj /CN=renewed -keyout new.key -out cert.pem");
    reload().exits(1).says(&["nothing was changed", "does not match the certificate"]);
    subject().does_not_say("renewed");
    shell("mv new.key key.pem; echo 'open_reads = true' >>web.toml");
    assert_eq!(anonymous(&web).0, 401);
    reload().exits(0).says(&["applied: open_reads, the server certificate"]);
    subject().says(&["renewed"]);
    assert_eq!(anonymous(&web).0, 200);

    shell("sed -i s/127.0.0.1:0/127.0.0.1:1/ web.toml");
    reload().exits(1).says(&["a restart is needed to apply: listen"]);
    shell("rm cert.pem key.pem");
    reload().exits(1).says(&["nothing was changed"]);
    assert!(!fs::exists(directory.join("cert.pem")).unwrap(), "a reload made a self-signed certificate");
    subject().says(&["renewed"]);
}

#[test]
fn without_a_master_the_port_is_open_and_says_why() {
    let cluster = Cluster::up(1);
    cluster.devcluster(&["kill", "master"]).exits(0);
    let web = serve(&cluster, "open_reads = true");
    let (status, text) = anonymous(&web);
    assert!(status == 503 && text.contains("waiting for the master: cannot reach"), "{status} {text}");
    cluster.devcluster(&["start", "master"]).exits(0);
    wait_for("the console to connect", || anonymous(&web).0 == 200);
}
