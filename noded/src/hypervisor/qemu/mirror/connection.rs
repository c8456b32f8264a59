//! Keeps the end of a guarded mirror's TCP connection from reaching QEMU.
//!
//! QEMU holds writes both while its peer is silent and while it tries to reconnect, but `yank` frees them only in the first
//! state. The second needs the main loop, which a held write blocks as soon as the guest is paused or reset. The guest would
//! then hang even with a permit. A socket filter that drops FIN and RST makes every failure look like silence.

use std::{fs, io, net::SocketAddr, path::Path, time::Duration};

use rustix::{
    io::Errno,
    process::{PidfdGetfdFlags, pidfd_getfd},
};
use socket2::{SockFilter, Socket};

use crate::system::process;

/// How long the kernel retransmits; its default is 15 minutes.
const RETRANSMIT_LIMIT: Duration = Duration::from_secs(24 * 3600);

/// A classic BPF program, whose input starts at the TCP header.
const DROP_FIN_AND_RST: [SockFilter; 4] = [
    SockFilter::new(0x30, 0, 0, 13),       // ldb [13]: the flags
    SockFilter::new(0x45, 0, 1, 0x05),     // jset #(FIN | RST)
    SockFilter::new(0x06, 0, 0, 0),        // ret: drop
    SockFilter::new(0x06, 0, 0, u32::MAX), // ret: accept
];

/// Attaches the filter to all connections that a QEMU process has to a server: an attempt that timed out may have left one.
pub(super) fn hide_end(pid_file: &Path, server: SocketAddr) -> io::Result<()> {
    let (pid, handle) = process::open(pid_file)?.ok_or(Errno::SRCH)?;
    let mut is_connected = false;
    for entry in fs::read_dir(format!("/proc/{pid}/fd"))?.flatten() {
        let is_socket =
            fs::read_link(entry.path()).is_ok_and(|to| to.to_string_lossy().starts_with("socket:"));
        let Some(fd) = entry.file_name().to_string_lossy().parse().ok().filter(|_| is_socket) else {
            continue;
        };
        let socket = match pidfd_getfd(&handle, fd, PidfdGetfdFlags::empty()) {
            Err(Errno::BADF) => continue,
            copy => Socket::from(copy?),
        };
        if socket.peer_addr().is_ok_and(|peer| peer.as_socket() == Some(server)) {
            socket.set_tcp_user_timeout(Some(RETRANSMIT_LIMIT))?;
            socket.attach_filter(&DROP_FIN_AND_RST)?;
            is_connected = true;
        }
    }
    if is_connected { Ok(()) } else { Err(Errno::NOTCONN.into()) }
}
