//! The job lock table. Locks are shared or exclusive, acquired all at once, and granted per name in arrival order within a
//! priority.
//!
//! Every name has one queue of holders and waiters: holders first, then by priority, then in arrival order. An entry is
//! *clear* when no earlier entry of its queue conflicts with it. A job is *ready* when all its entries are clear, and holds
//! its locks from the moment they are granted. No job holds one lock while waiting for another, which rules out deadlock.
//! The clear entries of a queue are at its head: one exclusive entry, or a run of shared ones. The cost of a release
//! depends on the entries it changes, not on the length of the queues.
//!
//! `overtaking` has the one exception to this order.

mod overtaking;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    devices::Mac,
    names::{
        ClientName, GroupName, InstanceName, NetworkName, NodeName, OsName, ProjectName, RemoteName,
        SecurityGroupName,
    },
};

/// The mode in which a lock is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LockMode {
    /// Together with other shared holders.
    Shared,
    /// Alone.
    Exclusive,
}

/// A lockable resource. Who reads it holds it shared, who changes it alone.
#[derive(Debug, Clone, Copy)]
pub enum LockName<'a> {
    /// An instance: its record, its guest and its disks.
    Instance(&'a InstanceName),
    /// A node's record, and that it is in the cluster.
    Node(&'a NodeName),
    /// A group's record, and that it is there.
    Group(&'a GroupName),
    /// A network's record. Shared by jobs that assign its addresses.
    Network(&'a NetworkName),
    /// A security group's record.
    SecurityGroup(&'a SecurityGroupName),
    /// A client's certificate.
    Client(&'a ClientName),
    /// What a node has exported of an instance.
    Export(&'a str, &'a NodeName),
    /// All exports on a node: alone for whoever names one by its uuid, as it is not known yet of which instance it is.
    Exports(&'a NodeName),
    /// The content of a remote. Only pruning and its removal hold it alone.
    Remote(&'a RemoteName),
    /// The uploads of an instance, or else of the configuration, to a remote.
    Upload(&'a RemoteName, Option<&'a InstanceName>),
    /// The name of an image that is being added.
    Image(&'a OsName),
    /// An address that an instance gets.
    Ip(IpAddr),
    /// A MAC address that a user requests or an import restores.
    Mac(Mac),
    /// The name of a volume that is being adopted, in any pool.
    Volume(&'a str),
    /// The cluster's own tags.
    ClusterTags,
    /// A node's tags.
    NodeTags(&'a NodeName),
    /// The cluster's name and parameters.
    ClusterParameters,
    /// The certificates of all nodes. Shared by whoever writes a node's record.
    Certificates,
    /// The addresses of all nodes.
    NodeAddresses,
    /// Which networks can be had where. Shared by whoever brings an instance of a network to a node, or a network to an instance;
    /// alone for whoever takes a network away from a group, or a node to another group.
    InstanceNetworks,
    /// Which groups there are.
    Groups,
    /// The ranges of all networks. Shared by whoever gives an address outside of them.
    Subnets,
    /// The progress of `gnt-cluster roll`.
    Roll,
    /// The spare memory of a node, which a live import from Ganeti needs.
    Handover(&'a NodeName),
    /// The records of all projects, users, tokens and grants.
    Access,
    /// That a project exists. Shared by whoever puts something into it.
    Project(&'a ProjectName),
    /// The turn of a project's drills, whose guests no quota counts.
    Drills(&'a ProjectName),
}

impl fmt::Display for LockName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LockName::Instance(name) => write!(f, "instance:{name}"),
            LockName::Node(name) => write!(f, "node:{name}"),
            LockName::Group(name) => write!(f, "group:{name}"),
            LockName::Network(name) => write!(f, "network:{name}"),
            LockName::SecurityGroup(name) => write!(f, "security-group:{name}"),
            LockName::Client(name) => write!(f, "client:{name}"),
            LockName::Export(export, node) => write!(f, "export:{export}@{node}"),
            LockName::Exports(node) => write!(f, "exports:{node}"),
            LockName::Remote(name) => write!(f, "remote:{name}"),
            LockName::Upload(remote, name) => {
                write!(f, "upload:{}@{remote}", name.map_or("", InstanceName::as_str))
            }
            LockName::Image(name) => write!(f, "image:{name}"),
            LockName::Volume(name) => write!(f, "volume:{name}"),
            LockName::Ip(ip) => write!(f, "ip:{ip}"),
            LockName::Mac(mac) => write!(f, "mac:{mac}"),
            LockName::ClusterTags => f.write_str("cluster-tags"),
            LockName::NodeTags(name) => write!(f, "node-tags:{name}"),
            LockName::ClusterParameters => f.write_str("cluster-parameters"),
            LockName::Certificates => f.write_str("certificates"),
            LockName::NodeAddresses => f.write_str("node-addresses"),
            LockName::InstanceNetworks => f.write_str("instance-networks"),
            LockName::Groups => f.write_str("groups"),
            LockName::Subnets => f.write_str("subnets"),
            LockName::Access => f.write_str("access"),
            LockName::Project(name) => write!(f, "project:{name}"),
            LockName::Drills(name) => write!(f, "drills:{name}"),
            LockName::Roll => f.write_str("roll"),
            LockName::Handover(node) => write!(f, "handover:{node}"),
        }
    }
}

/// The names that a job needs, each with its mode.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Locks(BTreeMap<String, LockMode>);

/// The lock that every operation on a part of the cluster holds shared.
const CLUSTER: &str = "cluster";

impl Locks {
    /// The whole cluster, alone.
    pub fn cluster() -> Self {
        Locks(BTreeMap::from([(CLUSTER.to_owned(), LockMode::Exclusive)]))
    }

    /// A part of the cluster; names are added.
    pub fn within_cluster() -> Self {
        Locks(BTreeMap::from([(CLUSTER.to_owned(), LockMode::Shared)]))
    }

    /// Adds a name held alone; wins over shared.
    #[must_use]
    pub fn exclusive(mut self, name: LockName<'_>) -> Self {
        self.0.insert(name.to_string(), LockMode::Exclusive);
        self
    }

    /// Adds a name held together with others.
    #[must_use]
    pub fn shared(mut self, name: LockName<'_>) -> Self {
        self.0.entry(name.to_string()).or_insert(LockMode::Shared);
        self
    }

    /// Whether both can't be held at once.
    pub fn conflicts(&self, other: &Locks) -> bool {
        self.iter().any(|(name, mode)| other.0.get(name).is_some_and(|theirs| conflict(mode, *theirs)))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps the locks whose names pass a test.
    #[must_use]
    pub fn only(mut self, is_kept: impl Fn(&str) -> bool) -> Self {
        self.0.retain(|name, _| is_kept(name));
        self
    }

    /// Names and modes, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, LockMode)> {
        self.0.iter().map(|(name, mode)| (name.as_str(), *mode))
    }
}

/// The concurrency slot that a job needs in addition to its locks, because the number of running jobs is limited.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Slot {
    /// None: its locks alone bound how many there are of its kind.
    Free,
    Any,
    /// One of those that are reserved for the master's restarts and resyncs.
    Repair,
    /// One of those that may be at work on this node's instances.
    Node(NodeName),
    /// One of those two kinds, for a member of this project.
    Team(Uuid, Option<NodeName>),
}

/// The lock that a job is waiting for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockWait {
    /// The lock's name.
    pub lock: String,
    /// The job that holds it, or waits for it from earlier on.
    pub by: u64,
    /// Whether that job holds it.
    pub held: bool,
}

fn conflict(one: LockMode, other: LockMode) -> bool {
    one == LockMode::Exclusive || other == LockMode::Exclusive
}

#[derive(Debug, Clone)]
struct Entry {
    job: u64,
    mode: LockMode,
    clear: bool,
}

/// Where an entry stands in its queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// `None`, and so first, for one that is held.
    waiting: Option<i8>,
    sequence: u64,
}

#[derive(Debug, Clone)]
struct Place {
    rank: Rank,
    locks: Locks,
    slot: Slot,
    /// Names in which the job is not clear yet.
    blocked: usize,
    granted: bool,
}

/// The holders and waiters of all locks.
#[derive(Debug, Clone, Default)]
pub struct LockTable {
    sequence: u64,
    names: BTreeMap<String, BTreeMap<Rank, Entry>>,
    jobs: BTreeMap<u64, Place>,
    /// Jobs that could be granted their locks, by the slot that they need, in their order.
    ready: BTreeMap<Slot, BTreeMap<Rank, u64>>,
    /// Jobs that were granted theirs.
    holders: BTreeSet<u64>,
    /// Waiters that others may overtake.
    stalled: BTreeSet<u64>,
}

impl LockTable {
    /// Queues a job for its locks, behind all of its priority; a lower number goes first.
    pub fn request(&mut self, job: u64, priority: i8, locks: Locks, slot: Slot) {
        assert!(!self.jobs.contains_key(&job), "job {job} asks for locks twice");
        self.sequence += 1;
        // Whoever needs no locks waits for nobody, and is in no queue.
        let priority = if locks.is_empty() { i8::MIN } else { priority };
        let rank = Rank { waiting: Some(priority), sequence: self.sequence };
        self.enqueue(job, rank, locks, slot);
    }

    fn enqueue(&mut self, job: u64, rank: Rank, locks: Locks, slot: Slot) {
        let mut blocked = 0;
        for (name, mode) in locks.iter() {
            let queue = self.names.entry(name.to_owned()).or_default();
            let clear = match (queue.range(..rank).next_back(), mode) {
                (None, _) => true,
                (Some((_, last)), LockMode::Shared) => last.clear && last.mode == LockMode::Shared,
                (Some(_), LockMode::Exclusive) => false,
            };
            blocked += usize::from(!clear);
            queue.insert(rank, Entry { job, mode, clear });
            // Those behind it that it conflicts with, and that nothing held up so far, wait for it now.
            let behind = queue.range_mut(rank..).skip(1).take_while(|(_, entry)| entry.clear);
            for (rank, entry) in behind.filter(|(_, entry)| conflict(mode, entry.mode)) {
                entry.clear = false;
                let place = self.jobs.get_mut(&entry.job).expect("an entry's job has a place");
                place.blocked += 1;
                remove_ready(&mut self.ready, &place.slot, rank);
            }
        }
        if blocked == 0 {
            self.ready.entry(slot.clone()).or_default().insert(rank, job);
        }
        self.jobs.insert(job, Place { rank, locks, slot, blocked, granted: false });
    }

    /// Gives its locks to a job that nothing holds up any more. `load` is `None` for a slot that is not free. Jobs go by
    /// priority, then by the lowest load, and then first come first served.
    pub fn grant_by_load(&mut self, load: impl Fn(&Slot) -> Option<usize>) -> Option<u64> {
        let heads = self.ready.iter().filter_map(|(slot, queue)| {
            let (rank, job) = queue.first_key_value()?;
            Some((rank.waiting, load(slot)?, rank.sequence, *job))
        });
        let (.., job) = heads.min()?;
        self.make_holder(job);
        Some(job)
    }

    /// Does the same without regard to load.
    pub fn grant(&mut self, has_room: impl Fn(&Slot) -> bool) -> Option<u64> {
        self.grant_by_load(|slot| has_room(slot).then_some(0))
    }

    fn make_holder(&mut self, job: u64) {
        let place = self.jobs.get_mut(&job).expect("a ready job has a place");
        assert_eq!(place.blocked, 0, "job {job} is granted locks that are not free");
        let rank = place.rank;
        remove_ready(&mut self.ready, &place.slot, &rank);
        place.granted = true;
        place.rank = Rank { waiting: None, ..rank };
        for (name, _) in place.locks.iter() {
            let queue = self.names.get_mut(name).expect("a job's names have queues");
            let entry = queue.remove(&rank).expect("a job's entry is in its queue");
            queue.insert(place.rank, entry);
        }
        self.holders.insert(job);
        self.stalled.remove(&job);
    }

    /// Whether a lock could be held shared at once, without overtaking anybody.
    pub fn is_shareable(&self, name: &str) -> bool {
        let last = self.names.get(name).and_then(|queue| queue.values().next_back());
        last.is_none_or(|entry| entry.clear && entry.mode == LockMode::Shared)
    }

    /// Adds shared locks to those that a job holds, and moves it to another slot. It never waits: if one of them is not
    /// [shareable](Self::is_shareable), it changes nothing and returns false.
    pub fn widen(&mut self, job: u64, locks: &Locks, slot: Slot) -> bool {
        let held = &self.jobs[&job].locks.0;
        let more: Vec<(&str, LockMode)> =
            locks.iter().filter(|(name, _)| !held.contains_key(*name)).collect();
        if !more.iter().all(|(name, mode)| *mode == LockMode::Shared && self.is_shareable(name)) {
            return false;
        }
        let place =
            self.jobs.get_mut(&job).filter(|place| place.granted).expect("only a holder widens its locks");
        for (name, mode) in more {
            self.names
                .entry(name.to_owned())
                .or_default()
                .insert(place.rank, Entry { job, mode, clear: true });
            place.locks.0.insert(name.to_owned(), mode);
        }
        place.slot = slot;
        true
    }

    /// Replaces the locks of a holder with more, ahead of all who wait for them. No other holder may conflict.
    pub fn seize(&mut self, job: u64, locks: Locks) {
        let Place { rank, slot, .. } = self.jobs[&job].clone();
        self.release(job);
        self.enqueue(job, rank, locks, slot);
        self.make_holder(job);
    }

    /// Makes a holder wait for more locks, in the place that its first request had.
    pub fn requeue(&mut self, job: u64, priority: i8, locks: Locks) {
        let Place { rank, slot, .. } = self.jobs[&job].clone();
        self.release(job);
        self.enqueue(job, Rank { waiting: Some(priority), ..rank }, locks, slot);
    }

    /// Returns the locks that a job holds or waits for.
    pub fn locks_of(&self, job: u64) -> &Locks {
        &self.jobs[&job].locks
    }

    /// Gives up what a job holds or waits for.
    pub fn release(&mut self, job: u64) {
        let Some(place) = self.jobs.remove(&job) else { return };
        remove_ready(&mut self.ready, &place.slot, &place.rank);
        self.holders.remove(&job);
        self.stalled.remove(&job);
        for (name, _) in place.locks.iter() {
            let queue = self.names.get_mut(name).expect("a job's names have queues");
            let removed = queue.remove(&place.rank).expect("a job's entry is in its queue");
            for cleared in advance(queue, place.rank, &removed) {
                let waiter = self.jobs.get_mut(&cleared).expect("an entry's job has a place");
                waiter.blocked -= 1;
                if waiter.blocked == 0 {
                    self.ready.entry(waiter.slot.clone()).or_default().insert(waiter.rank, cleared);
                }
            }
            if queue.is_empty() {
                self.names.remove(name);
            }
        }
    }

    /// Whether a job holds its locks or waits for them.
    pub fn knows(&self, job: u64) -> bool {
        self.jobs.contains_key(&job)
    }

    /// Whether a job was granted its locks.
    pub fn holds(&self, job: u64) -> bool {
        self.jobs.get(&job).is_some_and(|place| place.granted)
    }

    /// The slots of the jobs that hold locks.
    pub fn slots(&self) -> impl Iterator<Item = (u64, &Slot)> {
        self.holders.iter().map(|job| (*job, &self.jobs[job].slot))
    }

    /// What a job needs besides its locks, while it waits for that alone.
    pub fn waits_for_slot(&self, job: u64) -> Option<&Slot> {
        self.jobs.get(&job).filter(|place| !place.granted && place.blocked == 0).map(|place| &place.slot)
    }

    /// What a waiting job waits for; nothing for one that is ready or granted.
    pub fn waits_for(&self, job: u64) -> Option<LockWait> {
        let place = self.jobs.get(&job)?;
        place.locks.iter().find_map(|(name, mode)| {
            let queue = &self.names[name];
            if queue[&place.rank].clear {
                return None;
            }
            let mut earlier = queue.range(..place.rank).rev();
            let (_, by) = earlier.find(|(_, entry)| conflict(mode, entry.mode) || !entry.clear)?;
            Some(LockWait { lock: name.to_owned(), by: by.job, held: self.holds(by.job) })
        })
    }

    /// All jobs that must give up their locks, or their place before this one, before it can have its own.
    pub fn waits_for_all(&self, job: u64) -> Vec<u64> {
        let Some(place) = self.jobs.get(&job) else { return Vec::new() };
        if place.granted { Vec::new() } else { self.before(&place.locks, place.rank) }
    }

    /// The same for a job that would ask now.
    pub fn would_wait_for(&self, priority: i8, locks: &Locks) -> Vec<u64> {
        self.before(locks, Rank { waiting: Some(priority), sequence: u64::MAX })
    }

    fn before(&self, locks: &Locks, rank: Rank) -> Vec<u64> {
        let mut jobs: Vec<u64> = Vec::new();
        for (name, mode) in locks.iter() {
            let earlier = self.names.get(name).into_iter().flat_map(|queue| queue.range(..rank));
            jobs.extend(earlier.filter(|(_, e)| conflict(mode, e.mode) || !e.clear).map(|(_, e)| e.job));
        }
        jobs.sort_unstable();
        jobs.dedup();
        jobs
    }

    /// Jobs that hold locks, with them.
    pub fn holders(&self) -> impl Iterator<Item = (u64, &Locks)> {
        self.holders.iter().map(|job| (*job, &self.jobs[job].locks))
    }

    /// Lists the IP addresses that other jobs lock or wait for, if this job could draw one from a network.
    pub fn rival_addresses(&self, job: u64) -> BTreeSet<IpAddr> {
        if !self
            .jobs
            .get(&job)
            .is_some_and(|it| it.locks.iter().any(|(name, _)| name.starts_with("network:")))
        {
            return BTreeSet::new();
        }
        let queues = self
            .names
            .range("ip:".to_owned()..)
            .map_while(|(name, queue)| Some((name.strip_prefix("ip:")?, queue)));
        queues
            .filter(|(_, queue)| queue.values().any(|it| it.job != job))
            .filter_map(|(ip, _)| ip.parse().ok())
            .collect()
    }

    /// Invariant: no two holders conflict.
    ///
    /// # Errors
    /// Names the two jobs and the lock.
    pub fn check(&self) -> Result<(), String> {
        let mut seen: BTreeMap<&str, (u64, LockMode)> = BTreeMap::new();
        for (job, locks) in self.holders() {
            for (name, mode) in locks.iter() {
                if let Some((other, theirs)) = seen.insert(name, (job, mode))
                    && conflict(mode, theirs)
                {
                    return Err(format!("jobs {other} and {job} both hold {name}"));
                }
            }
        }
        Ok(())
    }
}

fn remove_ready(ready: &mut BTreeMap<Slot, BTreeMap<Rank, u64>>, slot: &Slot, rank: &Rank) {
    if let Some(queue) = ready.get_mut(slot) {
        queue.remove(rank);
        if queue.is_empty() {
            ready.remove(slot);
        }
    }
}

/// Marks what became clear in a queue by a removal; returns those jobs.
fn advance(queue: &mut BTreeMap<Rank, Entry>, rank: Rank, removed: &Entry) -> Vec<u64> {
    let before = queue.range(..rank).next_back().map(|(_, entry)| (entry.mode, entry.clear));
    let mut cleared = Vec::new();
    match (before, removed.mode) {
        // Behind a shared run that is clear, more shared ones join it when an exclusive one gives up.
        (Some((LockMode::Shared, true)), LockMode::Exclusive) => {
            clear_shared(queue.range_mut(rank..), &mut cleared);
        }
        (Some(_), LockMode::Shared | LockMode::Exclusive) => {}
        (None, LockMode::Shared | LockMode::Exclusive) => match queue.values_mut().next() {
            Some(first) if first.mode == LockMode::Exclusive && !first.clear => {
                first.clear = true;
                cleared.push(first.job);
            }
            Some(first) if !first.clear => clear_shared(queue.range_mut(..), &mut cleared),
            Some(_) | None => {}
        },
    }
    cleared
}

fn clear_shared<'a>(entries: impl Iterator<Item = (&'a Rank, &'a mut Entry)>, cleared: &mut Vec<u64>) {
    for (_, entry) in entries.take_while(|(_, entry)| entry.mode == LockMode::Shared && !entry.clear) {
        entry.clear = true;
        cleared.push(entry.job);
    }
}

#[cfg(test)]
mod tests;
