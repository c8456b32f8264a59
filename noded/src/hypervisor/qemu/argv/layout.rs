//! Assigns the numbers that a guest's devices keep while it runs.

use muster_core::{
    params::NicMode,
    spec::{GuestSpec, Layout, NicSpec, Placement},
};
use uuid::Uuid;

use super::{super::super::HotplugError, disks, pci};

/// The number of the last user-mode network, which is 10.0.255.0/24.
const USER_NETWORK_LAST: u8 = 253;

/// Returns the saved layout, or else the one that follows from the order of the disks and NICs.
pub(in super::super) fn of(guest: &GuestSpec) -> Layout {
    if let Some(saved) = &guest.layout {
        return Layout::clone(saved);
    }
    let mut layout = Layout { io_ports: pci::io_ports(guest), ..Layout::default() };
    for ((disk, _), unit) in disks::attached(guest).zip(0..=u8::MAX) {
        layout.devices.insert(disk.id, Placement { boot_rank: unit.into(), unit, ..Placement::default() });
    }
    let mut networks = 0..=u8::MAX;
    for (nic, boot_rank) in guest.nics.iter().zip(0..=u16::MAX) {
        let unit = if is_user(nic) { networks.next().unwrap_or_default() } else { 0 };
        layout.devices.insert(nic.id, Placement { boot_rank, unit, ..Placement::default() });
    }
    layout
}

/// Returns the numbers of a disk or NIC.
pub(in super::super) fn placement(layout: &Layout, device: Uuid) -> Placement {
    layout.devices.get(&device).copied().unwrap_or_default()
}

fn is_user(nic: &NicSpec) -> bool {
    nic.params.mode == NicMode::User
}

/// Lists the numbers of the guest's user-mode networks.
pub(super) fn user_networks(guest: &GuestSpec, layout: &Layout) -> Vec<u8> {
    guest.nics.iter().filter(|nic| is_user(nic)).map(|nic| placement(layout, nic.id).unit).collect()
}

/// Returns the rank that a device had before it was unplugged, or else one after those of its `peers`.
fn boot_rank(
    guest: &GuestSpec,
    layout: &mut Layout,
    device: Uuid,
    peers: impl Iterator<Item = Uuid>,
) -> Result<u16, HotplugError> {
    if let Some(known) = layout.devices.get(&device) {
        return Ok(known.boot_rank);
    }
    // The new device may take the rank of one that is gone.
    let ids = || guest.disks.iter().map(|disk| disk.id).chain(guest.nics.iter().map(|nic| nic.id));
    layout.devices.retain(|known, _| ids().any(|id| id == *known));
    let last = peers.filter_map(|id| Some(layout.devices.get(&id)?.boot_rank)).max();
    last.map_or(Some(0), |last| last.checked_add(1)).ok_or(HotplugError::Exhausted("boot indexes"))
}

/// Returns the layout with a disk that is about to be plugged in.
pub(in super::super) fn with_disk(guest: &GuestSpec, disk: Uuid) -> Result<Layout, HotplugError> {
    let mut layout = of(guest);
    let taken: Vec<u8> = disks::attached(guest).map(|(disk, _)| placement(&layout, disk.id).unit).collect();
    let earlier = layout.devices.get(&disk).map(|known| known.unit);
    let unit = earlier.into_iter().chain(0..=u8::MAX).find(|unit| !taken.contains(unit));
    let unit = unit.ok_or(HotplugError::Exhausted("SCSI IDs"))?;
    let boot_rank = boot_rank(guest, &mut layout, disk, guest.disks.iter().map(|disk| disk.id))?;
    layout.devices.insert(disk, Placement { boot_rank, unit, ..Placement::default() });
    Ok(layout)
}

/// Returns the layout with a NIC that is about to be plugged in.
pub(in super::super) fn with_nic(guest: &GuestSpec, nic: &NicSpec) -> Result<Layout, HotplugError> {
    let mut layout = of(guest);
    // QEMU numbers the networks in a migration stream in the same way: see `nics::gaps`.
    let unit = match user_networks(guest, &layout).into_iter().max().filter(|_| is_user(nic)) {
        Some(USER_NETWORK_LAST..) => return Err(HotplugError::Exhausted("user-mode networks")),
        Some(last) => last + 1,
        None => 0,
    };
    let boot_rank = boot_rank(guest, &mut layout, nic.id, guest.nics.iter().map(|nic| nic.id))?;
    layout.devices.insert(nic.id, Placement { boot_rank, unit, ..Placement::default() });
    Ok(layout)
}
