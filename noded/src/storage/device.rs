//! Checks of block devices and of the files behind loop devices.

use std::{
    fs::{self, File},
    io::{Seek, SeekFrom},
    os::unix::fs::FileTypeExt,
    path::Path,
};

use rustix::{
    fs::{Mode, OFlags},
    io::Errno,
};

use super::{StorageError, driver::DiskAddress, failed, names};

/// Returns the address of a block device and its size in bytes. Refuses any other file.
pub(super) fn inspect(path: &Path) -> Result<(DiskAddress, u64), StorageError> {
    if !path.metadata().map_err(failed("inspect", path))?.file_type().is_block_device() {
        return Err(StorageError::Refused(format!("{} is not a block device", path.display())));
    }
    let bytes = File::open(path)
        .and_then(|mut device| device.seek(SeekFrom::End(0)))
        .map_err(failed("open", path))?;
    Ok((DiskAddress::Device(path.to_owned()), bytes))
}

/// Refuses a device or a file that is mounted, or has a partition mapping or a loop device on top.
pub(super) fn check_unused(path: &Path) -> Result<(), StorageError> {
    let Ok(real) = path.canonicalize() else { return Ok(()) };
    let is_claimed = rustix::fs::open(&real, OFlags::RDONLY | OFlags::EXCL | OFlags::CLOEXEC, Mode::empty())
        .err()
        == Some(Errno::BUSY);
    let backs = |name: &String| {
        fs::read_to_string(format!("/sys/block/{name}/loop/backing_file"))
            .is_ok_and(|it| Path::new(it.trim_end()) == real)
    };
    let holder = match names(Path::new("/sys/block")).unwrap_or_default().into_iter().find(backs) {
        Some(name) => format!("/dev/{name}"),
        None if is_claimed => "a mount or a partition mapping".to_owned(),
        None => return Ok(()),
    };
    Err(StorageError::Refused(format!("{} is in use on the host by {holder}", path.display())))
}
