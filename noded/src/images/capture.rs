//! Makes an image of a disk.
//!
//! The file is always qcow2: it has no holes to hash, and a header that a guest has written to its disk is only data in it.

use muster_core::os_image::{ImageContent, ImageFormat, OsImage};

use super::{
    error::{ImageFileError, Refusal},
    partial::PartialFile,
    qemu_img::QemuImg,
    sandbox::{Runner, time_limit},
    store::{ImageStore, digest},
};
use crate::{
    disk_data::image::bytes_u64,
    progress::Meter,
    storage::{Task, Volume},
};

impl ImageStore {
    /// Copies a disk into the store, which keeps it from `qemu-img`.
    fn stage(
        &self,
        volume: &Volume,
        length: u64,
        task: Task<'_>,
    ) -> Result<(PartialFile<'_>, u64), ImageFileError> {
        let (mut raw, mut source) = (PartialFile::create(&self.directory)?, volume.open_sparse()?);
        let mut meter = Meter::new(task, length, source.data_bytes(length, 1));
        let (mut pieces, mut copied) = (source.pieces(0..length, 1), 0);
        while let Some((offset, data)) = pieces.next().map_err(Refusal::Read)? {
            meter.advance(offset, data.len()).map_err(|_| ImageFileError::Cancelled)?;
            // It fails before the guests' disks would run out of space.
            raw.room()?;
            raw.write_at(offset, data)?;
            copied += bytes_u64(data.len());
        }
        raw.write_at(length, &[])?;
        Ok((raw, copied))
    }

    /// Writes the file of an image, in at most its `file_bytes`, and returns its content. May be repeated.
    pub(crate) fn capture(
        &self,
        volume: &Volume,
        image: &OsImage,
        task: Task<'_>,
    ) -> Result<ImageContent, ImageFileError> {
        let (bytes_max, virtual_bytes) = (image.content.file_bytes, image.content.virtual_bytes);
        let (raw, copied) = self.stage(volume, virtual_bytes, task)?;
        let runner = Runner::new(&self.sandbox, image.uuid, time_limit(copied), task.cancel);
        let mut file = PartialFile::create(&self.directory)?;
        let (qemu_img, room) = (QemuImg::new(&runner, raw.file(), "raw")?, file.room()?);
        match file.fill(|file| qemu_img.write_qcow2(file, bytes_max.min(room))) {
            Err(ImageFileError::Refused(Refusal::OverLimit { .. })) if room < bytes_max => {
                return Err(file.full());
            }
            Err(ImageFileError::Refused(Refusal::OverLimit { .. })) => {
                return Err(ImageFileError::OverQuota(bytes_max >> 20));
            }
            Ok(()) if file.length() > bytes_max => return Err(ImageFileError::OverQuota(bytes_max >> 20)),
            converted => converted?,
        }
        let sha256 = digest(file.file(), file.path(), task.cancel)?;
        file.sync()?;
        self.rename(file.path(), &self.image_path(image.uuid))?;
        Ok(ImageContent { sha256, format: ImageFormat::Qcow2, file_bytes: file.length(), virtual_bytes })
    }
}
