//! Decides for each guest that is down whether it is started now, or what it waits for. Pure.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use muster_core::{
    names::{InstanceName, NodeName},
    text::duration,
};

use super::{
    attempts::{Attempts, Phase},
    down::{Cause, DownGuest},
};
use crate::{
    leader::reconcile::{BusyInstances, NodeStates, Timer, millis},
    nodes::certificates::has_lapsed,
};

/// More parallel boots would compete for the node's disks and CPUs, and delay the guests with the highest priority.
const STARTS_PER_NODE_MAX: usize = 4;
/// How long after its primary's return a guest waits for its secondary: hosts boot unevenly after a power cut.
const SECONDARY_WAIT: Duration = Duration::from_secs(60);

/// The inputs of a decision.
pub(super) struct Observed<'a> {
    pub(super) histories: &'a BTreeMap<InstanceName, Attempts>,
    /// The states of the reachable nodes.
    pub(super) states: &'a NodeStates,
    /// Since when each node has been reachable and not stopping.
    pub(super) available_since: &'a BTreeMap<NodeName, Instant>,
    pub(super) busy: &'a BusyInstances,
    /// The number of unfinished restart jobs on each node.
    pub(super) starting: BTreeMap<NodeName, usize>,
    /// The reason why all restarts are held, if they are.
    pub(super) hold: Option<Wait>,
    /// Returns why the queue would not run a guest's restart.
    pub(super) obstacle: &'a dyn Fn(&InstanceName, &DownGuest) -> Option<String>,
    pub(super) now: Instant,
    pub(super) wall_ms: u64,
}

/// The reason why a guest is not started now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Wait {
    /// The pause after a failure.
    Backoff,
    /// Its restart job has not ended.
    Starting(u64),
    /// Another job locks the instance.
    Busy(u64),
    /// The primary has its limit of restart jobs.
    Turn(NodeName),
    /// The node of its consistent replica is not back; the guest starts without it when the timer ends.
    Secondary(NodeName, Timer),
    /// Its mirrors cannot connect until the node's certificates are renewed.
    Certificate(NodeName),
    Unreachable(NodeName),
    Offline(NodeName),
    Stopping(NodeName),
    /// The primary does not list the guest, but reports a problem, which may be that it cannot list its guests.
    NodeProblem(NodeName, String),
    Elsewhere(NodeName),
    /// This master is new, and the node, which could be running any guest, has neither reported nor failed to answer.
    Unheard(NodeName),
    Paused,
    /// The queue would not run its job, for this reason.
    Queue(String),
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Wait::Backoff => f.write_str("the last attempt failed"),
            Wait::Starting(job) => write!(f, "job {job} is starting it"),
            Wait::Busy(job) => write!(f, "another job locks the instance: see `gnt-job info {job}`"),
            Wait::Turn(node) => write!(f, "{STARTS_PER_NODE_MAX} other guests are starting on {node}"),
            Wait::Secondary(node, _) => write!(
                f,
                "its secondary {node} is not back, and a start without it costs a resync (waits up to {})",
                duration(millis(SECONDARY_WAIT))
            ),
            Wait::Certificate(node) => write!(
                f,
                "the certificates of {node} must be renewed, and a start before that costs a resync (waits up to {})",
                duration(millis(SECONDARY_WAIT))
            ),
            Wait::Unreachable(node) => write!(f, "its primary {node} is unreachable"),
            Wait::Offline(node) => write!(f, "its primary {node} is marked offline"),
            Wait::Stopping(node) => write!(f, "its primary {node} is shutting down"),
            Wait::NodeProblem(node, problem) => {
                write!(
                    f,
                    "its primary {node} reports a problem, so the guest may still be running: {problem}"
                )
            }
            Wait::Elsewhere(node) => write!(f, "{node} reports the guest as running"),
            Wait::Unheard(node) => write!(f, "{node} has not reported to this master yet"),
            Wait::Paused => f.write_str("the watcher is paused"),
            Wait::Queue(why) => f.write_str(why),
        }
    }
}

/// The action for a guest that is down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Start,
    /// It was running after its last attempt: record its end, which starts the pause.
    RecordEnd,
    Wait(Wait),
}

/// Returns a verdict for each guest that is down, highest priority first.
pub(super) fn decide<'a>(
    down: &'a BTreeMap<InstanceName, DownGuest>,
    observed: Observed<'_>,
) -> Vec<(&'a InstanceName, &'a DownGuest, Verdict)> {
    let verdicts = down.iter().map(|(name, guest)| (name, guest, verdict(&observed, name, guest)));
    let mut verdicts: Vec<_> = verdicts.collect();
    verdicts.sort_by_key(|(_, guest, _)| Reverse(guest.priority));
    let mut starting = observed.starting;
    for (_, guest, verdict) in &mut verdicts {
        // A guest whose end is only being recorded may be due right after, and keeps its place.
        if matches!(verdict, Verdict::Start | Verdict::RecordEnd) {
            let count = starting.entry(guest.primary.clone()).or_default();
            *count += 1;
            if *count > STARTS_PER_NODE_MAX && *verdict == Verdict::Start {
                *verdict = Verdict::Wait(Wait::Turn(guest.primary.clone()));
            }
        }
    }
    verdicts
}

