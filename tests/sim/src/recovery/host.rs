//! A host between calls: its guests write, its mirrors follow or hold, and its daemon keeps the leases.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    calls::CallAnswer,
    engine::CallId,
    recovery::{Guard, GuardReport, LEASE_CHECK_MS, LEASE_MS, Permit},
};
use uuid::Uuid;

use super::{Weakening, world::World};

/// The silence of a replica after which its primary gives it up.
const SILENCE_MS: u64 = 4_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Power {
    #[default]
    On,
    Hung,
    Off,
}

#[derive(Debug, Default)]
pub(super) struct Faults {
    pub(super) power: Power,
    pub(super) no_daemon: bool,
    pub(super) no_master_daemon: bool,
    pub(super) no_control: bool,
    pub(super) no_data: bool,
    pub(super) no_share: bool,
    pub(super) full_disk: bool,
}

#[derive(Debug)]
pub(super) struct Guest {
    pub(super) generation: u64,
    /// Each disk with its volume.
    pub(super) disks: Vec<(Uuid, Uuid)>,
    pub(super) is_shared: bool,
    pub(super) is_paused: bool,
    pub(super) is_frozen: bool,
}

impl Guest {
    pub(super) fn runs(&self) -> bool {
        !self.is_paused && !self.is_frozen
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Link {
    Syncing { until: u64 },
    Ready,
    Broken,
    Clean,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Mirror {
    pub(super) instance: Uuid,
    pub(super) volume: Uuid,
    pub(super) peer: usize,
    /// Identifies the server to which it is connected.
    pub(super) port: u16,
    pub(super) link: Link,
    pub(super) guard: Option<Guard>,
    /// The last answer of that server, on this host's clock.
    pub(super) answered: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Server {
    pub(super) port: u16,
    pub(super) since: Option<Guard>,
    pub(super) has_failed: bool,
    pub(super) is_revoked: bool,
}

#[derive(Debug, Default)]
pub(super) struct Host {
    pub(super) faults: Faults,
    /// Its clock's speed, in thousandths.
    pub(super) rate: u64,
    pub(super) guests: BTreeMap<Uuid, Guest>,
    // These four are by replica.
    pub(super) mirrors: BTreeMap<Uuid, Mirror>,
    pub(super) guards: BTreeMap<Uuid, GuardReport>,
    pub(super) servers: BTreeMap<Uuid, Server>,
    pub(super) awaited: BTreeSet<Uuid>,
    pub(super) journal: BTreeMap<CallId, CallAnswer>,
    /// Whether it has a connection from the master.
    pub(super) is_greeted: bool,
    pub(super) is_stopping: bool,
    /// The next check of the leases, on its own clock.
    next_check: u64,
    /// The last time at which its daemon could not work.
    stalled: u64,
}

impl Host {
    pub(super) fn new(rate: u64) -> Self {
        Host { rate, ..Host::default() }
    }

    pub(super) fn clock(&self, now: u64) -> u64 {
        now * self.rate / 1000
    }

    pub(super) fn is_on(&self) -> bool {
        self.faults.power == Power::On
    }

    pub(super) fn has_daemon(&self) -> bool {
        self.is_on() && !self.faults.no_daemon
    }

    pub(super) fn could_freeze(&self, now: u64) -> bool {
        self.has_daemon() && now > self.stalled + 2 * LEASE_CHECK_MS
    }

    /// Ends a guest's process. Its guards stay.
    pub(super) fn end_guest(&mut self, instance: Uuid, in_sync: Link) {
        self.guests.remove(&instance);
        self.end_mirrors(instance, in_sync);
    }

    pub(super) fn end_mirrors(&mut self, instance: Uuid, in_sync: Link) {
        for mirror in self.mirrors.values_mut().filter(|it| it.instance == instance && it.link != Link::Clean)
        {
            mirror.link = if mirror.link == Link::Ready { in_sync } else { Link::Broken };
        }
    }

    pub(super) fn power_off(&mut self) {
        self.faults.power = Power::Off;
        (self.guests, self.journal, self.awaited, self.is_greeted) = Default::default();
        self.mirrors.retain(|_, mirror| mirror.link == Link::Clean);
        self.servers.retain(|_, server| server.is_revoked);
    }

    /// Requests permits for the guards that match, and returns `Some` once there are none.
    pub(super) fn release(&mut self, matches: impl Fn(&Host, &GuardReport) -> bool) -> Option<()> {
        let held: Vec<Uuid> =
            self.guards.values().filter(|it| matches(self, it)).map(|it| it.replica).collect();
        self.awaited.extend(&held);
        held.is_empty().then_some(())
    }

    pub(super) fn reports(&self) -> Vec<GuardReport> {
        let report = |it: &GuardReport| GuardReport {
            wants_permit: it.wants_permit || self.awaited.contains(&it.replica),
            ..*it
        };
        self.guards.values().map(report).collect()
    }
}

impl World {
    /// Returns the server of a mirror, if its primary reaches it.
    fn server(&mut self, host: usize, replica: Uuid, mirror: &Mirror) -> Option<&mut Server> {
        let keeps_serving = self.is(Weakening::SecondaryKeepsServing);
        self.has_data_path(host, mirror.peer).then_some(())?;
        self.hosts[mirror.peer]
            .servers
            .get_mut(&replica)
            .filter(|it| it.port == mirror.port && (!it.is_revoked || keeps_serving))
    }

    /// Lets each running guest of a host write to one of its disks.
    pub(super) fn run_guests(&mut self, host: usize) {
        let own = &self.hosts[host];
        let running = own
            .guests
            .iter()
            .filter(|(_, it)| own.is_on() && it.runs() && !(it.is_shared && own.faults.no_share));
        let writes: Vec<_> =
            running.map(|(instance, it)| (*instance, it.generation, *self.random.pick(&it.disks))).collect();
        for (instance, generation, (disk, volume)) in writes {
            if let Some(volumes) = self.forward(host, volume) {
                self.ledger.write(instance, generation, disk, &volumes);
            }
        }
    }

    /// Returns the volumes that a write reaches, or `None` if it is held.
    fn forward(&mut self, host: usize, volume: Uuid) -> Option<Vec<Uuid>> {
        let notices = !self.is(Weakening::SecondaryIgnoresDiskErrors);
        let mut volumes = vec![volume];
        for (replica, mirror) in self.hosts[host].mirrors.clone() {
            if mirror.volume != volume || mirror.link != Link::Ready {
                continue;
            }
            let fails = self.hosts[mirror.peer].faults.full_disk;
            self.server(host, replica, &mirror)?.has_failed |= fails && notices;
            if fails {
                self.hosts[host].mirrors.insert(replica, Mirror { link: Link::Broken, ..mirror });
            } else {
                volumes.push(replica);
            }
        }
        Some(volumes)
    }

    /// Lets a host's daemon look after its mirrors and leases.
    pub(super) fn run_daemon(&mut self, host: usize) {
        let (freezes, own) = (!self.is(Weakening::NoFreeze), &mut self.hosts[host]);
        let clock = own.clock(self.now);
        if !own.has_daemon() {
            own.stalled = self.now;
        }
        if !own.has_daemon() || clock < own.next_check {
            return;
        }
        own.next_check = (clock + 1).next_multiple_of(LEASE_CHECK_MS);
        for (replica, mirror) in own.mirrors.clone() {
            self.watch(host, replica, mirror, clock);
        }
        let Host { guests, guards, mirrors, .. } = &mut self.hosts[host];
        for (instance, guest) in guests {
            let has_expired = |replica| mirrors.get(replica).is_none_or(|it| clock >= it.answered + LEASE_MS);
            guest.is_frozen = freezes
                && !guest.is_paused
                && guards.values().any(|it| it.instance == *instance && has_expired(&it.replica));
        }
    }

    fn watch(&mut self, host: usize, replica: Uuid, mut mirror: Mirror, clock: u64) {
        let is_going = matches!(mirror.link, Link::Syncing { .. } | Link::Ready);
        let answers = is_going && self.server(host, replica, &mirror).is_some();
        if answers {
            mirror.answered = clock;
        }
        let is_silent = is_going && clock >= mirror.answered + SILENCE_MS;
        if is_silent && self.is(Weakening::PrimaryCutsWithoutPermit) {
            self.hosts[host].guards.remove(&replica);
        }
        let is_full = self.hosts[mirror.peer].faults.full_disk;
        let own = &mut self.hosts[host];
        let runs = own.guests.get(&mirror.instance).is_some_and(|guest| !guest.is_paused);
        match (own.guards.get_mut(&replica), mirror.link) {
            (Some(held), _) => held.wants_permit = is_silent || (runs && !is_going),
            (None, _) if is_silent => mirror.link = Link::Broken,
            (None, Link::Syncing { .. }) if is_full => mirror.link = Link::Broken,
            (None, Link::Syncing { until }) if answers && self.now >= until => {
                self.ledger
                    .stored
                    .insert(replica, self.ledger.stored.get(&mirror.volume).copied().unwrap_or(0));
                return self.make_ready(host, replica, mirror);
            }
            (None, _) => {}
        }
        own.mirrors.insert(replica, mirror);
    }

    pub(super) fn make_ready(&mut self, host: usize, replica: Uuid, mirror: Mirror) {
        let (own, instance) = (&mut self.hosts[host], mirror.instance);
        own.mirrors.insert(replica, Mirror { link: Link::Ready, ..mirror });
        own.awaited.remove(&replica);
        own.guards.extend(
            mirror
                .guard
                .map(|guard| (replica, GuardReport { instance, replica, guard, wants_permit: false })),
        );
    }

    pub(super) fn receive_permit(&mut self, host: usize, Permit { replica, guard }: Permit) {
        let (takes_any, own) = (self.is(Weakening::PermitNamesNoRun), &mut self.hosts[host]);
        let Some(held) = own
            .guards
            .get(&replica)
            .copied()
            .filter(|it| own.has_daemon() && (it.guard == guard || takes_any))
        else {
            return;
        };
        own.guards.remove(&replica);
        if !own.awaited.remove(&replica) || held.wants_permit {
            own.mirrors.entry(replica).and_modify(|mirror| mirror.link = Link::Broken);
        }
        self.note(format!("host {host} gets a permit for {replica}, {guard:?}"));
    }
}
