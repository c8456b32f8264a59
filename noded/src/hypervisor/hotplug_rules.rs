//! The changes of devices that a running guest accepts, and the errors for the others. All hypervisors share these rules.

use std::{io, time::Duration};

use muster_core::{
    calls::{Adjustment, HotplugChange},
    devices::Slot,
    params::{Chipset, DiskType, NicType, ScsiController},
    spec::{DiskSpec, GuestSpec, NicSpec, SPARE_PORTS},
};
use uuid::Uuid;

/// Time for a guest to release a device. Linux needs a few seconds, and longer while it boots.
pub(super) const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// The LSI controller has the SCSI IDs 0 to 6 for disks.
const LSI_DISKS_MAX: usize = 7;
const PCI_SLOT_LAST: u32 = 31;

/// The reason why a guest's devices were not changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HotplugError {
    #[error("the guest is paused, so it cannot respond to a change of its devices")]
    Paused,
    #[error("the node has lost its record of the guest's devices")]
    NoRecord,
    #[error("the guest does not have volume {0} open")]
    NotOpen(Uuid),
    #[error("the guest runs with disk_type=ide, and IDE has no hotplug; shut the instance down first")]
    Ide,
    #[error(
        "the guest runs with scsi_controller_type=pvscsi, which has no safe hotplug; shut the instance down first"
    )]
    Pvscsi,
    #[error("the UEFI variable store and the TPM cannot be hotplugged")]
    FirmwareStore,
    #[error(
        "{device} was created before release 0.2.0, and its address on the root bus has no hotplug; shut the instance \
         down first"
    )]
    RootBus { device: String },
    #[error(
        "{device} needs port {port}, but the guest was started with {ports} ports: each start adds {SPARE_PORTS} spare \
         ones after the last device"
    )]
    NoPort { device: String, port: u8, ports: u32 },
    #[error("{device} needs port {port}, which is taken by {other} until its pending removal takes effect")]
    PortTaken { device: String, port: u8, other: String },
    #[error("{device} needs I/O space for nic_type={model}, and its port {port} was started without any")]
    NoIoWindow { device: String, port: u8, model: &'static str },
    #[error("the guest runs with scsi_controller_type=lsi, which takes {LSI_DISKS_MAX} disks")]
    ScsiFull,
    #[error("the guest has used up its {0} since it was started")]
    Exhausted(&'static str),
    #[error(
        "the guest did not release {device} within {} s, and nothing was deleted; it may still release it later, which \
         gnt-instance info then shows as a pending change; check that its system has booted and supports PCI hotplug",
        RELEASE_TIMEOUT.as_secs()
    )]
    NotReleased { device: String },
    #[error("{0}")]
    SshPort(String),
    #[error("{0}")]
    NeedsRestart(String),
    #[error("the {what} plugged in, but the guest {how}")]
    NotUsed { what: &'static str, how: String },
    #[error(
        "the guest stopped at {reached}M instead of {wanted}M, so its balloon was set back to {before}M; check that it has \
         loaded its virtio balloon driver and has that much memory free"
    )]
    NotBallooned { reached: u64, wanted: u64, before: u64 },
    #[error("the node does not know the tap device of {device}")]
    UnknownTap { device: String },
    #[error("volume {volume} has {bytes} bytes, so the guest cannot be told that it has {size_mib} MiB")]
    NotGrown { volume: Uuid, bytes: u64, size_mib: u64 },
    #[error("cannot raise QEMU's file size limit to the {bytes} bytes of volume {volume}")]
    FileLimit {
        volume: Uuid,
        bytes: u64,
        #[source]
        source: io::Error,
    },
}

