//! The parameters `restrict` and `ssh_port` of user-mode NICs.

use std::{
    io::{ErrorKind, Read},
    net::{TcpListener, TcpStream},
};

use crate::harness::{
    cluster::wait_until,
    guests::{BOOT_LIMIT, ask, booted, cluster},
};

#[test]
fn a_restricted_nic_takes_ssh_connections_but_does_not_reach_the_node() {
    let cluster = cluster(1);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let forwarded = taken.local_addr().unwrap();
    let nics = format!("--net 0:mode=user,restrict=true,ssh_port={} --net 1:mode=user", forwarded.port());
    cluster.ok(&format!("instance add -t file -n node1 -s 16M -m 96M -o tiny --no-start {nics} web1"));
    cluster
        .gnt("instance start web1")
        .exits(1)
        .says(&[&format!("ssh_port={}", forwarded.port()), "already in use"]);
    drop(taken);
    cluster.ok("instance start web1");
    booted(&cluster, 1, "web1", 1);
    let setup = "for n in 0 1; do ifconfig eth$n 10.0.$((n+2)).15 netmask 255.255.255.0 up; done; \
                 nc -ll -p 22 -e echo hello & echo $((6*7))END\n";
    ask(&cluster, "web1", setup, "42END");
    assert!(wait_until(BOOT_LIMIT, || {
        let (mut stream, mut greeting) = (TcpStream::connect(forwarded).unwrap(), [0; 5]);
        stream.set_read_timeout(Some(BOOT_LIMIT / 10)).unwrap();
        stream.read_exact(&mut greeting).is_ok() && greeting == *b"hello"
    }));
    // It would collide with a port that QEMU had opened on all addresses.
    TcpListener::bind(("127.0.0.2", forwarded.port())).unwrap();

    // In each user-mode network, the address 2 is the node's loopback address.
    let service = TcpListener::bind("127.0.0.1:0").unwrap();
    service.set_nonblocking(true).unwrap();
    let port = service.local_addr().unwrap().port();
    let connect = |ip: &str, seconds: u32| {
        ask(&cluster, "web1", &format!("nc -w {seconds} {ip} {port} -e true; echo $((6*7))END\n"), "42END");
        service.accept().map(drop).map_err(|error| error.kind())
    };
    assert_eq!(connect("10.0.3.2", 60), Ok(()));
    assert_eq!(connect("10.0.2.2", 2), Err(ErrorKind::WouldBlock));
}
