//! The library under a simulated clock, network and disk: the same seed gives the same run. Members crash and lose what was
//! not flushed, links break; what was answered must be there at the end, on all members, in one order.
//!
//! Nothing is cut from the log here, so there are no copies of the store.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    io,
    ops::RangeBounds,
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use futures::{Stream, StreamExt};
use openraft::{
    AnyError, AsyncRuntime, Config, EmptyNode, EntryPayload, LogState, OptionalSend, RaftLogReader,
    RaftNetworkFactory, RaftNetworkV2, RaftSnapshotBuilder, SnapshotPolicy, alias,
    entry::RaftEntry,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    impls::leader_id_std,
    network::RPCOption,
    raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse},
    rt::deterministic_rng::DeterministicRng,
    storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine},
};
use openraft_rt_tokio::TokioRuntime;
use rand::RngExt;

/// Tokio with seeded random numbers.
type SimRuntime = DeterministicRng<TokioRuntime>;

openraft::declare_raft_types!(
    Types:
        D = u64,
        R = (),
        Node = EmptyNode,
        LeaderId = leader_id_std::LeaderId<Self::Term, Self::NodeId>,
        AsyncRuntime = SimRuntime,
);
type Raft = openraft::Raft<Types, Values>;
type Entry = alias::EntryOf<Types>;
type LogId = alias::LogIdOf<Types>;
type Vote = alias::VoteOf<Types>;
type Snapshot = alias::SnapshotOf<Types, ()>;

/// Runs: without optimization each takes a second.
const SEEDS: u64 = 4;
const SEEDS_LONG: u64 = 1000;

async fn pause(ms: std::ops::Range<u64>) {
    SimRuntime::sleep(Duration::from_millis(SimRuntime::thread_rng().random_range(ms))).await;
}

#[derive(Clone, Default)]
struct Disk(Arc<Mutex<Content>>);

#[derive(Clone, Default)]
struct Content {
    vote: Option<Vote>,
    log: BTreeMap<u64, Entry>,
    /// Entries before this number survive a crash.
    flushed: u64,
    /// Reports a flush up to so many milliseconds before it happens, which no disk may.
    early_ms: u64,
}

impl Disk {
    fn new(early_ms: u64) -> Self {
        Self(Arc::new(Mutex::new(Content { early_ms, ..Content::default() })))
    }

    fn flushed(&self, end: u64) {
        let mut content = self.0.lock().unwrap();
        // What was truncated meanwhile is gone.
        let last = content.log.keys().next_back().map_or(0, |last| last + 1);
        content.flushed = content.flushed.max(end.min(last));
    }

    /// What a crash leaves.
    fn crashed(&self) -> Self {
        let mut content = self.0.lock().unwrap().clone();
        content.log.split_off(&content.flushed);
        Self(Arc::new(Mutex::new(content)))
    }
}

impl RaftLogReader<Types> for Disk {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        Ok(self.0.lock().unwrap().log.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.0.lock().unwrap().vote)
    }
}

impl RaftLogStorage<Types> for Disk {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let last_log_id = self.0.lock().unwrap().log.values().next_back().map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        pause(0..5).await;
        self.0.lock().unwrap().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut content = self.0.lock().unwrap();
        content.log.extend(entries.into_iter().map(|entry| (entry.index(), entry)));
        let (disk, end) = (self.clone(), content.log.keys().next_back().map_or(0, |last| last + 1));
        drop(SimRuntime::spawn(async move {
            let early_ms = disk.0.lock().unwrap().early_ms;
            pause(0..5).await;
            if early_ms > 0 {
                callback.io_completed(Ok(()));
                pause(0..early_ms).await;
                disk.flushed(end);
            } else {
                disk.flushed(end);
                callback.io_completed(Ok(()));
            }
        }));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        // What is being flushed is flushed before.
        pause(5..6).await;
        let mut content = self.0.lock().unwrap();
        let end = last.map_or(0, |last| last.index() + 1);
        content.log.split_off(&end);
        content.flushed = content.flushed.min(end);
        Ok(())
    }

    async fn purge(&mut self, _: LogId) -> Result<(), io::Error> {
        unreachable!("no snapshot is taken")
    }
}

