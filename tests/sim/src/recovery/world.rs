//! One seed's cluster: six hosts, a mirrored instance with two disks, and an instance on shared storage.

use std::{collections::BTreeMap, time::Instant};

use muster_core::{
    engine::{Engine, Now},
    model::{Cluster, Instance, Node},
    names::NodeName,
    ops::examples,
    params::Overrides,
    recovery::{GuardReport, Permit, check_proof},
};
use muster_master::leader::guests::recovery::Waits;
use uuid::Uuid;

use super::{
    Failure, Promise, Weakening,
    host::{Faults, Guest, Host},
    ledger::Ledger,
    master::Leader,
};
use crate::Random;

pub(super) const HOSTS: usize = 6;
/// The first hosts are the master candidates.
pub(super) const CANDIDATES: usize = 3;
/// The first primary of both instances, and the first secondary.
pub(super) const P: usize = 1;
pub(super) const S: usize = 2;
pub(super) const MIRRORED: &str = "mail1";
pub(super) const SHARED: &str = "web1";
pub(super) const MEMORY_MIB: u64 = 65_536;

const STEP_MS: u64 = 125;

pub(super) type Checked = Result<(), Failure>;

pub(super) fn name(host: usize) -> NodeName {
    NodeName::parse(&format!("node{}", host + 1)).expect("it is a valid name")
}

