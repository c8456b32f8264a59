//! Prepares the read-only media of a guest: its kernel, its ISO images and its cloud-init seed.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use muster_core::{
    params::{CdromImage, HvParams},
    spec::GuestSpec,
};
use muster_host::OpenFiles;

use crate::{
    guest_users::GuestUsers,
    hypervisor::{
        Boot, HypervisorError, StartRequest,
        qemu::{
            argv,
            state::files::{GuestFiles, file_error},
        },
    },
    system::host_files,
};

/// Opens the kernel that a guest boots, if any, and returns it with the paths under which QEMU finds its files.
pub(crate) fn lend_kernel(
    users: &GuestUsers,
    request: &StartRequest,
    open: &mut OpenFiles,
) -> Result<Option<Boot>, HypervisorError> {
    let guest = &request.guest;
    let Some(boot) = argv::boot::kernel(&guest.hv, request.boot.as_ref()) else { return Ok(None) };
    let mut lend = |parameter: &str, path: &Path| match guest.hv.kernel_path {
        Some(_) => lend_host_file(users, guest, parameter, path, open),
        None => Ok(users.lend(path, open)?),
    };
    let kernel = lend("kernel_path", &boot.kernel)?;
    let initrd = boot.initrd.as_ref().map(|initrd| lend("initrd_path", initrd)).transpose()?;
    if guest.hv.tpm && initrd.is_some() && is_elf(&boot.kernel) {
        // QEMU's loader for such a kernel leaves the firmware too little room for the TPM's event log.
        let words = format!(
            "with tpm=true, the initrd of the uncompressed kernel {} would overwrite the ACPI tables: use a vmlinuz",
            boot.kernel.display()
        );
        return Err(HypervisorError::Start { instance: guest.uuid, words });
    }
    Ok(Some(Boot { kernel, initrd, append: boot.append }))
}

fn is_elf(path: &Path) -> bool {
    let mut magic = [0; 4];
    File::open(path).and_then(|mut file| file.read_exact(&mut magic)).is_ok() && magic == *b"\x7fELF"
}

/// Opens the images of both CD-ROM drives, and returns the paths under which QEMU finds them.
pub(crate) fn lend_cdroms(
    users: &GuestUsers,
    images: &Path,
    guest: &GuestSpec,
    open: &mut OpenFiles,
) -> Result<[Option<PathBuf>; 2], HypervisorError> {
    let mut lent = [None, None];
    for (index, image) in guest.cdroms().into_iter().enumerate() {
        let (Some(image), parameter) = (image, HvParams::CDROMS[index]) else { continue };
        lent[index] = Some(match image {
            CdromImage::File(path) => {
                lend_host_file(users, guest, parameter, Path::new(path.as_str()), open)?
            }
            CdromImage::Uploaded(name) => {
                let path = guest.cdrom_images[index].map(|uuid| images.join(uuid.to_string()));
                let missing = || HypervisorError::Start {
                    instance: guest.uuid,
                    words: format!(
                        "this node lacks the ISO image {name}: unless that was removed, gnt-instance modify -H {parameter}={name} \
                         makes nodes fetch it"
                    ),
                };
                users.lend(&path.filter(|path| path.exists()).ok_or_else(missing)?, open)?
            }
        });
    }
    Ok(lent)
}

/// Writes the cloud-init seed of a guest that has one. It may hold secrets.
pub(crate) fn write_seed(
    users: &GuestUsers,
    guest: &GuestSpec,
    files: &GuestFiles,
) -> Result<(), HypervisorError> {
    let Some(seed) = &guest.cloud_init else { return Ok(()) };
    let image = crate::seed::image(guest, seed).map_err(|source| file_error("build", &files.seed, source))?;
    Ok(users.write(guest.uuid, &files.seed, &image)?)
}

fn lend_host_file(
    users: &GuestUsers,
    guest: &GuestSpec,
    parameter: &str,
    path: &Path,
    open: &mut OpenFiles,
) -> Result<PathBuf, HypervisorError> {
    let file = host_files::open(path, &guest.path_roots).map_err(|why| HypervisorError::Start {
        instance: guest.uuid,
        words: format!("cannot use {parameter}={}: {why}", path.display()),
    })?;
    Ok(users.lend_open(file, path, open)?)
}
