//! Makes a disk as large as its replica before a mirror starts.
//!
//! Growing a disk resizes its files first and QEMU's block node last. If that last step failed, the node is smaller than
//! the replica, and QEMU would refuse every resync until the guest's next start.

use muster_core::{calls::HotplugChange, text};
use muster_host::error_chain;
use uuid::Uuid;

use super::Mirroring;
use crate::{
    cancel::Cancel,
    hypervisor::{
        HypervisorError,
        qemu::{
            block::graph::{self, DiskNode},
            guests::guest::Guest,
            hotplug,
            state::replicas::refused,
        },
    },
    qmp::Qmp,
};

const MIB: u64 = 1024 * 1024;

impl Mirroring {
    /// Completes the growth of a disk whose file and replica have grown already. Refuses any other difference in size.
    pub(super) async fn match_replica_size(
        &self,
        guest: &Guest,
        client: &Qmp,
        disk: &DiskNode,
        volume: Uuid,
        replica_bytes: u64,
    ) -> Result<(), HypervisorError> {
        let instance = guest.instance;
        let bytes = graph::size(guest, client, &disk.key.node()).await?;
        if bytes == replica_bytes {
            return Ok(());
        }
        let size_mib = replica_bytes / MIB;
        let (own, replica) = (text::size(bytes / MIB), text::size(size_mib));
        let sizes = format!("disk {volume} has {own} in the running guest, but its replica has {replica}");
        let file_bytes = self.volumes.stores.of(volume).and_then(|it| it.size());
        let file_bytes = file_bytes.map_err(|source| HypervisorError::Disk { instance, source })?;
        if bytes > replica_bytes || file_bytes != replica_bytes {
            return Err(refused(instance, format!("{sizes} and its file {}", text::size(file_bytes / MIB))));
        }
        let growth = HotplugChange::GrowDisk { volume, size_mib };
        hotplug::change_devices(&self.volumes, guest, &growth, &Cancel::default()).await.map_err(|error| {
            let cause = error_chain(&error);
            refused(
                instance,
                format!("{sizes}, and growing it failed: {cause}; shut the instance down and start it"),
            )
        })
    }
}
