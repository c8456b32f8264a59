//! The back ends and devices of a guest's NICs.

use std::os::fd::RawFd;

use muster_core::{
    params::{HvParams, NicParams, NicType},
    spec::GuestSpec,
};
use serde_json::{Value, json};

use super::{Line, boot, pci};

/// The third octet of QEMU's default user-mode network, 10.0.2.0/24.
const USER_SUBNET_FIRST: usize = 2;

/// The descriptors of a tap device in QEMU's process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct TapFds {
    pub(in super::super) queues: Vec<RawFd>,
    /// One for each queue, or none.
    pub(in super::super) vhost: Vec<RawFd>,
}

/// Returns the number of queues of each tap device, and whether it uses vhost-net.
pub(in super::super) fn tap_options(hv: &HvParams) -> (u32, bool) {
    match hv.nic_type {
        NicType::Paravirtual => (hv.virtio_net_queues.0, hv.vhost_net == Some(true)),
        NicType::E1000 | NicType::Rtl8139 => (1, false),
    }
}

pub(super) fn add(line: &mut Line, guest: &GuestSpec, taps: &[Option<TapFds>]) {
    for (index, tap) in taps.iter().enumerate() {
        let mut backend = match tap {
            Some(tap) => tap_backend(tap),
            None => user_backend(
                &guest.nics[index].params,
                taps[..index].iter().filter(|tap| tap.is_none()).count(),
            ),
        };
        backend["id"] = json!(format!("net{index}"));
        line.json("-netdev", &backend);
        line.json("-device", &device(guest, index, tap.as_ref().map_or(1, |tap| tap.queues.len())));
    }
}

/// Describes a user-mode network. Each gets its own subnet, or DHCP would give all NICs the same address.
fn user_backend(params: &NicParams, position: usize) -> Value {
    let mut backend = json!({ "type": "user", "net": format!("10.0.{}.0/24", USER_SUBNET_FIRST + position) });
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
    let list = |fds: &[RawFd]| fds.iter().map(RawFd::to_string).collect::<Vec<_>>().join(":");
    let (queues, vhost) = if tap.queues.len() > 1 { ("fds", "vhostfds") } else { ("fd", "vhostfd") };
    let mut backend = json!({ "type": "tap", queues: list(&tap.queues) });
    if !tap.vhost.is_empty() {
        backend["vhost"] = json!(true);
        backend[vhost] = json!(list(&tap.vhost));
    }
    backend
}

fn device(guest: &GuestSpec, index: usize, queues: usize) -> Value {
    let nic = &guest.nics[index];
    let driver = match guest.hv.nic_type {
        NicType::Paravirtual => "virtio-net-pci",
        NicType::E1000 => "e1000",
        NicType::Rtl8139 => "rtl8139",
    };
    let mut device = json!({
        "driver": driver, "id": format!("nic{index}"), "netdev": format!("net{index}"), "mac": nic.mac.to_string(),
    });
    if queues > 1 {
        device["mq"] = json!(true);
        // One for each direction of each queue, one for the control queue and one for configuration changes.
        device["vectors"] = json!(2 * queues + 2);
    }
    if let Some(bootindex) = boot::nic_index(guest, index) {
        device["bootindex"] = json!(bootindex);
    }
    pci::at(device, nic.slot, &guest.hv)
}
