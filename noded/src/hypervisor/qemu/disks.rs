//! Opens and closes volumes in a running guest, apart from the devices through which it uses them.
//!
//! QEMU is changed first and the record second, and each step is skipped if it is done, so a call can be repeated after
//! a crash between them.

use muster_core::spec::DiskSpec;
use uuid::Uuid;

use super::{
    block::{graph, volumes::Volumes},
    guests::guest::{Guest, ask},
    mirror,
};
use crate::{hypervisor::HypervisorError, qmp::command};

pub(super) async fn open_volume(
    volumes: &Volumes,
    guest: &Guest,
    disk: &DiskSpec,
) -> Result<(), HypervisorError> {
    let client = guest.control().await?;
    if !graph::disks(guest, &client).await?.iter().any(|open| open.is(disk.volume.name)) {
        let node = volumes.block_node(guest, disk).await?;
        // The guest can do without: until it has a device for the disk, the disk holds only zeros, and a snapshot of it
        // writes no data.
        if let Err(error) = volumes.allow_writes(guest, disk).await {
            let error = muster_host::error_chain(&error);
            tracing::debug!(guest = %guest.instance, error, "a guest cannot write to a new disk");
        }
        ask(guest, &client, command::blockdev_add(node)).await?;
    }
    guest.publish_spec(|spec| {
        if spec.disks.iter().all(|open| open.volume.name != disk.volume.name) {
            spec.disks.push(DiskSpec { slot: None, ..disk.clone() });
        }
    })
}

pub(super) async fn close_volume(guest: &Guest, volume: Uuid) -> Result<(), HypervisorError> {
    let client = guest.control().await?;
    if let Some(disk) = graph::disks(guest, &client).await?.iter().find(|open| open.is(volume)) {
        if disk.has_device {
            return Err(HypervisorError::DiskInUse { volume });
        }
        mirror::remove_mirrors_of(guest, volume).await?;
        ask(guest, &client, command::blockdev_del(&disk.key.node()).awaiting_flush()).await?;
    }
    guest.publish_spec(|spec| spec.disks.retain(|disk| disk.volume.name != volume))
}