pub(super) fn index(node: &NodeName) -> usize {
    usize::from(node.as_str().as_bytes()["node".len()] - b'1')
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Fence {
    Works,
    Fails,
    Hangs,
}

pub(super) struct World {
    pub(super) now: u64,
    /// The zero of the planner's clock.
    pub(super) origin: Instant,
    pub(super) random: Random,
    pub(super) weakening: Option<Weakening>,
    pub(super) hosts: Vec<Host>,
    pub(super) ledger: Ledger,
    /// The committed state. Only an elected master feeds it.
    pub(super) engine: Engine,
    pub(super) leader: Leader,
    pub(super) is_elected: bool,
    /// The last time with a master.
    pub(super) led: u64,
    pub(super) deposed: Option<(usize, Engine)>,
    pub(super) errors: BTreeMap<u64, String>,
    pub(super) waits: Waits,
    pub(super) hold: Option<&'static str>,
    /// The prefix of the pre hooks that deny.
    pub(super) denied: Option<&'static str>,
    pub(super) fence: Fence,
    // Any of these may arrive again.
    pub(super) sent_permits: Vec<(usize, Permit)>,
    pub(super) sent_reports: Vec<(usize, GuardReport)>,
    // Counters.
    pub(super) jobs: u64,
    pub(super) ports: u16,
    pub(super) starts: u64,
    pub(super) fences: u64,
    log: Vec<String>,
}

fn cluster() -> Cluster {
    let mut cluster = examples::shared(true);
    cluster.fence_command = Some("/usr/local/sbin/fence".to_owned());
    cluster.defaults.be = Overrides::from_pairs([("on_failure", "recover")]).expect("it is valid");
    let first = cluster.nodes[&name(0)].clone();
    for (host, number) in (0..HOSTS).zip(1..) {
        let node = Node {
            uuid: Uuid::from_u128(number),
            name: name(host),
            master_candidate: host < CANDIDATES,
            ..first.clone()
        };
        cluster.nodes.insert(name(host), node);
    }
    let kept = cluster.instances.values().filter(|it| [MIRRORED, SHARED].contains(&it.name.as_str()));
    cluster.instances =
        kept.map(|it| (it.name.clone(), Instance { primary: name(P), ..it.clone() })).collect();
    cluster
}

impl World {
    pub(super) fn new(seed: u64, weakening: Option<Weakening>) -> Self {
        let mut random = Random::new(seed);
        let hosts = (0..HOSTS).map(|_| Host::new(*random.pick(&[900, 1000, 1100]))).collect();
        let master = random.index(CANDIDATES);
        let mut world = World {
            now: 0,
            origin: Instant::now(),
            random,
            weakening,
            hosts,
            ledger: Ledger::default(),
            engine: Engine::new(name(0), Some(cluster())),
            leader: Leader::default(),
            is_elected: false,
            led: 0,
            deposed: None,
            errors: BTreeMap::new(),
            waits: Waits::default(),
            hold: None,
            denied: None,
            fence: Fence::Works,
            sent_permits: Vec::new(),
            sent_reports: Vec::new(),
            jobs: 0,
            ports: 0,
            starts: 0,
            fences: 0,
            log: Vec::new(),
        };
        world.elect(master);
        world
    }

    pub(super) fn is(&self, weakening: Weakening) -> bool {
        self.weakening == Some(weakening)
    }

    pub(super) fn time(&self) -> Now {
        Now { wall_ms: self.now, mono_ms: self.now }
    }

    pub(super) fn cluster(&self) -> &Cluster {
        self.engine.cluster().expect("there is one")
    }

    pub(super) fn instance(&self, name: &str) -> &Instance {
        self.cluster().instances.values().find(|it| it.name.as_str() == name).expect("it exists")
    }

    pub(super) fn primary(&self, name: &str) -> usize {
        index(&self.instance(name).primary)
    }

    pub(super) fn guest(&self, name: &str, host: usize) -> Option<&Guest> {
        self.hosts[host].guests.get(&self.instance(name).uuid)
    }

    pub(super) fn runs(&self, name: &str) -> bool {
        self.guest(name, self.primary(name)).is_some_and(Guest::runs)
    }

    pub(super) fn writes(&self, name: &str) -> u64 {
        self.instance(name).disks.iter().filter_map(|disk| self.ledger.acknowledged.get(&disk.id)).sum()
    }

    pub(super) fn has_data_path(&self, one: usize, other: usize) -> bool {
        [one, other].iter().all(|host| self.hosts[*host].is_on() && !self.hosts[*host].faults.no_data)
    }

    pub(super) fn note(&mut self, text: String) {
        self.log.push(format!("{:>8} {text}", self.now));
    }

    fn failure(&self, promise: Promise, what: &str) -> Failure {
        Failure {
            promise,
            text: format!(
                "{}\n{:?}\n{promise:?} at {} ms: {what}",
                self.log.join("\n"),
                self.waits,
                self.now
            ),
        }
    }

    pub(super) fn expect(&self, what: &str, holds: bool) -> Checked {
        if holds { Ok(()) } else { Err(self.failure(Promise::Outcome, what)) }
    }

    /// Lets the master, and each host's guests and daemon, act once in a random order.
    fn step(&mut self) -> Checked {
        self.now += STEP_MS;
        let mut actors: Vec<usize> = (0..=2 * HOSTS).collect();
        while !actors.is_empty() {
            let actor = actors.swap_remove(self.random.index(actors.len()));
            match self.hosts.get(actor / 2) {
                None => self.run_master(),
                Some(host) if host.guests.is_empty() => continue,
                Some(_) if actor.is_multiple_of(2) => self.run_guests(actor / 2),
                Some(_) => self.run_daemon(actor / 2),
            }
            self.broken_promise().map_or(Ok(()), |promise| Err(self.failure(promise, "broken")))?;
        }
        Ok(())
    }

    pub(super) fn wait(&mut self, seconds: u64) -> Checked {
        (0..seconds * 1000 / STEP_MS).try_for_each(|_| self.step())
    }

    pub(super) fn wait_up_to(&mut self, seconds: u64) -> Checked {
        (0..=self.random.below(seconds * 1000 / STEP_MS)).try_for_each(|_| self.step())
    }

    /// Runs until something holds, which must be within so many seconds.
    pub(super) fn until(&mut self, seconds: u64, what: &str, holds: impl Fn(&World) -> bool) -> Checked {
        let end = self.now + seconds * 1000;
        while !holds(self) {
            self.expect(what, self.now < end)?;
            self.step()?;
        }
        Ok(())
    }

    pub(super) fn isolate(&mut self, host: usize) {
        let faults = &mut self.hosts[host].faults;
        (faults.no_control, faults.no_data, faults.no_share) = (true, true, true);
    }

    pub(super) fn heal(&mut self, host: usize) {
        (self.hosts[host].faults, self.hosts[host].is_stopping) = (Faults::default(), false);
    }

    /// Delivers all earlier permits and reports again, wherever the network is cut.
    pub(super) fn replay(&mut self) {
        for (host, permit) in self.sent_permits.clone() {
            self.receive_permit(host, permit);
        }
        for (host, report) in self.sent_reports.clone().into_iter().rev() {
            if self.is_elected {
                self.receive_report(host, report);
            }
        }
    }

    /// Ends all faults, and waits until every instance that is up runs once and could be recovered again.
    pub(super) fn settle(&mut self) -> Checked {
        self.note("all faults end".to_owned());
        (self.hold, self.denied) = (None, None);
        let end = self.now + 180_000;
        // A fence that is under way may still power a host off.
        loop {
            (0..HOSTS).for_each(|host| self.heal(host));
            self.wait(3)?;
            if self.is_settled() {
                return Ok(());
            }
            self.expect("everything recovers once the faults end", self.now < end)?;
        }
    }

    fn is_settled(&self) -> bool {
        let is_well = |it: &Instance| {
            let guests = self
                .hosts
                .iter()
                .filter_map(|host| host.guests.get(&it.uuid))
                .filter(|guest| !guest.is_paused);
            guests.count() == 1 && self.runs(it.name.as_str()) && check_proof(self.cluster(), it).is_ok()
        };
        self.is_elected
            && self.hosts.iter().all(|host| host.is_greeted)
            && self.engine.alive().next().is_none()
            && self.cluster().instances.values().filter(|it| it.up).all(is_well)
    }
}