/// The work that a change needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action<'a> {
    /// Nothing but the specification changes, if that does.
    Record,
    Adjust(&'a Adjustment),
    PlugDisk(&'a DiskSpec),
    UnplugDisk(&'a DiskSpec),
    GrowDisk {
        volume: Uuid,
        size_mib: u64,
    },
    PlugNic {
        index: usize,
        nic: &'a NicSpec,
    },
    UnplugNic(&'a NicSpec),
    /// Connects the tap device differently. The guest's device stays.
    RewireNic {
        index: usize,
        old: &'a NicSpec,
        new: &'a NicSpec,
    },
    /// Unplugs the guest's device, and plugs in another.
    ReplaceNic {
        index: usize,
        old: &'a NicSpec,
        new: &'a NicSpec,
    },
}

impl<'a> Action<'a> {
    /// Compares a change with a running guest's specification.
    pub(super) fn of(guest: &'a GuestSpec, change: &'a HotplugChange) -> Result<Self, HotplugError> {
        let open = |volume: Uuid| guest.disks.iter().find(|disk| disk.volume.name == volume);
        let plugged = |id: Uuid| guest.nics.iter().find(|nic| nic.id == id);
        match change {
            HotplugChange::Adjust { adjustment } => adjustment
                .check(guest)
                .map(|()| Action::Adjust(adjustment))
                .map_err(HotplugError::NeedsRestart),
            HotplugChange::PlugDisk { disk } => {
                match open(disk.volume.name).ok_or(HotplugError::NotOpen(disk.volume.name))?.slot {
                    Some(_) => Ok(Action::Record),
                    None => check_new_disk(guest, disk).map(|()| Action::PlugDisk(disk)),
                }
            }
            HotplugChange::UnplugDisk { volume } => match open(*volume).filter(|disk| disk.slot.is_some()) {
                Some(disk) => disk_port(guest, disk).map(|_| Action::UnplugDisk(disk)),
                None => Ok(Action::Record),
            },
            HotplugChange::GrowDisk { volume, size_mib } => {
                open(*volume).ok_or(HotplugError::NotOpen(*volume))?;
                Ok(Action::GrowDisk { volume: *volume, size_mib: *size_mib })
            }
            HotplugChange::PlugNic { index, nic } => match plugged(nic.id) {
                Some(old) => Self::of_changed_nic(*index, old, nic),
                None => check_new_nic(guest, nic).map(|()| Action::PlugNic { index: *index, nic }),
            },
            HotplugChange::UnplugNic { nic } => match plugged(*nic) {
                Some(nic) => port(nic.slot, nic_label(nic)).map(|_| Action::UnplugNic(nic)),
                None => Ok(Action::Record),
            },
        }
    }

    fn of_changed_nic(index: usize, old: &'a NicSpec, new: &'a NicSpec) -> Result<Self, HotplugError> {
        let has_tap = old.params.mode.has_tap();
        let user_options = |nic: &NicSpec| (nic.params.restrict, nic.params.ssh_port);
        let keeps_back_end =
            has_tap == new.params.mode.has_tap() && (has_tap || user_options(old) == user_options(new));
        if (old.mac, old.slot) != (new.mac, new.slot) || !keeps_back_end {
            port(old.slot, nic_label(old))?;
            port(new.slot, nic_label(new))?;
            Ok(Action::ReplaceNic { index, old, new })
        } else if has_tap && (&old.params, old.ip) != (&new.params, new.ip) {
            Ok(Action::RewireNic { index, old, new })
        } else {
            Ok(Action::Record)
        }
    }

    /// Whether the guest's system takes part, which it cannot while it is paused.
    pub(super) fn involves_guest(self) -> bool {
        match self {
            Action::Record | Action::GrowDisk { .. } | Action::RewireNic { .. } => false,
            Action::Adjust(adjustment) => {
                !matches!(adjustment, Adjustment::DiskLimits { .. } | Adjustment::Cdrom(_))
            }
            Action::PlugDisk(_)
            | Action::UnplugDisk(_)
            | Action::PlugNic { .. }
            | Action::UnplugNic(_)
            | Action::ReplaceNic { .. } => true,
        }
    }
}

/// Names a disk in an error, as the guest knows it.
pub(super) fn disk_label(disk: &DiskSpec) -> String {
    match &disk.name {
        Some(name) => format!("disk {name}"),
        None => format!("disk {}", disk.id),
    }
}

/// Names a NIC in an error, as the guest knows it.
pub(super) fn nic_label(nic: &NicSpec) -> String {
    format!("NIC {}", nic.mac)
}

/// Returns the port of an address that supports hotplug.
fn port(slot: Slot, device: String) -> Result<u8, HotplugError> {
    match slot {
        Slot::Port(number) => Ok(number),
        Slot::Bus(_) => Err(HotplugError::RootBus { device }),
        Slot::Firmware | Slot::Tpm => Err(HotplugError::FirmwareStore),
    }
}

/// Returns the port that a disk takes; `None` for a SCSI disk.
fn disk_port(guest: &GuestSpec, disk: &DiskSpec) -> Result<Option<u8>, HotplugError> {
    // A disk on the root bus is refused whatever its type, because the address of the random number generator follows it.
    let number = port(disk.slot.ok_or(HotplugError::NotOpen(disk.volume.name))?, disk_label(disk))?;
    match guest.hv.disk_type {
        DiskType::Ide => Err(HotplugError::Ide),
        DiskType::Paravirtual => Ok(Some(number)),
        // QEMU does not migrate the address of its message ring, and then writes the event over the guest's first page.
        DiskType::ScsiHd if guest.hv.scsi_controller_type == ScsiController::Pvscsi => {
            Err(HotplugError::Pvscsi)
        }
        DiskType::ScsiHd => Ok(None),
    }
}

fn check_new_disk(guest: &GuestSpec, disk: &DiskSpec) -> Result<(), HotplugError> {
    let count = guest.data_disks().filter(|disk| disk.slot.is_some()).count();
    match disk_port(guest, disk)? {
        Some(number) => check_free(guest, number, disk_label(disk)),
        None if guest.hv.scsi_controller_type == ScsiController::Lsi && count >= LSI_DISKS_MAX => {
            Err(HotplugError::ScsiFull)
        }
        None => Ok(()),
    }
}

fn check_new_nic(guest: &GuestSpec, nic: &NicSpec) -> Result<(), HotplugError> {
    let (device, hv) = (nic_label(nic), &guest.hv);
    let port = port(nic.slot, device.clone())?;
    check_free(guest, port, device.clone())?;
    let needs_window = hv.nic_type != NicType::Paravirtual && hv.machine_version.chipset() == Chipset::Q35;
    if needs_window && guest.layout.as_ref().is_some_and(|layout| !layout.io_ports.contains(&port)) {
        return Err(HotplugError::NoIoWindow { device, port, model: hv.nic_type.as_str() });
    }
    Ok(())
}

fn check_free(guest: &GuestSpec, port: u8, device: String) -> Result<(), HotplugError> {
    let ports = match guest.hv.machine_version.chipset() {
        Chipset::Q35 => guest.ports.into(),
        Chipset::Pc => (PCI_SLOT_LAST + 1).saturating_sub(guest.hv.kvm_pci_reservations.0),
    };
    if u32::from(port) >= ports {
        return Err(HotplugError::NoPort { device, port, ports });
    }
    let (slot, is_pci) = (Slot::Port(port), guest.hv.disk_type == DiskType::Paravirtual);
    let disk = guest.disks.iter().find(|disk| is_pci && disk.slot == Some(slot)).map(disk_label);
    match disk.or_else(|| guest.nics.iter().find(|nic| nic.slot == slot).map(nic_label)) {
        Some(other) => Err(HotplugError::PortTaken { device, port, other }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use muster_core::params::{Overrides, resolve};

    use super::*;
    use crate::samples;

    /// Returns a guest with 8 ports, a disk on port 2, a bridged NIC on port 3, and the volumes 4 and 9 open.
    fn guest(hv: &[(&str, &str)]) -> GuestSpec {
        let mut guest = samples::guest("none");
        guest.hv = resolve(&[&Overrides::from_pairs(hv.iter().copied()).unwrap()]);
        guest.nics.push(samples::nic(3, &[("mode", "bridged"), ("link", "br0")]));
        guest.disks.extend([4, 9].map(|number| DiskSpec { slot: None, ..samples::disk(number, None) }));
        guest
    }

    #[track_caller]
    fn check(guest: &GuestSpec, change: &HotplugChange, expected: &str) {
        let found = Action::of(guest, change).map_or_else(|error| error.to_string(), |it| format!("{it:?}"));
        assert!(found.contains(expected), "{found}");
    }

    fn plug_disk(number: u8, slot: Slot) -> HotplugChange {
        HotplugChange::PlugDisk {
            disk: Box::new(DiskSpec { slot: Some(slot), ..samples::disk(number, None) }),
        }
    }

    fn plug_nic(nic: NicSpec) -> HotplugChange {
        HotplugChange::PlugNic { index: 0, nic: Box::new(nic) }
    }

    #[test]
    fn disks() {
        let unplug = |number| HotplugChange::UnplugDisk { volume: Uuid::from_u128(number) };
        let (virtio, ide) = (guest(&[]), guest(&[("disk_type", "ide")]));
        check(&virtio, &plug_disk(4, Slot::Port(4)), "PlugDisk");
        check(&virtio, &plug_disk(5, Slot::Port(5)), "does not have volume");
        check(&virtio, &plug_disk(9, Slot::Port(8)), "needs port 8, but the guest was started with 8 ports");
        check(&virtio, &plug_disk(4, Slot::Port(3)), "taken by NIC aa:00:00:00:00:03 until its pending");
        check(&virtio, &plug_disk(4, Slot::Bus(5)), "before release 0.2.0");
        check(&guest(&[("machine_version", "pc")]), &plug_disk(9, Slot::Port(8)), "PlugDisk");
        check(&virtio, &unplug(2), "UnplugDisk");
        check(&ide, &unplug(2), "IDE has no hotplug");
        check(&ide, &plug_disk(2, Slot::Port(2)), "Record");
        check(&ide, &unplug(4), "Record");
        let pvscsi = guest(&[("disk_type", "scsi-hd"), ("scsi_controller_type", "pvscsi")]);
        check(&pvscsi, &unplug(2), "no safe hotplug");
        check(&pvscsi, &plug_disk(9, Slot::Port(8)), "no safe hotplug");
        let mut scsi = guest(&[("disk_type", "scsi-hd")]);
        check(&scsi, &plug_disk(9, Slot::Port(8)), "PlugDisk");
        scsi.disks.extend((20..26).map(|number| samples::disk(number, None)));
        check(&scsi, &plug_disk(9, Slot::Port(8)), "takes 7 disks");
    }

    #[test]
    fn nics() {
        let (mut guest, routed) = (guest(&[]), samples::nic(3, &[("mode", "routed")]));
        let other_mac = NicSpec { mac: samples::nic(9, &[]).mac, ..guest.nics[0].clone() };
        check(&guest, &plug_nic(guest.nics[0].clone()), "Record");
        check(&guest, &plug_nic(routed.clone()), "RewireNic");
        check(&guest, &plug_nic(other_mac.clone()), "ReplaceNic");
        check(&guest, &plug_nic(samples::nic(3, &[("mode", "user")])), "ReplaceNic");
        check(&guest, &plug_nic(samples::nic(2, &[])), "taken by disk");
        guest.nics[0].slot = Slot::Bus(7);
        check(&guest, &plug_nic(NicSpec { slot: Slot::Bus(7), ..routed }), "RewireNic");
        check(&guest, &plug_nic(NicSpec { slot: Slot::Bus(7), ..other_mac }), "before release 0.2.0");
        check(&guest, &HotplugChange::UnplugNic { nic: Uuid::from_u128(3) }, "before release 0.2.0");
        (guest.hv.nic_type, guest.layout) = (NicType::E1000, Some(Box::default()));
        check(&guest, &plug_nic(samples::nic(5, &[])), "needs I/O space for nic_type=e1000");
    }
}
