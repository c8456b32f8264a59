//! Changes the medium in a CD-ROM drive of a running guest.

use std::{fs::File, os::fd::AsFd, path::Path};

use muster_core::{calls::Adjustment, spec::Medium};

use super::Devices;
use crate::{
    hypervisor::{
        HypervisorError,
        qemu::{
            argv::media::{cdrom_id, cdrom_node, read_only_node},
            state::files::file_error,
        },
    },
    qmp::command,
};

/// Empties the drive, and then inserts the image, if there is one. A failure in between leaves it empty, also on record.
pub(super) async fn change(
    devices: &Devices<'_>,
    images: &Path,
    medium: &Medium,
) -> Result<(), HypervisorError> {
    if devices.spec()?.hv.cdrom_types()[medium.drive()].is_none() {
        return Ok(());
    }
    let path = medium.image.as_ref().map(|(_, uuid)| images.join(uuid.to_string()));
    let file =
        path.map(|path| File::open(&path).map_err(|source| file_error("open", &path, source))).transpose()?;
    let (id, node) = (cdrom_id(medium.drive()), cdrom_node(medium.drive()));
    // A guest that has mounted the medium locks the tray, and would ignore a request.
    devices.ask(command::blockdev_force_open_tray(&id)).await?;
    devices.ask(command::blockdev_remove_medium(&id)).await?;
    devices.save(|spec| Adjustment::Cdrom(Medium { image: None, ..medium.clone() }).apply(spec))?;
    if devices.ask(command::query_named_block_nodes()).await?.iter().any(|it| it.node_name == node) {
        devices.ask(command::blockdev_del(&node)).await?;
    }
    if let Some(file) = file {
        // QEMU's user cannot reach the file, so it gets a descriptor.
        let set = devices.client.add_fd(file.as_fd()).await;
        let set = set.map_err(|error| devices.guest.control_error(&error))?;
        let added =
            devices.ask(command::blockdev_add(read_only_node(&node, &format!("/dev/fdset/{set}")))).await;
        let released = devices.ask(command::remove_fd(set)).await;
        added.and(released)?;
        devices.ask(command::blockdev_insert_medium(&id, &node)).await?;
    }
    devices.ask(command::blockdev_close_tray(&id)).await
}
