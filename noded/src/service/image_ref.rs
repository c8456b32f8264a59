//! The disk or export image that a transfer reads or writes.

use std::fs::File;

use muster_core::storage::VolumeRef;
use muster_host::error_chain;
use muster_proto::v1::{self, image_ref};
use tonic::Status;
use uuid::Uuid;

use crate::{
    calls::uuid,
    image::Target,
    node::Node,
    storage::{ImageName, Lease, PoolSet, StorageError},
};

pub(super) enum Image {
    Disk(VolumeRef, Lease),
    Export(Uuid, ImageName),
}

impl Image {
    pub(super) fn parse(node: &Node, pools: &PoolSet, wire: Option<v1::ImageRef>) -> Result<Self, Status> {
        let v1::ImageRef { image, volume } = wire.unwrap_or_default();
        match image.ok_or_else(|| Status::invalid_argument("the image is missing"))? {
            image_ref::Image::DiskUuid(disk) => {
                let volume =
                    volume.map(VolumeRef::try_from).transpose()?.unwrap_or(uuid("disk", &disk)?.into());
                let lease = node
                    .disks
                    .lease(pools, std::slice::from_ref(&volume))
                    .map_err(|error| storage_status(&error))?;
                Ok(Image::Disk(volume, lease))
            }
            image_ref::Image::Export(export) => {
                let name = ImageName::parse(&export.name)
                    .map_err(|error| Status::invalid_argument(error.to_string()))?;
                Ok(Image::Export(uuid("export", &export.export_uuid)?, name))
            }
        }
    }

    /// Returns its content, and the length of that.
    pub(super) fn open_read(&self, node: &Node) -> Result<(File, u64), StorageError> {
        match self {
            Image::Disk(disk, _) => {
                node.disks.of_volume(disk).and_then(|it| Ok((it.open_read()?, it.size()?)))
            }
            Image::Export(export, name) => node.exports.open_read(*export, name),
        }
    }

    pub(super) fn open_write(&self, node: &Node) -> Result<(File, Target), Status> {
        let opened = match self {
            Image::Disk(disk, _) => {
                let forgotten =
                    node.hypervisors.mirrors().and_then(|mirrors| mirrors.forget_copies_of(&[disk.name]));
                forgotten.map_err(|error| Status::internal(error_chain(&error)))?;
                node.serving
                    .discard(disk.name)
                    .map_err(|error| Status::failed_precondition(error_chain(&error)))?;
                node.disks.of_volume(disk).and_then(|it| Ok((it.open_write()?, Target::Disk(it.size()?))))
            }
            Image::Export(export, name) => {
                node.exports.open_write(*export, name).map(|file| (file, Target::File))
            }
        };
        opened.map_err(|error| storage_status(&error))
    }

    /// Makes the image's name durable, where it is new.
    pub(super) fn sync(&self, node: &Node) -> Result<(), StorageError> {
        match self {
            Image::Disk(..) => Ok(()),
            Image::Export(export, _) => node.exports.sync(*export),
        }
    }

    /// Detaches a volume whose file has been closed. Blocks; a failure is retried in the background.
    pub(super) fn close(self, node: &Node) {
        if let Image::Disk(disk, lease) = self {
            drop(lease);
            node.disks.release(&[disk.name], &|volume| node.uses(volume));
        }
    }
}

pub(super) fn storage_status(error: &StorageError) -> Status {
    let text = error_chain(error);
    match error {
        StorageError::NoDisk(_) | StorageError::NoExport { .. } | StorageError::NoImage { .. } => {
            Status::not_found(text)
        }
        StorageError::TooLarge { .. } => Status::invalid_argument(text),
        StorageError::OtherSize { .. }
        | StorageError::OtherExport(_)
        | StorageError::HoldsData { .. }
        | StorageError::NoStore(_)
        | StorageError::Exists { .. } => Status::failed_precondition(text),
        StorageError::DamagedImage { .. }
        | StorageError::Format(_)
        | StorageError::Refused(_)
        | StorageError::Tool { .. } => Status::failed_precondition(text),
        StorageError::Cancelled { .. } => Status::aborted(text),
        StorageError::Host(_) | StorageError::File { .. } => Status::internal(text),
    }
}
