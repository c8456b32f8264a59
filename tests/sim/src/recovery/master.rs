//! The master: elections, and the shell around the real engine and the real recovery planner. The reconcilers for restarts
//! and mirrors are models.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::{
    calls::{Call, CallAnswer, HostCall, MasterCall, MirrorStatus, NodeCall},
    engine::{
        Admitted, CallId, CallStep, Effect, Engine, HooksCall, Input, Job, JobPhase, MASTER_USER, Outcome,
        Output, Priority, Stored, Submission,
    },
    facts::NodeFacts,
    hooks::{HookPhase, HookResult, NodeAnswer, NodeReport},
    model::{CopyState, Instance},
    names::NodeName,
    ops::{InstanceStart, MirrorsSettle, MirrorsSync, Op, SubmitContext},
    placement::{Host, Hosts},
    recovery::{FREEZE_WAIT_MS, GuardReport, Permit},
    spec::GuestSpec,
};
use muster_master::leader::guests::recovery::{Action, Planner, Situation, Testimony};
use uuid::Uuid;

use super::{
    Weakening,
    calls::{done, failed},
    host::Link,
    world::{CANDIDATES, Fence, HOSTS, MEMORY_MIB, World, index, name},
};

const ELECTION_MS: u64 = 2_500;
/// The time after which a call gives up on a silent node, or a node on a permit.
const CALL_LIMIT_MS: u64 = 20_000;

/// The memory of the elected master.
#[derive(Default)]
pub(super) struct Leader {
    pub(super) host: usize,
    planner: Planner,
    /// Each with its start, on this master's clock.
    calls: Vec<(CallId, Call, u64)>,
    hooks: Vec<HooksCall>,
    questions: Vec<(NodeName, Vec<NodeName>, Instant)>,
    next_heartbeat: u64,
    /// The earliest time of each instance's next restart or resync.
    next_repair: BTreeMap<Uuid, u64>,
}

impl World {
    /// Returns the candidates that can form a majority.
    fn voters(&self) -> Vec<usize> {
        let votes = |host: &usize| {
            let own = &self.hosts[*host];
            own.is_on() && !own.faults.no_control && !own.faults.no_master_daemon
        };
        Some((0..CANDIDATES).filter(votes).collect::<Vec<_>>())
            .filter(|all| all.len() * 2 > CANDIDATES)
            .unwrap_or_default()
    }

    fn reaches(&self, host: usize) -> bool {
        self.hosts[host].has_daemon() && !self.hosts[host].faults.no_control
    }

    /// Whether a witness finds a sign of life.
    fn finds_alive(&self, witness: usize, suspect: usize) -> bool {
        let host = &self.hosts[suspect];
        let has_heartbeat =
            host.has_daemon() && !host.faults.no_share && host.guests.values().any(|it| it.is_shared);
        (host.is_on() && !host.faults.no_control)
            || self.has_data_path(witness, suspect)
            || (has_heartbeat && !self.hosts[witness].faults.no_share)
    }

    pub(super) fn run_master(&mut self) {
        let voters = self.voters();
        if self.is_elected && !voters.contains(&self.leader.host) {
            self.deposed = Some((self.leader.host, self.engine.clone()));
            self.is_elected = false;
        }
        self.run_deposed();
        if !self.is_elected {
            if !voters.is_empty() && self.now >= self.led + ELECTION_MS {
                let host = *self.random.pick(&voters);
                self.elect(host);
            }
            return;
        }
        self.led = self.now;
        let clock = self.hosts[self.leader.host].clock(self.now);
        self.connect(clock);
        self.run_calls(clock);
        self.plan(self.origin + Duration::from_millis(clock));
        self.repair();
    }

    pub(super) fn elect(&mut self, host: usize) {
        self.note(format!("host {host} is elected"));
        let mut planner = Planner::default();
        planner.silences.excuses = std::mem::take(&mut self.leader.planner.silences.excuses);
        planner.silences.resume(self.cluster(), Duration::from_millis(self.now - self.led));
        (self.leader, self.is_elected) = (Leader { host, planner, ..Leader::default() }, true);
        self.deposed.take_if(|(deposed, _)| *deposed == host);
        self.hosts.iter_mut().for_each(|host| host.is_greeted = false);
        let output = self.reload(|_| {});
        self.take(output);
    }

    /// Rebuilds the engine from its records, which a weakening may change.
    pub(super) fn reload(&mut self, change: impl FnOnce(&mut Stored)) -> Output {
        let mut stored = Stored::new(Some(self.cluster().clone()), self.engine.jobs().cloned().collect());
        change(&mut stored);
        let output;
        (self.engine, output) = Engine::recover(name(self.leader.host), stored, self.time());
        self.set_memory(MEMORY_MIB);
        output
    }

