//! The failure schedules, each with the outcome that it must have. The seed chooses the master, the clocks, the timing and
//! the variant.

use muster_core::{engine::Input, ops::NodeRecover, recovery::check_proof};

use super::{
    Failure, Weakening,
    chaos::random_faults,
    host::{Link, Power},
    world::{Checked, Fence, HOSTS, MEMORY_MIB, MIRRORED, P, S, SHARED, World, name},
};

/// The number of schedules that [`run`] knows.
pub const SCHEDULES: usize = ALL.len();

/// Random faults, then the manual's schedules by their numbers, and then the brakes and the aftermath.
const ALL: [fn(&mut World) -> Checked; 23] = [
    random_faults,
    crash_loop,
    power_loss,
    daemon_dies,
    no_masters,
    secondary_dies,
    isolation,
    early_return,
    network_outage,
    both_die,
    full_replica,
    host_hangs,
    master_dies,
    death_in_migration,
    fence_fails,
    site_power_loss,
    share_down,
    lost_commits,
    no_room_or_denial,
    several_silent,
    orderly_shutdown,
    aftermath,
    repeated_recoveries,
];

/// Runs a schedule, and then ends all faults.
///
/// # Errors
/// When a promise is broken.
pub fn run(schedule: usize, seed: u64, weakening: Option<Weakening>) -> Result<(), Failure> {
    let mut world = World::new(seed, weakening);
    world.settle()?;
    world.wait_up_to(2)?;
    world.starts = 0;
    ALL[schedule](&mut world)?;
    world.settle()
}

impl World {
    fn recovers(&mut self, instance: &str, seconds: u64) -> Checked {
        self.until(seconds, &format!("{instance} runs elsewhere within {seconds} s"), |w| {
            w.primary(instance) != P && w.runs(instance)
        })
    }

    fn waits_for(&mut self, instance: &str, words: &str) -> Checked {
        let says = |w: &World| {
            w.waits.instances.get(&w.instance(instance).name).is_some_and(|text| text.contains(words))
        };
        self.until(90, &format!("{instance} waits with {words:?}"), says)
    }

    fn is_in_place(&self) -> Checked {
        self.expect(
            "nothing is moved or fenced",
            self.fences == 0 && self.cluster().instances.values().all(|it| it.generation == 0),
        )
    }

    fn is_untouched(&mut self) -> Checked {
        self.settle()?;
        self.expect("no guest is restarted", self.starts == 0)?;
        self.is_in_place()
    }

    fn keeps_writing(&mut self, seconds: u64) -> Checked {
        let before = self.writes(MIRRORED);
        self.until(seconds, "the guest writes", |w| w.writes(MIRRORED) > before + 3)
    }

    /// Cuts the data network until the primary writes without its replicas.
    fn degrade(&mut self) -> Checked {
        self.hosts[S].faults.no_data = true;
        self.keeps_writing(7)
    }
}

fn crash_loop(w: &mut World) -> Checked {
    for _ in 0..5 {
        w.crash(MIRRORED);
        w.until(8, "it is restarted", |w| w.runs(MIRRORED))?;
        w.wait_up_to(10)?;
    }
    w.crash(MIRRORED);
    w.wait_up_to(2)?;
    w.shut_down(MIRRORED);
    w.wait(20)?;
    w.expect("the shutdown wins", w.guest(MIRRORED, P).is_none())?;
    w.is_in_place()
}

fn power_loss(w: &mut World) -> Checked {
    let election = if w.leader.host == P { 5 } else { 0 };
    w.hosts[P].power_off();
    if w.random.permille(500) {
        w.fence = Fence::Fails;
        return w.recovers(MIRRORED, 20 + election);
    }
    w.recovers(SHARED, 13 + election)?;
    w.recovers(MIRRORED, 1)
}

fn daemon_dies(w: &mut World) -> Checked {
    w.hosts[P].faults.no_daemon = true;
    w.waits_for(MIRRORED, "its host is alive")?;
    w.wait(60)?;
    w.keeps_writing(1)?;
    w.is_untouched()
}

fn no_masters(w: &mut World) -> Checked {
    let is_network = w.random.permille(500);
    for host in &mut w.hosts {
        (host.faults.no_control, host.faults.no_master_daemon) = (is_network, !is_network);
    }
    for _ in 0..90 {
        w.keeps_writing(1)?;
    }
    w.is_untouched()
}

