//! The mirror reconciler: checks all mirrors once a second and whenever a node reports a change, and submits jobs for
//! those that need repair.
//!
//! It checks twice: before submitting a job it queries the nodes again, because another job on that instance may have
//! finished after they reported. It skips an instance that a job is working on.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use muster_core::{
    engine::Job,
    model::{Cluster, Instance},
    names::{InstanceName, NodeName},
    ops::{MirrorsSettle, MirrorsSync, Op},
};
use muster_host::{tasks, wall_clock_ms};
use muster_proto::v1;
use tokio::time::{MissedTickBehavior, interval, sleep};
use uuid::Uuid;

use super::{
    backoff::History,
    decide::{Verdict, decide, decide_guards, reason},
    guard_turn::GuardTurn,
    observed::{ObservedMirrors, mirrors_of},
};
use crate::{
    leader::{
        cluster_handle::ClusterHandle,
        reconcile::{BusyInstances, NodeStates, Submitter, ask_again, fresh_states, occupies, urgent},
    },
    nodes::certificates::has_lapsed,
};

/// How often mirrors are looked at.
const PERIOD: Duration = Duration::from_secs(1);
/// Between two looks: changes in quick succession are looked at together.
const LOOK_PAUSE: Duration = Duration::from_millis(200);
/// Instances whose copies are brought in sync on one node at the same time: more would only make each take longer, and
/// every guest wait for its writes.
const SYNCS_PER_NODE_MAX: usize = 8;

/// A predicate for the instances whose resync must wait. Settling never does.
pub(crate) type HoldsResync = dyn Fn(&InstanceName) -> bool + Send + Sync;

/// Repairs mirrors until the daemon stops.
pub(crate) async fn run(handle: ClusterHandle, holds_resync: Box<HoldsResync>) {
    let mut keeper = Keeper {
        memory: History::default(),
        guard_turn: GuardTurn::default(),
        submitter: Submitter::default(),
        holds_resync,
    };
    let mut ticks = interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tasks::pass();
        tokio::select! {
            _ = ticks.tick() => {}
            () = handle.nodes.mirrors_changed() => {}
        }
        keeper.look(&handle).await;
        sleep(LOOK_PAUSE).await;
    }
}

/// What is known at a moment.
struct Picture<'a> {
    cluster: &'a Cluster,
    /// What nodes that can be asked say of themselves.
    said: NodeStates,
    /// How often nodes were connected to.
    connections: BTreeMap<NodeName, u64>,
    holds_resync: &'a HoldsResync,
    /// Whether a filter, another job or an invalid certificate is in the way. Such an instance takes no turn from the others.
    is_obstructed: Box<dyn Fn(&Need) -> bool + Send + 'a>,
}

/// What is to be done for an instance.
#[derive(Debug)]
struct Need {
    instance: Uuid,
    name: InstanceName,
    primary: NodeName,
    verdict: Verdict,
    connections: Option<u64>,
    /// Whether it restarts healthy mirrors, and so takes the [`GuardTurn`].
    takes_guard_turn: bool,
}

impl Need {
    /// The operation, and why.
    fn op(&self) -> Option<(Op, String)> {
        let instance = self.name.clone();
        match &self.verdict {
            Verdict::InOrder | Verdict::Syncing => None,
            Verdict::Settle(findings) => {
                Some((Op::MirrorsSettle(MirrorsSettle { instance, wait: false }), reason(findings)))
            }
            Verdict::Sync { behind, .. } => Some((Op::MirrorsSync(MirrorsSync { instance }), reason(behind))),
        }
    }

    fn is_sync(&self) -> bool {
        matches!(self.verdict, Verdict::Sync { .. })
    }

    /// The nodes that must answer before the operation makes sense.
    fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        let copies = match &self.verdict {
            Verdict::Sync { node, .. } => Some(node),
            Verdict::InOrder | Verdict::Syncing | Verdict::Settle(_) => None,
        };
        std::iter::once(&self.primary).chain(copies)
    }
}

