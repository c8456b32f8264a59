//! Manages addresses of this host's network devices through rtnetlink, which avoids running a program for each of them
//! every second.
//!
//! Such an address has a lifetime of a few seconds, and the kernel removes it unless it is renewed.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6},
    os::fd::OwnedFd,
    time::Duration,
};

use muster_core::master_address::MasterAddress;
use rustix::net::{
    AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType,
    addr::{SocketAddrArg, SocketAddrLen, SocketAddrOpaque},
    bind, eth, getsockname, ipproto, netdevice, recv, send, sendto, socket_with, sockopt,
};

/// Kinds of requests, and their flags (`linux/rtnetlink.h`, `linux/netlink.h`).
const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;
const NLM_F_REQUEST: u16 = 1;
const NLM_F_ACK: u16 = 4;
const NLM_F_REPLACE: u16 = 0x100;
const NLM_F_EXCL: u16 = 0x200;
const NLM_F_CREATE: u16 = 0x400;
const NLMSG_ERROR: u16 = 2;
/// Parts of a request (`linux/if_addr.h`).
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const IFA_CACHEINFO: u16 = 6;
/// No other host is asked whether it has the address: the daemons see to that.
const IFA_F_NODAD: u8 = 2;
const HEADER_BYTES: usize = 16;

fn socket(family: AddressFamily, kind: SocketType, protocol: Option<Protocol>) -> io::Result<OwnedFd> {
    Ok(socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, protocol)?)
}

/// The number of a network device.
///
/// # Errors
/// When there is none of this name.
fn index_of(netdev: &str) -> io::Result<u32> {
    let any = socket(AddressFamily::UNIX, SocketType::DGRAM, None)?;
    netdevice::name_to_index(any, netdev).map_err(|error| match error {
        rustix::io::Errno::NODEV => {
            io::Error::new(io::ErrorKind::NotFound, format!("there is no network device {netdev}"))
        }
        error => error.into(),
    })
}

/// Gives a device an address that it does not have.
///
/// # Errors
/// When there is no such device, it has the address, or this process is not root.
pub(crate) fn add(address: &MasterAddress, lifetime: Duration) -> io::Result<()> {
    let is_there = || io::Error::other(format!("{} already has this address", address.netdev));
    let added = change(RTM_NEWADDR, NLM_F_CREATE | NLM_F_EXCL, address, lifetime);
    added.map_err(|error| if error.kind() == io::ErrorKind::AlreadyExists { is_there() } else { error })
}

/// Lets a device have an address for longer.
///
/// # Errors
/// As above.
pub(crate) fn renew(address: &MasterAddress, lifetime: Duration) -> io::Result<()> {
    change(RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, address, lifetime)
}

/// Takes an address away; one that is gone is fine.
///
/// # Errors
/// When the kernel refuses.
pub(crate) fn remove(address: &MasterAddress) -> io::Result<()> {
    match change(RTM_DELADDR, 0, address, Duration::ZERO) {
        Err(error) if matches!(error.kind(), io::ErrorKind::AddrNotAvailable | io::ErrorKind::NotFound) => {
            Ok(())
        }
        changed => changed,
    }
}

fn change(kind: u16, flags: u16, address: &MasterAddress, lifetime: Duration) -> io::Result<()> {
    let request = request(kind, flags, index_of(&address.netdev)?, address, lifetime);
    let kernel = socket(AddressFamily::NETLINK, SocketType::RAW, None)?;
    send(&kernel, &request, SendFlags::empty())?;
    // It answers before `send` returns.
    let mut answer = [0; 1024];
    let (_, bytes) = recv(&kernel, &mut answer, RecvFlags::empty())?;
    match error_of(&answer[..bytes]) {
        Some(0) => Ok(()),
        Some(error) => Err(io::Error::from_raw_os_error(-error)),
        None => {
            Err(io::Error::new(io::ErrorKind::InvalidData, "the kernel's reply is not an acknowledgement"))
        }
    }
}

