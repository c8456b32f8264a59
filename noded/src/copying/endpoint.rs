//! The disk, backup or uploaded image that a transfer reads or writes.

use std::fs::File;

use muster_core::{calls::BackupImage, os_image::OsImage, storage::VolumeRef};
use muster_host::error_chain;
use muster_proto::v1::{self, image_ref};
use tonic::Status;
use uuid::Uuid;

use crate::{
    backup::{
        BackupError,
        streams::{Reader, Writer},
    },
    calls::uuid,
    cancel::Cancel,
    disk_data::sparse::SparseFile,
    jobs::copy_sessions::Flushed,
    node::Node,
    storage::{
        ImageName, Lease, PoolSet, StorageError,
        image_writer::{ImageError, ImageWriter, Target},
    },
};

pub(crate) enum Image {
    Disk(VolumeRef, Lease),
    Export(Uuid, ImageName),
    Backup(BackupImage, Lease),
    /// With the job, after which a partial copy is named.
    Uploaded(OsImage, u64),
}

impl Image {
    pub(crate) fn parse(node: &Node, pools: &PoolSet, wire: Option<v1::ImageRef>) -> Result<Self, Status> {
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
            image_ref::Image::Backup(image) => {
                let image = BackupImage::try_from(image)?;
                let lease = node
                    .disks
                    .lease(pools, image.volume().cloned().as_slice())
                    .map_err(|error| storage_status(&error))?;
                Ok(Image::Backup(image, lease))
            }
            image_ref::Image::Export(export) => {
                let name = ImageName::parse(&export.name)
                    .map_err(|error| Status::invalid_argument(error.to_string()))?;
                Ok(Image::Export(uuid("export", &export.export_uuid)?, name))
            }
        }
    }

    /// Opens it, and counts its data. Blocks.
    pub(crate) fn open_read(&self, node: &Node, cancel: &Cancel) -> Result<Reader, Status> {
        let opened = match self {
            Image::Disk(disk, _) => node.disks.of_volume(disk).and_then(|volume| {
                let image = volume.open_sparse()?;
                let stamp = volume.stamp(image.file());
                Ok(Reader::raw(image, volume.size()?, stamp))
            }),
            Image::Export(export, name) => {
                node.exports.open_read(*export, name).map(|(file, length)| Reader::of_file(file, length))
            }
            Image::Backup(image, _) => {
                return Reader::open(node, image, cancel).map_err(|error| image_status(&error));
            }
            Image::Uploaded(image, _) => {
                let (file, length) = node.oses.images.open_read(image.uuid)?;
                Ok(Reader::of_file(file, length))
            }
        };
        opened.map_err(|error| storage_status(&error))
    }

    /// Clears it for an image of `length` bytes while `proceed` returns true, or continues from where it was flushed. Blocks.
    pub(crate) fn open_write(
        &self,
        node: &Node,
        length: u64,
        from: Option<Flushed>,
        proceed: &mut dyn FnMut() -> bool,
    ) -> Result<Writer, Status> {
        let own = |file: File| (SparseFile::new(file), Target::File);
        let opened = match self {
            Image::Backup(image, _) => {
                return Writer::open(node, image, length, from).map_err(|error| image_status(&error));
            }
            Image::Disk(disk, _) => {
                let forgotten =
                    node.hypervisors.mirrors().and_then(|mirrors| mirrors.forget_copies_of(&[disk.name]));
                forgotten.map_err(|error| Status::internal(error_chain(&error)))?;
                node.serving
                    .discard(disk.name)
                    .map_err(|error| Status::failed_precondition(error_chain(&error)))?;
                node.disks.of_volume(disk).and_then(|it| Ok((it.open_write()?, Target::Disk(it.size()?))))
            }
            Image::Export(export, name) => node
                .exports
                .open_write(*export, name)
                .and_then(|file| node.exports.sync(*export).map(|()| own(file))),
            Image::Uploaded(image, _) if length != image.content.file_bytes => {
                return Err(Status::data_loss(format!(
                    "the file has {length} bytes instead of {}",
                    image.content.file_bytes
                )));
            }
            Image::Uploaded(_, job) => Ok(own(node.oses.images.open_partial(*job)?)),
        };
        let (file, kind) = opened.map_err(|error| storage_status(&error))?;
        let writer = match from {
            None => ImageWriter::begin(file, kind, length, proceed)
                .map_err(|error| image_status(&error.into()))?,
            Some(_) if kind == Target::File && !file.file().metadata().is_ok_and(|it| it.len() == length) => {
                return Err(Status::not_found("the partial file is gone"));
            }
            Some(from) => ImageWriter::resume(file, length, from.offset),
        };
        Ok(Writer::Raw(Box::new(writer)))
    }

    /// Completes what was written, and returns the number of bytes of data. Blocks.
    pub(crate) fn finish(&self, node: &Node, writer: Writer, cancel: &Cancel) -> Result<u64, Status> {
        let written = writer.end().map_err(|error| image_status(&error))?;
        if let Image::Uploaded(image, job) = self {
            node.oses.images.adopt_partial(*job, image, cancel)?;
        }
        Ok(written)
    }

    /// Detaches a volume whose file has been closed. Blocks; a failure is retried in the background.
    pub(crate) fn close(self, node: &Node) {
        let (Image::Disk(_, lease) | Image::Backup(_, lease)) = self else { return };
        let volumes = Vec::from_iter(lease.volumes().iter().map(|volume| volume.reference.name));
        drop(lease);
        node.disks.release(&volumes, &|volume| node.uses(volume));
    }
}

pub(crate) fn storage_status(error: &StorageError) -> Status {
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

pub(crate) fn image_status(error: &BackupError) -> Status {
    let text = error_chain(error);
    match error {
        BackupError::Storage(error) => storage_status(error),
        BackupError::Image(
            ImageError::Order { .. } | ImageError::Beyond { .. } | ImageError::TooLong { .. },
        ) => Status::invalid_argument(text),
        BackupError::Image(ImageError::Write(_)) | BackupError::Read(_) | BackupError::Hypervisor(_) => {
            Status::internal(text)
        }
        BackupError::Damaged { .. }
        | BackupError::Refused(_)
        | BackupError::Restic { .. }
        | BackupError::File(_) => Status::failed_precondition(text),
        BackupError::Image(ImageError::Full(error)) => storage_status(error),
        BackupError::Cancelled | BackupError::Image(ImageError::Cancelled) => Status::aborted(text),
    }
}
