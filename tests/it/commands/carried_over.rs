//! A recreated object keeps its attributes, and no file of the site is replaced.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};

use crate::{
    commands::as_typed::json_of,
    harness::cluster::{Cluster, devcluster_program, run},
};

/// A cluster with the instance a1 in a network, exported to node2.
fn exported() -> Cluster {
    let cluster = Cluster::up(2);
    for (name, range) in [("lan", "198.51.100.0/24"), ("dmz", "203.0.113.0/24")] {
        cluster.ok(&format!("network add --network {range} {name}"));
        cluster.ok(&format!("network connect --nic-parameters link=br0 {name} default"));
    }
    cluster.ok("instance add -t file -n node1 -s 1M -o none --network lan --ip 198.51.100.21 --tags prod a1");
    cluster.ok("backup export -n node2 a1");
    cluster
}

fn attributes(cluster: &Cluster, name: &str) -> Value {
    json_of(&cluster.ok(&format!("instance list --json -o ip,network,mac,tags {name}")))[0].clone()
}

const IMPORT: &str = "backup import -t file -n node1 --src-node node2 --src-dir a1";

#[test]
fn an_import_restores_address_network_mac_and_tags_unless_they_are_in_use() {
    let cluster = exported();
    let original = attributes(&cluster, "a1");
    assert_eq!((&original["ip"], &original["tags"]), (&json!("198.51.100.21"), &json!(["prod"])));
    cluster.ok(&format!("{IMPORT} clone")).says(&["gets a new MAC address", "gets no IP address", "a1 has"]);
    let clone = attributes(&cluster, "clone");
    assert_eq!(
        (&clone["ip"], &clone["network"], &clone["tags"]),
        (&Value::Null, &json!("lan"), &json!(["prod"]))
    );
    assert_ne!(clone["mac"], original["mac"]);

    cluster.ok("instance remove -f a1");
    cluster.ok(&format!("{IMPORT} a1")).does_not_say("gets no").does_not_say("gets a new");
    assert_eq!(attributes(&cluster, "a1"), original);

    // Two imports at once cannot both get the addresses. The network is found under its new name.
    cluster.ok("instance remove -f a1");
    cluster.ok("network rename lan office");
    cluster.script(1, "instance-add-pre.d", "10-slow", "sleep 0.3");
    for job in ["b1", "b2"].map(|name| cluster.submit(&format!("{IMPORT} {name}"))) {
        cluster.ok(&format!("job wait {job}"));
    }
    let (first, second) = (attributes(&cluster, "b1"), attributes(&cluster, "b2"));
    assert_eq!(
        (&first["mac"], &first["ip"], &first["network"]),
        (&original["mac"], &original["ip"], &json!("office"))
    );
    assert!(second["mac"] != first["mac"] && second["ip"].is_null(), "{second}");
}

#[test]
fn flags_override_what_an_import_restores() {
    let cluster = exported();
    cluster.ok("instance remove -f a1");
    let import = |flags: &str| {
        cluster.ok(&format!("{IMPORT} {flags} a1"));
        let found = attributes(&cluster, "a1");
        cluster.ok("instance remove -f a1");
        json!([found["network"], found["ip"], found["tags"]])
    };
    assert_eq!(import("--ip 198.51.100.22 --tags test"), json!(["lan", "198.51.100.22", ["test"]]));
    assert_eq!(import("--ip none --no-tags"), json!(["lan", null, []]));
    assert_eq!(import("--network dmz"), json!(["dmz", null, ["prod"]]));
    cluster.ok("network disconnect lan default");
    cluster.ok("network remove lan");
    cluster.gnt(&format!("{IMPORT} a1")).exits(1).says(&["there is no network lan", "--network none"]);
    assert_eq!(import("--network none"), json!([null, "198.51.100.21", ["prod"]]));
}

#[test]
fn signing_a_client_certificate_keeps_a_foreign_ca_file() {
    let cluster = Cluster::up(1);
    let out = tempfile::tempdir().unwrap();
    let sign = |name: &str| {
        cluster.gnt(&format!("cluster client-cert sign --role reader --out {} {name}", out.path().display()))
    };
    let ca = out.path().join("ca.pem");
    fs::write(&ca, "the site's own").unwrap();
    sign("one").exits(1).says(&["ca.pem exists"]);
    assert_eq!(fs::read_to_string(&ca).unwrap(), "the site's own");
    fs::remove_file(&ca).unwrap();
    sign("one").exits(0);
    sign("two").exits(0);
}

#[test]
fn the_installer_of_examples_and_devcluster_keep_the_sites_files() {
    let folder = tempfile::tempdir().unwrap();
    let files =
        ["effect-create-pre.d/10-allow-list", "node1/storage/disk"].map(|name| folder.path().join(name));
    for file in &files {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "mine").unwrap();
    }
    let mut install =
        Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples/hooks/install.sh"));
    install.arg(folder.path());
    run(install).exits(1).says(&["kept", "10-allow-list"]);
    let mut up = Command::new(devcluster_program());
    up.args(["up", "--nodes", "1", "--dir"]).arg(folder.path());
    run(up).exits(1).says(&["cannot replace", "node1/storage, which does not belong to a cluster"]);
    assert_eq!(files.map(|file| fs::read_to_string(file).unwrap()), ["mine", "mine"]);
}
