//! The firewall of a real guest that moves between hosts, each with a connection table of its own. Host 1 is its peer.

use std::{
    io::{BufRead, BufReader, ErrorKind, Read, Write},
    net::{TcpListener, TcpStream},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use super::{
    hosts::{Hosts, soon},
    network::DATA_NET,
    probe::{OPEN_PORT, Probe},
};
use crate::{
    firewall::{Mode, quoted},
    harness::{
        cluster::{Cluster, STATE_LIMIT, wait_until},
        guests::{self, ask},
    },
    recovery::is_protected,
};

const GUEST: &str = "10.64.1.77";
const MAC: &str = "aa:00:00:00:00:77";
const RULES: [&str; 2] = ["in tcp/22 from 10.64.1.1", "out tcp/80 to 10.64.1.1"];
/// More than a window without a scale.
const BULK_BYTES: usize = 1 << 20;
/// A boot or a migration takes minutes if the host is emulated.
const EMULATED_LIMIT: Duration = Duration::from_secs(480);

/// Waits for the first boot on a node.
pub(super) fn booted(cluster: &Cluster, node: u32) {
    wait_until(EMULATED_LIMIT, || {
        std::thread::sleep(Duration::from_secs(1));
        guests::boots(cluster, node, "web1") > 0
    });
    guests::booted(cluster, node, "web1", 1);
}

struct Site {
    hosts: Hosts,
    mode: Mode,
}

impl Site {
    fn new(mode: Mode, candidates: u32) -> Option<Self> {
        let hosts = mode.can_run().then(|| Hosts::with_hypervisor(3, candidates, "qemu"))??;
        hosts.network.add_data_network();
        for host in 1..=3 {
            hosts.network.sh(host, &match mode {
                // With a fixed neighbour and no learning, probes are flooded to a tap device from its first moment.
                Mode::Bridged => format!(
                    "ip link add br0 up type bridge ageing_time 0; ip address flush dev eth1; ip link set eth1 master br0
                     ip address add {DATA_NET}.{host}/24 dev br0; ip neighbour add {GUEST} lladdr {MAC} dev br0"
                ),
                Mode::Routed => "echo 1 >/proc/sys/net/ipv4/ip_forward".to_owned(),
            });
        }
        let cluster = &hosts.cluster;
        guests::give_guest(cluster, 3);
        cluster.ok("cluster modify --accel auto -N link=br0");
        let [inbound, outbound] = RULES;
        quoted(
            cluster,
            &format!(
                "firewall add web --rule 'in udp/{OPEN_PORT} from any' --rule '{inbound}' --rule '{outbound}'"
            ),
        )
        .exits(0);
        cluster.ok(&format!("network add --network {DATA_NET}.0/24 --security-groups web lan"));
        cluster.ok(&format!("network connect -N {} lan default", mode.connection()));
        Some(Site { hosts, mode })
    }

    fn route_to(&self, host: u32) {
        if self.mode == Mode::Routed {
            self.hosts.network.sh(1, &format!("ip route replace {GUEST} via {DATA_NET}.{host}"));
        }
    }

    /// Waits for the guest's boot, gives it its address, and serves a shell on port 22.
    fn configure(&self, host: u32) {
        booted(&self.hosts.cluster, host);
        self.route_to(host);
        let line = format!(
            "ifconfig eth0 {GUEST} netmask 255.255.255.0 up; nc -ll -p 22 -e sh & echo configured $?\n"
        );
        ask(&self.hosts.cluster, "web1", &line, "configured 0");
    }

    /// Opens two connections in each direction, each to a shell in the guest.
    fn connect(&self) -> [Shell; 4] {
        let network = &self.hosts.network;
        let inbound = || {
            soon("the guest listens", || {
                network.within(1, || {
                    TcpStream::connect_timeout(
                        &format!("{GUEST}:22").parse().unwrap(),
                        Duration::from_secs(5),
                    )
                    .ok()
                })
            })
        };
        let listener = network.within(1, || TcpListener::bind("0.0.0.0:80").unwrap());
        listener.set_nonblocking(true).unwrap();
        let outbound = || {
            ask(
                &self.hosts.cluster,
                "web1",
                &format!("nc {DATA_NET}.1 80 -e sh & echo dialled $?\n"),
                "dialled 0",
            );
            soon("the guest connects", || listener.accept().ok()).0
        };
        [inbound(), outbound(), inbound(), outbound()].map(Shell::new)
    }

    /// Makes the guest speak first on two connections, and host 1 on the others, after an event.
    fn speak_after(&self, shells: &mut [Shell; 4], name: &str, event: impl FnOnce()) {
        let (speakers, listeners) = shells.split_at_mut(2);
        for shell in speakers {
            shell.send(&format!("echo waiting; until [ -e /{name} ]; do sleep 1; done; echo {name}"));
            shell.hears("waiting");
        }
        // A late acknowledgement must not be the first packet after the event.
        std::thread::sleep(Duration::from_secs(1));
        event();
        ask(&self.hosts.cluster, "web1", &format!("touch /{name}; echo touched $?\n"), "touched 0");
        listeners.iter_mut().for_each(|shell| shell.send(&format!("echo {name}")));
    }

    fn connections_survive_migrations_but_not_their_rules(&self, probe: &Probe) {
        let (cluster, mut shells) = (&self.hosts.cluster, self.connect());
        // On its way back, the guest finds outdated entries.
        for host in [3, 2] {
            let name = format!("moved{host}");
            self.speak_after(&mut shells, &name, || {
                let migration = cluster.begin(&format!("instance migrate -f -n node{host} web1"));
                migration.finish_within(EMULATED_LIMIT).exits(0);
                self.route_to(host);
            });
            for shell in &mut shells {
                shell.hears(&name);
                shell.transfers_in_bulk();
            }
            probe.check(host);
        }
        self.speak_after(&mut shells, "closed", || {
            let [inbound, outbound] = RULES;
            quoted(
                cluster,
                &format!("firewall modify --remove-rule '{inbound}' --remove-rule '{outbound}' web"),
            )
            .exits(0);
        });
        std::thread::sleep(Duration::from_secs(3));
        shells.iter_mut().for_each(Shell::is_silent);
    }
}

struct Shell(BufReader<TcpStream>);

impl Shell {
    fn new(stream: TcpStream) -> Self {
        stream.set_read_timeout(Some(STATE_LIMIT)).unwrap();
        stream.set_write_timeout(Some(STATE_LIMIT)).unwrap();
        Shell(BufReader::new(stream))
    }

    fn send(&mut self, line: &str) {
        self.0.get_mut().write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    #[track_caller]
    fn hears(&mut self, wanted: &str) {
        let mut line = String::new();
        let read = self.0.read_line(&mut line);
        assert_eq!(line.trim(), wanted, "{read:?} on {:?}", self.0.get_ref());
    }

    fn transfers_in_bulk(&mut self) {
        self.send(&format!("head -c {BULK_BYTES} /dev/zero; head -c {BULK_BYTES} | wc -c"));
        let mut data = vec![1; BULK_BYTES];
        self.0.read_exact(&mut data).unwrap();
        self.0.get_mut().write_all(&data).unwrap();
        self.hears(&BULK_BYTES.to_string());
    }

    fn is_silent(&mut self) {
        self.0.get_ref().set_nonblocking(true).unwrap();
        assert_eq!(self.0.fill_buf().map_err(|it| it.kind()), Err(ErrorKind::WouldBlock));
    }
}

fn restart_daemon(site: &Site, probe: &Probe) {
    let cluster = &site.hosts.cluster;
    for signal in [Signal::KILL, Signal::TERM] {
        let pid = std::fs::read_to_string(cluster.node_dir(2).join("noded.pid")).unwrap();
        kill_process(Pid::from_raw(pid.trim().parse().unwrap()).unwrap(), signal).unwrap();
        soon("the daemon's table ends with it", || {
            (!site.hosts.network.sh(2, "nft list tables").contains("-owned-")).then_some(())
        });
        probe.check(2);
        cluster.devcluster(&["start", "node2"]).exits(0);
        probe.check(2);
    }
    site.hosts.network.sh(2, "nft flush ruleset");
    probe.check(2);
    soon("the flushed rules return", || {
        site.hosts
            .network
            .sh(2, "nft list tables")
            .lines()
            .any(|it| it.ends_with("muster-firewall-node2"))
            .then_some(())
    });
}

#[test]
fn a_routed_guest_is_never_open_and_keeps_its_connections() {
    let Some(site) = Site::new(Mode::Routed, 3) else { return };
    let (cluster, network) = (&site.hosts.cluster, &site.hosts.network);
    let probe = Probe::start(network, GUEST, Duration::from_millis(2));
    let nic = format!("--net 0:network=lan,ip={GUEST},mac={MAC}");
    cluster.ok(&format!(
        "instance add -t mirror -n node2:node3 -s 16M -m 96M -o tiny -B on_failure=recover {nic} web1"
    ));
    site.configure(2);
    probe.check(2);
    is_protected(cluster, "web1");
    site.connections_survive_migrations_but_not_their_rules(&probe);
    restart_daemon(&site, &probe);

    is_protected(cluster, "web1");
    network.unplug(2);
    soon("the host's processes have ended", || {
        site.hosts.signal(2, Signal::KILL);
        network.processes(2).is_empty().then_some(())
    });

    assert!(
        wait_until(Duration::from_secs(240), || cluster.instance("web1").primary == "node3"),
        "it is not recovered"
    );
    site.configure(3);
    probe.check(3);
    cluster.ok("network modify --security-groups none lan");
    probe.sees_the_closed_port_reached();
}

mod long {
    use super::*;

    /// An emulated host is too slow for three master candidates, so a failover stands in for the recovery.
    #[test]
    fn a_bridged_guest_is_never_open_and_keeps_its_connections() {
        let Some(site) = Site::new(Mode::Bridged, 1) else { return };
        let cluster = &site.hosts.cluster;
        let probe = Probe::start(&site.hosts.network, GUEST, Duration::from_millis(100));
        cluster.ok(&format!(
            "instance add -t diskless -n node2 -m 96M -o tiny --net 0:network=lan,ip={GUEST},mac={MAC} web1"
        ));
        site.configure(2);
        probe.check(2);
        site.connections_survive_migrations_but_not_their_rules(&probe);
        restart_daemon(&site, &probe);
        cluster.ok("instance failover -f --shutdown-timeout 0 -n node3 web1");
        probe.check(3);
        cluster.ok("network modify --security-groups none lan");
        probe.sees_the_closed_port_reached();
    }
}
