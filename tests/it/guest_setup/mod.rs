//! cloud-init settings, and private and secret OS parameters, with the fake hypervisor.

mod audit;
mod flags;
mod rules;
mod web;

use std::fs;

use muster_core::cloud_init::SshKey;
use muster_proto::v1::CloudInitInfo;

use crate::harness::cluster::Cluster;

const ADD: &str = "instance add -t file -n node1 -s 1M";

/// Starts a cluster whose nodes have the OS definition `debian`, with the parameters `password` and `token`.
fn cluster(nodes: u32) -> Cluster {
    let cluster = Cluster::up(nodes);
    for node in 1..=nodes {
        cluster.os(node, "debian", "exit 0");
        fs::write(cluster.os_dir(node, "debian").join("parameters.list"), "password\ntoken\n").unwrap();
    }
    cluster
}

/// Writes a user's file, and returns its path.
fn file(cluster: &Cluster, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = cluster.dir().join(name);
    fs::write(&path, content).unwrap();
    path.display().to_string()
}

fn key(number: u8) -> String {
    SshKey::example(number).into()
}

fn key_file(cluster: &Cluster, number: u8) -> String {
    file(cluster, &format!("{number}.pub"), key(number) + "\n")
}

/// Uploads an image named `cloud`.
fn add_image(cluster: &Cluster) {
    let mut disk = vec![0; 1 << 20];
    disk[510..512].copy_from_slice(&[0x55, 0xaa]);
    cluster.ok(&format!("os add cloud {}", file(cluster, "cloud.raw", disk)));
}

#[track_caller]
fn seed(cluster: &Cluster, instance: &str) -> CloudInitInfo {
    cluster.instance(instance).cloud_init.expect("the instance has a seed")
}
