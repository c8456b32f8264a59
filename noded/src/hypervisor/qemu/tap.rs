//! A guest's tap device on a bridge. The daemon creates it and passes it to QEMU open, so QEMU needs no privileges for
//! it. It disappears when its last descriptor is closed.

use std::{
    fs::File,
    io,
    os::fd::{AsFd, AsRawFd, OwnedFd},
};

use rustix::net::{AddressFamily, SocketType};

const TUN: &str = "/dev/net/tun";
/// Puts a device into a bridge (`linux/sockios.h`).
const SIOCBRADDIF: libc::Ioctl = 0x89a2;
/// What the kernel allows for the name of a device, with the NUL at its end.
const NAME_BYTES: usize = 16;

/// A request about a device: the kernel's `ifreq`, as long as its longest variant.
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

    fn flags(&self) -> u16 {
        u16::from_ne_bytes([self.value[0], self.value[1]])
    }

    fn set_flags(&mut self, flags: libc::c_int) {
        let flags = u16::try_from(flags).expect("the flags of a device have 16 bits");
        self.value[..2].copy_from_slice(&flags.to_ne_bytes());
    }

    /// Asks for something, or sets it; the answer is in the request itself.
    fn send(&mut self, to: impl AsFd, code: libc::Ioctl) -> io::Result<()> {
        // SAFETY: all requests made here read and write one `ifreq`, and this has its layout and is at least as long.
        match unsafe { libc::ioctl(to.as_fd().as_raw_fd(), code, &raw mut *self) } {
            -1 => Err(io::Error::last_os_error()),
            _ => Ok(()),
        }
    }
}

/// Makes a device in a bridge.
///
/// # Errors
/// When there is no such bridge, or this daemon may not do that.
pub(super) fn open(bridge: &str) -> io::Result<OwnedFd> {
    let device = File::options().read(true).write(true).open(TUN)?;
    // The kernel puts the number in.
    let mut tap = Request::about("tap%d")?;
    tap.set_flags(libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_VNET_HDR);
    tap.send(&device, libc::TUNSETIFF)?;

    let devices = rustix::net::socket(AddressFamily::INET, SocketType::DGRAM, None)?;
    let mut bridge = Request::about(bridge)?;
    bridge.send(&devices, libc::SIOCGIFMTU)?;
    // A bridge's packets are as long as the smallest of its devices allows.
    tap.value = bridge.value;
    tap.send(&devices, libc::SIOCSIFMTU)?;
    // A bridge takes the lowest address of its devices for its own, and must not change it with each guest. Behind the type of
    // the address comes its first byte.
    tap.send(&devices, libc::SIOCGIFHWADDR)?;
    tap.value[2] = 0xfe;
    tap.send(&devices, libc::SIOCSIFHWADDR)?;
    tap.send(&devices, libc::SIOCGIFINDEX)?;
    bridge.value = tap.value;
    bridge.send(&devices, SIOCBRADDIF)?;
    tap.send(&devices, libc::SIOCGIFFLAGS)?;
    tap.set_flags(libc::c_int::from(tap.flags()) | libc::IFF_UP);
    tap.send(&devices, libc::SIOCSIFFLAGS)?;
    Ok(device.into())
}
