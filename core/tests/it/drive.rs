//! Drives the engine as the master does, plainly: records kept as text, calls journaled by id, faults where a law wants
//! them, and one interruption at one point.

mod hooks;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use muster_core::{
    calls::{Call, CallAnswer, MasterCall},
    edit::ConfigPart,
    engine::{
        Admitted, CallStep, Changes, Effect, Engine, FollowUps, HooksCall, INTERRUPTIONS_MAX, Input, Job,
        JobPhase, Level, LogEntry, MASTER_USER, Now, Outcome, Output, Priority, Stored, Submission,
    },
    hooks::{HookPhase, NodeReport},
    model::Cluster,
    names::NodeName,
    ops::{Op, Prepared, SubmitContext, all_examples},
};
use serde::{Serialize, de::DeserializeOwned};
use uuid::Uuid;

use crate::{stored::store_record, world::World};

/// The job under test.
pub(crate) const JOB: u64 = 2;

/// A record as it comes back from the store.
fn read_back<T: Serialize + DeserializeOwned>(record: &T) -> T {
    let text = serde_json::to_string(record).expect("records are JSON");
    serde_json::from_str(&text).expect("what was written can be read")
}

/// One example of one operation.
#[derive(Debug, Clone)]
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) local: NodeName,
    pub(crate) cluster: Option<Cluster>,
    pub(crate) context: SubmitContext,
    pub(crate) op: Op,
}

/// All examples of all operations.
pub(crate) fn cases() -> Vec<Case> {
    let case = |(index, (cluster, context, op)): (usize, (Cluster, SubmitContext, Op))| {
        let local = cluster.master.clone();
        let name = format!("example {index}: {}({})", op.row().op_id, op.target());
        let cluster = context.new_cluster.is_none().then_some(cluster);
        Case { name, local, cluster, context, op }
    };
    all_examples().into_iter().enumerate().map(case).collect()
}

/// The world that the case's configuration describes, without the files that its operation takes for lost.
pub(crate) fn world_of(case: &Case) -> World {
    let mut world = World::of(case.cluster.as_ref(), &case.local);
    if let (Op::DisksRecreate(op), Some(cluster)) = (&case.op, &case.cluster) {
        let disks = &cluster.instances[&op.instance].disks;
        let is_lost =
            |index| op.disks.is_empty() || op.disks.iter().any(|disk| disk.find(disks) == Some(index));
        let lost = disks.iter().enumerate().filter(|(index, _)| is_lost(*index)).map(|(_, disk)| disk);
        let volumes =
            lost.flat_map(|disk| disk.mirrors.iter().map(|copy| &copy.volume).chain([&disk.volume]));
        world.lose(volumes.map(|volume| volume.name));
    }
    world
}

/// What goes wrong with a node's hooks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HookFault {
    Deny,
    CannotRun,
    Unreachable,
    LostOnce,
}

/// What goes wrong with a call: it fails or is not reached, with or without having changed something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallFault {
    FailBefore,
    FailAfter,
    SilentBefore,
    SilentAfter,
}

pub(crate) const CALL_FAULTS: [CallFault; 4] =
    [CallFault::FailBefore, CallFault::FailAfter, CallFault::SilentBefore, CallFault::SilentAfter];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interrupt {
    Restart,
    /// So often that the job is given up.
    RestartOften,
    /// The master is gone, and another node is elected.
    Elect,
    Cancel,
    CancelAndRestart,
    /// The end of the call is asked for before the call itself arrives.
    Kill,
    KillAndRestart,
}

/// What a law wants to go wrong.
#[derive(Debug, Clone, Default)]
pub(crate) struct Faults {
    pub(crate) hooks: BTreeMap<(NodeName, HookPhase), HookFault>,
    /// A script in `global-pre.d` denies.
    pub(crate) global_denies: bool,
    /// A script in `global-pre.d` defers [`JOB`] until it has a retry.
    pub(crate) needs_approval: bool,
    /// The master's host has scripts in the global directory and in those of all effects.
    pub(crate) has_guards: bool,
    /// The job is a repair that the master has submitted.
    pub(crate) is_repair: bool,
    /// The node that a script in `instance-place.d` rules out.
    pub(crate) vetoed: Option<NodeName>,
    /// By the call id's step, for example `0`, `undo-0`, `clean-0`; first attempts only.
    pub(crate) calls: BTreeMap<String, CallFault>,
    /// Each call is carried out twice, and each answer comes twice.
    pub(crate) twice: bool,
    pub(crate) dry_run: bool,
    /// The master's node has no `global-post.d`.
    pub(crate) no_global_post: bool,
    /// The job is killed when this step's call is to be made.
    pub(crate) kill_at_step: Option<usize>,
    /// So many times nobody can tell how a killed call ended.
    pub(crate) mute_stops: u32,
    /// Jobs that a job asks for are submitted.
    pub(crate) follow: bool,
    /// At this point of the run.
    pub(crate) interrupt: Option<(usize, Interrupt)>,
}

