//! Opens and closes volumes in a running guest, apart from the devices through which it uses them.
//!
//! QEMU is changed first and the record second, and each step is skipped if it is done, so a call can be repeated after
//! a crash between them.

use muster_core::spec::{DiskSpec, GuestSpec};
use serde_json::Value;
use uuid::Uuid;

use super::{
    Qemu, argv, ask, file_error,
    graph::{self, DiskKey},
    guest::Guest,
};
use crate::{
    guest_users::raise_file_limit,
    hypervisor::{HotplugError, HypervisorError},
    process,
    qmp::command,
    storage::DiskAddress,
};

impl Qemu {
    /// Gives a disk's volume to the guest's user. Returns its address and its size in bytes.
    pub(super) fn give_disk(
        &self,
        instance: Uuid,
        disk: &DiskSpec,
    ) -> Result<(DiskAddress, u64), HypervisorError> {
        let failed = |source| HypervisorError::Disk { instance, source };
        let (address, bytes) =
            self.disks.of_volume(&disk.volume).and_then(|volume| volume.attach(None)).map_err(failed)?;
        self.users.give(instance, address.path())?;
        Ok((address, bytes))
    }

    /// Gives a disk's volume to a running guest's user, and describes its block node.
    pub(super) async fn block_node(&self, guest: &Guest, disk: &DiskSpec) -> Result<Value, HypervisorError> {
        let hv = guest.spec().map(|spec| spec.hv.clone()).unwrap_or_default();
        let volume = self.volume(&hv, disk, self.give_disk(guest.instance, disk)?).await;
        Ok(argv::block::node(&hv, &DiskKey::of(disk.volume.name), &volume))
    }

    /// Raises QEMU's file size limit so that it can write a volume to its end. Returns the volume's size in bytes.
    pub(super) async fn allow_writes(&self, guest: &Guest, disk: &DiskSpec) -> Result<u64, HypervisorError> {
        let (instance, volume) = (guest.instance, disk.volume.name);
        let size = self.disks.of_volume(&disk.volume).and_then(|store| store.size());
        let bytes = size.map_err(|source| HypervisorError::Disk { instance, source })?;
        let qemu = process::find(&guest.files.pid).ok_or(HypervisorError::NotRunning(instance))?;
        let raised = raise_file_limit(qemu.pid, bytes).await;
        raised.map_err(|source| HotplugError::FileLimit { volume, bytes, source })?;
        Ok(bytes)
    }

    pub(super) async fn open_volume(&self, guest: &Guest, disk: &DiskSpec) -> Result<(), HypervisorError> {
        let client = Self::control(guest).await?;
        if !graph::disks(guest, &client).await?.iter().any(|open| open.is(disk.volume.name)) {
            let node = self.block_node(guest, disk).await?;
            // The guest can do without: until it has a device for the disk, the disk holds only zeros, and a snapshot of it
            // writes no data.
            if let Err(error) = self.allow_writes(guest, disk).await {
                let error = muster_host::error_chain(&error);
                tracing::debug!(guest = %guest.instance, error, "a guest cannot write to a new disk");
            }
            ask(guest, &client, command::blockdev_add(node)).await?;
        }
        self.change_spec(guest, |spec| {
            if spec.disks.iter().all(|open| open.volume.name != disk.volume.name) {
                spec.disks.push(DiskSpec { slot: None, ..disk.clone() });
            }
        })
    }

    pub(super) async fn close_volume(&self, guest: &Guest, volume: Uuid) -> Result<(), HypervisorError> {
        let client = Self::control(guest).await?;
        if let Some(disk) = graph::disks(guest, &client).await?.iter().find(|open| open.is(volume)) {
            if disk.has_device {
                return Err(HypervisorError::DiskInUse { volume });
            }
            self.remove_mirrors_of(guest, volume).await?;
            ask(guest, &client, command::blockdev_del(&disk.key.node())).await?;
        }
        self.change_spec(guest, |spec| spec.disks.retain(|disk| disk.volume.name != volume))
    }

    pub(super) fn change_spec(
        &self,
        guest: &Guest,
        change: impl FnOnce(&mut GuestSpec),
    ) -> Result<(), HypervisorError> {
        guest.change_spec(change).map_err(|source| file_error("write", &guest.files.record, source))?;
        (self.changed)();
        Ok(())
    }
}
