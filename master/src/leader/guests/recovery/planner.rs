//! Chooses the jobs of automatic recovery, and says what everything else waits for. Pure: the time is an input.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use muster_core::{
    engine::Job,
    model::{Cluster, Instance, Node, NodeMode},
    names::{InstanceName, NodeName},
    ops::{DisksReplace, InstanceFailover, NodeFence, NodeRecover, NodeRejoin, Op, PlacementOptions},
    recovery::{self, is_covered},
};

use super::silence::{REBOOT_WAIT, Silences};
use crate::{
    driver::QueueRules,
    leader::reconcile::{Backoff, RetryPolicy, occupies, urgent},
};

const RETRIES: RetryPolicy = RetryPolicy { first: Duration::from_secs(5), max: Duration::from_secs(300) };
/// The recovery jobs that may be unfinished at once.
const RECOVERIES_AT_ONCE: usize = 64;
/// The instances of one node that get new replicas at once.
const REBUILDS_PER_NODE_MAX: usize = 2;

/// The inputs of one pass.
pub struct Situation<'a> {
    pub cluster: &'a Cluster,
    /// The jobs that hold locks or will ask for them, read before the configuration.
    pub jobs: &'a [&'a Job],
    /// Returns the error of a job that has failed.
    pub error_of: &'a dyn Fn(u64) -> Option<String>,
    /// Returns an online node that reports the instance's guest as running.
    pub running_on: &'a dyn Fn(&Instance) -> Option<NodeName>,
    /// Whether the master has failed to reach a node.
    pub is_unreachable: &'a dyn Fn(&NodeName) -> bool,
    pub queue_rules: &'a QueueRules,
    /// The reason why nothing new may start.
    pub hold: Option<&'a str>,
    pub now: Instant,
    pub wall_ms: u64,
}

/// Something that the reconciler must do.
#[derive(Debug)]
pub enum Action {
    /// Submit a job, and tell [`Planner::submitted`].
    Submit { op: Box<Op>, reason: String },
    /// Ask witnesses, and tell [`Silences::testified`].
    Ask { suspect: NodeName, witnesses: Vec<NodeName> },
    /// Release the locks of a job that is blocked on a lost node.
    GiveUp(u64),
}

/// The state of each unfinished recovery, in words.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Waits {
    pub nodes: BTreeMap<NodeName, String>,
    pub instances: BTreeMap<InstanceName, String>,
}

/// An operation's ID and target.
type Task = (&'static str, String);

fn task(op: &Op) -> Task {
    (op.row().op_id, op.target())
}

/// The memory of one master's recovery.
#[derive(Debug, Default)]
pub struct Planner {
    pub silences: Silences,
    /// The last job of each task that is still needed.
    attempts: BTreeMap<Task, (u64, Backoff)>,
    /// The primaries of the instances that want recovery, and the serial of that configuration.
    watched: (BTreeSet<NodeName>, Option<u64>),
}

impl Planner {
    /// Makes one pass. While all nodes answer, it looks at the instances only after a commit.
    pub fn plan(&mut self, given: &Situation<'_>) -> (Vec<Action>, Waits) {
        let Situation { cluster, now, .. } = *given;
        if self.watched.1 != Some(cluster.serial) {
            let primaries =
                cluster.instances.values().filter(|it| is_covered(cluster, it)).map(|it| &it.primary);
            self.watched =
                (BTreeSet::from_iter(primaries).into_iter().cloned().collect(), Some(cluster.serial));
        }
        self.silences.track(cluster, &self.watched.0, now);
        let (actions, waits, needed) = Default::default();
        let recoveries = given
            .jobs
            .iter()
            .filter(|job| job.submission.op.is_recovery() && !given.queue_rules.is_held(job))
            .count();
        let mut pass = Pass { given, planner: self, actions, waits, needed, recoveries };
        for node in cluster.nodes.values() {
            if let Some(text) = pass.node(node) {
                pass.waits.nodes.insert(node.name.clone(), text);
            }
        }
        let Pass { actions, waits, needed, .. } = pass;
        self.attempts.retain(|task, _| needed.contains(task));
        (actions, waits)
    }

    /// Notes the job of an [`Action::Submit`].
    pub fn submitted(&mut self, op: &Op, job: u64, now: Instant) {
        let before = self.attempts.get(&task(op)).map(|(_, backoff)| *backoff);
        self.attempts.insert(task(op), (job, Backoff::after(RETRIES, before, now)));
    }
}

/// Returns the job that marks a node lost, and its reason.
pub(crate) fn loss_job(node: &NodeName) -> (Op, String) {
    (NodeRecover { name: node.clone() }.into(), format!("{node} is silent, and other nodes confirm it"))
}

pub(crate) fn fence_job(node: &NodeName) -> (Op, String) {
    (NodeFence { name: node.clone() }.into(), format!("{node} is lost"))
}

pub(crate) fn failover_job(instance: &Instance) -> (Op, String) {
    (InstanceFailover::recovery(instance).into(), format!("automatic recovery: {} is lost", instance.primary))
}

/// Lists the instances that the loss of a node recovers, in the order of their recovery.
pub(crate) fn in_order<'a>(cluster: &'a Cluster, node: &NodeName) -> Vec<&'a Instance> {
    let mut found: Vec<_> =
        cluster.instances.values().filter(|it| it.primary == *node && is_covered(cluster, it)).collect();
    found.sort_by_cached_key(|instance| {
        let be = cluster.be_of(instance);
        Reverse((be.start_priority.0, be.memory_mib()))
    });
    found
}