pub(crate) struct Drive {
    pub(crate) case: Case,
    /// The node whose master daemon this is at the moment.
    pub(crate) local: NodeName,
    elected: Option<NodeName>,
    /// The pre phase was over when another master was elected.
    left_pre: bool,
    pub(crate) engine: Engine,
    pub(crate) world: World,
    pub(crate) faults: Faults,
    pub(crate) hook_runs: Vec<HooksCall>,
    /// What was called, repeats included.
    pub(crate) calls: Vec<(String, Call)>,
    /// Why the engine would not cancel, when asked at the interruption.
    pub(crate) cancel_refused: Option<String>,
    /// Whether the interruption was reached.
    pub(crate) interrupted: bool,
    /// Whether the job was blocked.
    pub(crate) blocked: bool,
    /// Jobs that were asked for.
    pub(crate) asked: Vec<FollowUps>,
    /// How often the end of a call was asked for.
    pub(crate) stops: u32,
    /// The phase in which the job was killed.
    pub(crate) killed_in: Option<&'static str>,
    pending: VecDeque<Effect>,
    journal: BTreeMap<String, CallAnswer>,
    hook_journal: BTreeMap<(String, NodeName), NodeReport>,
    /// Jobs whose runs were told to end.
    pub(crate) ended: BTreeSet<u64>,
    stored_cluster: Option<Cluster>,
    /// As they were when they were last written; only a restart turns them into text and back.
    stored_jobs: BTreeMap<u64, Job>,
    points: usize,
    now: Now,
}

impl Drive {
    /// An engine over the case's cluster, nothing submitted.
    pub(crate) fn new(case: &Case, faults: Faults) -> Drive {
        Drive {
            local: case.local.clone(),
            elected: None,
            left_pre: false,
            engine: Engine::new(case.local.clone(), case.cluster.clone()),
            world: world_of(case),
            faults,
            hook_runs: Vec::new(),
            calls: Vec::new(),
            cancel_refused: None,
            interrupted: false,
            blocked: false,
            asked: Vec::new(),
            stops: 0,
            killed_in: None,
            pending: VecDeque::new(),
            journal: BTreeMap::new(),
            hook_journal: BTreeMap::new(),
            ended: BTreeSet::new(),
            stored_cluster: case.cluster.clone(),
            stored_jobs: BTreeMap::new(),
            points: 0,
            now: Now { wall_ms: 1_900_000_000_000, mono_ms: 0 },
            case: case.clone(),
        }
    }

    /// The same, and this node is elected where the law wants it.
    pub(crate) fn elect(case: &Case, node: &NodeName, faults: Faults) -> Drive {
        let mut drive = Drive::new(case, faults);
        drive.elected = Some(node.clone());
        drive.submit(JOB, case.op.clone(), case.context.clone());
        drive.finish();
        drive
    }

    /// The master that has to have heard its own scripts; none where the job never began its steps.
    pub(crate) fn asked_as_master(&self) -> Option<NodeName> {
        let master = if self.left_pre { &self.case.local } else { &self.local };
        self.job().committed.then(|| master.clone())
    }

    /// Submits the case and drives it to its end.
    pub(crate) fn run(case: &Case, faults: Faults) -> Drive {
        let mut drive = Drive::new(case, faults);
        drive.submit(JOB, case.op.clone(), case.context.clone());
        drive.finish();
        drive
    }

