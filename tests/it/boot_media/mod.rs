//! Real guests with UEFI, CD-ROM drives, seeds, VNC ports and user-mode networking.

pub(crate) mod cdrom;
mod microsoft_cas;
mod restart_check;
mod seed;
mod uefi;
mod user_network;
mod vnc_port;

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use crate::harness::{
    cluster::{Cluster, wait_until},
    guests::{BOOT_LIMIT, said},
};

/// Creates a directory that hypervisor parameters may name.
fn allowed_directory(cluster: &Cluster) -> PathBuf {
    let directory = cluster.dir().join("media");
    fs::create_dir(&directory).unwrap();
    cluster.ok(&format!("cluster modify --allow-path {}", directory.display()));
    directory
}

fn write(path: &Path, content: &[u8], mode: u32) {
    fs::write(path, content).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// Waits until a text is in the console log of `web1` on a node.
#[track_caller]
fn prints(cluster: &Cluster, node: u32, text: &str) {
    let printed = wait_until(BOOT_LIMIT, || said(cluster, node, "web1").contains(text));
    assert!(printed, "{text:?} is not in {:?}", said(cluster, node, "web1"));
}