    /// Tells the engine that every host has this much memory.
    pub(super) fn set_memory(&mut self, mib: u64) {
        let facts = NodeFacts { memory_mib: Some(mib), cpus: Some(16), ..NodeFacts::default() };
        let host = Arc::new(Host { facts, disk_mib: Some(1 << 20), ..Host::default() });
        let known = (0..HOSTS).map(|index| (name(index), host.clone())).collect();
        self.input(Input::Hosts(Hosts { known, ..Hosts::default() }));
    }

    /// Lets a former master answer its own host's requests. It can release only effects that need no commit.
    fn run_deposed(&mut self) {
        let (time, commits) = (self.time(), self.is(Weakening::DeposedMasterCommits));
        let Some((host, engine)) = &self.deposed else { return };
        let (host, reports) = (*host, self.hosts[*host].reports());
        if !self.hosts[host].has_daemon() || !reports.iter().any(|report| report.wants_permit) {
            return;
        }
        let Output { changes, effects, .. } = engine.clone().handle(Input::Guards(name(host), reports), time);
        self.deposed = None;
        for effect in effects.into_iter().filter(|_| commits || changes.config.is_empty()) {
            let Effect::GrantPermits { permits, .. } = effect else { continue };
            permits.into_iter().for_each(|permit| self.receive_permit(host, permit));
        }
    }

    pub(super) fn input(&mut self, input: Input) {
        let output = self.engine.handle(input, self.time());
        self.take(output);
    }

    fn draw(&mut self) -> (u64, Uuid, SubmitContext) {
        self.jobs += 1;
        let seed = Uuid::from_u64_pair(self.jobs, 1);
        (self.jobs, seed, SubmitContext { seed, now_ms: self.time().wall_ms, ..SubmitContext::default() })
    }

    pub(super) fn submit(&mut self, op: impl Into<Op>) -> u64 {
        self.submit_as("root", Priority::default(), op.into())
    }

    fn submit_as(&mut self, user: &str, priority: Priority, op: Op) -> u64 {
        let (id, _, context) = self.draw();
        self.note(format!("job {id}: {}", op.title()));
        self.input(
            Submission { context, user: user.to_owned(), priority, ..Submission::example(id, op) }.into(),
        );
        id
    }

    fn take(&mut self, Output { changes, effects, follow_ups }: Output) {
        let clock = self.hosts[self.leader.host].clock(self.now);
        for effect in effects {
            match effect {
                Effect::Admit { job, op, .. } => self.input(Input::Admitted(job, Ok(Admitted::as_is(*op)))),
                Effect::RunHooks(call) => self.leader.hooks.push(*call),
                Effect::RunEffectHooks { call, .. } => self.input(call.without_scripts()),
                Effect::Execute { id, call }
                | Effect::ExecuteAfter { id, call, .. }
                | Effect::StopCall { id, call } => {
                    self.leader.calls.retain(|(other, ..)| *other != id);
                    self.leader.calls.push((id, call, clock));
                }
                Effect::GrantPermits { node, permits } => {
                    permits.into_iter().for_each(|it| self.send_permit(index(&node), it))
                }
                Effect::EndJob { .. } | Effect::Redeliver { .. } | Effect::RunAllocator(_) => {}
            }
        }
        for asked in follow_ups {
            let (id, parent) =
                (asked.job, self.engine.job(asked.job).expect("it has just committed").submission.clone());
            let submissions = asked.submissions(&parent, || self.draw());
            self.input(Input::FollowUps(id, submissions));
        }
        for id in changes.jobs {
            if let Some(Outcome::Error(error)) =
                self.engine.job(id).and_then(|job| job.phase.outcome()).cloned()
                && self.errors.insert(id, error.message.clone()).is_none()
            {
                self.note(format!("job {id} failed: {}", error.message));
            }
            self.engine.put_away(id);
        }
    }

    fn send_permit(&mut self, host: usize, permit: Permit) {
        self.sent_permits.push((host, permit));
        if self.reaches(host) && !self.random.permille(200) {
            self.receive_permit(host, permit);
        }
    }

    pub(super) fn receive_report(&mut self, host: usize, report: GuardReport) {
        let GuardReport { replica, guard, wants_permit, .. } = report;
        if wants_permit
            && self.is(Weakening::PermitAfterRecovery)
            && self.cluster().nodes[&name(host)].offline
        {
            self.send_permit(host, Permit { replica, guard });
        }
        if !wants_permit && self.is(Weakening::ReadyAfterPermit) {
            self.reload(|stored| {
                stored.cluster.as_mut().expect("there is one").instances.update(|instance| {
                    let replicas = instance.disks.iter_mut().flat_map(|disk| &mut disk.mirrors);
                    for own in replicas.filter(|it| it.volume.name == replica) {
                        (own.guard, own.state) = (None, CopyState::Consistent);
                    }
                })
            });
        }
        self.input(Input::Guards(name(host), vec![report]));
    }