/// The state machine: the values in the order in which they were applied.
#[derive(Default)]
struct Values {
    values: Applied,
    applied: Option<LogId>,
    membership: alias::StoredMembershipOf<Types>,
}

impl RaftSnapshotBuilder<Types> for () {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        unreachable!("no snapshot is taken")
    }
}

impl RaftStateMachine<Types> for Values {
    type SnapshotData = ();
    type SnapshotBuilder = ();

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId>, alias::StoredMembershipOf<Types>), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            self.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(value) => self.values.lock().unwrap().push(value),
                EntryPayload::Membership(new) => {
                    self.membership = alias::StoredMembershipOf::<Types>::new(Some(entry.log_id), new);
                }
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) {}

    async fn install_snapshot(&mut self, _: &alias::SnapshotMetaOf<Types>, (): ()) -> Result<(), io::Error> {
        unreachable!("no snapshot is taken")
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(None)
    }
}

#[derive(Clone, Default)]
struct World(Arc<Mutex<State>>);

type Applied = Arc<Mutex<Vec<u64>>>;

#[derive(Default)]
struct State {
    members: BTreeMap<u64, (Raft, Disk, Applied)>,
    broken: BTreeSet<(u64, u64)>,
}

struct Link {
    from: u64,
    to: u64,
    world: World,
}

impl Link {
    /// One way of a message: it takes a while, and may be lost.
    async fn pass(&self) -> Result<Raft, Unreachable<Types>> {
        pause(0..10).await;
        let state = self.world.0.lock().unwrap();
        let lost =
            state.broken.contains(&(self.from, self.to)) || SimRuntime::thread_rng().random_ratio(1, 100);
        let member = state.members.get(&self.to).filter(|_| !lost);
        member.map(|(raft, ..)| raft.clone()).ok_or_else(|| Unreachable::new(&AnyError::error("lost")))
    }
}

impl RaftNetworkFactory<Types> for Link {
    type Network = Self;

    async fn new_client(&mut self, to: u64, _: &EmptyNode) -> Self {
        Self { from: self.from, to, world: self.world.clone() }
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let answer = self.pass().await?.append_entries(request).await;
        self.pass().await?;
        answer.map_err(|error| Unreachable::new(&error).into())
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let answer = self.pass().await?.vote(request).await;
        self.pass().await?;
        answer.map_err(|error| Unreachable::new(&error).into())
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let answer = self.pass().await?.pre_vote(request).await;
        self.pass().await?;
        answer.map_err(|error| Unreachable::new(&error).into())
    }

    async fn full_snapshot(
        &mut self,
        _: Vote,
        _: Snapshot,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        unreachable!("no snapshot is taken")
    }
}

impl World {
    async fn start(&self, id: u64, disk: Disk) {
        let config = Config { snapshot_policy: SnapshotPolicy::Never, ..crate::replica::settings() };
        let values = Values::default();
        let seen = values.values.clone();
        let link = Link { from: id, to: id, world: self.clone() };
        let raft = Raft::new(id, Arc::new(config), link, disk.clone(), values).await.unwrap();
        self.0.lock().unwrap().members.insert(id, (raft, disk, seen));
    }

    async fn crash(&self, id: u64) -> Disk {
        let (raft, disk, _) = self.0.lock().unwrap().members.remove(&id).unwrap();
        let left = disk.crashed();
        raft.shutdown().await.unwrap();
        left
    }

    /// Writes one value to the leader, if there is one; whether it was answered.
    async fn write(&self, value: u64) -> bool {
        let members: Vec<Raft> =
            self.0.lock().unwrap().members.values().map(|(raft, ..)| raft.clone()).collect();
        for raft in members.into_iter().filter(Raft::is_leader) {
            let written = SimRuntime::timeout(Duration::from_secs(1), raft.client_write(value)).await;
            if matches!(written, Ok(Ok(_))) {
                return true;
            }
        }
        false
    }
}

