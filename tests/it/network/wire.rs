//! The two ends of a test's link: a guest's tap device, and a neighbour on its bridge.

use std::{
    cell::Cell,
    collections::BTreeSet,
    fs::{self, File},
    io::{Read, Write},
    num::NonZeroU32,
    os::fd::{AsFd, OwnedFd},
    process::{Child, Command, Stdio},
};

use rustix::{
    net::{self, AddressFamily, Protocol, RecvFlags, SocketFlags, SocketType},
    process::{PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};

use super::{
    frames::{Case, Passes},
    on_node,
};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::pid,
};

/// `ETH_P_ALL`.
const ALL_PROTOCOLS: u16 = 3;

/// A copy of QEMU's descriptor of a tap device, through which the test sends as the guest would.
pub(crate) struct Tap(File);

impl Tap {
    /// Opens the device of an instance's only NIC, which must be an e1000: virtio changes the length of the header.
    pub(crate) fn of(cluster: &Cluster, node: u32, instance: &str) -> Self {
        let qemu = pid(cluster, node, instance);
        let mut files = fs::read_dir(format!("/proc/{}/fd", qemu.as_raw_nonzero())).unwrap().flatten();
        let tap =
            files.find(|it| fs::read_link(it.path()).is_ok_and(|path| path.ends_with("net/tun"))).unwrap();
        let number = tap.file_name().to_str().unwrap().parse().unwrap();
        let process = pidfd_open(qemu, PidfdFlags::empty()).unwrap();
        Tap(pidfd_getfd(process, number, PidfdGetfdFlags::empty()).unwrap().into())
    }

    /// Returns a frame that waits for the guest. QEMU stops reading while the guest has no driver.
    pub(crate) fn receive(&self) -> Option<Vec<u8>> {
        let mut frame = [0; 2048];
        let length = (&self.0).read(&mut frame).ok()?;
        Some(frame[10..length].to_vec())
    }

    pub(crate) fn send(&self, destination: [u8; 6], rest: &[u8]) {
        (&self.0).write_all(&[&[0; 10][..], &destination, rest].concat()).unwrap();
    }
}

/// A host on `br0` with the address 192.0.2.9, in a namespace of its own. It captures every frame.
pub(super) struct Neighbour {
    keeper: Child,
    capture: OwnedFd,
    round: Cell<u16>,
}

impl Neighbour {
    pub(super) fn new(cluster: &Cluster) -> Self {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "echo; exec cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut keeper = command.spawn().unwrap();
        keeper.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let id = keeper.id();
        on_node(
            cluster,
            &format!(
                "ip link add peer type veth peer name eth0 netns {id}; ip link set peer master br0 up
                nsenter --target {id} --net sh -ec 'ip address add 192.0.2.9/24 dev eth0; ip link set eth0 up'"
            ),
        );
        wait_for("the neighbour's port forwards", || {
            on_node(cluster, "bridge link show dev peer").contains("forwarding")
        });
        let open = move || {
            let namespace = File::open(format!("/proc/{id}/ns/net")).unwrap();
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            let all = NonZeroU32::new(ALL_PROTOCOLS.to_be().into()).map(Protocol::from_raw);
            net::socket_with(AddressFamily::PACKET, SocketType::RAW, SocketFlags::CLOEXEC, all).unwrap()
        };
        Neighbour { keeper, capture: std::thread::spawn(open).join().unwrap(), round: Cell::new(0) }
    }

    /// Returns the frames that have arrived since the last call.
    pub(super) fn received(&self) -> Vec<Vec<u8>> {
        let next = || {
            let mut frame = [0_u8; 2048];
            let (length, _) = net::recv(&self.capture, &mut frame[..], RecvFlags::DONTWAIT).ok()?;
            Some(frame[..length].to_vec())
        };
        std::iter::from_fn(next).collect()
    }

    /// Sends all cases, and asserts that exactly those up to `level` arrive.
    #[track_caller]
    pub(super) fn check(&self, tap: &Tap, cases: &[Case], level: Passes) {
        // The bridge floods frames for an unknown address, which here numbers them.
        let [high, low] = self.round.replace(self.round.get() + 1).to_be_bytes();
        let address = |number| [2, 0, 0, high, low, number];
        let mut arrived = BTreeSet::new();
        // The first case always passes. A new port may need a moment until it forwards.
        let mut mark = |number| {
            wait_for("a valid frame arrives", || {
                tap.send(address(number), &cases[0].2);
                arrived.extend(self.received().iter().filter(|it| it[..6] == address(it[5])).map(|it| it[5]));
                arrived.contains(&number)
            });
        };
        mark(254);
        cases.iter().zip(0..).for_each(|(case, number)| tap.send(address(number), &case.2));
        mark(255);
        let wrong =
            cases.iter().zip(0..).filter(|(case, number)| arrived.contains(number) != (case.0 <= level));
        let wrong = Vec::from_iter(wrong.map(|(case, _)| (case.0, case.1)));
        assert!(wrong.is_empty(), "passed or dropped wrongly at {level:?}: {wrong:?}");
    }
}

impl Drop for Neighbour {
    fn drop(&mut self) {
        let _ = self.keeper.kill();
        let _ = self.keeper.wait();
    }
}