    /// Exchanges reports, handshakes and heartbeats. A report may come before the handshake, which is more than a node can do.
    fn connect(&mut self, clock: u64) {
        let is_due = clock >= self.leader.next_heartbeat;
        self.leader.next_heartbeat = (clock + 1).next_multiple_of(1000);
        for host in 0..HOSTS {
            if !self.reaches(host) {
                self.hosts[host].is_greeted = false;
                continue;
            }
            for report in self.hosts[host].reports() {
                let is_new = !self.sent_reports.contains(&(host, report));
                self.sent_reports.extend(is_new.then_some((host, report)));
                if is_new || report.wants_permit || (is_due && !self.is(Weakening::ReadyAfterPermit)) {
                    self.receive_report(host, report);
                }
            }
            if is_due {
                self.greet(host);
                let now = self.origin + Duration::from_millis(clock);
                self.leader.planner.silences.heard(&name(host), self.hosts[host].is_stopping, now);
            }
        }
    }

    fn greet(&mut self, host: usize) {
        let (cluster, own) = (self.engine.cluster().expect("there is one"), &mut self.hosts[host]);
        // A node that rejoins gets a new connection.
        if std::mem::replace(&mut own.is_greeted, !cluster.nodes[&name(host)].offline) {
            return;
        }
        for instance in cluster.instances.values() {
            if own.guests.get(&instance.uuid).is_some_and(|guest| guest.generation < instance.generation) {
                own.end_guest(instance.uuid, Link::Broken);
                own.guards.retain(|_, held| held.instance != instance.uuid);
            }
        }
    }

    fn run_calls(&mut self, clock: u64) {
        for call in std::mem::take(&mut self.leader.hooks) {
            let failure =
                (call.phase == HookPhase::Pre && self.denied == Some(&call.prefix)).then(|| "no".to_owned());
            let answer = NodeAnswer::Answered(HookResult {
                failure,
                global_post_absent: true,
                ..HookResult::default()
            });
            self.input(Input::HooksAnswered(call.id, NodeReport { node: call.node, answer, duration_ms: 0 }));
            // A recovery has its plan once the placement scripts have answered.
            let is_recovery = self.engine.job(call.id.job).is_some_and(|job| job.submission.op.is_recovery());
            if is_recovery && call.id.step == CallStep::Place && self.is(Weakening::CommitDoesNotCheckAgain) {
                self.reload(|stored| {
                    for job in &mut stored.jobs {
                        if let JobPhase::Working { prepared, .. } = &mut job.phase {
                            prepared.plan.condition = None;
                        }
                    }
                });
            }
        }
        for (id, call, began) in std::mem::take(&mut self.leader.calls) {
            let answer = match &call {
                Call::Node(node, call) => self.call_node(node, id, call, clock - began),
                Call::Master(call) => self.call_master(id, call, clock - began),
            };
            match answer {
                Some(answer) => self.input(Input::CallAnswered(id, answer)),
                None => self.leader.calls.push((id, call, began)),
            }
        }
    }