/// Says why a node is exempt from recovery, if it is.
pub(super) fn exemption(node: &Node) -> Option<String> {
    let name = &node.name;
    match node.mode() {
        Some(NodeMode::Maintenance) => {
            Some(format!("is in maintenance, and is not recovered until `gnt-node maintenance off {name}`"))
        }
        None if node.offline => Some(format!(
            "is marked offline, and is not recovered until `gnt-node modify --offline no {name}`"
        )),
        Some(NodeMode::Lost { .. } | NodeMode::Probation) | None => None,
    }
}

struct Pass<'a> {
    given: &'a Situation<'a>,
    planner: &'a mut Planner,
    actions: Vec<Action>,
    waits: Waits,
    needed: BTreeSet<Task>,
    recoveries: usize,
}

impl<'a> Pass<'a> {
    /// Plans for a node, and describes it unless it is in order.
    fn node(&mut self, node: &Node) -> Option<String> {
        let (name, now) = (&node.name, self.given.now);
        let answers_for = self.planner.silences.answers_for(name, now);
        let rejoin = |ends_probation| NodeRejoin { name: name.clone(), ends_probation }.into();
        if node.lost_since_ms().is_some() {
            // Even during a pause: its guests may be frozen until it can get permits again.
            return Some(match answers_for {
                Some(_) => {
                    format!("is back; {}", self.want(rejoin(false), format!("{name} answers again"), None))
                }
                None => self.lost(node),
            });
        }
        if self.planner.silences.is_suspect(name, now) && self.planner.watched.0.contains(name) {
            return Some(self.suspect(name));
        }
        if let Some(state) = exemption(node)
            && self.planner.watched.0.contains(name)
            && !node.offline
            && (self.given.is_unreachable)(name)
        {
            for instance in self.instances(name) {
                self.waits.instances.insert(instance.name.clone(), format!("its primary {name} {state}"));
            }
            return Some(format!("is unreachable; it {state}"));
        }
        if node.mode() == Some(NodeMode::Probation) {
            let rest = REBOOT_WAIT.saturating_sub(answers_for.unwrap_or_default());
            let minutes = rest.as_secs().div_ceil(60);
            let wait = (!rest.is_zero()).then(|| {
                format!(
                    "it must answer for another {minutes} min, or run `gnt-node modify --drained no {name}`"
                )
            });
            let state = self.want(rejoin(true), format!("{name} has been stable since its return"), wait);
            return Some(format!("is drained after it was lost; {state}"));
        }
        None
    }

    fn hold(&self) -> Option<String> {
        self.given.hold.map(str::to_owned)
    }

