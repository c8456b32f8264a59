//! Lists and creates entries of the kernel's connection table, over netlink. These calls block.
//!
//! The program `conntrack` would restore a TCP connection without its window scale, and the kernel would then drop its data
//! as invalid. Here the checks of the window are turned off for such an entry.

use std::{io, net::IpAddr, os::fd::OwnedFd, time::Duration};

use muster_proto::{
    convert::{
        WireError,
        firewall::{address, address_bytes},
    },
    v1,
};
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, sockopt};

/// The bits of an entry's label which say that a filtered port has opened the connection, and that one has accepted it.
pub(super) const OPENED_LABEL: u32 = 125;
pub(super) const ACCEPTED_LABEL: u32 = 126;

const TIMEOUT: Duration = Duration::from_secs(5);
/// The kernel sends at most 32 KiB at a time.
const BUFFER_BYTES: usize = 64 * 1024;
const HEADER_BYTES: usize = 16;

// From `linux/netlink.h`.
const REQUEST: u16 = 0x1;
const ACK: u16 = 0x4;
const DUMP: u16 = 0x300;
const CREATE: u16 = 0x400;
const ERROR: u16 = 2;
const DONE: u16 = 3;
const NESTED: u16 = 0x8000;
// From `linux/netfilter/nfnetlink_conntrack.h`: messages, the attributes of an entry, and those nested in them.
const NEW: u16 = 0x100;
const GET: u16 = 0x101;
const DELETE: u16 = 0x102;
const TUPLE_ORIGINAL: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const STATUS: u16 = 3;
const PROTOCOL_INFO: u16 = 4;
const EXPIRY: u16 = 7;
const ZONE: u16 = 18;
const LABELS: u16 = 22;
const LABELS_MASK: u16 = 23;
const TUPLE_IP: u16 = 1;
const TUPLE_PROTOCOL: u16 = 2;
const IPV4_SOURCE: u16 = 1;
const IPV6_SOURCE: u16 = 3;
const PROTOCOL_NUMBER: u16 = 1;
const SOURCE_PORT: u16 = 2;
const DESTINATION_PORT: u16 = 3;
const INFO_TCP: u16 = 1;
const TCP_STATE: u16 = 1;
const TCP_FLAGS: [u16; 2] = [4, 5];
// From `linux/netfilter/nf_conntrack_common.h` and `nf_conntrack_tcp.h`.
const SEEN_REPLY_AND_ASSURED: u32 = 0x2 | 0x4;
const CONFIRMED: u32 = 0x8;
const TRANSLATED: u32 = 0x10 | 0x20;
const BE_LIBERAL: u8 = 0x8;

/// An entry of the table, named from the end that opened it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Connection {
    pub(super) source: IpAddr,
    destination: IpAddr,
    /// It differs from `destination` if the host forwards a port.
    pub(super) reply_source: IpAddr,
    protocol: u8,
    ports: [u16; 2],
    timeout_s: u32,
    status: u32,
    tcp_state: Option<u8>,
    pub(super) is_opened: bool,
    pub(super) is_accepted: bool,
    has_zone: bool,
}

/// Finds an attribute by its type and those of the attributes around it.
fn find<'a>(mut bytes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    let Some((wanted, rest)) = path.split_first() else { return Some(bytes) };
    loop {
        let [a, b, c, d] = *bytes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = bytes.get(4..length)?;
        if u16::from_ne_bytes([c, d]) & !NESTED == *wanted {
            return find(value, rest);
        }
        bytes = bytes.get(length.next_multiple_of(4)..)?;
    }
}

fn fixed<const N: usize>(bytes: &[u8], path: &[u16]) -> Option<[u8; N]> {
    find(bytes, path)?.try_into().ok()
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).expect("an entry has a few hundred bytes");
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

fn nested(kind: u16, parts: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NESTED, &parts.concat())
}

fn tuple(kind: u16, [source, destination]: [IpAddr; 2], protocol: u8, ports: [u16; 2]) -> Vec<u8> {
    let first = if source.is_ipv4() { IPV4_SOURCE } else { IPV6_SOURCE };
    let addresses =
        [attribute(first, &address_bytes(source)), attribute(first + 1, &address_bytes(destination))];
    let protocol = [
        attribute(PROTOCOL_NUMBER, &[protocol]),
        attribute(SOURCE_PORT, &ports[0].to_be_bytes()),
        attribute(DESTINATION_PORT, &ports[1].to_be_bytes()),
    ];
    nested(kind, &[nested(TUPLE_IP, &addresses), nested(TUPLE_PROTOCOL, &protocol)])
}

