//! A sparse file in the store that has not become an upload or an image yet.

use std::{
    fs::{File, Permissions},
    os::unix::fs::{FileExt, PermissionsExt},
    path::Path,
};

use muster_host::{MODE_PUBLIC, failed, make_private_dir};
use tempfile::NamedTempFile;

use super::{
    bytes::ReadAt,
    error::{ImageFileError, Refusal},
    format::HEAD_BYTES,
    store::PARTIAL,
};
use crate::disk_data::image::{bytes_u64, data_runs};

/// Unpacking leaves a twentieth of the file system to the guests' disks, and at most this.
const RESERVE_BYTES_MAX: u64 = 1 << 30;

/// A file that is deleted when this is dropped, or when the daemon starts after a crash.
pub(super) struct PartialFile<'a> {
    directory: &'a Path,
    file: NamedTempFile,
    length: u64,
}

impl<'a> PartialFile<'a> {
    pub(super) fn create(directory: &'a Path) -> Result<Self, ImageFileError> {
        make_private_dir(directory)?;
        let created = tempfile::Builder::new().prefix("").suffix(PARTIAL).tempfile_in(directory);
        let file =
            PartialFile { directory, file: created.map_err(ImageFileError::writing(directory))?, length: 0 };
        // The directory keeps others out, and programs must be able to reopen the descriptor that they are given.
        file.set_mode(MODE_PUBLIC).map(|()| file)
    }

    fn set_mode(&self, mode: u32) -> Result<(), ImageFileError> {
        self.file()
            .set_permissions(Permissions::from_mode(mode))
            .map_err(ImageFileError::writing(self.directory))
    }

    pub(super) fn file(&self) -> &File {
        self.file.as_file()
    }

    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// Returns the part that holds all signatures.
    pub(super) fn head(&self) -> Result<Vec<u8>, Refusal> {
        Ok(self.file().bytes_at(0, self.length.min(HEAD_BYTES))?)
    }

    /// Writes data at or beyond the end. The gap before it and its blocks of zeros become holes.
    pub(super) fn write_at(&mut self, offset: u64, data: &[u8]) -> Result<(), ImageFileError> {
        self.length = offset + bytes_u64(data.len());
        let written =
            data_runs(offset, data).try_for_each(|(offset, run)| self.file().write_all_at(run, offset));
        written
            .and_then(|()| self.file().set_len(self.length))
            .map_err(ImageFileError::writing(self.directory))
    }

    /// Lets a program of another user write the file.
    pub(super) fn fill(
        &mut self,
        write: impl FnOnce(&File) -> Result<(), ImageFileError>,
    ) -> Result<(), ImageFileError> {
        self.set_mode(0o666)?;
        write(self.file())?;
        self.length = self.file().metadata().map_err(failed("inspect", self.path()))?.len();
        self.set_mode(MODE_PUBLIC)
    }

    /// Returns the free space that unpacking may use. Fails if there is none.
    pub(super) fn room(&self) -> Result<u64, ImageFileError> {
        let space = rustix::fs::fstatvfs(self.file()).map_err(failed("inspect", self.directory))?;
        let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
        match bytes(space.f_bavail).saturating_sub(RESERVE_BYTES_MAX.min(bytes(space.f_blocks) / 20)) {
            // Some file systems report no sizes.
            _ if space.f_blocks == 0 => Ok(u64::MAX),
            0 => Err(self.full()),
            room => Ok(room),
        }
    }

    pub(super) fn full(&self) -> ImageFileError {
        ImageFileError::Full(self.directory.to_owned())
    }

    pub(super) fn sync(&self) -> Result<(), ImageFileError> {
        self.file().sync_all().map_err(ImageFileError::writing(self.directory))
    }
}