    fn instances(&self, node: &NodeName) -> Vec<&'a Instance> {
        in_order(self.given.cluster, node)
    }

    fn suspect(&mut self, name: &NodeName) -> String {
        let Situation { cluster, now, .. } = *self.given;
        if let Some(witnesses) = self.planner.silences.witnesses(cluster, name, now) {
            self.actions.push(Action::Ask { suspect: name.clone(), witnesses });
        }
        let wait = self.hold().or_else(|| self.planner.silences.check(cluster, name, now).err());
        let (op, reason) = loss_job(name);
        let state = format!("is silent; {}", self.want(op, reason, wait));
        for instance in self.instances(name) {
            let obstacle = recovery::check_proof(cluster, instance).err();
            self.waits.instances.insert(
                instance.name.clone(),
                obstacle.unwrap_or_else(|| format!("its primary {name} {state}")),
            );
        }
        state
    }

    fn lost(&mut self, node: &Node) -> String {
        let (&Situation { cluster, jobs, now, wall_ms, .. }, name) = (self.given, &node.name);
        let is_blocked = |job: &&&Job| job.is_blocked_on(name);
        self.actions.extend(jobs.iter().filter(is_blocked).map(|job| Action::GiveUp(job.id())));
        let instances = self.instances(name);
        let fence = self.fence(node, instances.iter().any(|it| it.needs_node_fence()));
        for instance in instances {
            let unfenced = fence.as_ref().filter(|_| instance.needs_node_fence());
            let wait = recovery::check_proof(cluster, instance)
                .and(recovery::check_rate(instance, wall_ms))
                .err()
                .or_else(|| self.hold())
                .or_else(|| unfenced.map(|state| format!("{name} must be fenced first; {state}")))
                .or_else(|| {
                    (self.recoveries >= RECOVERIES_AT_ONCE)
                        .then(|| "other instances are recovered first".to_owned())
                })
                .or_else(|| {
                    (self.given.running_on)(instance)
                        .map(|other| format!("{other} reports the guest as running"))
                });
            let (op, reason) = failover_job(instance);
            let state = self.want(op, reason, wait);
            self.waits.instances.insert(instance.name.clone(), state);
        }
        if self.planner.silences.silent_for(name, now) >= REBOOT_WAIT {
            self.rebuild(name);
        }
        match fence {
            Some(state) => format!("is lost and not fenced; {state}"),
            None if node.is_fenced() => "is lost and fenced; it rejoins when it answers".to_owned(),
            None => "is lost; it rejoins when it answers".to_owned(),
        }
    }

    /// Fences a lost node: once, or until it works if an instance depends on it. Returns the state until then.
    fn fence(&mut self, node: &Node, is_required: bool) -> Option<String> {
        self.given.cluster.fence_command.as_ref().filter(|_| !node.is_fenced())?;
        let (op, reason) = fence_job(&node.name);
        let is_spent = !is_required && self.planner.attempts.contains_key(&task(&op));
        let wait = self.hold().or_else(|| is_spent.then(|| "no instance needs the fence".to_owned()));
        Some(self.want(op, reason, wait))
    }

    /// Moves the replicas of a node that stays away.
    fn rebuild(&mut self, lost: &NodeName) {
        let Situation { cluster, jobs, .. } = *self.given;
        let is_due = |it: &&Instance| cluster.wants_recovery(it) && !cluster.nodes[&it.primary].offline;
        for instance in cluster.secondaries_on(lost).filter(is_due) {
            let new = self
                .actions
                .iter()
                .filter_map(|it| if let Action::Submit { op, .. } = it { Some(&**op) } else { None });
            let is_neighbour = |op: &&Op| {
                let Op::DisksReplace(op) = op else { return false };
                cluster.instances.get(&op.instance).is_some_and(|other| other.primary == instance.primary)
            };
            let active =
                jobs.iter().filter(|job| occupies(job, |_| true) && !self.given.queue_rules.is_held(job));
            let running = active.map(|job| &job.submission.op).chain(new).filter(is_neighbour).count();
            let wait = self.hold().or_else(|| {
                (running >= REBUILDS_PER_NODE_MAX).then(|| "other instances go first".to_owned())
            });
            let op = DisksReplace {
                instance: instance.name.clone(),
                new_secondary: None,
                on_primary: false,
                auto: false,
                placement: PlacementOptions::built_in(),
            };
            let state = self.want(op.into(), format!("automatic recovery: {lost} has not returned"), wait);
            self.waits
                .instances
                .entry(instance.name.clone())
                .or_insert(format!("it needs new replicas; {state}"));
        }
    }

    /// Describes an unfinished job, with what it waits for.
    fn progress(&self, job: &Job) -> String {
        let state =
            format!("job {} ({}) is {}", job.id(), job.submission.op.title(), job.status(true).as_str());
        if job.stage().is_some() {
            return state;
        }
        let locks = job.submission.locks();
        let mut holders = self.given.jobs.iter().filter(|it| it.stage().is_some());
        match (self.given.queue_rules.pause(), holders.find(|it| it.submission.locks().conflicts(&locks))) {
            (Some(pause), _) => format!("{state}: {pause}"),
            (None, Some(holder)) => format!("{state} for job {}", holder.id()),
            (None, None) => state,
        }
    }

    /// Submits a job unless it has a reason to `wait`, exists already, or has just failed. Returns its state.
    fn want(&mut self, op: Op, reason: String, wait: Option<String>) -> String {
        let own = task(&op);
        let last = self.planner.attempts.get(&own).copied();
        let existing = self
            .given
            .jobs
            .iter()
            .filter(|it| occupies(it, |_| true))
            .find(|it| it.submission.op.row().op_id == own.0 && task(&it.submission.op) == own);
        self.needed.insert(own);
        let wait = wait.or_else(|| self.given.queue_rules.obstacle(urgent(op.clone(), reason.clone())));
        let state = match (existing, wait) {
            (Some(job), _) => self.progress(job),
            (None, Some(wait)) => wait,
            (None, None) if last.is_some_and(|(_, backoff)| !backoff.is_over(self.given.now)) => {
                "it will be tried again".to_owned()
            }
            (None, None) => {
                self.recoveries += usize::from(op.is_recovery());
                let state = format!("the {} is being submitted", op.title());
                self.actions.push(Action::Submit { op: Box::new(op), reason });
                state
            }
        };
        match last.and_then(|(job, _)| Some((job, (self.given.error_of)(job)?))) {
            Some((job, error)) => format!("{state}; job {job} failed: {error}"),
            None => state,
        }
    }
}
