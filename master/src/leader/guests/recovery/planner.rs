//! Chooses the jobs of automatic recovery, and says what everything else waits for. Pure: the time is an input.
//!
//! A node is *watched* if it is the primary of an instance that wants recovery. It is a *suspect* while it is silent, and
//! *lost* once a job has recorded that. Its instances then fail over, and after a while its replicas are rebuilt elsewhere.
//! A lost node that answers again is on *probation*, and stays drained.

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

/// An operation's ID and target. They are the same in each attempt at one step of a recovery.
type StepKey = (&'static str, String);

fn step_key(op: &Op) -> StepKey {
    (op.row().op_id, op.target())
}

/// The last job of a step, and the pause before the next one.
#[derive(Debug, Clone, Copy)]
struct Attempt {
    job: u64,
    backoff: Backoff,
}

/// The memory of one master's recovery.
#[derive(Debug, Default)]
pub struct Planner {
    pub silences: Silences,
    /// The last attempt at each step that is still needed.
    attempts: BTreeMap<StepKey, Attempt>,
    watched: BTreeSet<NodeName>,
    /// The serial of the configuration from which `watched` was derived.
    watched_serial: Option<u64>,
}

impl Planner {
    /// Makes one pass. While all nodes answer, it looks at the instances only after a commit.
    pub fn plan(&mut self, given: &Situation<'_>) -> (Vec<Action>, Waits) {
        let Situation { cluster, now, .. } = *given;
        if self.watched_serial != Some(cluster.serial) {
            let covered = cluster.instances.values().filter(|instance| is_covered(cluster, instance));
            let primaries = BTreeSet::from_iter(covered.map(|instance| &instance.primary));
            self.watched = primaries.into_iter().cloned().collect();
            self.watched_serial = Some(cluster.serial);
        }
        self.silences.track(cluster, &self.watched, now);
        let is_active_recovery =
            |job: &Job| job.submission.op.is_recovery() && !given.queue_rules.is_held(job);
        let mut pass = Pass {
            given,
            planner: self,
            actions: Vec::new(),
            waits: Waits::default(),
            needed: BTreeSet::new(),
            recoveries: given.jobs.iter().filter(|job| is_active_recovery(job)).count(),
        };
        for node in cluster.nodes.values() {
            if let Some(text) = pass.node(node) {
                pass.waits.nodes.insert(node.name.clone(), text);
            }
        }
        let Pass { actions, waits, needed, .. } = pass;
        self.attempts.retain(|step, _| needed.contains(step));
        (actions, waits)
    }

    /// Notes the job of an [`Action::Submit`].
    pub fn submitted(&mut self, op: &Op, job: u64, now: Instant) {
        let before = self.attempts.get(&step_key(op)).map(|attempt| attempt.backoff);
        self.attempts.insert(step_key(op), Attempt { job, backoff: Backoff::after(RETRIES, before, now) });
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
    needed: BTreeSet<StepKey>,
    /// The recovery jobs that are unfinished, or that this pass submits.
    recoveries: usize,
}

impl<'a> Pass<'a> {
    /// Plans for a node, and describes it unless it is in order.
    fn node(&mut self, node: &Node) -> Option<String> {
        let name = &node.name;
        let now = self.given.now;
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
        if self.planner.silences.is_suspect(name, now) && self.planner.watched.contains(name) {
            return Some(self.suspect(name));
        }
        if let Some(state) = exemption(node)
            && self.planner.watched.contains(name)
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
        let name = &node.name;
        for job in self.given.jobs {
            if job.is_blocked_on(name) {
                self.actions.push(Action::GiveUp(job.id()));
            }
        }
        let instances = self.instances(name);
        let needs_fence = instances.iter().any(|instance| instance.needs_node_fence());
        let pending_fence = self.fence(node, needs_fence);
        for instance in instances {
            let wait = self.failover_obstacle(instance, pending_fence.as_deref());
            let (op, reason) = failover_job(instance);
            let state = self.want(op, reason, wait);
            self.waits.instances.insert(instance.name.clone(), state);
        }
        // Until then the host may only be rebooting, and a resync is cheaper than new replicas.
        if self.planner.silences.silent_for(name, self.given.now) >= REBOOT_WAIT {
            self.rebuild(name);
        }
        match pending_fence {
            Some(state) => format!("is lost and not fenced; {state}"),
            None if node.is_fenced() => "is lost and fenced; it rejoins when it answers".to_owned(),
            None => "is lost; it rejoins when it answers".to_owned(),
        }
    }

    /// Returns the first reason why an instance must not leave its lost primary now.
    fn failover_obstacle(&self, instance: &Instance, pending_fence: Option<&str>) -> Option<String> {
        if let Err(why) = recovery::check_proof(self.given.cluster, instance) {
            return Some(why);
        }
        if let Err(why) = recovery::check_rate(instance, self.given.wall_ms) {
            return Some(why);
        }
        if let Some(why) = self.hold() {
            return Some(why);
        }
        // Nothing else keeps the old guest from writing to its shared disks.
        if let Some(state) = pending_fence
            && instance.needs_node_fence()
        {
            return Some(format!("{} must be fenced first; {state}", instance.primary));
        }
        if self.recoveries >= RECOVERIES_AT_ONCE {
            return Some("other instances are recovered first".to_owned());
        }
        if let Some(other) = (self.given.running_on)(instance) {
            return Some(format!("{other} reports the guest as running"));
        }
        None
    }

    /// Fences a lost node: once, or until it works if an instance depends on it. Returns the state until then.
    fn fence(&mut self, node: &Node, is_required: bool) -> Option<String> {
        if self.given.cluster.fence_command.is_none() || node.is_fenced() {
            return None;
        }
        let (op, reason) = fence_job(&node.name);
        let was_tried = self.planner.attempts.contains_key(&step_key(&op));
        let mut wait = self.hold();
        if wait.is_none() && was_tried && !is_required {
            wait = Some("no instance needs the fence".to_owned());
        }
        Some(self.want(op, reason, wait))
    }

    /// Moves the replicas of a node that stays away.
    fn rebuild(&mut self, lost: &NodeName) {
        let cluster = self.given.cluster;
        for instance in cluster.secondaries_on(lost) {
            // New replicas are copied from the primary.
            if !cluster.wants_recovery(instance) || cluster.nodes[&instance.primary].offline {
                continue;
            }
            let mut wait = self.hold();
            if wait.is_none() && self.rebuilds_from(&instance.primary) >= REBUILDS_PER_NODE_MAX {
                wait = Some("other instances go first".to_owned());
            }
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

    /// Counts the replacements of disks that read from a node: the active ones, and those that this pass submits.
    fn rebuilds_from(&self, primary: &NodeName) -> usize {
        let reads_from_primary = |op: &Op| {
            let Op::DisksReplace(op) = op else { return false };
            self.given.cluster.instances.get(&op.instance).is_some_and(|it| it.primary == *primary)
        };
        let mut count = 0;
        for job in self.given.jobs {
            let is_active = occupies(job, |_| true) && !self.given.queue_rules.is_held(job);
            if is_active && reads_from_primary(&job.submission.op) {
                count += 1;
            }
        }
        for action in &self.actions {
            if let Action::Submit { op, .. } = action
                && reads_from_primary(op)
            {
                count += 1;
            }
        }
        count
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
        let step = step_key(&op);
        let last = self.planner.attempts.get(&step).copied();
        let existing = self.given.jobs.iter().find(|job| {
            // The ID is compared first, because that is cheaper than the target.
            let other = &job.submission.op;
            occupies(job, |_| true) && other.row().op_id == step.0 && step_key(other) == step
        });
        self.needed.insert(step);
        let wait = wait.or_else(|| self.given.queue_rules.obstacle(urgent(op.clone(), reason.clone())));
        let state = if let Some(job) = existing {
            self.progress(job)
        } else if let Some(wait) = wait {
            wait
        } else if last.is_some_and(|attempt| !attempt.backoff.is_over(self.given.now)) {
            "it will be tried again".to_owned()
        } else {
            self.recoveries += usize::from(op.is_recovery());
            let state = format!("the {} is being submitted", op.title());
            self.actions.push(Action::Submit { op: Box::new(op), reason });
            state
        };
        if let Some(Attempt { job, .. }) = last
            && let Some(error) = (self.given.error_of)(job)
        {
            return format!("{state}; job {job} failed: {error}");
        }
        state
    }
}
