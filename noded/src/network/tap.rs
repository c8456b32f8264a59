//! Tap devices, created and configured by `ioctl`.

use std::{
    fs::File,
    io,
    os::fd::{AsFd, AsRawFd, OwnedFd},
};

use muster_core::{
    devices::Mac,
    spec::{Layout, NicSpec},
};
use rustix::net::{AddressFamily, SocketFlags, SocketType};

const TUN: &str = "/dev/net/tun";
const VHOST_NET: &str = "/dev/vhost-net";
/// Adds a device to a bridge (`linux/sockios.h`).
const SIOCBRADDIF: libc::Ioctl = 0x89a2;
/// Longest name of a device, with its NUL.
const NAME_BYTES: usize = 16;
pub(super) const ETHERNET_MTU: u16 = 1500;

/// The descriptors through which QEMU uses a tap device.
#[derive(Debug)]
pub(crate) struct Tap {
    pub(super) name: String,
    /// One for each queue.
    pub(crate) queues: Vec<OwnedFd>,
    /// One for each queue with `vhost_net`, else none.
    pub(crate) vhost: Vec<OwnedFd>,
    /// `None` for Ethernet's default.
    pub(crate) mtu: Option<u16>,
}

impl Tap {
    /// Records in a guest's layout that a NIC uses this device.
    pub(crate) fn record(&self, nic: &NicSpec, layout: &mut Layout) {
        layout.taps.insert(nic.id, self.name.clone());
        let placement = layout.devices.entry(nic.id).or_default();
        (placement.vhost, placement.mtu) = (!self.vhost.is_empty(), self.mtu);
    }
}

/// The kernel's `ifreq`, as long as its longest variant.
#[repr(C, align(8))]
struct Request {
    name: [u8; NAME_BYTES],
    value: [u8; 24],
}

impl Request {
    fn about(device: &str) -> io::Result<Self> {
        let mut name = [0; NAME_BYTES];
        let place = name[..NAME_BYTES - 1].get_mut(..device.len()).ok_or(io::ErrorKind::InvalidInput)?;
        place.copy_from_slice(device.as_bytes());
        Ok(Request { name, value: [0; 24] })
    }

    fn name(&self) -> String {
        self.name.iter().take_while(|byte| **byte != 0).map(|byte| char::from(*byte)).collect()
    }

    fn flags(&self) -> u16 {
        u16::from_ne_bytes([self.value[0], self.value[1]])
    }

    fn set_flags(&mut self, flags: libc::c_int) {
        let flags = u16::try_from(flags).expect("the flags of a device have 16 bits");
        self.value[..2].copy_from_slice(&flags.to_ne_bytes());
    }

    /// Performs the request; the kernel writes its answer into it.
    fn send(&mut self, to: impl AsFd, code: libc::Ioctl) -> io::Result<()> {
        // SAFETY: all requests made here read and write one `ifreq`, and this has its layout and is at least as long.
        match unsafe { libc::ioctl(to.as_fd().as_raw_fd(), code, &raw mut *self) } {
            -1 => Err(io::Error::last_os_error()),
            _ => Ok(()),
        }
    }
}

/// Performs a request about a network device by its name.
fn control(device: &str, code: libc::Ioctl, value: [u8; 24]) -> io::Result<Request> {
    let socket =
        rustix::net::socket_with(AddressFamily::INET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    let mut request = Request { value, ..Request::about(device)? };
    request.send(socket, code)?;
    Ok(request)
}

fn query(device: &str, code: libc::Ioctl) -> io::Result<Request> {
    control(device, code, [0; 24])
}

fn open(path: &str) -> io::Result<OwnedFd> {
    Ok(File::options().read(true).write(true).open(path)?.into())
}

/// Opens a vhost-net descriptor for each queue.
pub(super) fn open_vhost(queues: u32) -> io::Result<Vec<OwnedFd>> {
    (0..queues.max(1)).map(|_| open(VHOST_NET)).collect()
}

/// Returns the MAC address of a NIC's tap device. A routed guest knows it as its gateway's, so it is the same on every node.
/// It is high, because a bridge adopts the lowest address of its ports.
fn tap_address(nic: Mac) -> [u8; 6] {
    let mut address = nic.0;
    address[0] = if address[0] == 0xfe { 0xfa } else { 0xfe };
    address
}

/// A handle for configuring a tap device. It does not keep the device alive.
#[derive(Debug, Clone)]
pub(super) struct Device {
    name: String,
    /// The answer to `SIOCGIFINDEX`. The kernel reuses names at once, but not indexes.
    index: [u8; 24],
}

impl Device {
    /// Creates a device that is down, and returns it with the descriptors of its queues.
    pub(super) fn create(queues: u32, nic: Mac) -> io::Result<(Self, Vec<OwnedFd>)> {
        let multiqueue = if queues > 1 { libc::IFF_MULTI_QUEUE } else { 0 };
        // The kernel fills in the number, so the requests after the first attach to the same device.
        let mut request = Request::about("tap%d")?;
        let mut descriptors = Vec::new();
        for _ in 0..queues.max(1) {
            let queue = open(TUN)?;
            request.set_flags(libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_VNET_HDR | multiqueue);
            request.send(&queue, libc::TUNSETIFF)?;
            descriptors.push(queue);
        }
        let name = request.name();
        // The address follows two bytes of its family.
        let mut address = query(&name, libc::SIOCGIFHWADDR)?.value;
        address[2..8].copy_from_slice(&tap_address(nic));
        control(&name, libc::SIOCSIFHWADDR, address)?;
        let index = query(&name, libc::SIOCGIFINDEX)?.value;
        Ok((Device { name, index }, descriptors))
    }

    /// Finds an existing device.
    pub(super) fn find(name: &str) -> io::Result<Self> {
        Ok(Device { name: name.to_owned(), index: query(name, libc::SIOCGIFINDEX)?.value })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn index(&self) -> u32 {
        let [a, b, c, d, ..] = self.index;
        u32::from_ne_bytes([a, b, c, d])
    }

    pub(super) fn mtu(&self) -> Option<u16> {
        let [a, b, c, d, ..] = query(&self.name, libc::SIOCGIFMTU).ok()?.value;
        i32::from_ne_bytes([a, b, c, d]).try_into().ok()
    }

    /// Whether the device has been removed.
    pub(super) fn is_gone(&self) -> bool {
        match query(&self.name, libc::SIOCGIFINDEX) {
            Ok(answer) => answer.value != self.index,
            Err(error) => error.raw_os_error() == Some(libc::ENODEV),
        }
    }

    /// Makes the device a port of a bridge.
    pub(super) fn join(&self, bridge: &str) -> io::Result<()> {
        // A bridge's MTU drops to the smallest of its ports.
        control(&self.name, libc::SIOCSIFMTU, query(bridge, libc::SIOCGIFMTU)?.value)?;
        control(bridge, SIOCBRADDIF, self.index).map(drop)
    }

    pub(super) fn bring_up(&self) -> io::Result<()> {
        let mut request = query(&self.name, libc::SIOCGIFFLAGS)?;
        request.set_flags(libc::c_int::from(request.flags()) | libc::IFF_UP);
        control(&self.name, libc::SIOCSIFFLAGS, request.value).map(drop)
    }
}