fn secondary_dies(w: &mut World) -> Checked {
    if w.random.permille(500) {
        w.hosts[S].power_off();
    }
    w.degrade()?;
    w.wait(40)?;
    w.is_untouched()
}

fn isolation(w: &mut World) -> Checked {
    // An earlier run leaves permits to replay.
    w.degrade()?;
    w.settle()?;
    w.fence = Fence::Fails;
    w.isolate(P);
    w.replay();
    w.recovers(MIRRORED, 25)?;
    w.expect("the old guest is frozen", w.guest(MIRRORED, P).is_some_and(|guest| guest.is_frozen))?;
    w.heal(P);
    w.until(2, "the old guest is killed", |w| w.guest(MIRRORED, P).is_none())
}

fn early_return(w: &mut World) -> Checked {
    w.fence = *w.random.pick(&[Fence::Works, Fence::Fails, Fence::Fails]);
    w.isolate(P);
    w.wait_up_to(25)?;
    let faults = &mut w.hosts[P].faults;
    (faults.no_control, faults.no_data) = *w.random.pick(&[(false, false), (true, false), (false, true)]);
    w.wait_up_to(25)
}

fn network_outage(w: &mut World) -> Checked {
    (0..HOSTS).for_each(|host| w.isolate(host));
    w.until(7, "the guest is frozen", |w| w.guest(MIRRORED, P).is_some_and(|guest| guest.is_frozen))?;
    w.wait(83)?;
    for host in [0, S, 3, 4, 5, P] {
        w.heal(host);
        w.wait_up_to(15)?;
    }
    w.is_untouched()
}

fn both_die(w: &mut World) -> Checked {
    let has_died = w.random.permille(500);
    if has_died {
        w.hosts[S].power_off();
    }
    w.degrade()?;
    w.hosts[P].power_off();
    w.heal(S);
    w.wait(4)?;
    w.replay();
    w.wait(30)?;
    w.waits_for(MIRRORED, "the replica of disk")
}

fn full_replica(w: &mut World) -> Checked {
    (w.hosts[P].faults.no_control, w.hosts[S].faults.full_disk) = (true, true);
    w.keeps_writing(1)?;
    w.hosts[P].power_off();
    w.waits_for(MIRRORED, "a write to it has failed")
}

fn host_hangs(w: &mut World) -> Checked {
    (w.fence, w.hosts[P].faults.power) = (Fence::Fails, Power::Hung);
    w.recovers(MIRRORED, 25)?;
    (w.hosts[P].faults.power, w.hosts[P].faults.no_control) = (Power::On, true);
    w.wait(2)?;
    w.expect("the old guest is frozen", w.guest(MIRRORED, P).is_some_and(|guest| guest.is_frozen))
}

fn master_dies(w: &mut World) -> Checked {
    if w.leader.host == P {
        return host_hangs(w);
    }
    w.fence = *w.random.pick(&[Fence::Works, Fence::Fails]);
    w.isolate(P);
    for _ in 0..2 {
        w.wait_up_to(18)?;
        let master = w.leader.host;
        w.hosts[master].faults.no_master_daemon = true;
        w.wait_up_to(3)?;
        w.heal(master);
    }
    w.recovers(MIRRORED, 25)
}

fn death_in_migration(w: &mut World) -> Checked {
    let instance = *w.random.pick(&[MIRRORED, SHARED]);
    let job = w.migrate_instance(instance);
    w.wait_up_to(3)?;
    w.hosts[P].power_off();
    if w.is_elected && w.random.permille(300) {
        w.input(Input::Kill(job));
    }
    if instance == SHARED
        && let Some(target) = (3..HOSTS).find(|host| w.guest(SHARED, *host).is_some())
        && w.random.permille(500)
    {
        w.isolate(target);
        return w.wait(150);
    }
    // During the switchover, the source has a permit.
    w.until(90, "it runs elsewhere, or its replica is stale", |w| {
        w.runs(instance) || check_proof(w.cluster(), w.instance(instance)).is_err()
    })?;
    w.wait(45)
}

fn fence_fails(w: &mut World) -> Checked {
    w.fence = *w.random.pick(&[Fence::Fails, Fence::Hangs]);
    w.isolate(P);
    w.recovers(MIRRORED, 25)?;
    w.waits_for(SHARED, "could not fence")?;
    w.fence = Fence::Works;
    w.recovers(SHARED, 60)
}

