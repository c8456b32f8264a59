//! The choice of what a guest boots: `kernel_path`, the CD-ROM or the network, the kernel of its OS definition, or its
//! disks, in this order of precedence.

use muster_core::{
    params::{BootOrder, Firmware, HostPath, HvParams},
    spec::GuestSpec,
};

use super::{super::super::Boot, Line, text};

/// The `bootindex` at which the second kind of device starts: NICs after disks, or disks after NICs. No rank reaches it.
const SECOND_KIND: u32 = 100_000;

/// Returns the kernel that QEMU loads, if any. `of_os` is the kernel of the OS definition.
pub(in super::super) fn kernel(hv: &HvParams, of_os: Option<&Boot>) -> Option<Boot> {
    let path = |path: &HostPath| path.0.as_str().into();
    if let Some(kernel) = &hv.kernel_path {
        let root = (!hv.root_path.0.is_empty()).then(|| format!("root={}", hv.root_path.0));
        let console = hv.serial_console.then(|| format!("console=ttyS0,{}", hv.serial_speed.0));
        let append = joined(&[&root.unwrap_or_default(), &hv.kernel_args.0, &console.unwrap_or_default()]);
        return Some(Boot { kernel: path(kernel), initrd: hv.initrd_path.as_ref().map(path), append });
    }
    let mut boot = match hv.boot_order {
        BootOrder::Disk => of_os?.clone(),
        BootOrder::Cdrom | BootOrder::Network => return None,
    };
    if hv.kernel_args != HvParams::default().kernel_args {
        boot.append = joined(&[&boot.append, &hv.kernel_args.0]);
    }
    Some(boot)
}

fn joined(parts: &[&str]) -> String {
    parts.iter().copied().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Returns the `bootindex` of a disk. QEMU gives 0 to a kernel.
pub(super) fn disk_index(hv: &HvParams, rank: u16) -> u32 {
    let first = match hv.boot_order {
        BootOrder::Disk => 1,
        BootOrder::Cdrom => 2,
        BootOrder::Network => SECOND_KIND,
    };
    first + u32::from(rank)
}

/// Returns the `bootindex` of the first CD-ROM drive, if the guest boots from it.
pub(super) fn cdrom_index(hv: &HvParams) -> Option<usize> {
    match hv.boot_order {
        BootOrder::Cdrom => Some(1),
        BootOrder::Disk | BootOrder::Network => None,
    }
}

/// Returns the `bootindex` of a NIC, if it needs one.
pub(super) fn nic_index(guest: &GuestSpec, rank: u16) -> Option<u32> {
    let first = match guest.hv.boot_order {
        // SeaBIOS tries the network last, and media must not change that.
        BootOrder::Disk | BootOrder::Cdrom => is_strict(guest).then_some(SECOND_KIND)?,
        BootOrder::Network => 1,
    };
    Some(first + u32::from(rank))
}

/// Whether SeaBIOS must be kept from devices without a `bootindex`: the seed and CD-ROM drives. OVMF skips them anyway.
pub(super) fn is_strict(guest: &GuestSpec) -> bool {
    let hv = &guest.hv;
    let has_media =
        guest.cloud_init.is_some() || hv.cdrom_image_path.is_some() || hv.cdrom2_image_path.is_some();
    has_media && hv.firmware == Firmware::Bios
}

pub(super) fn add(line: &mut Line, boot: &Boot) {
    line.option("-kernel", text(&boot.kernel));
    if let Some(initrd) = &boot.initrd {
        line.option("-initrd", text(initrd));
    }
    if !boot.append.is_empty() {
        line.option("-append", &boot.append);
    }
}
