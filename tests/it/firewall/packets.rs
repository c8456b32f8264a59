//! IP packets with valid checksums, and the answers to them.

use std::net::IpAddr;

pub(super) const SYN: u8 = 0x02;
pub(super) const ACK: u8 = 0x10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// With its flags.
    Tcp(u8),
    Udp,
    Ping,
    Pong,
    /// A protocol without ports.
    Other(u8),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Packet {
    pub(super) addresses: [IpAddr; 2],
    /// The first is also the identifier of an echo request.
    pub(super) ports: [u16; 2],
    pub(super) kind: Kind,
}

pub(super) fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}

fn length(bytes: usize) -> [u8; 2] {
    u16::try_from(bytes).unwrap().to_be_bytes()
}

fn checksum(bytes: &[u8]) -> [u8; 2] {
    let sum: u32 =
        bytes.chunks(2).map(|it| u32::from(it[0]) << 8 | u32::from(*it.get(1).unwrap_or(&0))).sum();
    u16::try_from(0xffff - sum % 0xffff).unwrap().to_be_bytes()
}

/// Returns an EtherType and an IP packet. `fragment` has the flags and the offset of IPv4.
pub(super) fn raw(
    [source, destination]: [IpAddr; 2],
    protocol: u8,
    fragment: u16,
    payload: &[u8],
) -> Vec<u8> {
    let addresses = [octets(source), octets(destination)].concat();
    if source.is_ipv6() {
        return [
            &[0x86, 0xdd, 0x60, 0, 0, 0][..],
            &length(payload.len()),
            &[protocol, 255],
            &addresses,
            payload,
        ]
        .concat();
    }
    let start =
        [[0x45, 0], length(20 + payload.len()), [0, 7], fragment.to_be_bytes(), [64, protocol]].concat();
    let sum = checksum(&[&start[..], &addresses].concat());
    [&[0x08, 0][..], &start, &sum, &addresses, payload].concat()
}

/// Fills in the checksum of a transport header.
pub(super) fn summed([source, destination]: [IpAddr; 2], protocol: u8, mut segment: Vec<u8>) -> Vec<u8> {
    let pseudo = [&octets(source)[..], &octets(destination), &[0, protocol], &length(segment.len())].concat();
    let (offset, sum) = match protocol {
        1 => (2, checksum(&segment)),
        6 => (16, checksum(&[&pseudo[..], &segment].concat())),
        17 => (6, checksum(&[&pseudo[..], &segment].concat())),
        58 => (2, checksum(&[&pseudo[..], &segment].concat())),
        _ => return segment,
    };
    segment[offset..offset + 2].copy_from_slice(&sum);
    segment
}

impl Packet {
    pub(super) fn reply(self) -> Packet {
        let ([source, destination], [from, to]) = (self.addresses, self.ports);
        let (kind, ports) = match self.kind {
            Kind::Tcp(SYN) => (Kind::Tcp(SYN | ACK), [to, from]),
            Kind::Tcp(_) => (Kind::Tcp(ACK), [to, from]),
            Kind::Ping | Kind::Pong => (Kind::Pong, self.ports),
            kind @ (Kind::Udp | Kind::Other(_)) => (kind, [to, from]),
        };
        Packet { addresses: [destination, source], ports, kind }
    }

    /// Returns the protocol and the segment. It ends with `tag`, which TCP has as an option.
    pub(super) fn segment(&self, tag: [u8; 6]) -> (u8, Vec<u8>) {
        let ports = self.ports.map(u16::to_be_bytes).concat();
        let echo = |v4: u8, v6: u8| {
            let (protocol, kind) = if self.addresses[0].is_ipv4() { (1, v4) } else { (58, v6) };
            (protocol, [&[kind, 0, 0, 0], &ports[..]].concat())
        };
        let (protocol, header) = match self.kind {
            Kind::Tcp(flags) => {
                // Both ends start at the sequence number 1, and send no data.
                let numbers =
                    [if flags & SYN == 0 { 2_u32 } else { 1 }, if flags & ACK == 0 { 0 } else { 2 }];
                let numbers = numbers.map(u32::to_be_bytes).concat();
                (6, [&ports[..], &numbers, &[0x70, flags, 0xff, 0xff, 0, 0, 0, 0, 253, 8]].concat())
            }
            Kind::Udp => (17, [&ports[..], &[0, 14, 0, 0]].concat()),
            Kind::Ping => echo(8, 128),
            Kind::Pong => echo(0, 129),
            Kind::Other(protocol) => (protocol, Vec::new()),
        };
        (protocol, summed(self.addresses, protocol, [&header[..], &tag].concat()))
    }

    pub(super) fn bytes(&self, tag: [u8; 6]) -> Vec<u8> {
        let (protocol, segment) = self.segment(tag);
        raw(self.addresses, protocol, 0, &segment)
    }
}