fn request(kind: u16, flags: u16, index: u32, address: &MasterAddress, lifetime: Duration) -> Vec<u8> {
    let (family, bytes) = match address.ip.ip() {
        IpAddr::V4(ip) => (AddressFamily::INET, ip.octets().to_vec()),
        IpAddr::V6(ip) => (AddressFamily::INET6, ip.octets().to_vec()),
    };
    let family = u8::try_from(family.as_raw()).expect("both are small");
    let mut body = vec![family, address.ip.prefix(), IFA_F_NODAD, 0];
    body.extend(index.to_ne_bytes());
    attribute(&mut body, IFA_LOCAL, &bytes);
    attribute(&mut body, IFA_ADDRESS, &bytes);
    if kind == RTM_NEWADDR {
        // Not preferred: what this host sends by itself comes from its own address. Then how long it is valid, and two times that
        // only the kernel sets.
        let valid_s = u32::try_from(lifetime.as_secs()).unwrap_or(u32::MAX);
        let times = [0, valid_s, 0, 0].map(u32::to_ne_bytes).concat();
        attribute(&mut body, IFA_CACHEINFO, &times);
    }
    let bytes = u32::try_from(HEADER_BYTES + body.len()).expect("it is short");
    let mut request = bytes.to_ne_bytes().to_vec();
    request.extend(kind.to_ne_bytes());
    request.extend((flags | NLM_F_REQUEST | NLM_F_ACK).to_ne_bytes());
    // Sequence number and sender: there is one request on a socket.
    request.extend([0; 8]);
    request.extend(body);
    request
}

/// Adds a part. All that are used here end where the next one may begin.
fn attribute(body: &mut Vec<u8>, kind: u16, value: &[u8]) {
    let bytes = u16::try_from(4 + value.len()).expect("it is short");
    body.extend(bytes.to_ne_bytes());
    body.extend(kind.to_ne_bytes());
    body.extend(value);
}

/// The error number of an acknowledgement; 0 for none.
fn error_of(answer: &[u8]) -> Option<i32> {
    let kind = u16::from_ne_bytes(answer.get(4..6)?.try_into().ok()?);
    let error = i32::from_ne_bytes(answer.get(HEADER_BYTES..HEADER_BYTES + 4)?.try_into().ok()?);
    (kind == NLMSG_ERROR).then_some(error)
}

/// Tells the hosts of the network where the address is now, so that they do not send to the host that had it before.
///
/// # Errors
/// When nothing can be sent.
pub(crate) fn announce(address: &MasterAddress) -> io::Result<()> {
    let index = index_of(&address.netdev)?;
    let everybody = LinkAddress::everybody(index)?;
    let link = socket(AddressFamily::PACKET, SocketType::DGRAM, Some(eth::ARP))?;
    bind(&link, &everybody)?;
    let Some(own) = LinkAddress::of(&link)? else {
        // Such as `lo`: there is nobody to be told.
        return Ok(());
    };
    match address.ip.ip() {
        IpAddr::V4(ip) => sendto(&link, &arp(own, ip), SendFlags::empty(), &everybody)?,
        IpAddr::V6(ip) => {
            let icmp = socket(AddressFamily::INET6, SocketType::RAW, Some(ipproto::ICMPV6))?;
            // Others do not listen to one that a router may have passed on.
            sockopt::set_ipv6_multicast_hops(&icmp, 255)?;
            bind(&icmp, &SocketAddrV6::new(ip, 0, 0, index))?;
            let all_nodes = SocketAddrV6::new(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1), 0, 0, index);
            sendto(&icmp, &advertisement(own, ip), SendFlags::empty(), &all_nodes)?
        }
    };
    Ok(())
}

/// A hardware address of Ethernet.
type Mac = [u8; 6];