    pub(crate) fn submit(&mut self, id: u64, op: Op, context: SubmitContext) {
        let mut submission = Submission {
            reason: "law".to_owned(),
            dry_run: self.faults.dry_run,
            context,
            ..Submission::example(id, op)
        };
        if self.faults.is_repair {
            (submission.user, submission.priority) = (MASTER_USER.to_owned(), Priority::FIRST);
        }
        self.handle(Input::Submit(Box::new(submission)));
    }

    /// Performs effects until none is left; asks again where a job is blocked.
    pub(crate) fn finish(&mut self) {
        self.perform_all();
        while self.job().over() && !self.job().done() {
            assert_eq!(
                self.engine.locks().holders().count(),
                1,
                "{}: a blocked job has its locks",
                self.case.name
            );
            self.blocked = true;
            self.handle(Input::Retry);
            self.perform_all();
        }
        assert!(
            self.job().done(),
            "{}: nothing is left to do, and the job is in {:?}",
            self.case.name,
            self.job().phase
        );
        assert_eq!(self.engine.locks().holders().count(), 0, "{}: locks are left", self.case.name);
    }

    /// Performs one effect and takes its answer; false when there is none.
    pub(crate) fn perform_one(&mut self) -> bool {
        let Some(effect) = self.pending.pop_front() else { return false };
        if let Some(input) = self.perform(effect) {
            self.handle(input);
        }
        true
    }

    pub(crate) fn perform_all(&mut self) {
        while let Some(effect) = self.pending.pop_front() {
            let step = self.faults.kill_at_step.map(CallStep::Step);
            if matches!(&effect, Effect::Execute { id, .. } if Some(id.step) == step) {
                self.faults.kill_at_step = None;
                self.kill();
            }
            // The input is recorded, its effect not performed.
            if self.point() {
                continue;
            }
            let Some(input) = self.perform(effect) else { continue };
            // The effect is performed, its answer not recorded.
            if self.point() {
                continue;
            }
            self.handle(input.clone());
            if self.faults.twice {
                self.handle(input);
            }
        }
    }

    pub(crate) fn handle(&mut self, input: Input) {
        // The wall clock stands still, so that runs with more inputs commit the same times.
        self.now.mono_ms += 1;
        let output = self.engine.handle(input, self.now);
        self.record(output);
    }

    /// Makes the records durable, then queues the effects.
    fn record(&mut self, output: Output) {
        self.engine.locks().check().expect("no two holders conflict");
        self.store(&output.changes);
        assert_eq!(
            self.stored_cluster.as_ref(),
            self.engine.cluster(),
            "{}: a record was forgotten",
            self.case.name
        );
        self.pending.extend(output.effects);
        for asked in output.follow_ups {
            self.asked.push(asked.clone());
            if self.faults.follow {
                self.follow(asked);
            } else if self.engine.job(asked.job).is_some_and(Job::awaits_children) {
                self.handle(Input::FollowUps(asked.job, Vec::new()));
            }
        }
    }

    /// Submits what a job asks for, as the driver does, with numbers from 1000 on.
    fn follow(&mut self, asked: FollowUps) {
        let job = asked.job;
        let parent = &self.engine.job(job).expect("it asks").submission;
        let mut id = self.stored_jobs.keys().copied().fold(999, u64::max);
        let submissions = asked.submissions(parent, || {
            id += 1;
            let seed = Uuid::from_u128(u128::from(id) << 64);
            (
                id,
                Uuid::from_u128(u128::from(id)),
                SubmitContext { seed, new_cluster: None, ..self.case.context.clone() },
            )
        });
        self.handle(Input::FollowUps(job, submissions));
    }

    /// Writes what is said to have changed, and nothing else.
    fn store(&mut self, changes: &Changes) {
        for id in &changes.jobs {
            let job = self.engine.job(*id).expect("a changed job exists");
            self.stored_jobs.insert(*id, job.clone());
        }
        // The cluster came to be: what else is touched is a part of it.
        if changes.config.contains(&ConfigPart::All) {
            self.stored_cluster = self.engine.cluster().cloned();
        }
        for touched in &changes.config {
            store_record(&mut self.stored_cluster, self.engine.cluster(), touched);
        }
    }

