//! Selects the QEMU accelerator for this host.

use std::{fs, os::unix::fs::MetadataExt};

use muster_core::params::Accel;
use muster_node::kvm_is_usable;

use crate::guest_users::GuestUsers;

pub(crate) const PROGRAM: &str = "qemu-system-x86_64";
const KVM: &str = "/dev/kvm";

/// Resolves `auto` to the best accelerator of this host.
pub(crate) fn accel(wanted: Accel, users: &GuestUsers) -> Accel {
    match wanted {
        Accel::Kvm | Accel::Tcg => wanted,
        Accel::Auto if !kvm_is_usable() => Accel::Tcg,
        Accel::Auto if users.are_others() && kvm_groups().is_none() => {
            tracing::warn!("guests run without KVM, which is much slower: only root may open {KVM}");
            Accel::Tcg
        }
        Accel::Auto => Accel::Kvm,
    }
}

pub(crate) fn has_kvm_device() -> bool {
    fs::metadata(KVM).is_ok()
}

/// The groups that a user needs for KVM; `None` where none would help.
pub(crate) fn kvm_groups() -> Option<Vec<u32>> {
    let device = fs::metadata(KVM).ok()?;
    groups_for(device.mode(), device.gid())
}

fn groups_for(mode: u32, group: u32) -> Option<Vec<u32>> {
    match (mode & 0o006 == 0o006, mode & 0o060 == 0o060) {
        (true, _) => Some(Vec::new()),
        (false, true) if group != 0 => Some(vec![group]),
        (false, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kvm_is_for_everybody_for_a_group_or_for_root() {
        assert_eq!(groups_for(0o20666, 0), Some(Vec::new()));
        assert_eq!(groups_for(0o20660, 104), Some(vec![104]));
        for (mode, group) in [(0o20660, 0), (0o20600, 104)] {
            assert_eq!(groups_for(mode, group), None);
        }
    }
}
