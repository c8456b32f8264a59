//! The back ends and devices of a guest's NICs.

use muster_core::{
    params::{Accel, HvParams, NicParams, NicType},
    spec::{GuestSpec, Layout, NicSpec, Placement},
};
use serde_json::{Value, json};

use super::{Line, boot, layout, pci};
use crate::network::Vhost;

/// The third octet of QEMU's default user-mode network, 10.0.2.0/24.
const USER_SUBNET_FIRST: u16 = 2;

/// The descriptors of a tap device in QEMU's process: numbers on the command line, and names in QMP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct TapFds {
    pub(in super::super) queues: Vec<String>,
    /// One for each queue, or none.
    pub(in super::super) vhost: Vec<String>,
}

/// Returns the number of queues of each tap device.
pub(in super::super) fn queues(hv: &HvParams) -> u32 {
    match hv.nic_type {
        NicType::Paravirtual => hv.virtio_net_queues.0,
        NicType::E1000 | NicType::Rtl8139 | NicType::E1000e | NicType::Vmxnet3 => 1,
    }
}

/// Decides whether a NIC's tap device uses vhost-net. `arriving` is its placement on the source of a migration.
pub(in super::super) fn vhost(
    hv: &HvParams,
    accel: Accel,
    nic: &NicSpec,
    arriving: Option<Placement>,
) -> Vhost {
    // A guest that ran without vhost-net may have accepted virtio features that this node's kernel lacks.
    let is_compatible = arriving.is_none_or(|placement| placement.vhost);
    // Without KVM, every notification still passes through QEMU.
    let is_useful = accel == Accel::Kvm && nic.slot.port().is_some();
    match hv.vhost_net {
        Some(true) if hv.nic_type == NicType::Paravirtual => Vhost::Required,
        None if hv.nic_type == NicType::Paravirtual && is_useful && is_compatible => Vhost::IfAvailable,
        Some(_) | None => Vhost::Off,
    }
}

pub(in super::super) fn device_id(placement: Placement) -> String {
    format!("nic{}", placement.boot_rank)
}

pub(in super::super) fn backend_id(placement: Placement) -> String {
    format!("net{}", placement.boot_rank)
}

/// Lists the numbers of the user-mode networks that were unplugged from before others, each with an id for a placeholder.
///
/// A migration stream has no address for such a network. QEMU 10 identifies it by a number, which is one higher than the
/// highest in use when it is created. A new process therefore gets the same numbers only with placeholders in the gaps. They
/// are deleted as soon as it runs.
pub(in super::super) fn gaps(guest: &GuestSpec, layout: &Layout) -> Vec<(u8, String)> {
    let used = layout::user_networks(guest, layout);
    let below = 0..used.iter().copied().max().unwrap_or(0);
    below.filter(|unit| !used.contains(unit)).map(|unit| (unit, format!("gap{unit}"))).collect()
}

pub(super) fn add(line: &mut Line, guest: &GuestSpec, layout: &Layout, taps: &[Option<TapFds>]) {
    let placeholder = |(unit, id)| (unit, json!({ "type": "user", "id": id, "restrict": true }), None);
    let mut parts: Vec<(u8, Value, Option<Value>)> =
        gaps(guest, layout).into_iter().map(placeholder).collect();
    for (nic, tap) in guest.nics.iter().zip(taps) {
        let (placement, tap) = (layout::placement(layout, nic.id), tap.as_ref());
        parts.push((placement.unit, backend(nic, placement, tap), Some(device(guest, nic, placement, tap))));
    }
    parts.sort_by_key(|(unit, ..)| *unit);
    for (_, backend, device) in parts {
        line.json("-netdev", &backend);
        if let Some(device) = device {
            line.json("-device", &device);
        }
    }
}

/// Describes a NIC's back end. `tap` is `None` for user-mode networking.
pub(in super::super) fn backend(nic: &NicSpec, placement: Placement, tap: Option<&TapFds>) -> Value {
    let mut backend = tap.map_or_else(|| user_backend(&nic.params, placement.unit), tap_backend);
    backend["id"] = json!(backend_id(placement));
    backend
}

/// Describes a user-mode network. Each gets its own subnet, or DHCP would give all NICs the same address.
fn user_backend(params: &NicParams, unit: u8) -> Value {
    let subnet = format!("10.0.{}.0/24", USER_SUBNET_FIRST + u16::from(unit));
    let mut backend = json!({ "type": "user", "net": subnet });
    if params.restrict {
        backend["restrict"] = json!(true);
    }
    if let Some(port) = params.ssh_port {
        // Without a guest address, QEMU forwards to the one that its DHCP server gives out first.
        backend["hostfwd"] = json!([{ "str": format!("tcp:127.0.0.1:{}-:22", port.0) }]);
    }
    backend
}

fn tap_backend(tap: &TapFds) -> Value {
    let (queues, vhost) = if tap.queues.len() > 1 { ("fds", "vhostfds") } else { ("fd", "vhostfd") };
    let mut backend = json!({ "type": "tap", queues: tap.queues.join(":") });
    if !tap.vhost.is_empty() {
        backend["vhost"] = json!(true);
        backend[vhost] = json!(tap.vhost.join(":"));
    }
    backend
}

/// Describes a NIC's device.
pub(in super::super) fn device(
    guest: &GuestSpec,
    nic: &NicSpec,
    placement: Placement,
    tap: Option<&TapFds>,
) -> Value {
    let driver = match guest.hv.nic_type {
        NicType::Paravirtual => "virtio-net-pci",
        NicType::E1000 => "e1000",
        NicType::Rtl8139 => "rtl8139",
        NicType::E1000e => "e1000e",
        NicType::Vmxnet3 => "vmxnet3",
    };
    let mut device = json!({
        "driver": driver, "id": device_id(placement), "netdev": backend_id(placement), "mac": nic.mac.to_string(),
    });
    let queues = tap.map_or(1, |tap| tap.queues.len());
    if queues > 1 {
        device["mq"] = json!(true);
        // One for each direction of each queue, one for the control queue and one for configuration changes.
        device["vectors"] = json!(2 * queues + 2);
    }
    if let Some(mtu) = placement.mtu.filter(|_| guest.hv.nic_type == NicType::Paravirtual) {
        device["host_mtu"] = json!(mtu);
    }
    if let Some(bootindex) = boot::nic_index(guest, placement.boot_rank) {
        device["bootindex"] = json!(bootindex);
    }
    pci::at(device, nic.slot, &guest.hv)
}
