//! Probes an open and a closed port of a guest from every host, and captures what the hosts' tap devices deliver.

use std::{
    io::Read,
    net::UdpSocket,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use socket2::{Domain, Protocol, SockFilter, Socket, Type};

use super::{hosts::soon, network::Network};

pub(super) const OPEN_PORT: u16 = 7;
const CLOSED_PORT: u16 = 23;
/// `ETH_P_ALL`.
const ALL_PROTOCOLS: u16 = 3;

#[derive(Default)]
struct Counts {
    /// The probes that a tap device has delivered, by host.
    open: [AtomicU32; 4],
    closed: AtomicU32,
    is_over: AtomicBool,
}

pub(super) struct Probe {
    counts: Arc<Counts>,
    thread: JoinHandle<()>,
}

/// Captures on the devices that a host gets from now on.
fn capture(network: &Network, host: u32) -> Socket {
    let indexes = network.sh(host, "ip -oneline link show | cut -d: -f1");
    let last = indexes.lines().map(|it| it.parse().unwrap()).max().unwrap();
    let all = Protocol::from(i32::from(ALL_PROTOCOLS.to_be()));
    let socket = network.within(host, || Socket::new(Domain::PACKET, Type::RAW, Some(all)).unwrap());
    // Loads the device's index, and takes the frame if that is above `last`.
    let program = [(0x20, 0, 0xffff_f008), (0x25, 1, last), (0x06, 0, 100), (0x06, 0, 0)];
    socket
        .attach_filter(&program.map(|(code, otherwise, value)| SockFilter::new(code, 0, otherwise, value)))
        .unwrap();
    socket.set_nonblocking(true).unwrap();
    socket
}

impl Probe {
    /// Starts before the guest has a tap device.
    pub(super) fn start(network: &Network, guest: &'static str, period: Duration) -> Self {
        let hosts = [1, 2, 3].map(|host| {
            (host, capture(network, host), network.within(host, || UdpSocket::bind("0.0.0.0:0").unwrap()))
        });
        hosts.iter().for_each(|(.., sender)| sender.set_nonblocking(true).unwrap());
        let counts = Arc::new(Counts::default());
        let shared = Arc::clone(&counts);
        let thread = thread::spawn(move || {
            while !shared.is_over.load(SeqCst) {
                for (host, capture, sender) in &hosts {
                    for (port, text) in [(OPEN_PORT, "probe:open"), (CLOSED_PORT, "probe:shut")] {
                        // A host may have no route or no link at the moment.
                        let _ = sender.send_to(text.as_bytes(), (guest, port));
                    }
                    let mut frame = [0; 100];
                    while let Ok(length) = (&*capture).read(&mut frame) {
                        // A longer frame is the guest's error, which quotes a probe.
                        match frame[..length].get(42..) {
                            Some(b"probe:open") => {
                                shared.open[usize::try_from(*host).unwrap()].fetch_add(1, SeqCst)
                            }
                            Some(b"probe:shut") => shared.closed.fetch_add(1, SeqCst),
                            _ => 0,
                        };
                    }
                }
                thread::sleep(period);
            }
        });
        Probe { counts, thread }
    }

    /// Waits until the open port is reached on a host, and asserts that the closed one never was.
    #[track_caller]
    pub(super) fn check(&self, host: u32) {
        let open = || self.counts.open[usize::try_from(host).unwrap()].load(SeqCst);
        let before = open();
        soon("the open port is reached", || (open() > before + 10).then_some(()));
        assert_eq!(self.counts.closed.load(SeqCst), 0, "probes have reached the closed port");
    }

    #[track_caller]
    pub(super) fn sees_the_closed_port_reached(self) {
        soon("the capture sees such probes too", || (self.counts.closed.load(SeqCst) > 0).then_some(()));
        self.counts.is_over.store(true, SeqCst);
        self.thread.join().unwrap();
    }
}