    /// Whether the master was restarted here.
    fn point(&mut self) -> bool {
        let point = self.points;
        self.points += 1;
        match self.faults.interrupt {
            Some((at, Interrupt::Restart)) if at == point => {
                self.restart();
                true
            }
            Some((at, Interrupt::RestartOften)) if at == point => {
                self.restart_often();
                true
            }
            Some((at, Interrupt::Elect)) if at == point => {
                self.interrupted = true;
                self.left_pre = !matches!(self.job().phase.as_str(), "locking" | "placement" | "pre-hooks");
                self.local = self.elected.clone().expect("the law names a node");
                self.recover();
                true
            }
            Some((at, Interrupt::Cancel)) if at == point => {
                self.cancel();
                false
            }
            Some((at, Interrupt::CancelAndRestart)) if at == point => {
                self.cancel();
                self.restart();
                true
            }
            Some((at, Interrupt::Kill)) if at == point => {
                let before = self.pending.len();
                self.kill();
                self.pending.rotate_left(before);
                false
            }
            Some((at, Interrupt::KillAndRestart)) if at == point => {
                self.kill();
                self.restart();
                true
            }
            Some(_) | None => false,
        }
    }

    pub(crate) fn restart_often(&mut self) {
        (0..INTERRUPTIONS_MAX).for_each(|_| self.restart());
    }

    fn kill(&mut self) {
        self.interrupted = true;
        self.cancel_refused = self.engine.kill_refused(JOB);
        self.killed_in = self.engine.job(JOB).map(|job| job.phase.as_str());
        self.handle(Input::Kill(JOB));
    }

    fn cancel(&mut self) {
        self.interrupted = true;
        self.cancel_refused = self.engine.cancel_refused(JOB);
        self.handle(Input::Cancel(JOB));
    }

    /// A master that dies while it hands over is succeeded by the one that it names.
    fn restart(&mut self) {
        self.interrupted = true;
        if let Some(Call::Master(MasterCall::HandOver { to })) = self.job().present_call() {
            self.local = to.clone();
        }
        self.recover();
    }

    /// A new engine over the records, on the present master; calls that were going are known to the nodes only.
    pub(crate) fn recover(&mut self) {
        let jobs: Vec<Job> = self.stored_jobs.values().map(read_back).collect();
        self.pending.clear();
        let stored = Stored {
            backlog: self.engine.backlog().clone(),
            ..Stored::new(self.stored_cluster.clone(), jobs)
        };
        let (engine, output) = Engine::recover(self.local.clone(), stored, self.now);
        self.engine = engine;
        self.record(output);
    }

    fn perform(&mut self, effect: Effect) -> Option<Input> {
        match effect {
            Effect::Execute { id, call: Call::Master(MasterCall::HandOver { to }) }
                if to != self.local && !self.faults.calls.contains_key(&id.step.to_string()) =>
            {
                // The old master ends with it; the new one finds the job.
                self.local = to;
                self.recover();
                None
            }
            Effect::RunHooks(call) => {
                let report = self.run_hooks(&call);
                Some(Input::HooksAnswered(call.id, report))
            }
            Effect::GrantPermits { .. } => None,
            Effect::Admit { job, op, .. } => Some(Input::Admitted(job, Ok(Admitted::as_is(*op)))),
            Effect::RunAllocator(call) => {
                Some(Input::AllocatorAnswered(call.id, Err("is missing".to_owned())))
            }
            Effect::RunEffectHooks { call, .. } => {
                Some(Input::EffectHooksAnswered(call.id, Some(self.run_hooks(&call))))
            }
            Effect::Redeliver { call, .. } => Some(Input::Redelivered(call.id.job, self.run_hooks(&call))),
            Effect::Execute { id, call } | Effect::ExecuteAfter { id, call, .. } => {
                self.calls.push((id.step.to_string(), call.clone()));
                let answer = match self.journal.get(&id.to_string()) {
                    Some(first) => first.clone(),
                    None => self.execute(&id.step.to_string(), id.attempt, &call),
                };
                self.journal.insert(id.to_string(), answer.clone());
                Some(Input::CallAnswered(id, answer))
            }
            Effect::EndJob { job, .. } => {
                self.ended.insert(job);
                None
            }
            Effect::StopCall { id, .. } => {
                self.stops += 1;
                if self.faults.mute_stops > 0 {
                    self.faults.mute_stops -= 1;
                    return Some(Input::CallAnswered(
                        id,
                        CallAnswer::NotReached("as the law wants".to_owned()),
                    ));
                }
                // What never began never begins.
                let withdrawn = || CallAnswer::Failed("it never began".to_owned());
                let answer = self.journal.entry(id.to_string()).or_insert_with(withdrawn).clone();
                Some(Input::CallAnswered(id, answer))
            }
        }
    }

