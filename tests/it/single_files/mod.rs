//! Single files from backups, with the real libguestfs. `debian::standby` reads the backup of a running guest.

mod access;
mod contents;
mod readers;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use crate::{
    backups::disk_files,
    harness::{
        cluster::{Cluster, Output, start},
        node_programs::is_online,
        python::tests_dir,
        tools::not_run,
    },
    offsite::vault::{Vault, has_fuse},
};

fn fixtures() -> PathBuf {
    tests_dir().join(".cache/guestfs")
}

/// Returns the file with the variables that give libguestfs a kernel.
pub(crate) fn variables() -> PathBuf {
    fixtures().join("env")
}

/// Restarts a node's daemon with further settings, and with those variables.
pub(crate) fn restart_reader(cluster: &Cluster, node: u32, settings: &str, appliance: Option<&Path>) {
    let (file, name) = (cluster.node_dir(node).join("noded.toml"), format!("node{node}"));
    fs::write(&file, format!("{settings}\n{}", fs::read_to_string(&file).unwrap())).unwrap();
    cluster.devcluster(&["kill", &name]).exits(0);
    let (mut command, variables) = (cluster.devcluster_command(&["start", &name]), variables());
    command
        .envs(fs::read_to_string(variables).unwrap_or_default().lines().filter_map(|it| it.split_once('=')));
    command.envs(appliance.map(|path| ("LIBGUESTFS_PATH", path)));
    start(command, "").finish().exits(0);
    is_online(cluster, node);
}

/// Builds the fixtures if necessary, and returns whether this machine can.
pub(crate) fn has_guestfs() -> bool {
    if !rustix::process::geteuid().is_root() {
        not_run("single files from backups: these tests need root");
        return false;
    }
    let script = Command::new(tests_dir().join("guest/guestfs.sh"));
    start(script, "").finish_within(Duration::from_secs(900)).exits(0);
    has_fuse()
}

/// A cluster whose node1 stores and reads the backups, and a directory for the user's files.
pub(crate) struct Lab {
    pub(crate) cluster: Cluster,
    pub(crate) vault: Vault,
}

impl Lab {
    pub(crate) fn new(settings: &str) -> Option<Self> {
        has_guestfs().then(|| {
            let cluster = Cluster::up(1);
            restart_reader(&cluster, 1, settings, None);
            cluster.ok("cluster modify --ipolicy-disk-ratio 1000");
            Lab { cluster, vault: Vault::new() }
        })
    }

    /// Runs shell lines, in which `$F` is the directory of the fixtures.
    pub(crate) fn sh(&self, lines: &str) -> Output {
        self.vault.sh(&self.cluster, &format!("PATH=$PATH:/usr/sbin F={}\n{lines}", fixtures().display()))
    }

    /// Creates an instance with a disk for each of these images.
    pub(crate) fn create(&self, flags: &str, name: &str, images: &[&str]) {
        let mut add = format!("gnt-instance add -t file -n node1 -o none --no-nics --no-start {flags}");
        for (index, image) in images.iter().enumerate() {
            add += &format!(" --disk {index}:size=$(($(stat -c %s {image}) >> 20))M");
        }
        self.sh(&format!("{add} {name}")).exits(0);
        for (image, disk) in images.iter().zip(disk_files(&self.cluster, name)) {
            self.sh(&format!("dd if={image} of={} bs=64K conv=notrunc,sparse", disk.display())).exits(0);
        }
    }

    /// Overwrites the start of an instance's disk with an ext4 that has the files of a directory.
    fn format(&self, name: &str, directory: &str, mib: u64) {
        let disk = disk_files(&self.cluster, name).remove(0);
        self.sh(&format!("mke2fs -qF -t ext4 -d {directory} {} {mib}M", disk.display())).exits(0);
    }

    /// Lists the QEMU processes of its readers.
    fn appliances(&self) -> Vec<String> {
        let pattern = format!("^[^ ]*qemu-system.*{}", self.cluster.dir().display());
        self.sh(&format!("pgrep -f '{pattern}'")).stdout.lines().map(str::to_owned).collect()
    }
}
