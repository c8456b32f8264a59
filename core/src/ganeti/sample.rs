//! A small Ganeti configuration, for the examples of operations and for tests.

use serde_json::{Value, json};
use uuid::Uuid;

/// The value of every secret in the sample.
pub const SECRET: &str = "s3cr3t-value";
/// The templates of its instances, which are called `<template>1`.
pub const TEMPLATES: [&str; 6] = ["file", "sharedfile", "plain", "drbd", "rbd", "ext"];

fn id(kind: u128, number: usize) -> String {
    Uuid::new_v5(&Uuid::from_u128(kind), &number.to_le_bytes()).to_string()
}

fn disk(template: &str, number: usize, root: &str) -> Value {
    let volume = |name: &str| json!({ "dev_type": "plain", "logical_id": ["xenvg", name] });
    let logical_id = match template {
        "plain" => json!(["xenvg", "plain1.disk0"]),
        "drbd" => json!([id(1, 3), id(1, 2), 11_001, 1, 0, SECRET]),
        "rbd" => json!(["rbd", "rbd1.disk0"]),
        "ext" => json!(["loop", "ext1.disk0"]),
        _ => json!(["loop", format!("{root}/{template}/{template}1/disk0")]),
    };
    let children = (template == "drbd").then(|| [volume("drbd1.disk0_data"), volume("drbd1.disk0_meta")]);
    json!({ "uuid": id(5, number), "name": "root", "dev_type": template, "logical_id": logical_id, "children": children, "size": 9, "mode": "rw" })
}

fn instance(template: &str, number: usize) -> Value {
    let nic = json!({
        "uuid": id(6, number), "mac": format!("aa:00:00:77:00:0{number}"), "ip": format!("10.77.0.{}", number + 2),
        "network": id(3, 0), "nicparams": { "link": "br7" },
    });
    json!({
        "uuid": id(4, number), "name": format!("{template}1"), "primary_node": id(1, 2), "os": "none", "hypervisor": "kvm",
        "admin_state": "up", "disks_active": true, "disks": [id(5, number)], "nics": [nic], "hvparams": {},
        "beparams": { "vcpus": 2 }, "osparams_private": { "password": SECRET }, "tags": ["old"], "ctime": 1.5e9,
    })
}

/// Returns a `config.data` with three nodes, and an instance of each template on the second. Files are below `root`.
pub fn config(root: &str) -> Value {
    let node = |number| {
        let (name, ip) = (format!("node{number}"), format!("192.0.2.{number}"));
        (
            id(1, number),
            json!({ "name": name, "group": id(2, number / 3), "primary_ip": ip, "secondary_ip": ip, "tags": ["ssd"] }),
        )
    };
    let group = |name| json!({ "name": name, "networks": { id(3, 0): { "mode": "bridged", "link": "br7", "vlan": "" } } });
    let all = || TEMPLATES.into_iter().enumerate();
    json!({
        "version": 3_000_000,
        "cluster": {
            "uuid": id(0, 0), "cluster_name": "old.example.org", "master_node": id(1, 1), "master_ip": "192.0.2.100",
            "highest_used_port": 11_001, "tags": ["site:old"], "ipolicy": { "vcpu-ratio": 8 },
            "hvparams": { "kvm": { "acpi": true, "disk_cache": "default", "disk_type": "paravirtual", "vhost_net": false } },
            "beparams": { "default": { "maxmem": 32, "minmem": 32, "vcpus": 1 } },
            "nicparams": { "default": { "mode": "bridged", "link": "br0", "vlan": "" } },
            "osparams_private_cluster": { "none": { "token": SECRET } },
        },
        "nodes": Value::from_iter((1..=3).map(node)),
        "nodegroups": { id(2, 0): group("default"), id(2, 1): group("rack7") },
        "networks": { id(3, 0): {
            "name": "old", "network": "10.77.0.0/28", "gateway": "10.77.0.1", "ext_reservations": "1100000010000001",
        } },
        "instances": Value::from_iter(all().map(|(number, template)| (id(4, number), instance(template, number)))),
        "disks": Value::from_iter(all().map(|(number, template)| (id(5, number), disk(template, number, root)))),
    })
}

/// Returns the runtime file and the command line of the guest of `file1`, whose NIC was plugged into slot 20.
pub fn runtime() -> (Value, Vec<String>) {
    let line = format!("kvm -name file1 -m 64 -smp 2 -machine pc-i440fx-7.2 -uuid {}", id(4, 0));
    let line = Vec::from_iter(line.split(' ').map(str::to_owned));
    let (mut disk, mut nic) = (disk("file", 0, ""), instance("file", 0)["nics"][0].take());
    disk["hvinfo"] = json!({ "addr": "0xc" });
    nic["hvinfo"] = json!({ "addr": "0x14" });
    nic["nicparams"]["mode"] = json!("bridged");
    (json!([line, [nic], config("")["cluster"]["hvparams"]["kvm"], [[disk, null, null]]]), line)
}
