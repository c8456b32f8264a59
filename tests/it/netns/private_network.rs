//! Runs the commands of the manual's page on a private network, under Debian's kernel. Host 3 is the outside world.

mod long {
    use std::{io::Write, net::TcpListener, process::Command};

    use crate::{
        firewall::{Mode, blocks},
        harness::{
            cluster::run,
            guests::{give_guest, shell},
        },
        netns::{
            firewall::booted,
            hosts::{Hosts, soon},
            network::NET,
        },
    };

    /// Runs a block on a host, where `gnt-NOUN` is the cluster's `gnt NOUN`.
    fn run_on(hosts: &Hosts, host: u32, block: &str) {
        let gnt = hosts.cluster.gnt_command::<&str>(&[]);
        let block = block.replace("gnt-", &format!("{} ", gnt.get_program().display()));
        let mut command = hosts.network.on_host(host, Command::new("sh").args(["-ec", &block]));
        command.env("MUSTER_SOCKET", hosts.cluster.socket());
        run(command).exits(0);
    }

    #[test]
    fn a_guest_gets_its_lease_and_reaches_the_web_through_the_tunnel() {
        if !Mode::Bridged.can_run() {
            return;
        }
        let hosts = Hosts::with_hypervisor(3, 1, "qemu").unwrap();
        let cluster = &hosts.cluster;
        let [tunnel, in_cluster, gateway, dhcp] = &blocks("guests/private-network.md")[..] else {
            panic!("the page has changed")
        };
        for (own, other) in [(1, 2), (2, 1)] {
            run_on(
                &hosts,
                own,
                &tunnel
                    .replace("192.0.2.1", &format!("{NET}.{own}"))
                    .replace("192.0.2.2", &format!("{NET}.{other}")),
            );
        }
        give_guest(cluster, 3);
        cluster.ok("cluster modify --accel auto -N link=br0");
        run_on(&hosts, 1, in_cluster);
        cluster.ok("instance add -t diskless -n node2 -m 96M -o tiny --project shop --net 0:network=shop-lan,ip=pool web1");
        run_on(&hosts, 1, gateway);
        run_on(&hosts, 1, dhcp);
        booted(cluster, 2);

        let lease = "printf '#!/bin/sh\\n[ $1 != bound ] || echo =$ip,$router,$mtu\\n' >/lease; chmod +x /lease; \
                     ifconfig eth0 up; udhcpc -q -n -t 20 -O mtu -s /lease; echo =$(cat /sys/class/net/eth0/mtu)";
        assert_eq!(shell(cluster, lease), ["10.70.0.2,10.70.0.1,1450", "1450"]);
        shell(cluster, "ifconfig eth0 10.70.0.2 netmask 255.255.255.0; route add default gw 10.70.0.1");
        let listen =
            |host, port| hosts.network.within(host, || TcpListener::bind(("0.0.0.0", port)).unwrap());
        let (web, _closed) = (listen(3, 80), [listen(3, 25), listen(1, 22)]);
        web.set_nonblocking(true).unwrap();
        let server = std::thread::spawn(move || {
            let (mut stream, peer) = soon("the guest connects", || web.accept().ok());
            stream.write_all(&vec![0; 200_000]).unwrap();
            peer.ip().to_string()
        });
        assert_eq!(shell(cluster, &format!("echo =$(sleep 20 | nc {NET}.3 80 | wc -c)")), ["200000"]);
        assert_eq!(server.join().unwrap(), format!("{NET}.1"));
        let refused = format!("nc -w 5 {NET}.3 25 -e true; echo =$?; nc -w 5 10.70.0.1 22 -e true; echo =$?");
        assert_eq!(shell(cluster, &refused), ["1", "1"]);
    }
}
