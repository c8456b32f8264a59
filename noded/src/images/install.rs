//! Writes an image to the first disk of a guest. The disk is not touched until the image has been read successfully.

use std::{fs::File, path::Path};

use muster_core::{os_image::ImageFormat, spec::GuestSpec};
use rustix::fs::{FallocateFlags, fallocate};
use uuid::Uuid;

use super::{
    error::{ImageFileError, Refusal},
    file::ImageFile,
    format::Origin,
    sandbox::{Runner, Sandbox, time_limit},
};
use crate::{
    disk_data::{image::bytes_u64, sparse::SparseFile},
    progress::Meter,
    storage::{
        DiskStores, MIB, Task, Volume,
        image_writer::{ImageWriter, Target},
    },
};

/// Opens an image and disk 0 of a guest, on which it must fit.
pub(super) fn open(
    path: &Path,
    guest: &GuestSpec,
    disks: &DiskStores,
) -> Result<(ImageFile, Volume), ImageFileError> {
    let disk = guest.disks.first().ok_or_else(|| ImageFileError::NoDisk(guest.name.to_string()))?;
    // Uploads have passed the stricter checks when they arrived.
    Ok((ImageFile::open(path, Origin::Definition)?, disks.of_volume(&disk.volume)?))
}

/// Replaces the whole content of disk 0 with a raw or qcow2 image. Blocks, and may be repeated after any failure.
pub(crate) fn install(
    sandbox: &Sandbox,
    path: &Path,
    guest: &GuestSpec,
    disks: &DiskStores,
    task: Task<'_>,
) -> Result<(), ImageFileError> {
    let (image, volume) = open(path, guest, disks)?;
    write(sandbox, guest.uuid, &image, &volume, task)
}

/// Replaces the whole content of a volume. `owner` selects the user who converts the image.
pub(super) fn write(
    sandbox: &Sandbox,
    owner: Uuid,
    image: &ImageFile,
    volume: &Volume,
    task: Task<'_>,
) -> Result<(), ImageFileError> {
    let (needed, disk) = (image.header.virtual_bytes, volume.size()?);
    if needed > disk {
        return Err(ImageFileError::TooLarge { needed_mib: needed.div_ceil(MIB), disk_mib: disk / MIB });
    }
    let begin = || -> Result<ImageWriter, ImageFileError> {
        if task.cancel.is_cancelled() {
            return Err(ImageFileError::Cancelled);
        }
        Ok(ImageWriter::begin(volume.open_write()?, Target::Disk(disk), needed, &mut || {
            !task.cancel.is_cancelled()
        })?)
    };
    match image.header.format {
        ImageFormat::Raw | ImageFormat::Iso => copy(&image.file, needed, begin()?, |_, _| (), task),
        ImageFormat::Qcow2 => {
            let runner = Runner::new(sandbox, owner, time_limit(image.length), task.cancel);
            let raw = image.checked_qcow2(&runner)?.to_raw(needed, task.tell)?;
            // This keeps the data from taking its space twice. Where it fails, the space is freed at the end.
            let free = |offset, bytes| {
                fallocate(&raw, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, bytes)
                    .unwrap_or(());
            };
            copy(&raw, needed, begin()?, free, task)
        }
    }
}

/// Copies the data of a raw file, and calls `copied` with the offset and length of each part.
fn copy(
    raw: &File,
    length: u64,
    mut writer: ImageWriter,
    copied: impl Fn(u64, u64),
    task: Task<'_>,
) -> Result<(), ImageFileError> {
    let mut source = SparseFile::new(raw.try_clone().map_err(Refusal::Read)?);
    let mut meter = Meter::new(task, length, source.data_bytes(length, 1));
    let mut pieces = source.pieces(0..length, 1);
    while let Some((offset, data)) = pieces.next().map_err(Refusal::Read)? {
        meter.advance(offset, data.len()).map_err(|_| ImageFileError::Cancelled)?;
        writer.piece(offset, data)?;
        copied(offset, bytes_u64(data.len()));
    }
    Ok(writer.end().map(drop)?)
}