impl Connection {
    fn parse(bytes: &[u8]) -> Option<Self> {
        // An address's type is 0 or 1 more than that of the source.
        let ip = |tuple: u16, offset: u16| {
            let v4 = fixed::<4>(bytes, &[tuple, TUPLE_IP, IPV4_SOURCE + offset]).map(IpAddr::from);
            v4.or_else(|| fixed::<16>(bytes, &[tuple, TUPLE_IP, IPV6_SOURCE + offset]).map(IpAddr::from))
        };
        let port = |kind| fixed(bytes, &[TUPLE_ORIGINAL, TUPLE_PROTOCOL, kind]).map_or(0, u16::from_be_bytes);
        let labels = fixed(bytes, &[LABELS]).map_or(0, u128::from_le_bytes);
        Some(Connection {
            source: ip(TUPLE_ORIGINAL, 0)?,
            destination: ip(TUPLE_ORIGINAL, 1)?,
            reply_source: ip(TUPLE_REPLY, 0)?,
            protocol: u8::from_be_bytes(fixed(bytes, &[TUPLE_ORIGINAL, TUPLE_PROTOCOL, PROTOCOL_NUMBER])?),
            ports: [SOURCE_PORT, DESTINATION_PORT].map(port),
            timeout_s: fixed(bytes, &[EXPIRY]).map_or(0, u32::from_be_bytes),
            status: u32::from_be_bytes(fixed(bytes, &[STATUS])?),
            tcp_state: fixed(bytes, &[PROTOCOL_INFO, INFO_TCP, TCP_STATE]).map(u8::from_be_bytes),
            is_opened: labels & 1 << OPENED_LABEL != 0,
            is_accepted: labels & 1 << ACCEPTED_LABEL != 0,
            has_zone: find(bytes, &[ZONE]).is_some(),
        })
    }

    /// Whether another node can go on tracking it. A translation or a zone belongs to its host, and ICMP and SCTP need no
    /// copy: their next request or heartbeat creates an entry.
    pub(super) fn is_portable(&self) -> bool {
        self.status & TRANSLATED == 0 && !self.has_zone && ![1, 58, 132].contains(&self.protocol)
    }

    fn family(&self) -> AddressFamily {
        if self.source.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 }
    }

    fn original(&self) -> Vec<u8> {
        tuple(TUPLE_ORIGINAL, [self.source, self.destination], self.protocol, self.ports)
    }

    fn attributes(&self) -> Vec<u8> {
        let labels =
            u128::from(self.is_opened) << OPENED_LABEL | u128::from(self.is_accepted) << ACCEPTED_LABEL;
        let mut all = vec![
            self.original(),
            tuple(
                TUPLE_REPLY,
                [self.destination, self.source],
                self.protocol,
                [self.ports[1], self.ports[0]],
            ),
            attribute(STATUS, &(self.status & SEEN_REPLY_AND_ASSURED | CONFIRMED).to_be_bytes()),
            attribute(EXPIRY, &self.timeout_s.max(1).to_be_bytes()),
        ];
        if labels != 0 {
            // With the mask, an existing entry keeps the labels that it has.
            all.extend([LABELS, LABELS_MASK].map(|kind| attribute(kind, &labels.to_le_bytes())));
        }
        if let Some(state) = self.tcp_state {
            let [original, reply] = TCP_FLAGS.map(|kind| attribute(kind, &[BE_LIBERAL, BE_LIBERAL]));
            all.push(nested(
                PROTOCOL_INFO,
                &[nested(INFO_TCP, &[attribute(TCP_STATE, &[state]), original, reply])],
            ));
        }
        all.concat()
    }
}

struct Socket {
    fd: OwnedFd,
    buffer: Vec<u8>,
}

impl Socket {
    fn open() -> io::Result<Self> {
        let fd = net::socket_with(
            AddressFamily::NETLINK,
            SocketType::RAW,
            SocketFlags::CLOEXEC,
            Some(netlink::NETFILTER),
        )?;
        sockopt::set_socket_timeout(&fd, sockopt::Timeout::Recv, Some(TIMEOUT))?;
        Ok(Socket { fd, buffer: vec![0; BUFFER_BYTES] })
    }

