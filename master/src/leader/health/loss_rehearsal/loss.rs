//! Plays the loss of a node on a copy of the configuration, with a real engine and the planner's own jobs.
//!
//! Pure. Every call to a node that answers now succeeds, and the caller supplies the answers of the pre hooks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use muster_core::{
    access::Caller,
    calls::{Call, CallAnswer, MirrorCall, MirrorStatus, NodeCall, Output},
    engine::{
        Admitted, CallId, CallStep, Effect, Engine, ErrorKind, HooksCall, Input, MASTER_USER, Now, Outcome,
        Priority, Submission,
    },
    hooks::{HookPhase, HookResult, NodeAnswer, NodeReport, NotReached},
    model::{Cluster, Instance},
    names::{InstanceName, NodeName},
    ops::{Op, SubmitContext},
    placement::Hosts,
};
use uuid::Uuid;

use crate::leader::guests::recovery::{failover_job, fence_job, loss_job};

/// The reason why an instance would stay down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Obstacle {
    pub(super) text: String,
    pub(super) is_denial: bool,
}

/// The jobs that have been submitted so far. Each stage begins when the jobs of the one before it have ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Declaring,
    Fencing,
    FailingOver,
}

pub(super) struct Loss {
    node: NodeName,
    /// The lost node, and those that are unreachable already.
    silent: BTreeSet<NodeName>,
    instances: Vec<Instance>,
    engine: Engine,
    now: Now,
    stage: Stage,
    last_job: u64,
    declaration: u64,
    fence: Option<u64>,
    failovers: BTreeMap<InstanceName, u64>,
    /// The runs of pre hooks that await their answers.
    questions: Vec<HooksCall>,
}

impl Loss {
    /// Declares `node` lost. If it is the master, the first other candidate takes over.
    pub(super) fn begin(
        cluster: &Cluster,
        hosts: &Hosts,
        node: &NodeName,
        instances: Vec<Instance>,
        wall_ms: u64,
    ) -> Self {
        let mut cluster = cluster.clone();
        if cluster.master == *node {
            let successor =
                cluster.nodes.values().find(|it| it.master_candidate && !it.offline && it.name != *node);
            cluster.master = successor.map_or(node, |it| &it.name).clone();
        }
        let mut hosts = hosts.clone();
        hosts.unreachable.insert(node.clone());
        let mut loss = Loss {
            node: node.clone(),
            silent: hosts.unreachable.clone(),
            instances,
            engine: Engine::new(cluster.master.clone(), Some(cluster)),
            now: Now { wall_ms, mono_ms: 0 },
            stage: Stage::Declaring,
            last_job: 0,
            declaration: 0,
            fence: None,
            failovers: BTreeMap::new(),
            questions: Vec::new(),
        };
        loss.feed(Input::Hosts(hosts));
        loss.declaration = loss.submit(loss_job(node));
        loss
    }

    /// Returns the runs of pre hooks that must be answered next; none once the recovery is over.
    pub(super) fn questions(&mut self) -> Vec<HooksCall> {
        while self.questions.is_empty() && self.obstacle(self.declaration).is_none() {
            match self.stage {
                Stage::Declaring => {
                    self.stage = Stage::Fencing;
                    if self.engine.cluster().is_some_and(|it| it.fence_command.is_some()) {
                        self.fence = Some(self.submit(fence_job(&self.node)));
                    }
                }
                Stage::Fencing => {
                    self.stage = Stage::FailingOver;
                    for instance in self.instances.clone() {
                        let job = self.submit(failover_job(&instance));
                        self.failovers.insert(instance.name, job);
                    }
                }
                Stage::FailingOver => break,
            }
        }
        std::mem::take(&mut self.questions)
    }

    pub(super) fn answer(&mut self, call: CallId, report: NodeReport) {
        self.feed(Input::HooksAnswered(call, report));
    }

    /// Iterates over the instances, each with the node on which it runs in the end.
    pub(super) fn results(&self) -> impl Iterator<Item = (&InstanceName, Result<NodeName, Obstacle>)> {
        self.instances.iter().map(|instance| (&instance.name, self.result(instance)))
    }