/// A gratuitous ARP request: who has `ip`, says `ip`.
fn arp(own: Mac, ip: Ipv4Addr) -> Vec<u8> {
    // Ethernet, IPv4, the lengths of their addresses, a request.
    let head = [0, 1, 8, 0, 6, 4, 0, 1];
    [&head[..], &own, &ip.octets(), &[0; 6], &ip.octets()].concat()
}

/// An unsolicited neighbour advertisement, which overrides what was known. The kernel adds the checksum.
fn advertisement(own: Mac, ip: Ipv6Addr) -> Vec<u8> {
    [&[136, 0, 0, 0, 0x20, 0, 0, 0][..], &ip.octets(), &[2, 1], &own].concat()
}

/// `sockaddr_ll`.
#[repr(C)]
struct LinkAddress {
    family: u16,
    protocol: u16,
    index: i32,
    hardware: u16,
    packet: u8,
    length: u8,
    address: [u8; 8],
}

/// `ARPHRD_ETHER`.
const ETHERNET: u16 = 1;

impl LinkAddress {
    /// All hosts at a device.
    fn everybody(index: u32) -> io::Result<Self> {
        Ok(LinkAddress {
            family: AddressFamily::PACKET.as_raw(),
            protocol: 0x0806_u16.to_be(),
            index: i32::try_from(index).map_err(io::Error::other)?,
            hardware: ETHERNET,
            packet: 0,
            length: 6,
            address: [0xff; 8],
        })
    }

    /// The hardware address of the device that a socket is bound to; `None` where that has none of Ethernet.
    fn of(link: &OwnedFd) -> io::Result<Option<Mac>> {
        let bound = getsockname(link)?;
        // SAFETY: the closure reads as many bytes as it is told, at a pointer that is good for these.
        let bytes = unsafe {
            bound.with_sockaddr(|address, bytes| {
                std::slice::from_raw_parts(address.cast::<u8>(), usize::try_from(bytes).unwrap_or_default())
                    .to_vec()
            })
        };
        let hardware = bytes.get(8..10).map(|kind| u16::from_ne_bytes([kind[0], kind[1]]));
        let mac = bytes.get(12..18).and_then(|mac| mac.try_into().ok());
        Ok(mac.filter(|_| hardware == Some(ETHERNET)))
    }
}

// SAFETY: the pointer is to a whole `sockaddr_ll`, and its length is that.
unsafe impl SocketAddrArg for LinkAddress {
    unsafe fn with_sockaddr<R>(&self, f: impl FnOnce(*const SocketAddrOpaque, SocketAddrLen) -> R) -> R {
        let bytes = SocketAddrLen::try_from(size_of::<Self>()).expect("it is short");
        f(std::ptr::from_ref(self).cast(), bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(netdev: &str, ip: &str) -> MasterAddress {
        MasterAddress { netdev: netdev.to_owned(), ip: ip.parse().unwrap() }
    }

    #[test]
    fn a_device_that_is_missing_is_named() {
        for result in [
            add(&address("nosuch0", "192.0.2.10"), Duration::from_secs(3)),
            announce(&address("nosuch0", "192.0.2.10")),
        ] {
            assert_eq!(result.unwrap_err().to_string(), "there is no network device nosuch0");
        }
        assert!(remove(&address("nosuch0", "192.0.2.10")).is_ok(), "there it is gone");
    }

    #[test]
    fn requests_are_laid_out_as_the_kernel_reads_them() {
        let lifetime = Duration::from_secs(3);
        let request = request(RTM_NEWADDR, 0, 7, &address("eth0", "192.0.2.10/24"), lifetime);
        assert_eq!(request.len(), 16 + 8 + 8 + 8 + 20);
        assert_eq!(request[..4], 60_u32.to_ne_bytes());
        assert_eq!(request[16..24], [&[2, 24, 2, 0][..], &7_u32.to_ne_bytes()].concat());
        assert_eq!(request[28..32], [192, 0, 2, 10]);
        assert_eq!(request[48..52], 3_u32.to_ne_bytes());
        assert_eq!(error_of(&request), None);
    }
}
