//! A node with four guests that have no operating system. The test sends and receives through their tap devices.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    net::IpAddr,
    time::Duration,
};

use serde_json::json;

use super::{
    Mode,
    packets::{Kind, Packet},
    quoted,
};
use crate::{
    harness::{
        cluster::{Cluster, wait_for, wait_until},
        guests::{isolated_cluster, monitor, qmp},
    },
    network::{on_node, wire::Tap},
};

pub(super) const ADD: &str = "instance add -t diskless -n node1 -m 64M -o none -H nic_type=e1000";
pub(super) const GUESTS: [usize; 4] = [1, 2, 3, 4];
/// The bridge and the router pass even forged packets, so that only Muster's rules drop any.
const SETUP: &str = "ip link add br0 type bridge mcast_snooping 0; ip link set br0 up; cd /proc/sys/net
for it in bridge/bridge-nf-call-* ipv4/conf/*/rp_filter; do [ ! -e $it ] || echo 0 >$it; done
echo 1 >ipv4/ip_forward; echo 1 >ipv6/conf/all/forwarding; cd - >/dev/null";

pub(super) fn mac(guest: usize) -> [u8; 6] {
    [0xaa, 0, 0, 0, 0, guest.try_into().unwrap()]
}

pub(super) fn v4(guest: usize) -> IpAddr {
    format!("192.0.2.{guest}").parse().unwrap()
}

pub(super) fn v6(guest: usize) -> IpAddr {
    format!("2001:db8::a800:ff:fe00:{guest}").parse().unwrap()
}

/// The guests `g1` to `g4` in the network `lan`.
pub(super) struct Lab {
    pub(super) cluster: Cluster,
    pub(super) mode: Mode,
    taps: Vec<Tap>,
    last_number: Cell<u16>,
    /// The guest and the tag of each packet that has arrived.
    arrived: RefCell<BTreeSet<(usize, [u8; 6])>>,
}

impl Lab {
    pub(super) fn new(mode: Mode) -> Option<Self> {
        if !mode.can_run() {
            return None;
        }
        let cluster = isolated_cluster(1, SETUP);
        // On an emulated host, a guest under TCG would take all its time.
        cluster.ok("cluster modify --accel auto -N link=br0 --ipolicy-vcpu-ratio 100");
        cluster.ok("network add --network 192.0.2.0/24 --network6 2001:db8::/64 lan");
        cluster.ok(&format!("network connect -N {} lan default", mode.connection()));
        let mut taps = Vec::new();
        for guest in GUESTS {
            cluster.ok(&format!(
                "{ADD} --net 0:network=lan,ip={},mac=aa:00:00:00:00:0{guest} g{guest}",
                v4(guest)
            ));
            // The firmware would try a boot from the network, and take frames.
            qmp(&monitor(&cluster, 1, &format!("g{guest}")), "stop", json!({})).unwrap();
            taps.push(Tap::of(&cluster, 1, &format!("g{guest}")));
            let (known, tap) = (format!("aa:00:00:00:00:0{guest}"), format!("dev tap{}", guest - 1));
            let [v4, v6] = [v4(guest), v6(guest)];
            on_node(
                &cluster,
                &match mode {
                    Mode::Bridged => format!("bridge fdb replace {known} {tap} master static"),
                    Mode::Routed => format!(
                        "ip route add {v6} {tap}; for it in {v4} {v6}; do ip neighbour replace $it lladdr {known} {tap}; done"
                    ),
                },
            );
        }
        let lab = Lab { cluster, mode, taps, last_number: Cell::new(10_000), arrived: RefCell::default() };
        // QEMU takes the first frames for itself, until its queue is full.
        for to in GUESTS {
            let from = to % GUESTS.len() + 1;
            wait_for("the tap device delivers", || {
                let tags = [(); 3].map(|()| lab.send(from, to, &lab.packet(from, to, Kind::Udp, 9)));
                std::thread::sleep(Duration::from_millis(100));
                tags.iter().all(|tag| lab.has(to, *tag))
            });
        }
        Some(lab)
    }

    #[track_caller]
    pub(super) fn ok(&self, line: &str) {
        quoted(&self.cluster, line).exits(0);
    }

    #[track_caller]
    pub(super) fn on_node(&self, line: &str) -> String {
        on_node(&self.cluster, line)
    }

    fn number(&self) -> u16 {
        self.last_number.replace(self.last_number.get() + 1)
    }

    pub(super) fn tag(&self) -> [u8; 6] {
        let [high, low] = self.number().to_be_bytes();
        [b't', b'a', b'g', b':', high, low]
    }

    /// Returns the first IPv4 packet of a new connection.
    pub(super) fn packet(&self, from: usize, to: usize, kind: Kind, port: u16) -> Packet {
        Packet { addresses: [v4(from), v4(to)], ports: [self.number(), port], kind }
    }

    /// Sends an EtherType and its content.
    pub(super) fn send_bytes(&self, from: usize, to: usize, bytes: &[u8]) {
        let mut next_hop = mac(to);
        if self.mode == Mode::Routed {
            next_hop = mac(from);
            next_hop[0] = 0xfe;
        }
        self.taps[from - 1].send(next_hop, &[&mac(from), bytes].concat());
    }

    pub(super) fn send(&self, from: usize, to: usize, packet: &Packet) -> [u8; 6] {
        let tag = self.tag();
        self.send_bytes(from, to, &packet.bytes(tag));
        tag
    }

    /// Sends one packet so many times, as fast as possible, and returns how many were lost.
    pub(super) fn losses(&self, from: usize, to: usize, packet: &Packet, count: u32) -> u32 {
        let tag = self.tag();
        let bytes = packet.bytes(tag);
        let mut arrived = 0;
        let mut receive = || {
            while let Some(frame) = self.taps[to - 1].receive() {
                arrived += u32::from(frame.ends_with(&tag));
            }
            arrived
        };
        for sent in 0..count {
            self.send_bytes(from, to, &bytes);
            // The queue of a tap device holds 1,000 frames.
            if sent.is_multiple_of(100) {
                receive();
            }
        }
        wait_until(Duration::from_millis(300), || receive() == count);
        count - arrived
    }

    /// Whether a frame that ends with a tag has reached a guest.
    pub(super) fn has(&self, guest: usize, tag: [u8; 6]) -> bool {
        let mut arrived = self.arrived.borrow_mut();
        while let Some(frame) = self.taps[guest - 1].receive() {
            arrived.insert((guest, *frame.last_chunk().unwrap()));
        }
        arrived.contains(&(guest, tag))
    }

    /// The kernel forwards a frame within the write that sends it, so the wait is only a margin.
    pub(super) fn arrives(&self, guest: usize, tag: [u8; 6]) -> bool {
        wait_until(Duration::from_millis(300), || self.has(guest, tag))
    }

    pub(super) fn passes(&self, from: usize, to: usize, packet: &Packet) -> bool {
        self.arrives(to, self.send(from, to, packet))
    }

    /// Whether the first packet of a TCP connection passes.
    pub(super) fn reaches(&self, from: usize, to: usize, port: u16) -> bool {
        self.passes(from, to, &self.packet(from, to, Kind::Tcp(super::packets::SYN), port))
    }
}
