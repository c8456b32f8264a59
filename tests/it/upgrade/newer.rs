//! Files of a newer release are refused with both versions, are never called damaged, and stay as they are.

use std::fs;

use crate::harness::cluster::{Cluster, Output, wait_for};

const NEWER: &str = "{\"version\":99,\"of\":\"the future\"}\n";
const UUID: &str = "00000000-0000-0000-0000-000000000001";

#[track_caller]
fn is_refused(output: Output, code: i32) {
    output.exits(code).says(&["has format version 99", "reads versions up to"]).does_not_say("damaged");
}

#[test]
fn a_daemon_does_not_start_on_a_newer_file() {
    let cluster = Cluster::up(1);
    for daemon in ["master", "node1"] {
        cluster.devcluster(&["kill", daemon]).exits(0);
    }
    for (program, file, text) in [
        ("noded", "node/node.json", NEWER),
        ("noded", "node/node.serial", NEWER),
        ("noded", "node/facts.json", NEWER),
        ("noded", "node/calls/hooks/99.pre.1.call", NEWER),
        ("noded", "node/calls/node/99.0.1.call", NEWER),
        ("noded", "node/calls/hooks/journal", NEWER),
        ("noded", &format!("node/qemu/{UUID}/guest.json"), NEWER),
        ("noded", &format!("node/mirrors/{UUID}.json"), NEWER),
        ("noded", &format!("node/serving/{UUID}/serving.json"), NEWER),
        ("masterd", "node/node.json", NEWER),
        ("masterd", "master/member.json", NEWER),
        ("masterd", "master/log.witness", "v99 of the future"),
    ] {
        let path = cluster.node_dir(1).join("state").join(file);
        let before = fs::read(&path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        is_refused(cluster.program(program, 1, &[]), 1);
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
        before.map_or_else(|_| fs::remove_file(&path), |before| fs::write(&path, before)).unwrap();
    }
    for daemon in ["node1", "master"] {
        cluster.devcluster(&["start", daemon]).exits(0);
    }
    cluster.ok("cluster verify");
}

#[test]
fn a_newer_export_token_request_cases_file_or_guest_is_refused() {
    let cluster = Cluster::with(&["--nodes", "2", "--bare"]);
    cluster.ok("cluster init --hypervisor fake dev");
    cluster.ok("instance add -t file -n node1 -s 1M -o none web1");
    cluster.ok("backup export -n node1 web1");
    let export = &cluster.exports()[0].uuid;
    fs::write(cluster.node_dir(1).join("export").join(export).join("manifest.json"), NEWER).unwrap();
    is_refused(
        cluster.gnt(&format!("backup import -t file -n node1 --src-node node1 --src-dir {export} web2")),
        1,
    );

    let file = cluster.dir().join("file");
    let (name, token) = (file.to_str().unwrap(), cluster.ok("node token create").stdout);
    fs::write(&file, token.replace("muster1:", "muster99:")).unwrap();
    is_refused(cluster.program("noded", 2, &["join", "--token-file", name]), 1);
    fs::write(&file, token).unwrap();
    fs::write(cluster.node_dir(2).join("state/node/enrolment.json"), NEWER).unwrap();
    is_refused(cluster.program("noded", 2, &["join", "--token-file", name]), 1);

    cluster.ok("hooks cases").says(&["{\"version\":1,"]);
    fs::write(&file, NEWER).unwrap();
    is_refused(cluster.gnt(&format!("hooks rehearse --cases {name} --set {}", cluster.dir().display())), 2);

    let guest = cluster.node_dir(1).join(format!("state/node/guests/{}.json", cluster.instance("web1").uuid));
    fs::write(guest, NEWER).unwrap();
    wait_for("verify names the guest's file", || {
        cluster.gnt("cluster verify").stdout.contains("format version 99")
    });
}
