//! An open image file whose format is known.

use std::{fs::File, path::Path};

use muster_core::os_image::ImageFormat;
use muster_host::failed;
use uuid::Uuid;

use super::{
    error::ImageFileError,
    format::{Header, Origin, identify},
    qcow2::check_tables,
    qemu_img::{self, QemuImg, Sandbox},
};
use crate::cancel::Cancel;

/// An open image whose header has been accepted.
pub(super) struct ImageFile {
    pub(super) file: File,
    pub(super) length: u64,
    pub(super) header: Header,
}

/// Checks the header of the image that an `os.toml` names, and that this node can convert it.
pub(crate) fn inspect(path: &Path) -> Result<Header, ImageFileError> {
    Ok(ImageFile::open(path, Origin::Definition)?.header)
}

impl ImageFile {
    pub(super) fn open(path: &Path, origin: Origin) -> Result<Self, ImageFileError> {
        let file = File::open(path).map_err(failed("open", path))?;
        let length = file.metadata().map_err(failed("inspect", path))?.len();
        let header = identify(&file, length, origin)?;
        if header.format == ImageFormat::Qcow2 {
            qemu_img::find()?;
        }
        Ok(ImageFile { file, length, header })
    }

    /// Checks the structure of a qcow2 image, and returns the runner that may then read it as the user of `owner`.
    pub(super) fn checked_qcow2<'a>(
        &self,
        sandbox: &'a Sandbox,
        owner: Uuid,
        cancel: &'a Cancel,
    ) -> Result<QemuImg<'a>, ImageFileError> {
        check_tables(&self.file, self.length)?;
        let qemu_img =
            QemuImg::new(sandbox, &self.file, self.length, self.header.virtual_bytes, owner, cancel)?;
        qemu_img.check()?;
        Ok(qemu_img)
    }
}