/// Whether a guest computes, or has ended by itself: its copies are what their mirrors were then. Nothing is said of one that
/// stands still or was stopped, which somebody else sees to.
fn runs(guest: &v1::GuestState) -> Option<bool> {
    match guest.state() {
        v1::RunState::Running => Some(true),
        v1::RunState::ShutDown | v1::RunState::Crashed | v1::RunState::HostShutdown => Some(false),
        v1::RunState::Unspecified | v1::RunState::Paused | v1::RunState::Stopped => None,
    }
}

/// What instances need, those first that must be settled.
fn needs(picture: &Picture<'_>, memory: &mut History, guard_turn: &mut GuardTurn, now: Instant) -> Vec<Need> {
    let mut guests: BTreeMap<&NodeName, BTreeMap<Uuid, &v1::GuestState>> = BTreeMap::new();
    for (node, state) in &picture.said {
        let told = state.guests.iter().filter(|guest| runs(guest).is_some());
        let by_uuid = told.filter_map(|guest| Some((guest.instance_uuid.parse().ok()?, guest)));
        guests.insert(node, by_uuid.collect());
    }
    let (mut settles, mut syncs) = (Vec::new(), Vec::new());
    let mut syncing: BTreeMap<NodeName, usize> = BTreeMap::new();
    let wanted = picture.cluster.instances.values().filter(|instance| instance.up);
    for instance in wanted.filter(|instance| picture.cluster.copies_follow(instance)) {
        let guest = guests.get(&instance.primary).and_then(|guests| guests.get(&instance.uuid));
        let Some((guest, runs)) = guest.and_then(|guest| Some((*guest, runs(guest)?))) else { continue };
        let mirrors = mirrors_of(guest);
        for node in syncing_on(instance, &mirrors).into_iter().filter(|_| runs) {
            *syncing.entry(node).or_default() += 1;
        }
        let mut verdict = decide(instance, &mirrors);
        // An instance that was just given `on_failure=recover` does not wait for the others.
        let takes_guard_turn = verdict == Verdict::InOrder && !picture.cluster.wants_recovery(instance);
        if verdict == Verdict::InOrder {
            verdict = decide_guards(picture.cluster, instance, &picture.said[&instance.primary]);
        }
        guard_turn.observe(instance.uuid, &verdict, now);
        let copies_on = match &verdict {
            // Nothing follows a guest that has ended, and one in a crash loop must not overwrite its replica.
            Verdict::Sync { .. } if !runs || (picture.holds_resync)(&instance.name) => continue,
            Verdict::InOrder => {
                memory.in_order(instance.uuid, now);
                continue;
            }
            Verdict::Syncing => continue,
            Verdict::Settle(_) => None,
            Verdict::Sync { node, .. } if picture.said.contains_key(node) => Some(node),
            Verdict::Sync { .. } => continue,
        };
        let connections = copies_on.and_then(|node| picture.connections.get(node).copied());
        if memory.allows(instance.uuid, &verdict, connections, now) {
            let (name, primary) = (instance.name.clone(), instance.primary.clone());
            let need =
                Need { instance: instance.uuid, name, primary, verdict, connections, takes_guard_turn };
            if (picture.is_obstructed)(&need) {
                continue;
            }
            if need.is_sync() { syncs.push(need) } else { settles.push(need) }
        }
    }
    let (restarts, repairs): (Vec<Need>, Vec<Need>) =
        syncs.into_iter().partition(|need| need.takes_guard_turn);
    settles.extend(repairs.into_iter().filter(|need| take_turn(need, &mut syncing)));
    if guard_turn.is_free(now) {
        settles.extend(restarts.into_iter().find(|need| take_turn(need, &mut syncing)));
    }
    settles
}

