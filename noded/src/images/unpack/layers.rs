//! Removes the layers of an upload. Each is written to a new sparse file, and the previous file is then deleted.

use std::ops::ControlFlow;

use muster_host::tar::{Extent, Member};

use super::{
    archive::find_disk,
    decompress::decompress,
    packing::{DiskFormat, Packing},
};
use crate::{
    disk_data::image::read_data_from,
    images::{
        error::{ImageFileError, Refusal},
        partial::PartialFile,
        qemu_img::QemuImg,
        sandbox::Runner,
    },
};

/// A compressed archive with a compressed VMDK disk has four. A file can decompress to itself.
const LAYERS_MAX: usize = 4;

/// An upload without its layers.
pub(in crate::images) struct Unpacked<'a> {
    pub(in crate::images) file: PartialFile<'a>,
    /// The number of layers that were removed.
    pub(in crate::images) layers: usize,
    /// The name that it had in an archive.
    member: Option<String>,
}

impl Unpacked<'_> {
    /// Adds the member's name to a refusal, which would otherwise seem to be about the archive.
    pub(in crate::images) fn blame(&self, error: ImageFileError) -> ImageFileError {
        match (error, &self.member) {
            (ImageFileError::Refused(source), Some(name)) => {
                ImageFileError::Member { name: name.clone(), source }
            }
            (error, _) => error,
        }
    }
}

/// Unpacks a file until it has no known layer. No file that this writes gets longer than `bytes_max`.
pub(in crate::images) fn unpack<'a>(
    runner: &Runner<'a>,
    file: PartialFile<'a>,
    bytes_max: u64,
) -> Result<Unpacked<'a>, ImageFileError> {
    let mut unpacked = Unpacked { file, layers: 0, member: None };
    while let Some(packing) = Packing::of(&unpacked.file.head()?) {
        if unpacked.layers == LAYERS_MAX {
            return Err(Refusal::TooManyLayers(LAYERS_MAX).into());
        }
        let (from, mut to) = (&unpacked.file, PartialFile::create(&runner.sandbox.directory)?);
        let member = match packing {
            Packing::Compressed(kind) => decompress(runner, kind, from, &mut to, bytes_max).map(|()| None),
            Packing::Tar => extract(runner, from, &mut to, bytes_max).map(Some),
            Packing::Disk(format) => convert(runner, format, from, &mut to, bytes_max).map(|()| None),
        };
        let member = member.map_err(|error| unpacked.blame(error))?.or(unpacked.member);
        unpacked = Unpacked { file: to, layers: unpacked.layers + 1, member };
    }
    Ok(unpacked)
}

/// Copies the disk out of a tar archive, and returns its name there.
fn extract(
    runner: &Runner<'_>,
    archive: &PartialFile<'_>,
    to: &mut PartialFile<'_>,
    bytes_max: u64,
) -> Result<String, ImageFileError> {
    let Member { name, bytes, extents } = find_disk(archive.file(), archive.length(), bytes_max)?;
    for Extent { stored_at, offset, bytes } in extents {
        let mut written = Ok(());
        read_data_from(archive.file(), stored_at, stored_at + bytes, |position, data| {
            let may_write = runner.may_continue().and_then(|()| to.room());
            written = may_write.and_then(|_| to.write_at(offset + (position - stored_at), &data));
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })
        .map_err(Refusal::Read)?;
        written?;
    }
    to.write_at(bytes, &[]).map(|()| name)
}

/// Converts a disk to qcow2. As raw, its unused space would have to be hashed at every copy and installation.
fn convert(
    runner: &Runner<'_>,
    format: DiskFormat,
    disk: &PartialFile<'_>,
    to: &mut PartialFile<'_>,
    bytes_max: u64,
) -> Result<(), ImageFileError> {
    format.check(disk.file(), disk.length())?;
    let (qemu_img, room) = (QemuImg::new(runner, disk.file(), format.as_str())?, to.room()?);
    match to.fill(|file| qemu_img.write_qcow2(file, bytes_max.min(room))) {
        Err(ImageFileError::Refused(Refusal::OverLimit { .. })) if room < bytes_max => Err(to.full()),
        // A program may always write a few MiB, for its log.
        Ok(()) if to.length() > bytes_max => {
            Err(Refusal::OverLimit { what: "the converted image", bytes_max }.into())
        }
        converted => converted,
    }
}
