//! Reads `os.toml`, which names the disk image and the kernel of an OS definition.

use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use muster_host::{CONFIG_BYTES_MAX, UserFile};
use serde::Deserialize;

use super::problem::Problem;
use crate::{guest_users::GuestUserError, hypervisor::Boot, images};

pub(super) const NAME: &str = "os.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    image: Option<PathBuf>,
    kernel: Option<PathBuf>,
    initrd: Option<PathBuf>,
    append: Option<String>,
}

/// The files that `os.toml` names, as absolute paths. They have not been checked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct OsToml {
    /// Becomes the content of the first disk.
    pub(super) image: Option<PathBuf>,
    pub(super) boot: Option<Boot>,
}

/// Reads the `os.toml` of a definition, if it has one.
pub(super) fn read(folder: &Path) -> Result<Option<OsToml>, Problem> {
    let Written { image, kernel, initrd, append } = match UserFile::read(&folder.join(NAME), CONFIG_BYTES_MAX)
    {
        Err(error) if error.is_missing() => return Ok(None),
        file => file?.toml()?,
    };
    if image.is_none() && kernel.is_none() {
        return Err(Problem::Nothing);
    }
    if kernel.is_none() && (initrd.is_some() || append.is_some()) {
        return Err(Problem::NoKernel);
    }
    let [image, kernel, initrd] = [image, kernel, initrd].map(|named| Some(folder.join(named?)));
    let boot = kernel.map(|kernel| Boot { kernel, initrd, append: append.unwrap_or_default() });
    Ok(Some(OsToml { image, boot }))
}

/// Checks that an installation would accept an image.
pub(super) fn check_image(path: &Path) -> Result<(), Problem> {
    inspect("image", path)?;
    let refused = |source| Problem::Image { path: path.to_owned(), source: Box::new(source) };
    images::inspect(path).map(drop).map_err(refused)
}

/// Checks that a guest could load a kernel. `readable` has the permission bits that its files need.
pub(super) fn check_boot(boot: &Boot, readable: u32) -> Result<(), Problem> {
    let check = |what, path: &Path| {
        let metadata = inspect(what, path)?;
        if metadata.permissions().mode() & readable != readable {
            return Err(Problem::Guest(GuestUserError::Unreadable { path: path.to_owned() }));
        }
        Ok(metadata)
    };
    if check("kernel", &boot.kernel)?.len() == 0 {
        let source = io::Error::other("it is empty");
        return Err(Problem::Named { what: "kernel", path: boot.kernel.clone(), source });
    }
    boot.initrd.iter().try_for_each(|initrd| check("initrd", initrd).map(drop))
}

fn inspect(what: &'static str, path: &Path) -> Result<Metadata, Problem> {
    // Opening a FIFO would block.
    let opened = fs::metadata(path).and_then(|metadata| match metadata.is_file() {
        true => File::open(path).map(|_| metadata),
        false => Err(io::Error::other("it is not a regular file")),
    });
    opened.map_err(|source| Problem::Named { what, path: path.to_owned(), source })
}
