//! Selects the QEMU accelerator for this host.

use std::{fs, os::unix::fs::MetadataExt};

use muster_core::hypervisor;
use muster_node::kvm_is_usable;

use crate::guest_users::GuestUsers;

const KVM: &str = "/dev/kvm";

/// A QEMU accelerator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Accel {
    /// The processor, by KVM.
    Kvm,
    /// QEMU's own translator.
    Tcg,
}

impl From<Accel> for hypervisor::Accel {
    fn from(accel: Accel) -> Self {
        match accel {
            Accel::Kvm => hypervisor::Accel::Kvm,
            Accel::Tcg => hypervisor::Accel::Tcg,
        }
    }
}

/// Who is asked for, or what this host can do best.
pub(crate) fn accel(wanted: hypervisor::Accel, users: &GuestUsers) -> Accel {
    match wanted {
        hypervisor::Accel::Kvm => Accel::Kvm,
        hypervisor::Accel::Tcg => Accel::Tcg,
        hypervisor::Accel::Auto if !kvm_is_usable() => Accel::Tcg,
        hypervisor::Accel::Auto if users.are_others() && kvm_groups().is_none() => {
            tracing::warn!("guests run without KVM, which is much slower: only root may open {KVM}");
            Accel::Tcg
        }
        hypervisor::Accel::Auto => Accel::Kvm,
    }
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
