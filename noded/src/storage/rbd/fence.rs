//! Blocklists the clients of a lost node.
//!
//! Ceph forgets a frozen client after 30 s, and lets it write again when it thaws. Each node therefore records the addresses
//! of an image's clients before its guest runs. The record is an attribute of a RADOS object beside the image, because the
//! image's own metadata can be changed only through the holder of its lock.

use std::collections::BTreeSet;

use muster_core::storage::VolumeRef;
use serde::Deserialize;

use super::driver::Rbd;
use crate::storage::{StorageError, driver::Fencing};

/// A year. A suspended host may come back long after Ceph's default of an hour.
const BLOCKLIST_S: &str = "31536000";
/// The errors of `rados`, whose exit status is always 1, for a missing object and a missing attribute.
const ABSENT: [&str; 2] = ["(2) No such file", "(61) No data available"];

#[derive(Deserialize)]
struct Client {
    address: String,
}

#[derive(Deserialize)]
struct Status {
    watchers: Vec<Client>,
}

/// Whether an address names one client. Without a nonce, it would blocklist its whole host.
fn is_one_client(address: &str) -> bool {
    let has_nonce =
        address.rsplit_once('/').is_some_and(|(_, nonce)| nonce.parse().is_ok_and(|nonce: u32| nonce > 0));
    has_nonce && !address.starts_with('-')
}

impl Rbd {
    pub(super) fn watchers(&self, volume: &VolumeRef) -> Result<Vec<String>, StorageError> {
        let status: Status = self.on(volume, &["status", "--format", "json"])?.json()?;
        Ok(status.watchers.into_iter().map(|client| client.address).collect())
    }

    fn on_record(
        &self,
        volume: &VolumeRef,
        command: &str,
        arguments: &[&str],
    ) -> Result<String, StorageError> {
        self.tool(Some(volume), &["rados", command, &format!("muster_clients.{}", volume.id())])?
            .args(arguments)
            .run()
    }

    /// Runs a command on a record that may not exist. The caller has just seen that the pool does.
    fn on_optional_record(
        &self,
        volume: &VolumeRef,
        command: &str,
        arguments: &[&str],
    ) -> Result<String, StorageError> {
        match self.on_record(volume, command, arguments) {
            Err(StorageError::Tool { code: Some(_), message })
                if message.lines().any(|line| {
                    line.contains("muster_clients.") && ABSENT.iter().any(|words| line.contains(words))
                }) =>
            {
                Ok(String::new())
            }
            result => result,
        }
    }

    pub(super) fn forget_clients(&self, volume: &VolumeRef) -> Result<(), StorageError> {
        // In a full pool, the removal would wait for the space that it frees.
        self.on_optional_record(volume, "rm", &["--force-full"]).map(drop)
    }
}

impl Fencing for Rbd {
    fn record_clients(&self, volume: &VolumeRef, node: &str) -> Result<(), StorageError> {
        let watchers = self.watchers(volume)?;
        if watchers.is_empty() {
            return Err(StorageError::Refused(format!(
                "Ceph lists no client of image {}, so the guest could not be fenced later",
                volume.id()
            )));
        }
        self.on_record(volume, "setxattr", &[node, &watchers.join(" ")]).map(drop)
    }

    fn fence(&self, volume: &VolumeRef, node: &str) -> Result<(), StorageError> {
        let mut clients = BTreeSet::from_iter(self.watchers(volume)?);
        let lockers: Vec<Client> = self.on(volume, &["lock", "ls", "--format", "json"])?.json()?;
        clients.extend(lockers.into_iter().map(|client| client.address));
        clients.extend(
            self.on_optional_record(volume, "getxattr", &[node])?.split_whitespace().map(str::to_owned),
        );
        for address in clients {
            if !is_one_client(&address) {
                return Err(StorageError::Refused(format!(
                    "{address:?} is not the address of a single Ceph client"
                )));
            }
            self.tool(Some(volume), &["ceph", "osd", "blocklist", "add", &address, BLOCKLIST_S])?.run()?;
            tracing::info!(image = %volume.id(), node, address, "blocklisted a Ceph client");
        }
        Ok(())
    }
}
