//! The VNC port that `vnc_bind_address` opens, with a real client.

use std::{fs, net::SocketAddr, process::Command};

use super::{allowed_directory, write};
use crate::harness::{
    cluster::{Cluster, start},
    guests::{cluster, folder, in_sync, pid},
};

const PASSWORD: &str = "s3cr3t,x";

fn address(cluster: &Cluster, node: u32) -> SocketAddr {
    fs::read_to_string(folder(cluster, node, "web1").join("vnc_address")).unwrap().parse().unwrap()
}

/// Whether vncsnapshot receives the screen with this password.
fn shows_screen(cluster: &Cluster, address: SocketAddr, password: &str) -> bool {
    let picture = cluster.dir().join("screen.jpg");
    // Without a terminal, it reads the password from its input.
    let mut command = Command::new("setsid");
    command.args(["-w", "vncsnapshot", "-quiet", "-allowblank", "-nojpeg", "-encodings", "raw"]);
    command.arg(format!("{}::{}", address.ip(), address.port())).arg(&picture);
    start(command, &format!("{password}\n")).finish();
    fs::remove_file(picture).is_ok()
}

#[test]
fn the_port_needs_its_password_and_follows_a_migration() {
    let cluster = cluster(2);
    let file = allowed_directory(&cluster).join("password");
    let hv = format!("vnc_bind_address=lo,keymap=de,vnc_password_file={}", file.display());
    cluster
        .ok(&format!("instance add -t mirror -n node1:node2 -s 16M -m 96M -o none --no-start -H {hv} web1"));
    write(&file, b"\n", 0o600);
    cluster.gnt("instance start web1").exits(1).says(&["cannot use vnc_password_file=", "empty"]);
    write(&file, format!("{PASSWORD}\n").as_bytes(), 0o600);
    cluster
        .gnt("instance start -H vnc_bind_address=absent0 web1")
        .exits(1)
        .says(&["vnc_bind_address=absent0"]);

    cluster.ok("instance start web1");
    let first = address(&cluster, 1);
    assert!(first.ip().is_loopback() && (11_000..15_000).contains(&first.port()), "{first}");
    assert!(shows_screen(&cluster, first, PASSWORD) && !shows_screen(&cluster, first, "wrong"));
    let line = fs::read(format!("/proc/{}/cmdline", pid(&cluster, 1, "web1").as_raw_nonzero())).unwrap();
    assert!(!String::from_utf8_lossy(&line).contains("s3cr3t"));

    in_sync(&cluster, "web1");
    cluster.ok("instance migrate -f web1");
    let second = address(&cluster, 2);
    assert_ne!(second, first, "the source held that port on the same host");
    assert!(shows_screen(&cluster, second, PASSWORD) && !shows_screen(&cluster, second, "wrong"));
}