/// Crashes and cuts, one after the other.
async fn make_faults(world: World) {
    for _ in 0..15 {
        pause(500..1500).await;
        let [one, other] = [(); 2].map(|()| SimRuntime::thread_rng().random_range(1..=3));
        if SimRuntime::thread_rng().random_ratio(1, 2) {
            let left = world.crash(one).await;
            pause(0..2000).await;
            world.start(one, left).await;
        } else {
            world.0.lock().unwrap().broken.extend([(one, other), (other, one)]);
            pause(500..3000).await;
            world.0.lock().unwrap().broken.clear();
        }
    }
}

/// The law: all members have the same values in the same order, and all that was answered is among them.
fn check(all: &[Vec<u64>], answered: &[u64]) -> Result<(), String> {
    if all.iter().any(|values| *values != all[0]) {
        return Err(format!("the members differ: {all:?}"));
    }
    let lost: Vec<_> = answered.iter().filter(|value| !all[0].contains(value)).collect();
    if lost.is_empty() { Ok(()) } else { Err(format!("answered and lost: {lost:?}")) }
}

/// 30 s of faults; gives the values as all members have them, and how many were answered.
async fn run(early_ms: u64) -> Result<(Vec<u64>, usize), String> {
    let world = World::default();
    for id in 1..=3 {
        world.start(id, Disk::new(early_ms)).await;
    }
    let first = world.0.lock().unwrap().members[&1].0.clone();
    first.initialize(BTreeMap::from([1, 2, 3].map(|id| (id, EmptyNode {})))).await.unwrap();
    let faults = SimRuntime::spawn(make_faults(world.clone()));
    let mut answered = Vec::new();
    for value in 0..600 {
        if world.write(value).await {
            answered.push(value);
        }
        pause(0..100).await;
    }
    faults.await.map_err(|error| error.to_string())?;
    let mut tries = 0..300;
    while !world.write(u64::MAX).await {
        tries.next().ok_or("no leader, although there are no more faults")?;
        pause(100..200).await;
    }
    pause(2000..2001).await;
    let all: Vec<Vec<u64>> = {
        let state = world.0.lock().unwrap();
        state.members.values().map(|(_, _, values)| values.lock().unwrap().clone()).collect()
    };
    for id in 1..=3 {
        world.crash(id).await;
    }
    check(&all, &answered)?;
    Ok((all[0].clone(), answered.len()))
}

/// Runs on one thread, with a clock that jumps to the next timer whenever all tasks wait.
fn run_seed(seed: u64, early_ms: u64) -> Result<(Vec<u64>, usize), String> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(SimRuntime::scope(seed, run(early_ms)))
}

/// Runs so many seeds on all processors; gives the answered writes of each, or what broke the law.
fn run_seeds(seeds: u64) -> Vec<Result<usize, String>> {
    let run_one = |seed| {
        let ran = run_seed(seed, 0);
        if seed % 20 == 0 {
            assert_eq!(ran, run_seed(seed, 0), "seed {seed} ran otherwise again");
        }
        ran.map(|(_, answered)| answered).map_err(|error| format!("seed {seed}: {error}"))
    };
    let left = Mutex::new(super::seeds::halves(0, seeds).into_iter().flatten());
    let run_some = || -> Vec<_> { std::iter::from_fn(|| left.lock().unwrap().next()).map(run_one).collect() };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..thread::available_parallelism().map_or(1, usize::from))
            .map(|_| scope.spawn(run_some))
            .collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

#[test]
fn nothing_answered_is_lost() {
    let seeds = if std::env::var_os("MUSTER_TEST_LONG").is_some() { SEEDS_LONG } else { SEEDS };
    let begin = std::time::Instant::now();
    let answered: usize = run_seeds(seeds).into_iter().map(|ran| ran.unwrap()).sum();
    println!("{seeds} seeds in {:?}, {answered} answered writes", begin.elapsed());
}

/// Were the law blind, the test above would say nothing.
#[test]
fn a_disk_that_reports_flushes_early_breaks_the_law() {
    let broken = (0..50).find_map(|seed| run_seed(seed, 2000).err());
    println!("{}", broken.expect("no seed shows a disk that reports a flush before it happened"));
}