/// The nodes on which copies of the instance are being brought in sync.
fn syncing_on(instance: &Instance, mirrors: &ObservedMirrors) -> BTreeSet<NodeName> {
    let copies = instance.disks.iter().flat_map(|disk| &disk.mirrors);
    let syncing =
        copies.filter(|copy| mirrors.get(&copy.volume.name).is_some_and(|mirror| mirror.is_syncing()));
    syncing.map(|copy| copy.node.clone()).collect()
}

/// Whether one more may be brought in sync on its node; it counts as one from then on.
fn take_turn(need: &Need, syncing: &mut BTreeMap<NodeName, usize>) -> bool {
    let Verdict::Sync { node, .. } = &need.verdict else { return true };
    let count = syncing.entry(node.clone()).or_default();
    let free = *count < SYNCS_PER_NODE_MAX;
    *count += usize::from(free);
    free
}

struct Keeper {
    memory: History,
    guard_turn: GuardTurn,
    submitter: Submitter,
    holds_resync: Box<HoldsResync>,
}

impl Keeper {
    async fn look(&mut self, handle: &ClusterHandle) {
        let takes_jobs = handle.has_cluster() && handle.why_no_jobs().is_none();
        let cluster = handle.view.cluster().filter(|_| takes_jobs);
        let Some(cluster) = cluster.filter(|cluster| cluster.hypervisor.writes_to_disks()) else {
            return self.memory.clear();
        };
        if self.submitter.refusal(Instant::now()).is_some() {
            return;
        }
        self.memory.retain(&cluster);
        let found = needs(
            &picture(handle, &cluster, &*self.holds_resync),
            &mut self.memory,
            &mut self.guard_turn,
            Instant::now(),
        );
        drop(cluster);
        if found.is_empty() {
            return;
        }
        let free = without_busy(handle, found).into_iter();
        let (syncs, settles): (Vec<Need>, Vec<Need>) = free.partition(Need::is_sync);
        // A silent node of copies must not hold up what is to be settled.
        self.act(handle, &settles).await;
        self.act(handle, &syncs).await;
    }

    /// Looks again at these instances, and submits what they still need.
    async fn act(&mut self, handle: &ClusterHandle, needs_before: &[Need]) {
        if needs_before.is_empty() {
            return;
        }
        let names: BTreeSet<NodeName> = needs_before.iter().flat_map(Need::nodes).cloned().collect();
        let silent = ask_again(&handle.nodes, &names).await;
        let Some(cluster) = handle.view.cluster() else { return };
        let mut picture = picture(handle, &cluster, &*self.holds_resync);
        picture.said.retain(|node, _| !silent.contains(node));
        let same = |need: &Need| {
            let before =
                |before: &Need| before.instance == need.instance && before.is_sync() == need.is_sync();
            needs_before.iter().any(before)
        };
        let now = Instant::now();
        let found: Vec<Need> =
            needs(&picture, &mut self.memory, &mut self.guard_turn, now).into_iter().filter(same).collect();
        drop(picture);
        drop(cluster);
        for need in without_busy(handle, found) {
            let Some((op, reason)) = need.op() else { continue };
            if self.submitter.submit(handle, urgent(op, reason)).await.is_some() {
                self.memory.note(need.instance, &need.verdict, need.connections, Instant::now());
                if need.takes_guard_turn {
                    self.guard_turn.take(need.instance, Instant::now());
                }
            } else if self.submitter.refusal(Instant::now()).is_some() {
                return;
            }
        }
    }
}

/// Leaves out the instances that a job works on. A waiting sync holds up only another sync.
fn without_busy(handle: &ClusterHandle, mut needs: Vec<Need>) -> Vec<Need> {
    let drives_mirrors = |job: &Job| job.awaits_children() && job.submission.op.properties().drives_mirrors;
    let observe = |is_own: fn(&Op) -> bool| {
        BusyInstances::observe(&handle.view, |job| occupies(job, is_own) || drives_mirrors(job))
    };
    let busy = observe(|op| matches!(op, Op::MirrorsSettle(_)));
    let busy_for_sync = observe(|op| matches!(op, Op::MirrorsSettle(_) | Op::MirrorsSync(_)));
    needs.retain(|need| !if need.is_sync() { &busy_for_sync } else { &busy }.contains(&need.name));
    needs
}