    fn execute(&mut self, step: &str, attempt: u32, call: &Call) -> CallAnswer {
        let fault = self.faults.calls.get(step).filter(|_| attempt == 1).copied();
        if fault.is_none_or(|fault| matches!(fault, CallFault::FailAfter | CallFault::SilentAfter)) {
            let answer = self.world.apply(call);
            if self.faults.twice {
                assert_eq!(self.world.apply(call), answer, "{}: a repeat of {call:?}", self.case.name);
            }
            if fault.is_none() {
                return answer;
            }
        }
        match fault {
            Some(CallFault::FailBefore | CallFault::FailAfter) => {
                CallAnswer::Failed("as the law wants".to_owned())
            }
            Some(CallFault::SilentBefore | CallFault::SilentAfter) | None => {
                CallAnswer::NotReached("as the law wants".to_owned())
            }
        }
    }

    pub(crate) fn job(&self) -> &Job {
        self.engine.job(JOB).expect("it was submitted")
    }

    pub(crate) fn outcome(&self) -> &Outcome {
        let JobPhase::Done { outcome, .. } = &self.job().phase else { panic!("the job is over") };
        outcome
    }

    pub(crate) fn prepared(&self) -> &Prepared {
        self.job()
            .prepared()
            .unwrap_or_else(|| panic!("{} was refused: {:?}", self.case.name, self.outcome()))
    }

    pub(crate) fn warnings(&self) -> Vec<&str> {
        let lines = self.job().log.iter().filter(|line| line.level == Level::Warning);
        lines
            .filter_map(
                |line| if let LogEntry::Text(text) = &line.entry { Some(text.as_str()) } else { None },
            )
            .collect()
    }

    /// Takes the record of the job's own failure out of a configuration, if it has attempted a backup task.
    pub(crate) fn without_failure(&self, mut cluster: Cluster) -> Cluster {
        let task = muster_core::offsite::TaskKey::of(&cluster, &self.case.op);
        if task.is_some_and(|it| cluster.offsite.failure(&it).is_some())
            && let Some(before) = &self.case.cluster
        {
            cluster.offsite = before.offsite.clone();
            cluster.serial -= 1;
        }
        cluster
    }

    /// Asserts that nothing is changed: neither the configuration nor a file nor a guest.
    pub(crate) fn assert_unchanged(&self) {
        let name = &self.case.name;
        assert_eq!(
            crate::lost_replicas::without_losses(self).map(|it| self.without_failure(it)),
            self.case.cluster,
            "{name}: the configuration changed"
        );
        assert_eq!(self.world, world_of(&self.case), "{name}: the world changed");
        // Global scripts hear of every end.
        let own = self.hook_runs.iter().filter(|call| !call.prefix.is_empty());
        let post = own.filter(|call| call.phase == HookPhase::Post).count();
        assert_eq!(post, 0, "{name}: post scripts ran");
    }

    /// Asserts that the job did what was asked.
    pub(crate) fn assert_done(&self) {
        assert_eq!(self.outcome(), &Outcome::Success, "{}", self.case.name);
        self.check_world();
    }

    /// Compares the world with the configuration. A guest whose start is a follow-up must not run before that job.
    pub(crate) fn check_world(&self) {
        let mut cluster = self.engine.cluster().cloned();
        // After an import from Ganeti, that job only runs the hooks.
        let is_import = matches!(self.case.op, Op::GanetiInstanceImport(_));
        let is_pending = self.job().committed && !self.faults.follow && !is_import;
        let plan = self.job().prepared().filter(|_| is_pending).map(|prepared| &prepared.plan);
        for job in plan.iter().filter(|plan| !plan.awaits_follow_ups).flat_map(|plan| &plan.follow_ups) {
            if let (Op::InstanceStart(start), Some(cluster)) = (&job.op, &mut cluster) {
                cluster.instances.update(|instance| instance.up &= instance.name != start.instance);
            }
        }
        self.world.check(cluster.as_ref());
    }
}