    /// Carries out a call, or fetches its answer. A fault can come between the two.
    fn call_node(&mut self, node: &NodeName, id: CallId, call: &NodeCall, age: u64) -> Option<CallAnswer> {
        let host = index(node);
        if !self.reaches(host) || self.cluster().nodes[node].offline {
            return (age > CALL_LIMIT_MS).then(|| CallAnswer::NotReached("no answer".to_owned()));
        }
        self.greet(host);
        if let Some(answer) = self.hosts[host].journal.get(&id) {
            return Some(answer.clone());
        }
        let answer =
            self.perform(host, call).or_else(|| failed("timed out").filter(|_| age > CALL_LIMIT_MS))?;
        self.note(format!("host {host}, {id}: {}", Call::Node(node.clone(), call.clone()).text()));
        self.hosts[host].journal.insert(id, answer);
        None
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "no job makes the other calls here")]
    fn call_master(&mut self, id: CallId, call: &MasterCall, age: u64) -> Option<CallAnswer> {
        match call {
            MasterCall::Host(HostCall::CheckSilent { node })
                if self.finds_alive(self.leader.host, index(node)) =>
            {
                failed("its host is alive")
            }
            MasterCall::Host(HostCall::CheckSilent { .. }) => done().filter(|_| age >= 500),
            MasterCall::Host(HostCall::AwaitFreeze { node }) => {
                (age >= FREEZE_WAIT_MS || self.cluster().nodes[node].is_fenced()).then_some(())?;
                if self.is(Weakening::StartBeforeCommit) {
                    let after = self.engine.job(id.job)?.prepared()?.plan.claim()?;
                    let guest = Box::new(GuestSpec::of(self.cluster(), after));
                    self.perform(
                        index(&after.primary),
                        &NodeCall::GuestStart { guest, force: false, paused: false, lock_wait_ms: 0 },
                    );
                }
                done()
            }
            MasterCall::Fence { node, .. } => match self.fence {
                _ if self.is(Weakening::FenceFailureIgnored) => done(),
                Fence::Works => {
                    (age >= 1_000).then_some(())?;
                    self.fences += 1;
                    self.hosts[index(node)].power_off();
                    done()
                }
                Fence::Fails => failed("exit code 1"),
                Fence::Hangs => failed("timed out").filter(|_| age >= 60_000),
            },
            _ => failed("not modelled"),
        }
    }

    fn plan(&mut self, now: Instant) {
        let is_answered = |(.., asked): &mut (_, _, Instant)| now - *asked >= Duration::from_secs(2);
        for (suspect, witnesses, asked) in
            self.leader.questions.extract_if(.., is_answered).collect::<Vec<_>>()
        {
            let answers = witnesses
                .iter()
                .map(index)
                .filter(|it| self.reaches(*it))
                .map(|it| self.finds_alive(it, index(&suspect)));
            let testimony = match answers.max() {
                None => Testimony::NoWitness,
                Some(false) => Testimony::Silent,
                Some(true) => Testimony::Alive("it answers".to_owned()),
            };
            self.leader.planner.silences.testified(&suspect, asked, testimony);
        }
        let (jobs, wall_ms): (Vec<&Job>, _) =
            (self.engine.jobs().filter(|job| !job.is_unlocked()).collect(), self.time().wall_ms);
        let actions;
        (actions, self.waits) = self.leader.planner.plan(&Situation {
            cluster: self.engine.cluster().expect("there is one"),
            jobs: &jobs,
            error_of: &|job| self.errors.get(&job).cloned(),
            running_on: &|_| None,
            is_unreachable: &|_| false,
            queue_rules: &Default::default(),
            hold: self.hold,
            now,
            wall_ms,
        });
        for action in actions {
            match action {
                Action::Submit { op, .. } => {
                    let job = self.submit_as(MASTER_USER, Priority::FIRST, (*op).clone());
                    self.leader.planner.submitted(&op, job, now);
                }
                Action::Ask { suspect, witnesses } => self.leader.questions.push((suspect, witnesses, now)),
                Action::GiveUp(job) => self.input(Input::GiveUp(job)),
            }
        }
    }

    fn repair(&mut self) {
        let is_due =
            |it: &&Instance| it.up && self.leader.next_repair.get(&it.uuid).is_none_or(|at| self.now >= *at);
        let due = self
            .cluster()
            .instances
            .values()
            .filter(is_due)
            .filter_map(|it| Some((it.uuid, self.repair_of(it)?)));
        for (instance, op) in due.collect::<Vec<_>>() {
            if !self.engine.jobs().any(|job| !job.is_unlocked() && job.submission.op.target() == op.target())
            {
                self.leader.next_repair.insert(instance, self.now + 3_000);
                self.submit(op);
            }
        }
    }

    fn repair_of(&self, instance: &Instance) -> Option<Op> {
        let host = Some(&self.hosts[index(&instance.primary)])
            .filter(|host| host.is_greeted && !host.is_stopping)?;
        let name = instance.name.clone();
        if host.guests.get(&instance.uuid).is_none_or(|guest| guest.is_paused) {
            return Some(
                InstanceStart { restart_generation: Some(instance.generation), ..InstanceStart::new(name) }
                    .into(),
            );
        }
        let states = || instance.replicas().map(|it| (it, host.status(&it.volume.name)));
        if states().any(|(it, status)| (it.state == CopyState::Consistent) != (status == MirrorStatus::Ready))
        {
            return Some(MirrorsSettle { instance: name, wait: false }.into());
        }
        let mut behind = states().filter(|(it, status)| {
            *status != MirrorStatus::Syncing && !host.guards.contains_key(&it.volume.name)
        });
        behind
            .any(|(it, _)| self.hosts[index(&it.node)].is_greeted)
            .then(|| MirrorsSync { instance: name }.into())
    }
}