fn verdict(observed: &Observed<'_>, name: &InstanceName, guest: &DownGuest) -> Verdict {
    let history = observed.histories.get(name);
    if let Some(history) = history.filter(|history| history.phase == Phase::Starting) {
        return Verdict::Wait(Wait::Starting(history.last_job));
    }
    if let Some(wait) = doubt(observed, name, guest) {
        return Verdict::Wait(wait);
    }
    if history.is_some_and(|history| history.phase != Phase::Down) {
        return Verdict::RecordEnd;
    }
    let backoff = history.filter(|history| !history.backoff.is_over(observed.now)).map(|_| Wait::Backoff);
    let obstacle = || (observed.obstacle)(name, guest).map(Wait::Queue);
    let wait = observed.hold.clone().or_else(obstacle).or(backoff).or_else(|| secondary(observed, guest));
    wait.or_else(|| certificate(observed, guest)).map_or(Verdict::Start, Verdict::Wait)
}

/// Returns why the report that the guest is down cannot be acted on.
fn doubt(observed: &Observed<'_>, name: &InstanceName, guest: &DownGuest) -> Option<Wait> {
    let primary = || guest.primary.clone();
    let Some(state) = observed.states.get(&guest.primary) else { return Some(Wait::Unreachable(primary())) };
    if state.stopping {
        return Some(Wait::Stopping(primary()));
    }
    if let Some(job) = observed.busy.holder(name) {
        return Some(Wait::Busy(job));
    }
    let problem = state.problems.first().filter(|_| guest.cause == Cause::Absent);
    let problem = problem.map(|problem| Wait::NodeProblem(primary(), problem.clone()));
    guest.elsewhere.clone().map(Wait::Elsewhere).or(problem)
}

/// Returns the wait for a secondary that may still be booting. After a crash the replica is resynced in any case.
fn secondary(observed: &Observed<'_>, guest: &DownGuest) -> Option<Wait> {
    let missing = guest.replica_nodes.iter().find(|node| !observed.available_since.contains_key(*node))?;
    let timer = Timer::start(SECONDARY_WAIT, *observed.available_since.get(&guest.primary)?);
    (guest.cause != Cause::Crashed && !timer.is_over(observed.now))
        .then(|| Wait::Secondary(missing.clone(), timer))
}

