//! The display adapter, the VNC server and the pointing device of a guest.

use std::{net::SocketAddr, os::fd::RawFd};

use muster_core::params::{HvParams, ParamValue, UsbMouse, Vga};
use serde_json::json;

use super::{
    Line,
    pci::{self, Onboard},
};

/// QEMU takes a display number, which counts from this port.
const DISPLAY_PORT_FIRST: u16 = 5900;

/// A VNC port on the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) struct VncPort {
    pub(in super::super) address: SocketAddr,
    /// The descriptor of a file that holds the password.
    pub(in super::super) password: Option<RawFd>,
}

pub(super) fn add(line: &mut Line, hv: &HvParams, port: Option<VncPort>) {
    let adapter = match hv.display() {
        Vga::Std => Some("VGA"),
        Vga::Cirrus => Some("cirrus-vga"),
        Vga::Virtio => Some("virtio-vga"),
        Vga::None => None,
    };
    if let Some(driver) = adapter {
        line.json("-device", &pci::onboard(json!({ "driver": driver, "id": "vga" }), Onboard::Display, hv));
        server(line, port);
        if let Some(keymap) = &hv.keymap {
            line.option("-k", keymap.show());
        }
    }
    let is_ganeti = hv.machine_layout.is_ganeti();
    let expects_viewer = hv.vnc_bind_address.is_some() || (hv.cdrom_image_path.is_some() && !is_ganeti);
    if let Some(mouse) = hv.usb_mouse.or(expects_viewer.then_some(UsbMouse::Tablet)) {
        let driver = match mouse {
            UsbMouse::Tablet => "usb-tablet",
            UsbMouse::Mouse => "usb-mouse",
        };
        if !is_ganeti {
            line.json(
                "-device",
                &pci::onboard(json!({ "driver": "qemu-xhci", "id": "usb" }), Onboard::Usb, hv),
            );
        }
        let bus = if is_ganeti { "usb-bus.0" } else { "usb.0" };
        line.json("-device", &json!({ "driver": driver, "id": "mouse", "bus": bus, "port": "1" }));
    }
}

/// Adds the default VNC display. Without a port, it serves only the connections that the daemon hands over.
fn server(line: &mut Line, port: Option<VncPort>) {
    let Some(VncPort { address, password }) = port else { return line.option("-vnc", "none") };
    let display = SocketAddr::new(address.ip(), address.port() - DISPLAY_PORT_FIRST);
    let Some(fd) = password else { return line.option("-vnc", display.to_string()) };
    // Unlike a password set over QMP, this one is in force before QEMU listens.
    let file = format!("/proc/self/fd/{fd}");
    line.json("-object", &json!({ "qom-type": "secret", "id": "vnc-password", "file": file }));
    line.option("-vnc", format!("{display},password-secret=vnc-password"));
}
