//! The disk or export image that a transfer reads or writes.

use std::{
    fs::File,
    ops::ControlFlow,
    time::{Duration, Instant},
};

use muster_core::{calls::BackupImage, storage::VolumeRef};
use muster_host::error_chain;
use muster_proto::v1::{self, image_ref};
use tonic::Status;
use uuid::Uuid;

use crate::{
    backup::{
        BackupError,
        streams::{self, Writer},
    },
    calls::uuid,
    image::{ImageError, ImageWriter, Target, is_zero, read_data},
    node::Node,
    progress::data_bytes,
    storage::{ImageName, Lease, PoolSet, StorageError},
};

pub(super) enum Image {
    Disk(VolumeRef, Lease),
    Export(Uuid, ImageName),
    Backup(BackupImage, Lease),
}

/// A block device has no holes. Some of its zeros are sent all the same, as a sign of life.
const ZEROS_PERIOD: Duration = Duration::from_millis(500);

pub(super) enum Reader {
    Raw(File, u64),
    Backup(BackupImage),
}

impl Reader {
    pub(super) fn length(&self) -> u64 {
        match self {
            Reader::Raw(_, length) => *length,
            Reader::Backup(image) => streams::length(image),
        }
    }

    /// Hands the data to `piece` in order, until that breaks. Blocks.
    pub(super) fn read(
        self,
        node: &Node,
        mut piece: impl FnMut(u64, Vec<u8>) -> ControlFlow<()>,
    ) -> Result<(), Status> {
        let (file, length) = match self {
            Reader::Raw(file, length) => (file, length),
            Reader::Backup(image) => {
                return streams::read(node, &image, piece).map_err(|error| image_status(&error));
            }
        };
        let mut sent = Instant::now();
        let read = read_data(&file, length, |offset, data| {
            if is_zero(&data) && sent.elapsed() < ZEROS_PERIOD {
                return ControlFlow::Continue(());
            }
            sent = Instant::now();
            piece(offset, data)
        });
        read.map_err(|error| Status::internal(format!("could not read the image: {error}")))
    }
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

    /// Returns its reader, and the amount of its data if that is known.
    pub(super) fn open_read(&self, node: &Node) -> Result<(Reader, Option<u64>), StorageError> {
        let (file, length) = match self {
            Image::Disk(disk, _) => {
                node.disks.of_volume(disk).and_then(|it| Ok((it.open_read()?, it.size()?)))?
            }
            Image::Export(export, name) => node.exports.open_read(*export, name)?,
            Image::Backup(image, _) => return Ok((Reader::Backup(image.clone()), None)),
        };
        let data_bytes = data_bytes(&file, length);
        Ok((Reader::Raw(file, length), data_bytes))
    }

    pub(super) fn open_write(&self, node: &Node, length: u64) -> Result<Writer, Status> {
        let opened = match self {
            Image::Backup(image, _) => {
                return streams::writer(node, image, length).map_err(|error| image_status(&error));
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
            Image::Export(export, name) => {
                node.exports.open_write(*export, name).map(|file| (file, Target::File))
            }
        };
        let (file, target) = opened.map_err(|error| storage_status(&error))?;
        ImageWriter::begin(file, target, length).map(Writer::Raw).map_err(|error| image_status(&error.into()))
    }

    /// Makes the image's name durable, where it is new.
    pub(super) fn sync(&self, node: &Node) -> Result<(), StorageError> {
        match self {
            Image::Disk(..) | Image::Backup(..) => Ok(()),
            Image::Export(export, _) => node.exports.sync(*export),
        }
    }

    /// Detaches a volume whose file has been closed. Blocks; a failure is retried in the background.
    pub(super) fn close(self, node: &Node) {
        let (Image::Disk(_, lease) | Image::Backup(_, lease)) = self else { return };
        let volumes = Vec::from_iter(lease.volumes().iter().map(|volume| volume.reference.name));
        drop(lease);
        node.disks.release(&volumes, &|volume| node.uses(volume));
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

pub(super) fn image_status(error: &BackupError) -> Status {
    let text = error_chain(error);
    match error {
        BackupError::Storage(error) => storage_status(error),
        BackupError::Image(
            ImageError::Order { .. } | ImageError::Beyond { .. } | ImageError::TooLong { .. },
        ) => Status::invalid_argument(text),
        BackupError::Image(ImageError::Write(_)) | BackupError::Read(_) | BackupError::Hypervisor(_) => {
            Status::internal(text)
        }
        BackupError::Damaged { .. } | BackupError::Refused(_) | BackupError::File(_) => {
            Status::failed_precondition(text)
        }
        BackupError::Cancelled => Status::aborted(text),
    }
}