/// Returns the wait for a node that has just come back with an invalid data certificate.
fn certificate(observed: &Observed<'_>, guest: &DownGuest) -> Option<Wait> {
    if guest.replica_nodes.is_empty() || guest.cause == Cause::Crashed {
        return None;
    }
    for node in guest.replica_nodes.iter().chain([&guest.primary]) {
        let Some(state) = observed.states.get(node) else { continue };
        let Some(since) = observed.available_since.get(node) else { continue };
        if has_lapsed(state, observed.wall_ms) && !Timer::start(SECONDARY_WAIT, *since).is_over(observed.now)
        {
            return Some(Wait::Certificate(node.clone()));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use muster_core::locks::Locks;
    use muster_proto::v1;
    use uuid::Uuid;

    use super::*;

    fn instance_name(name: &str) -> InstanceName {
        InstanceName::parse(name).unwrap()
    }

    fn node(name: &str) -> NodeName {
        NodeName::parse(name).unwrap()
    }

    fn guest(cause: Cause) -> DownGuest {
        DownGuest {
            instance: Uuid::nil(),
            generation: 0,
            primary: node("node2"),
            cause,
            priority: 50,
            elsewhere: None,
            replica_nodes: [].into(),
            unsettled: None,
        }
    }

    /// `web1` is down on node2, the only reachable node, which came back at `start`.
    struct World {
        down: BTreeMap<InstanceName, DownGuest>,
        history: Option<Attempts>,
        state: Option<v1::NodeState>,
        jobs: Vec<Locks>,
        starting: usize,
        hold: Option<Wait>,
        start: Instant,
    }

    impl World {
        fn new(guest: DownGuest) -> Self {
            let (down, state) = ([(instance_name("web1"), guest)].into(), Some(v1::NodeState::default()));
            World {
                down,
                history: None,
                state,
                jobs: Vec::new(),
                starting: 0,
                hold: None,
                start: Instant::now(),
            }
        }

        fn verdicts(&self, seconds: u64) -> Vec<(String, Verdict)> {
            let observed = Observed {
                histories: &self.history.iter().map(|it| (instance_name("web1"), it.clone())).collect(),
                states: &self.state.iter().map(|state| (node("node2"), Arc::new(state.clone()))).collect(),
                available_since: &[(node("node2"), self.start)].into(),
                busy: &BusyInstances::of((1..).zip(self.jobs.clone())),
                obstacle: &|name, _| (name.as_str() == "filtered1").then(|| "rejected".to_owned()),
                starting: [(node("node2"), self.starting)].into(),
                hold: self.hold.clone(),
                now: self.start + Duration::from_secs(seconds),
                wall_ms: 0,
            };
            decide(&self.down, observed)
                .into_iter()
                .map(|(name, _, verdict)| (name.to_string(), verdict))
                .collect()
        }

        fn verdict(&self, seconds: u64) -> Verdict {
            self.verdicts(seconds).remove(0).1
        }
    }

    #[test]
    fn a_doubtful_report_starts_nothing() {
        let world = |cause| World::new(guest(cause));
        let stopping = Some(v1::NodeState { stopping: true, ..Default::default() });
        let problem = Some(v1::NodeState { problems: vec!["no list".to_owned()], ..Default::default() });
        let elsewhere = DownGuest { elsewhere: Some(node("node3")), ..guest(Cause::Crashed) };
        for (world, wait) in [
            (World { state: None, ..world(Cause::Crashed) }, Wait::Unreachable(node("node2"))),
            (World { state: stopping, ..world(Cause::HostShutdown) }, Wait::Stopping(node("node2"))),
            (World { jobs: vec![Locks::cluster()], ..world(Cause::Crashed) }, Wait::Busy(1)),
            (World::new(elsewhere), Wait::Elsewhere(node("node3"))),
            (
                World { state: problem.clone(), ..world(Cause::Absent) },
                Wait::NodeProblem(node("node2"), "no list".to_owned()),
            ),
        ] {
            assert_eq!(world.verdict(0), Verdict::Wait(wait));
        }
        assert_eq!(World { state: problem, ..world(Cause::Crashed) }.verdict(0), Verdict::Start);
        assert_eq!(world(Cause::Absent).verdict(0), Verdict::Start);
    }

    #[test]
    fn a_crash_is_recorded_even_while_paused_and_then_waited_out() {
        let mut world = World { hold: Some(Wait::Paused), ..World::new(guest(Cause::Crashed)) };
        let start = world.start;
        world.history = Some(Attempts::submitted(None, Uuid::nil(), Cause::Crashed, 7, start));
        assert_eq!(world.verdict(0), Verdict::Wait(Wait::Starting(7)));
        world.history.as_mut().unwrap().started(start);
        assert_eq!(world.verdict(0), Verdict::RecordEnd);
        world.history.as_mut().unwrap().guest_ended(Cause::Crashed, start);
        assert_eq!(world.verdict(5), Verdict::Wait(Wait::Paused));
        world.hold = None;
        assert_eq!([world.verdict(4), world.verdict(5)], [Verdict::Wait(Wait::Backoff), Verdict::Start]);
    }

    #[test]
    fn the_highest_priorities_get_a_nodes_free_turns() {
        let mut world = World { starting: 2, ..World::new(guest(Cause::Crashed)) };
        for (name, priority) in [("a1", 0), ("db1", 90), ("web2", 50)] {
            world.down.insert(instance_name(name), DownGuest { priority, ..guest(Cause::Crashed) });
        }
        let turn = Verdict::Wait(Wait::Turn(node("node2")));
        let expected =
            [("db1", Verdict::Start), ("web1", Verdict::Start), ("web2", turn.clone()), ("a1", turn)];
        assert_eq!(world.verdicts(0), expected.map(|(name, verdict)| (name.to_owned(), verdict)));
    }

    #[test]
    fn a_filtered_restart_takes_no_turn() {
        let mut world = World { starting: STARTS_PER_NODE_MAX - 1, ..World::new(guest(Cause::Crashed)) };
        world.down.insert(instance_name("filtered1"), guest(Cause::Crashed));
        assert_eq!(world.verdict(0), Verdict::Wait(Wait::Queue("rejected".to_owned())));
        assert_eq!(world.verdicts(0)[1], ("web1".to_owned(), Verdict::Start));
    }

    #[test]
    fn a_mirrored_guest_waits_one_minute_for_a_renewal() {
        let data_certificate = Some(v1::CertificateDates { not_before_ms: 1, not_after_ms: 2 });
        let state = Some(v1::NodeState { data_certificate, ..Default::default() });
        let plain = World { state: state.clone(), ..World::new(guest(Cause::HostShutdown)) };
        assert_eq!(plain.verdict(0), Verdict::Start);
        let mirrored = DownGuest { replica_nodes: [node("node2")].into(), ..guest(Cause::HostShutdown) };
        let waiting = World { state, ..World::new(mirrored) };
        assert_eq!(waiting.verdict(59), Verdict::Wait(Wait::Certificate(node("node2"))));
        assert_eq!(waiting.verdict(60), Verdict::Start);
    }

    #[test]
    fn a_cleanly_stopped_guest_waits_one_minute_for_its_secondary() {
        let world = |cause, on| World::new(DownGuest { replica_nodes: [node(on)].into(), ..guest(cause) });
        let waiting = world(Cause::HostShutdown, "node3");
        assert!(matches!(waiting.verdict(59), Verdict::Wait(Wait::Secondary(..))));
        assert_eq!(waiting.verdict(60), Verdict::Start);
        assert_eq!(world(Cause::Crashed, "node3").verdict(0), Verdict::Start);
        assert_eq!(world(Cause::HostShutdown, "node2").verdict(0), Verdict::Start, "that node is available");
    }
}