    /// Sends a request, and passes on the attributes of each entry in the answer.
    fn ask(
        &mut self,
        [kind, flags]: [u16; 2],
        family: AddressFamily,
        attributes: &[u8],
        mut each: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        let family = u8::try_from(family.as_raw()).map_err(io::Error::other)?;
        let length = u32::try_from(HEADER_BYTES + 4 + attributes.len()).map_err(io::Error::other)?;
        let flags = (REQUEST | flags).to_ne_bytes();
        let request =
            [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags, &[0; 8], &[family, 0, 0, 0], attributes];
        net::send(&self.fd, &request.concat(), SendFlags::empty())?;
        loop {
            let (received, _) =
                rustix::io::retry_on_intr(|| net::recv(&self.fd, &mut self.buffer[..], RecvFlags::empty()))?;
            let mut rest = &self.buffer[..received];
            while let Some([a, b, c, d, e, f]) = rest.first_chunk() {
                let length =
                    usize::try_from(u32::from_ne_bytes([*a, *b, *c, *d])).map_err(io::Error::other)?;
                let body = rest.get(HEADER_BYTES..length).and_then(<[u8]>::split_first_chunk);
                let (start, attributes) = body.ok_or(io::ErrorKind::InvalidData)?;
                match (u16::from_ne_bytes([*e, *f]), i32::from_ne_bytes(*start)) {
                    (ERROR | DONE, 0) => return Ok(()),
                    (ERROR | DONE, code) => return Err(io::Error::from_raw_os_error(-code)),
                    _ => each(attributes),
                }
                rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
            }
        }
    }
}

/// Lists all entries.
pub(super) fn list() -> io::Result<Vec<Connection>> {
    let mut all = Vec::new();
    Socket::open()?
        .ask([GET, DUMP], AddressFamily::UNSPEC, &[], |entry| all.extend(Connection::parse(entry)))?;
    Ok(all)
}

/// Creates entries, or updates those that exist.
pub(super) fn add(connections: &[Connection]) -> io::Result<()> {
    let mut socket = Socket::open()?;
    for connection in connections {
        let family = connection.family();
        let mut ask =
            |kind, flags, attributes: &[u8]| socket.ask([kind, flags | ACK], family, attributes, |_| ());
        // The kernel refuses to lower an entry's status, and to label one that is older than the firewall.
        if ask(NEW, CREATE, &connection.attributes()).is_err() {
            let _was_absent = ask(DELETE, 0, &connection.original());
            ask(NEW, CREATE, &connection.attributes())?;
        }
    }
    Ok(())
}

/// Deletes the entries from some sources that cannot take a label, because they are older than the node's first group.
///
/// The replies to such an entry would be dropped for as long as the guest's own packets keep it alive.
pub(super) fn delete_unlabelled(is_own: impl Fn(IpAddr) -> bool) -> io::Result<()> {
    let mut socket = Socket::open()?;
    let mut keys = Vec::new();
    socket.ask([GET, DUMP], AddressFamily::UNSPEC, &[], |entry| {
        if let Some(connection) = Connection::parse(entry).filter(|it| !it.is_opened && is_own(it.source)) {
            let parts = [(TUPLE_ORIGINAL, NESTED), (ZONE, 0)];
            let key = parts.map(|(kind, flags)| find(entry, &[kind]).map(|it| attribute(kind | flags, it)));
            keys.push((connection.family(), Vec::from_iter(key.into_iter().flatten().flatten())));
        }
    })?;
    let no_change = [LABELS, LABELS_MASK].map(|kind| attribute(kind, &[0; 16])).concat();
    for (family, key) in keys {
        if socket.ask([NEW, ACK], family, &[&key[..], &no_change].concat(), |_| ()).is_err() {
            let _has_expired = socket.ask([DELETE, ACK], family, &key, |_| ());
        }
    }
    Ok(())
}

impl From<Connection> for v1::TrackedConnection {
    fn from(it: Connection) -> Self {
        v1::TrackedConnection {
            source: address_bytes(it.source),
            destination: address_bytes(it.destination),
            protocol: it.protocol.into(),
            source_port: it.ports[0].into(),
            destination_port: it.ports[1].into(),
            timeout_s: it.timeout_s,
            status: it.status,
            tcp_state: it.tcp_state.map(Into::into),
            is_opened: it.is_opened,
            is_accepted: it.is_accepted,
        }
    }
}

impl TryFrom<v1::TrackedConnection> for Connection {
    type Error = WireError;

    fn try_from(wire: v1::TrackedConnection) -> Result<Self, WireError> {
        fn narrow<T: TryFrom<u32>>(field: &'static str, value: u32) -> Result<T, WireError> {
            value.try_into().map_err(|_| WireError::Wrong {
                field,
                value: value.to_string(),
                right: "it is too large",
            })
        }
        let destination = address("destination", &wire.destination)?;
        Ok(Connection {
            source: address("source", &wire.source)?,
            destination,
            reply_source: destination,
            protocol: narrow("protocol", wire.protocol)?,
            ports: [
                narrow("source_port", wire.source_port)?,
                narrow("destination_port", wire.destination_port)?,
            ],
            timeout_s: wire.timeout_s,
            status: wire.status,
            tcp_state: wire.tcp_state.map(|state| narrow("tcp_state", state)).transpose()?,
            is_opened: wire.is_opened,
            is_accepted: wire.is_accepted,
            has_zone: false,
        })
    }
}