fn obstructions(handle: &ClusterHandle) -> impl Fn(&Need) -> bool + Send {
    let is_sync = |op: &Op| matches!(op, Op::MirrorsSync(_));
    let busy = LazyCell::new(move || {
        let queue_rules = handle.view.queue_rules();
        // A sync job that makes progress keeps its turn.
        BusyInstances::observe(&handle.view, |job| {
            occupies(job, is_sync) && (!is_sync(&job.submission.op) || queue_rules.is_held(job))
        })
    });
    // No mirror connects without valid data certificates, and a failed sync would start a pause.
    let awaits_renewal = move |node: &NodeName| {
        handle.nodes.state(node).is_some_and(|(state, _)| has_lapsed(&state, wall_clock_ms()))
    };
    move |need| {
        (need.is_sync() && (busy.contains(&need.name) || need.nodes().any(awaits_renewal)))
            || need
                .op()
                .is_some_and(|(op, reason)| handle.view.queue_rules().obstacle(urgent(op, reason)).is_some())
    }
}

fn picture<'a>(
    handle: &'a ClusterHandle,
    cluster: &'a Cluster,
    holds_resync: &'a HoldsResync,
) -> Picture<'a> {
    let said = fresh_states(&handle.nodes, cluster);
    let connections =
        said.keys().filter_map(|name| Some((name.clone(), handle.nodes.connections(name)?))).collect();
    Picture { cluster, said, connections, holds_resync, is_obstructed: Box::new(obstructions(handle)) }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use muster_core::{hypervisor::HypervisorKind, model::CopyState, ops::examples};

    use super::*;

    /// `mail1` on node2 with copies on node3, and what both nodes say.
    struct World {
        cluster: Cluster,
        said: BTreeMap<NodeName, Arc<v1::NodeState>>,
        memory: History,
        guard_turn: GuardTurn,
        is_held: bool,
    }

    fn name(text: &str) -> NodeName {
        NodeName::parse(text).unwrap()
    }

    fn mail() -> InstanceName {
        InstanceName::parse("mail1").unwrap()
    }

    fn guest(instance: &Instance, run: v1::RunState, mirror: v1::MirrorStatus) -> v1::GuestState {
        let copies = instance.disks.iter().flat_map(|disk| &disk.mirrors);
        let mirrors = copies.map(|copy| v1::MirrorState {
            copy_uuid: copy.volume.name.to_string(),
            status: mirror.into(),
            ..v1::MirrorState::default()
        });
        v1::GuestState {
            instance_uuid: instance.uuid.to_string(),
            state: run.into(),
            mirrors: mirrors.collect(),
            ..v1::GuestState::default()
        }
    }

    impl World {
        fn new(copies: CopyState, run: v1::RunState, mirror: v1::MirrorStatus) -> Self {
            let mut cluster = examples::in_sync("mail1");
            let instance = cluster.instances.get_mut(&mail()).unwrap();
            for copy in instance.disks.iter_mut().flat_map(|disk| &mut disk.mirrors) {
                copy.state = copies;
            }
            let two = v1::NodeState { guests: vec![guest(instance, run, mirror)], ..Default::default() };
            let said = [(name("node2"), two), (name("node3"), v1::NodeState::default())];
            let said = said.map(|(name, state)| (name, Arc::new(state))).into();
            World {
                cluster,
                said,
                memory: History::default(),
                guard_turn: GuardTurn::default(),
                is_held: false,
            }
        }

        /// What is needed, in words.
        fn needs(&mut self) -> Vec<String> {
            let (connections, is_held) = (BTreeMap::from([(name("node3"), 1)]), self.is_held);
            let picture = Picture {
                cluster: &self.cluster,
                said: self.said.clone(),
                connections,
                holds_resync: &move |_| is_held,
                is_obstructed: Box::new(|_| false),
            };
            let needs = needs(&picture, &mut self.memory, &mut self.guard_turn, Instant::now());
            let words = needs.iter().map(|need| {
                let (op, reason) = need.op().unwrap();
                format!("{}({}): {reason}", op.row().op_id, op.target())
            });
            words.collect()
        }
    }

    const SETTLE: &str = "OP_INSTANCE_MIRRORS_SETTLE(mail1): the replica of sda on node3 lost sync; the replica of sdb on node3 lost sync";
    const SYNC: &str = "OP_INSTANCE_MIRRORS_SYNC(mail1): the replica of sda on node3 is out of sync; the replica of sdb on node3 is \
        out of sync";

    #[test]
    fn mirrors_that_broke_off_are_settled_and_then_synced() {
        let (running, broken) = (v1::RunState::Running, v1::MirrorStatus::Broken);
        assert_eq!(World::new(CopyState::Consistent, running, broken).needs(), [SETTLE]);
        assert_eq!(World::new(CopyState::Stale, running, broken).needs(), [SYNC]);
        let ready = v1::MirrorStatus::Ready;
        assert!(World::new(CopyState::Consistent, running, ready).needs().is_empty());
    }

    #[test]
    fn nothing_is_needed_where_no_guest_runs_on_its_primary() {
        use v1::{MirrorStatus::Broken, RunState};
        for state in [CopyState::Consistent, CopyState::Stale] {
            for run in [RunState::Paused, RunState::Stopped] {
                assert!(World::new(state, run, Broken).needs().is_empty(), "{run:?}");
            }
            let mut down = World::new(state, RunState::Running, Broken);
            down.cluster.instances.get_mut(&mail()).unwrap().up = false;
            assert!(down.needs().is_empty(), "its end has been asked for");
            let mut fake = World::new(state, RunState::Running, Broken);
            fake.cluster.hypervisor = HypervisorKind::Fake;
            assert!(fake.needs().is_empty(), "a fake guest writes nothing");
            let mut moved = World::new(state, RunState::Running, Broken);
            moved.cluster.instances.get_mut(&mail()).unwrap().primary = name("node1");
            assert!(moved.needs().is_empty(), "it runs on the wrong node");
            let mut silent = World::new(state, RunState::Running, Broken);
            silent.said.remove(&name("node2"));
            assert!(silent.needs().is_empty(), "its primary can't be asked");
        }
    }

    #[test]
    fn copies_of_a_guest_that_ended_by_itself_are_what_their_mirrors_were() {
        use v1::MirrorStatus::{Broken, Ready, Syncing};
        for run in [v1::RunState::ShutDown, v1::RunState::Crashed] {
            assert_eq!(World::new(CopyState::Consistent, run, Broken).needs(), [SETTLE]);
            assert_eq!(World::new(CopyState::Inconsistent, run, Ready).needs().len(), 1);
            for (state, mirror) in [
                (CopyState::Consistent, Ready),
                (CopyState::Inconsistent, Syncing),
                (CopyState::Stale, Broken),
                (CopyState::Inconsistent, Broken),
            ] {
                assert!(World::new(state, run, mirror).needs().is_empty(), "{run:?} {state:?} {mirror:?}");
            }
        }
    }

    #[test]
    fn copies_on_a_node_that_is_not_there_are_settled_but_not_synced() {
        let (running, broken) = (v1::RunState::Running, v1::MirrorStatus::Broken);
        for (state, needs) in [(CopyState::Consistent, vec![SETTLE]), (CopyState::Stale, vec![])] {
            let mut world = World::new(state, running, broken);
            world.said.remove(&name("node3"));
            assert_eq!(world.needs(), needs);
        }
    }

    #[test]
    fn what_was_just_done_is_not_done_again() {
        let mut world = World::new(CopyState::Stale, v1::RunState::Running, v1::MirrorStatus::Broken);
        let instance = world.cluster.instances[&mail()].clone();
        let verdict = decide(&instance, &ObservedMirrors::new());
        // The mirrors are there and broken, which is another finding: copying waits all the same.
        world.memory.note(instance.uuid, &verdict, Some(1), Instant::now());
        assert!(world.needs().is_empty());
        world.memory.clear();
        world.memory.note(instance.uuid, &verdict, Some(0), Instant::now());
        assert_eq!(world.needs(), [SYNC], "node3 came back");
    }

    #[test]
    fn a_node_gets_a_bounded_number_of_instances_to_copy() {
        let mut world = World::new(CopyState::Stale, v1::RunState::Running, v1::MirrorStatus::Broken);
        let first = world.cluster.instances[&mail()].clone();
        let mut two = v1::NodeState::default();
        for number in 0..20_u32 {
            let mut instance = first.clone();
            instance.uuid = Uuid::from_u128(1000 + u128::from(number));
            instance.name = InstanceName::parse(&format!("mail{}", 10 + number)).unwrap();
            let syncing = number < 3;
            let copies = instance.disks.iter_mut().flat_map(|disk| &mut disk.mirrors);
            copies.for_each(|copy| {
                copy.state = if syncing { CopyState::Inconsistent } else { CopyState::Stale }
            });
            let mirror = if syncing { v1::MirrorStatus::Syncing } else { v1::MirrorStatus::Broken };
            two.guests.push(guest(&instance, v1::RunState::Running, mirror));
            world.cluster.instances.insert(instance.name.clone(), instance);
        }
        world.said.insert(name("node2"), Arc::new(two));
        assert_eq!(world.needs().len(), SYNCS_PER_NODE_MAX - 3);
    }

    #[test]
    fn running_mirrors_get_write_guards_one_at_a_time_after_an_upgrade() {
        let (running, ready) = (v1::RunState::Running, v1::MirrorStatus::Ready);
        let mut world = World::new(CopyState::Consistent, running, ready);
        world.cluster.nodes.update(|node| node.master_candidate = true);
        let first = world.cluster.instances[&mail()].clone();
        let mut guests = vec![guest(&first, running, ready)];
        for number in [2, 3] {
            let name = InstanceName::parse(&format!("mail{number}")).unwrap();
            let instance = Instance { uuid: Uuid::from_u128(7000 + number), name, ..first.clone() };
            guests.push(guest(&instance, running, ready));
            world.cluster.instances.insert(instance.name.clone(), instance);
        }
        world.said.insert(name("node2"), Arc::new(v1::NodeState { guests, ..Default::default() }));
        world.cluster.is_upgrading = true;
        assert!(world.needs().is_empty());
        world.cluster.is_upgrading = false;
        let [need] = &world.needs()[..] else { panic!("{:?}", world.needs()) };
        assert!(need.contains("(mail1): the replica of sda on node3 needs a write guard"), "{need}");
        world.guard_turn.take(first.uuid, Instant::now());
        assert!(world.needs().is_empty());
    }

    #[test]
    fn a_held_resync_waits_but_settling_does_not() {
        for (state, needs) in [(CopyState::Consistent, vec![SETTLE]), (CopyState::Stale, vec![])] {
            let world = World::new(state, v1::RunState::Running, v1::MirrorStatus::Broken);
            assert_eq!(World { is_held: true, ..world }.needs(), needs);
        }
    }

    #[test]
    fn both_nodes_must_answer_before_a_resync() {
        let world = World::new(CopyState::Stale, v1::RunState::Running, v1::MirrorStatus::Broken);
        let connections = BTreeMap::new();
        let picture = Picture {
            cluster: &world.cluster,
            said: world.said,
            connections,
            holds_resync: &|_| false,
            is_obstructed: Box::new(|_| false),
        };
        let need =
            needs(&picture, &mut History::default(), &mut GuardTurn::default(), Instant::now()).remove(0);
        assert_eq!(need.nodes().map(NodeName::as_str).collect::<Vec<_>>(), ["node2", "node3"]);
    }
}
