//! Standby instances, with two clusters and the real restic. `debian::standby` follows a full guest through S3.

mod kills;
mod pools;
mod promotion;
mod updates;

use crate::{
    backups::{disks, list},
    harness::cluster::{Cluster, Output, wait_until},
    offsite::vault::{KEEP_ONE, LIMIT, Vault, has_fuse, scramble},
};

pub(crate) const PAGE: &str = include_str!("../../../docs/backup/standby-instances.md");

/// Two clusters with one remote. The first has web1, and the second only reads.
pub(crate) struct Sites {
    pub(crate) first: Cluster,
    pub(crate) second: Cluster,
    vault: Vault,
}

/// Adds the remote to a second cluster.
pub(crate) fn add_remote(vault: &Vault, cluster: &Cluster) {
    vault.sh(cluster, "gnt-backup remote add --key-file vault.key vault $RESTIC_REPOSITORY").exits(0);
}

/// Waits until the standby instances have these values of the fields `name,generation,status`.
#[track_caller]
pub(crate) fn reach(cluster: &Cluster, expected: &str) {
    let is_so =
        wait_until(LIMIT / 2, || list(cluster, "backup standby list", "name,generation,status") == expected);
    assert!(is_so, "not {expected}: {}", cluster.ok("backup standby list").stdout);
}

impl Sites {
    /// Neither has a remote or an instance yet.
    fn empty(nodes: u32) -> Option<Self> {
        let up = || Sites { first: Cluster::up(1), second: Cluster::up(nodes), vault: Vault::new() };
        let sites = has_fuse().then(up)?;
        Some(Sites { vault: sites.vault.add(&sites.first, KEEP_ONE), ..sites })
    }

    /// The second has a standby instance of generation 1 on its last node, and updates it only on request.
    pub(crate) fn new(nodes: u32, mib: u64) -> Option<Self> {
        let sites = Sites::empty(nodes)?;
        sites.first.ok(&format!("instance add -t file -n node1 -s {mib}M -o none --no-start web1"));
        scramble(&sites.first, 0, mib);
        sites.upload();
        add_remote(&sites.vault, &sites.second);
        sites.second.ok("cluster watcher pause 1d");
        sites.second.ok("backup standby follow vault");
        sites.second.ok(&format!("backup standby update -n node{nodes} web1"));
        Some(sites)
    }

    /// Uploads a generation of web1, and returns its disks.
    fn upload(&self) -> Vec<Vec<u8>> {
        self.first.ok("backup export -n node1 --remote vault web1");
        disks(&self.first, "web1")
    }

    /// Runs a block of the manual's commands.
    #[track_caller]
    fn manual(&self, cluster: &Cluster, heading: &str, number: usize) -> Output {
        let lines = self.vault.block_of(PAGE, heading, number).replace("--credentials-file s3.env", "");
        let lines = lines.replace("s3:https://s3.example.org", "$PWD").replace("node3", "node1");
        self.vault.sh(cluster, &lines).exits(0)
    }

    /// Returns the recorded generation of the standby instance, and the disks that a user of it gets.
    fn held(&self) -> (usize, Vec<Vec<u8>>) {
        self.second.ok("instance clone --no-start web1 copy");
        let found = disks(&self.second, "copy");
        self.second.ok("instance remove -f copy");
        (list(&self.second, "backup standby list", "generation").parse().unwrap(), found)
    }
}
