//! Detects an installed guest that has nothing to boot, and would be `running` with an empty console.

use muster_core::{
    params::{BootOrder, Firmware},
    spec::GuestSpec,
};

pub(super) const SECTOR_BYTES: usize = 512;
/// The boot code of a master boot record ends where the disk's identifier starts.
const BOOT_CODE_BYTES: usize = 440;
const SIGNATURE: [u8; 2] = [0x55, 0xaa];
/// The offset of the first partition's type, and the type that stands for a GUID partition table.
const GPT_MARK: (usize, u8) = (450, 0xee);

/// Returns a warning if a guest whose definition names no kernel cannot boot. `sector` is the start of its first disk.
pub(super) fn warning(guest: &GuestSpec, sector: &[u8; SECTOR_BYTES]) -> Option<String> {
    let hv = &guest.hv;
    let needs_disk = guest.hypervisor.boots() && hv.kernel_path.is_none() && hv.boot_order == BootOrder::Disk;
    // Partitioning alone writes the signature, which is all that UEFI needs in this sector.
    let has_code = hv.firmware == Firmware::Uefi || sector[..BOOT_CODE_BYTES].iter().any(|byte| *byte != 0);
    if !needs_disk || (sector.ends_with(&SIGNATURE) && has_code) {
        return None;
    }
    let is_gpt = sector.ends_with(&SIGNATURE) && sector[GPT_MARK.0] == GPT_MARK.1;
    let uefi = if is_gpt { ", or firmware=uefi if the disk has a UEFI boot loader" } else { "" };
    Some(format!(
        "{} will not boot: OS {} installed no boot loader on disk 0 and names no kernel; set kernel_path, \
         initrd_path and root_path with gnt-instance modify -H{uefi}",
        guest.name, guest.os
    ))
}

#[cfg(test)]
mod tests {
    use muster_core::{
        hypervisor::HypervisorKind,
        params::{Overrides, resolve},
    };

    use super::*;
    use crate::samples;

    fn check(hv: &[(&str, &str)], bytes: &[(usize, u8)]) -> Option<String> {
        let hv = resolve(&[&Overrides::from_pairs(hv.iter().copied()).unwrap()]);
        let mut sector = [0; SECTOR_BYTES];
        bytes.iter().for_each(|(at, byte)| sector[*at] = *byte);
        warning(&GuestSpec { hypervisor: HypervisorKind::Qemu, hv, ..samples::guest("debian") }, &sector)
    }

    #[test]
    fn a_disk_without_a_boot_loader_needs_a_kernel() {
        let (table, gpt) = ([(510, 0x55), (511, 0xaa), (450, 0x83)], [(510, 0x55), (511, 0xaa), GPT_MARK]);
        let uefi = [("firmware", "uefi")];
        for text in [check(&[], &[]), check(&[], &table), check(&[], &[(0, 0xeb)]), check(&uefi, &[])] {
            assert!(
                text.unwrap().ends_with("kernel_path, initrd_path and root_path with gnt-instance modify -H")
            );
        }
        assert!(check(&[], &gpt).unwrap().contains("firmware=uefi"));
        assert_eq!(check(&uefi, &gpt), None);
        assert_eq!(check(&[], &[(0, 0xeb), (510, 0x55), (511, 0xaa)]), None);
        assert_eq!(check(&[("kernel_path", "/boot/vmlinuz")], &[]), None);
        assert_eq!(check(&[("boot_order", "network")], &[]), None);
        assert_eq!(
            warning(&samples::guest("debian"), &[0; SECTOR_BYTES]),
            None,
            "a fake guest boots nothing"
        );
    }
}
