//! Writes an image to the first disk of a guest. The disk is not touched until the image has been read successfully.

use std::{fs::File, ops::ControlFlow, path::Path};

use muster_core::{os_image::ImageFormat, spec::GuestSpec};
use rustix::fs::{FallocateFlags, fallocate};

use super::{
    error::{ImageFileError, Refusal},
    file::ImageFile,
    format::Origin,
    sandbox::{Runner, Sandbox, time_limit},
    sparse::data_runs,
};
use crate::{
    cancel::Cancel,
    image::{ImageWriter, Target, bytes_u64, read_data},
    progress::{CopyProgress, ProgressFn},
    storage::DiskStores,
};

const MIB: u64 = 1024 * 1024;

/// Replaces the whole content of disk 0 with a raw or qcow2 image. Blocks, and may be repeated after any failure.
pub(crate) fn install(
    sandbox: &Sandbox,
    path: &Path,
    guest: &GuestSpec,
    disks: &DiskStores,
    tell: ProgressFn<'_>,
    cancel: &Cancel,
) -> Result<(), ImageFileError> {
    let volume = &guest.disks.first().ok_or_else(|| ImageFileError::NoDisk(guest.name.to_string()))?.volume;
    // Uploads have passed the stricter checks when they arrived.
    let image = ImageFile::open(path, Origin::Definition)?;
    let store = disks.of_volume(volume)?;
    let (needed, disk) = (image.header.virtual_bytes, store.size()?);
    if needed > disk {
        return Err(ImageFileError::TooLarge { needed_mib: needed.div_ceil(MIB), disk_mib: disk / MIB });
    }
    let begin = || -> Result<ImageWriter, ImageFileError> {
        if cancel.is_cancelled() {
            return Err(ImageFileError::Cancelled);
        }
        Ok(ImageWriter::begin(store.open_write()?, Target::Disk(disk), needed)?)
    };
    match image.header.format {
        ImageFormat::Raw => copy(&image.file, needed, begin()?, |_, _| (), tell, cancel),
        ImageFormat::Qcow2 => {
            let runner = Runner::new(sandbox, guest.uuid, time_limit(image.length), cancel);
            let raw = image.checked_qcow2(&runner)?.to_raw(needed, tell)?;
            // This keeps the data from taking its space twice. Where it fails, the space is freed at the end.
            let free = |offset, bytes| {
                fallocate(&raw, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, bytes)
                    .unwrap_or(());
            };
            copy(&raw, needed, begin()?, free, tell, cancel)
        }
    }
}

/// Copies the data of a raw file, and calls `copied` with the offset and length of each part.
fn copy(
    raw: &File,
    length: u64,
    mut writer: ImageWriter,
    copied: impl Fn(u64, u64),
    tell: ProgressFn<'_>,
    cancel: &Cancel,
) -> Result<(), ImageFileError> {
    let mut progress = CopyProgress::begin(tell, raw, length);
    let mut write = |offset, data: &[u8]| {
        if cancel.is_cancelled() {
            return Err(ImageFileError::Cancelled);
        }
        data_runs(offset, data).try_for_each(|(offset, run)| writer.piece(offset, run))?;
        let bytes = bytes_u64(data.len());
        copied(offset, bytes);
        progress.carried(bytes, offset + bytes);
        Ok(())
    };
    let mut written = Ok(());
    read_data(raw, length, |offset, data| {
        written = write(offset, &data);
        if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })
    .map_err(Refusal::Read)?;
    written?;
    Ok(writer.end().map(drop)?)
}