    fn result(&self, instance: &Instance) -> Result<NodeName, Obstacle> {
        let failover = self.failovers.get(&instance.name).copied();
        let start = failover.and_then(|id| self.engine.job(id)?.children.first().copied());
        let jobs =
            [Some(self.declaration), self.fence.filter(|_| instance.needs_node_fence()), failover, start];
        if let Some(obstacle) = jobs.into_iter().flatten().find_map(|id| self.obstacle(id)) {
            return Err(obstacle);
        }
        let recovered = self.engine.cluster().and_then(|it| it.instances.get(&instance.name));
        Ok(recovered.unwrap_or(instance).primary.clone())
    }

    /// Returns why a job has not succeeded.
    fn obstacle(&self, id: u64) -> Option<Obstacle> {
        let job = self.engine.job(id)?;
        let (why, is_denial) = match (job.phase.outcome(), &job.deferral) {
            (Some(Outcome::Success), _) => return None,
            (Some(Outcome::Error(error)), _) => (error.line(), error.kind == ErrorKind::Denied),
            (None, Some(deferral)) => (format!("deferred by {}", deferral.reason), true),
            (Some(Outcome::Canceled), _) | (None, None) => {
                ("it would wait for another job".to_owned(), false)
            }
        };
        let op = &job.submission.op;
        Some(Obstacle { text: format!("{} {}: {why}", op.row().title, op.target()), is_denial })
    }

    fn draw(&mut self) -> (u64, Uuid, SubmitContext) {
        self.last_job += 1;
        let uuid = Uuid::new_v5(&Uuid::nil(), &self.last_job.to_be_bytes());
        (
            self.last_job,
            uuid,
            SubmitContext { seed: uuid, now_ms: self.now.wall_ms, ..SubmitContext::default() },
        )
    }

    fn submit(&mut self, (op, reason): (Op, String)) -> u64 {
        let (id, uuid, mut context) = self.draw();
        context.caller = Some(Caller::system(MASTER_USER).into());
        let user = MASTER_USER.to_owned();
        let submission = Submission {
            uuid,
            user,
            reason,
            context,
            priority: Priority::FIRST,
            ..Submission::example(id, op)
        };
        self.feed(Input::Submit(Box::new(submission)));
        id
    }

    /// Gives the engine an input, and then every answer that needs no script.
    fn feed(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let output = self.engine.handle(input, self.now);
            for follow_ups in output.follow_ups {
                let id = follow_ups.job;
                let Some(parent) = self.engine.job(id).map(|job| job.submission.clone()) else { continue };
                inputs.push_front(Input::FollowUps(id, follow_ups.submissions(&parent, || self.draw())));
            }
            for effect in output.effects {
                inputs.extend(self.perform(effect));
            }
        }
    }

    fn perform(&mut self, effect: Effect) -> Option<Input> {
        match effect {
            Effect::Admit { job, op, .. } => Some(Input::Admitted(job, Ok(Admitted::as_is(*op)))),
            Effect::RunHooks(call) => self.run_hooks(*call),
            Effect::Execute { id, call }
            | Effect::ExecuteAfter { id, call, .. }
            | Effect::StopCall { id, call } => Some(Input::CallAnswered(id, self.execute(&call))),
            Effect::RunAllocator(call) => {
                Some(Input::AllocatorAnswered(call.id, Err("is not run in a rehearsal".to_owned())))
            }
            Effect::RunEffectHooks { call, .. } => Some(call.without_scripts()),
            Effect::GrantPermits { .. } | Effect::Redeliver { .. } | Effect::EndJob { .. } => None,
        }
    }

    fn run_hooks(&mut self, call: HooksCall) -> Option<Input> {
        let answer = if self.silent.contains(&call.node) {
            NodeAnswer::NotReached {
                why: NotReached::new("it does not answer".to_owned()),
                partial: HookResult::default(),
            }
        } else if matches!(call.id.step, CallStep::Hooks(HookPhase::Pre) | CallStep::Place) {
            self.questions.push(call);
            return None;
        } else {
            NodeAnswer::Answered(HookResult::default())
        };
        Some(Input::HooksAnswered(call.id, NodeReport { node: call.node, answer, duration_ms: 0 }))
    }

    fn execute(&self, call: &Call) -> CallAnswer {
        if matches!(call, Call::Node(node, _) if self.silent.contains(node)) {
            return CallAnswer::NotReached("it does not answer".to_owned());
        }
        let mut output = Output::default();
        if let Call::Node(_, NodeCall::Mirror(MirrorCall::Revoke { copies, .. })) = call {
            output.mirrors = copies.iter().map(|(copy, _)| (*copy, MirrorStatus::Ready)).collect();
        }
        CallAnswer::Done(output)
    }
}
