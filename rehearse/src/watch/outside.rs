//! Classifies a script's accesses to things other than files: processes, devices, kernel settings and addresses.

use std::{
    collections::VecDeque,
    ffi::OsString,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use muster_core::rehearse::Outside;

/// Devices that answer in a rehearsal as they always do.
const DEVICES: [&str; 13] = [
    "null", "zero", "full", "random", "urandom", "tty", "ptmx", "pts", "stdin", "stdout", "stderr", "fd",
    "log",
];
/// What programs look at by themselves, and what is the same in a rehearsal.
const KERNEL_FILES: [&str; 17] = [
    "/proc/self",
    "/proc/thread-self",
    "/proc/filesystems",
    "/proc/mounts",
    "/proc/cpuinfo",
    "/proc/stat",
    "/proc/version",
    "/proc/cmdline",
    "/proc/devices",
    "/proc/sys/kernel/ngroups_max",
    "/proc/sys/kernel/osrelease",
    "/proc/sys/kernel/hostname",
    "/proc/sys/kernel/cap_last_cap",
    "/proc/sys/kernel/random",
    "/proc/sys/vm/overcommit_memory",
    "/sys/devices/system/cpu",
    "/sys/fs/selinux",
];

/// A path whose file the kernel makes up.
pub(super) enum KernelPath {
    /// It is the same in a rehearsal.
    Harmless,
    Outside(Outside),
}

/// Whether a path, with what follows in a name, is one that the kernel makes up.
pub(super) fn kernel_path(
    place: &Path,
    rest: &VecDeque<OsString>,
    is_own: &dyn Fn(i32) -> bool,
) -> Option<KernelPath> {
    if place != Path::new("/proc") && place != Path::new("/sys") && place != Path::new("/dev") {
        return None;
    }
    let Some(first) = rest.front().and_then(|part| part.to_str()) else { return Some(KernelPath::Harmless) };
    let whole: PathBuf = [place.to_owned()].into_iter().chain(rest.iter().map(PathBuf::from)).collect();
    if place == Path::new("/dev") && DEVICES.contains(&first)
        || KERNEL_FILES.iter().any(|harmless| whole.starts_with(harmless))
    {
        return Some(KernelPath::Harmless);
    }
    if place == Path::new("/proc")
        && let Ok(process) = first.parse()
    {
        let outside = KernelPath::Outside(Outside::Processes);
        return Some(if is_own(process) { KernelPath::Harmless } else { outside });
    }
    Some(KernelPath::Outside(Outside::Device(whole)))
}

/// An address as `connect` and `sendto` have it.
pub(super) enum Address {
    /// The file of a socket.
    File(PathBuf),
    Outside(Outside),
}

pub(super) fn address(bytes: &[u8]) -> Option<Address> {
    let network = |address: String| Some(Address::Outside(Outside::Network(address)));
    let port = || Some(u16::from_be_bytes(bytes.get(2..4)?.try_into().ok()?));
    match i32::from(u16::from_ne_bytes(bytes.get(..2)?.try_into().ok()?)) {
        libc::AF_UNIX => {
            let name = &bytes[2..];
            if let Some(name) = name.strip_prefix(b"\0") {
                // Without a file: such names are shown with an at sign.
                let name = format!("@{}", name.escape_ascii());
                return (name.len() > 1).then(|| Address::Outside(Outside::Socket(name.into())));
            }
            let name = name.split(|byte| *byte == 0).next()?;
            Some(Address::File(PathBuf::from(std::ffi::OsStr::from_bytes(name))))
        }
        libc::AF_INET => {
            let ip: [u8; 4] = bytes.get(4..8)?.try_into().ok()?;
            network(SocketAddr::from((Ipv4Addr::from(ip), port()?)).to_string())
        }
        libc::AF_INET6 => {
            let ip: [u8; 16] = bytes.get(8..24)?.try_into().ok()?;
            network(SocketAddr::from((Ipv6Addr::from(ip), port()?)).to_string())
        }
        _ => None,
    }
}

/// What a new socket is for, where that says enough.
pub(super) fn socket(domain: u64, kind: u64, protocol: u64) -> Option<Outside> {
    let is = |value: u64, constant: i32| value == u64::from(constant.unsigned_abs());
    /// Of the kind's number, without the flags beside it.
    const KIND: u64 = 0xf;
    let what = if is(domain, libc::AF_NETLINK) && is(protocol, libc::NETLINK_ROUTE) {
        "interfaces and routes"
    } else if is(domain, libc::AF_NETLINK) && is(protocol, libc::NETLINK_NETFILTER)
        || is(domain, libc::AF_INET) && is(kind & KIND, libc::SOCK_RAW)
        || is(domain, libc::AF_INET6) && is(kind & KIND, libc::SOCK_RAW)
    {
        "packet filter or raw packets"
    } else {
        return None;
    };
    Some(Outside::Network(what.to_owned()))
}
