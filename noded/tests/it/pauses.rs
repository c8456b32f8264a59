//! The reasons for a pause, as a restarted daemon finds them.

use std::fs;

use muster_proto::v1::{DiskResize, node_call::Call};
use serde_json::{Value, json};

use crate::{
    data_certificates::new_ca,
    hosts::Host,
    program::{uuid, wait_for},
    qemu::{guest, reboot, start},
};

// The files of 0.2.0.
const CAPTURE: (&str, &str) = ("paused", "");
const ARRIVAL: (&str, &str) = ("incoming.json", r#"{"version":1,"peer":"node2"}"#);
const COPY: (&str, &str) = ("moving.json", r#"{"version":1,"targets":[],"paused":false}"#);
const SWITCH: (&str, &str) = ("moving.json", r#"{"version":1,"targets":[],"paused":true}"#);
const MIGRATION: (&str, &str) = (
    "sending.json",
    r#"{"version":1,"peer":"node2","address":"127.0.0.1","port":1,"ran":true,"ended":null,"gone":false}"#,
);

/// Starts a guest whose disk has 16 MiB, in a volume of 20 MiB without a size limit.
async fn host_with_guest() -> Host {
    let host = Host::start(&new_ca(), 1).await;
    host.disk(2).await;
    let resize = DiskResize { disk_uuid: uuid(2), size_mib: 20, volume: None };
    host.bench.call(Call::DiskResize(resize)).await.expect("it grows");
    host.bench.call(start(guest("none"))).await.expect("it starts");
    host
}

fn status(host: &Host) -> Value {
    host.bench.qmp("query-status", &json!({}))["status"].take()
}

/// Lets a new daemon find the guest paused with these files, and waits until it has removed the first.
async fn restart_with(host: &mut Host, files: &[(&str, &str)]) {
    host.bench.program.kill();
    host.bench.qmp("stop", &json!({}));
    let folder = host.bench.folder();
    for (name, content) in files {
        fs::write(folder.join(name), content).expect("the directory exists");
    }
    host.bench.program.begin().await;
    wait_for(async || (!folder.join(files[0].0).exists()).then_some(())).await;
}

#[tokio::test]
async fn a_guest_resumes_only_when_its_last_reason_ends() {
    let mut host = host_with_guest().await;
    for (other, expected) in [
        (COPY, "running"),
        (SWITCH, "paused"),
        (("moving.json", "{"), "paused"),
        (ARRIVAL, "paused"),
        (("powering_off", ""), "paused"),
        (("found_paused", ""), "paused"),
    ] {
        restart_with(&mut host, &[CAPTURE, other]).await;
        assert_eq!(status(&host), expected, "{other:?}");
        fs::remove_file(host.bench.folder().join(other.0)).unwrap();
    }
    restart_with(&mut host, &[CAPTURE, MIGRATION]).await;
    assert_eq!(status(&host), "paused");
    host.cancel().await.unwrap();
    assert_eq!(status(&host), "running");
}

#[tokio::test]
async fn an_interrupted_growth_gets_its_size_limit_back_and_never_shrinks_a_disk() {
    let mut host = host_with_guest().await;
    let node = "disk00000000000000000002";
    let medium = |host: &Host| host.bench.qmp("query-block", &json!({}))[0]["inserted"].take();
    // The disk has 16 MiB, so the first record is outdated.
    for (size_mib, expected_mib) in [(15, 20), (17, 17)] {
        let limited = json!({
            "driver": "raw", "node-name": node, "file": format!("{node}-file"), "size": size_mib << 20,
            "cache": { "direct": medium(&host)["cache"]["direct"] },
        });
        let record = json!({ "version": 1, "volume": uuid(2), "size_mib": size_mib, "limited": limited });
        restart_with(&mut host, &[("growing.json", &record.to_string())]).await;
        assert_eq!(medium(&host)["image"]["virtual-size"], expected_mib << 20);
        assert_eq!(status(&host), "running");
    }
}

#[tokio::test]
async fn a_guest_that_has_left_is_not_rebooted() {
    let ca = new_ca();
    let (one, two) = (Host::start(&ca, 1).await, Host::start(&ca, 2).await);
    let mut diskless = guest("none");
    diskless.disks.clear();
    one.bench.call(start(diskless.clone())).await.unwrap();
    one.send(&two, two.receive(diskless, "node1").await.unwrap()).await.unwrap();
    // This is the state after a daemon has died in the middle of the switchover.
    one.bench.qmp("migrate-continue", &json!({ "state": "pre-switchover" }));
    wait_for(async || (status(&one) == "postmigrate").then_some(())).await;
    let refused = one.bench.call(reboot(0)).await.unwrap_err();
    assert!(refused.contains("paused for a migration"), "{refused}");
    assert_eq!(status(&one), "postmigrate");
}
