//! `gnt-instance console --vnc`.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use rustix::process::Pid;

use super::viewer::Offer;
use crate::harness::{
    cluster::{Cluster, run, wait_for},
    guests,
};

/// Counts the TCP sockets on which a process listens.
fn listening_sockets(pid: Pid) -> usize {
    let process = format!("/proc/{}", pid.as_raw_nonzero());
    let descriptors = fs::read_dir(format!("{process}/fd")).unwrap();
    let open: Vec<_> = descriptors.filter_map(|entry| fs::read_link(entry.unwrap().path()).ok()).collect();
    let tables =
        ["tcp", "tcp6"].map(|table| fs::read_to_string(format!("{process}/net/{table}")).unwrap_or_default());
    let is_own_listener = |line: &&str| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        columns[3] == "0A" && open.contains(&format!("socket:[{}]", columns[9]).into())
    };
    tables.concat().lines().filter(is_own_listener).count()
}

#[test]
fn a_real_viewer_gets_the_screen_once_and_only_with_the_password() {
    let cluster = guests::cluster(2);
    cluster.ok("instance add -t diskless -n node2 -o tiny web1");
    guests::booted(&cluster, 2, "web1", 1);
    let picture = cluster.dir().join("screen.jpg");
    let mut offer = Offer::start(&cluster, 1, "web1");
    let _idle = TcpStream::connect(("127.0.0.1", offer.port)).unwrap();
    let refused = offer.snapshot("wrong", &picture).says(&["authentication failed"]);
    assert!(!refused.status.success() && !picture.exists(), "{refused}");
    offer.snapshot(&offer.password, &picture).exits(0);
    let pixels = Command::new("djpeg").args(["-grayscale", "-pnm"]).arg(&picture).output().unwrap().stdout;
    let bright = pixels.iter().filter(|pixel| **pixel > 128).count();
    assert!(pixels.len() >= 640 * 400 && bright > 100, "no text: {bright} of {} pixels", pixels.len());
    let (code, stderr) = offer.end();
    assert!(
        code == Some(0) && stderr.contains("wrong password") && stderr.contains("disconnected"),
        "{stderr}"
    );

    let next = Offer::start(&cluster, 1, "web1");
    next.snapshot(&offer.password, &picture).says(&["authentication failed"]);
    let _session = next.connect();
    assert!(TcpStream::connect(("127.0.0.1", next.port)).is_err(), "the port is closed during the session");
    assert_eq!(listening_sockets(guests::pid(&cluster, 2, "web1")), 0);

    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let line = format!("instance console --vnc --port {port} web1");
    cluster.gnt(&line).exits(1).says(&[&format!("cannot listen on 127.0.0.1:{port}")]);
    cluster.ok("instance shutdown --timeout 0 web1");
    cluster.gnt("instance console --vnc web1").exits(1).says(&["not running"]).does_not_say("password");
    cluster.ok("instance start -H vga=none web1");
    cluster.gnt("instance console --vnc web1").exits(1).says(&["has no screen"]).does_not_say("password");
}

#[test]
fn a_session_passes_a_standby_and_says_why_it_ends() {
    let arguments = ["--nodes", "2", "--masters", "2", "--hypervisor", "qemu"];
    let cluster = Cluster::with_prepared(&arguments, |cluster| guests::give_guest(cluster, 2));
    cluster.ok("cluster modify --accel tcg");
    cluster.ok("instance add -t diskless -n node2 -o tiny web1");
    guests::booted(&cluster, 2, "web1", 1);
    wait_for("the standby forwards", || cluster.gnt_at(2, "instance list").status.success());
    let mut offer = Offer::start(&cluster, 2, "web1");
    let mut viewer = offer.connect();
    // More than a message, the master's buffer and a node's burst hold.
    let mut bytes = 0;
    while bytes < 20 << 20 {
        bytes += viewer.frame();
    }
    cluster.ok("instance migrate -f -n node1 web1");
    let (code, stderr) = offer.end();
    assert!(code == Some(0) && stderr.contains("web1 has moved to node1"), "{stderr}");

    let mut offer = Offer::start(&cluster, 1, "web1");
    let mut viewer = offer.connect();
    assert!(viewer.frame() > 0);
    cluster.ok("instance shutdown --timeout 0 web1");
    let (code, stderr) = offer.end();
    assert!(code == Some(0) && stderr.contains("web1 has stopped"), "{stderr}");
}

#[test]
fn a_reader_gets_neither_the_screen_nor_the_log() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t diskless -n node1 -o none web1");
    let dir = cluster.dir().display();
    cluster.ok(&format!("cluster client-cert sign --role reader --out {dir} ci"));
    let as_reader = |line: &str| {
        let master = cluster.address(1);
        let line =
            format!("{line} --master {master}:1810 --cert {dir}/ci.pem --key {dir}/ci.key --ca {dir}/ca.pem");
        let mut command = cluster.gnt_command(&line.split(' ').collect::<Vec<_>>());
        command.env_remove("MUSTER_SOCKET");
        run(command)
    };
    as_reader("instance info web1").exits(0);
    for flag in ["--vnc", "--log"] {
        as_reader(&format!("instance console {flag} web1")).exits(1).says(&["requires the role operator"]);
    }
    cluster.gnt("instance console --vnc web1").exits(1).says(&["web1 on node1", "has no screen"]);
    for flags in
        ["--vnc --log", "--port 5900", "--log --port 5900", "--vnc --port 0", "--node node1", "--json"]
    {
        cluster.gnt(&format!("instance console {flags} web1")).exits(2);
    }
}