fn site_power_loss(w: &mut World) -> Checked {
    w.hosts.iter_mut().for_each(|host| host.power_off());
    w.wait(30)?;
    for host in [0, S, 3, 4, 5] {
        w.wait_up_to(15)?;
        w.heal(host);
    }
    w.waits_for(SHARED, "was without a master")?;
    // The next master keeps the brake.
    w.elect(if w.leader.host == S { 0 } else { S });
    w.wait(260)?;
    w.is_in_place()?;
    if w.random.permille(500) {
        return w.recovers(SHARED, 90);
    }
    w.settle()?;
    w.is_in_place()
}

fn share_down(w: &mut World) -> Checked {
    if w.random.permille(500) {
        w.hosts.iter_mut().for_each(|host| host.faults.no_share = true);
    } else {
        // The converse: the share is all that the host still reaches.
        (w.hosts[P].faults.no_control, w.hosts[P].faults.no_data) = (true, true);
    }
    w.wait(60)?;
    w.is_untouched()
}

fn lost_commits(w: &mut World) -> Checked {
    let backup = w.engine.clone();
    w.degrade()?;
    w.hosts[P].power_off();
    (w.engine, w.hold) = (backup, Some("suspended"));
    w.elect(0);
    if !w.is(Weakening::RestoreKeepsProofs) {
        w.input(Input::CommitsLost);
    }
    w.wait(30)?;
    w.is_in_place()?;
    w.hold = None;
    w.recovers(SHARED, 20)?;
    w.waits_for(MIRRORED, "is stale")
}

fn no_room_or_denial(w: &mut World) -> Checked {
    w.elect(0);
    w.denied = *w.random.pick(&[None, Some("node-recover"), Some("instance-failover")]);
    if w.denied.is_none() {
        w.set_memory(64);
    }
    w.hosts[P].power_off();
    for instance in [MIRRORED, SHARED] {
        w.waits_for(instance, if w.denied.is_some() { "denied" } else { "memory" })?;
    }
    w.denied = None;
    w.set_memory(MEMORY_MIB);
    w.recovers(MIRRORED, 40)?;
    w.recovers(SHARED, 40)
}

fn several_silent(w: &mut World) -> Checked {
    let count = 2 + w.random.index(2);
    [P, 4, 5][..count].iter().for_each(|host| w.hosts[*host].power_off());
    w.wait(if count == 2 { 50 } else { 200 })?;
    w.is_in_place()?;
    if count == 3 {
        w.waits_for(MIRRORED, "3 of 6 nodes are silent")?;
        w.submit(NodeRecover { name: name(P) });
    }
    w.recovers(MIRRORED, 30)
}

fn orderly_shutdown(w: &mut World) -> Checked {
    w.hosts[P].is_stopping = true;
    for instance in [MIRRORED, SHARED].map(|name| w.instance(name).uuid) {
        w.hosts[P].end_guest(instance, Link::Clean);
    }
    w.wait(2)?;
    w.hosts[P].power_off();
    w.wait(540)?;
    w.is_in_place()?;
    w.recovers(MIRRORED, 150)
}

fn aftermath(w: &mut World) -> Checked {
    w.hosts[P].power_off();
    w.wait(540)?;
    w.expect("the lost node keeps its replicas for now", w.instance(MIRRORED).secondaries() == [name(P)])?;
    w.until(150, "redundancy is restored", |w| check_proof(w.cluster(), w.instance(MIRRORED)).is_ok())?;
    w.heal(P);
    w.wait(540)?;
    w.expect("the node is on probation", w.cluster().nodes[&name(P)].drained)?;
    w.until(150, "its probation ends", |w| !w.cluster().nodes[&name(P)].drained)?;
    w.expect("nothing moves back", w.cluster().primaries_on(&name(P)).next().is_none())
}

fn repeated_recoveries(w: &mut World) -> Checked {
    for host in [P, S] {
        w.hosts[host].power_off();
        w.until(25, "it is recovered", |w| w.runs(MIRRORED))?;
        w.settle()?;
    }
    w.hosts[P].power_off();
    w.waits_for(MIRRORED, "has been recovered 2 times")
}
