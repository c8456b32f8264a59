//! An open image file whose format is known.

use std::{fs::File, path::Path};

use muster_core::os_image::ImageFormat;
use muster_host::failed;

use super::{
    error::ImageFileError,
    format::{Header, Origin, identify},
    qcow2::check_tables,
    qemu_img::{QEMU_IMG, QemuImg},
    sandbox::Runner,
};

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
            QEMU_IMG.find()?;
        }
        Ok(ImageFile { file, length, header })
    }

    /// Checks the structure of a qcow2 image, after which `qemu-img` may read it.
    pub(super) fn checked_qcow2<'a>(&self, runner: &'a Runner<'a>) -> Result<QemuImg<'a>, ImageFileError> {
        check_tables(&self.file, self.length)?;
        let qemu_img = QemuImg::new(runner, &self.file, ImageFormat::Qcow2.as_str())?;
        qemu_img.check()?;
        Ok(qemu_img)
    }
}
