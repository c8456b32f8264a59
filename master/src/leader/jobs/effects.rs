//! Execution of the effects that a flush releases. Each runs as a task whose result comes back as a command.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use muster_core::{
    calls::{Call, CallAnswer, HostCall, MasterCall, NodeCall, OffsiteCall},
    engine::{AllocatorCall, CallId, CallStep, ENDING_MAX, Effect, HooksCall, Input, Job},
    hooks::{NodeAnswer, NodeReport},
    names::NodeName,
    recovery::Permit,
    uuids::with_names,
};
use muster_host::lock;
use muster_proto::progress::Estimator;
use tokio::{runtime::Handle, sync::Semaphore};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{admission, allocator, effect_hooks, master_calls};
use crate::{
    driver::{hook_progress::HookUpdate, view::Progress},
    leader::{cluster_handle::ClusterHandle, events::event_hooks, offsite, state::LeaderState},
    nodes::{CallError, OnHookUpdate, OnProgress, RunHooks},
};

/// The longest text of a node that is shown with a step.
const PROGRESS_CHARS_MAX: usize = 200;

/// How long the end of a killed call is waited for; a job whose call did not end by then is blocked.
const STOP_LIMIT: Duration = Duration::from_secs(20);

/// For how long an undo is tried again on a node that is not reached: a daemon that is restarted is back by then, and
/// what an undo leaves is work for an operator.
const UNDO_PATIENCE: Duration = Duration::from_secs(10);
/// Between two tries of an undo.
const UNDO_PAUSE: Duration = Duration::from_millis(500);

/// For how long the master's own node is tried at a job's end.
const END_PATIENCE: Duration = Duration::from_secs(60);
/// Between two tries.
const END_PAUSE: Duration = Duration::from_secs(2);

pub(crate) struct Effects {
    term: Arc<LeaderState>,
    runtime: Handle,
    /// Calls that the master carries out itself at the moment.
    own_calls: Arc<OwnCalls>,
    /// A permit for each job whose end scripts are told of at the moment.
    ends: Arc<Semaphore>,
}

#[derive(Default)]
struct OwnCalls(Mutex<BTreeMap<CallId, OwnCall>>);

/// A call that goes: it is asked to stop by the one token, and has left nothing going once the other is canceled.
#[derive(Clone, Default)]
struct OwnCall {
    stop: CancellationToken,
    ended: CancellationToken,
}

impl OwnCalls {
    fn begin(&self, id: &CallId) -> OwnCall {
        let call = OwnCall::default();
        lock(&self.0).insert(*id, call.clone());
        call
    }

    fn end(&self, id: &CallId) {
        lock(&self.0).remove(id);
    }

    /// Ends a call, and waits for that.
    async fn stop(&self, id: &CallId) {
        let call = lock(&self.0).remove(id);
        if let Some(call) = call {
            call.stop.cancel();
            call.ended.cancelled().await;
        }
    }
}

impl Effects {
    pub(crate) fn new(term: Arc<LeaderState>, runtime: Handle) -> Self {
        Effects { term, runtime, own_calls: Arc::default(), ends: Arc::new(Semaphore::new(ENDING_MAX)) }
    }

    pub(crate) fn perform(&self, effect: Effect) {
        let (term, own_calls) = (self.term.clone(), self.own_calls.clone());
        let handle = term.handle.clone();
        match effect {
            Effect::Admit { job, op, is_urgent } => {
                drop(self.runtime.spawn(admission::admit_queued(term, job, *op, is_urgent)))
            }
            Effect::RunHooks(call) => drop(self.runtime.spawn(run_hooks(handle, self.ends.clone(), *call))),
            Effect::RunAllocator(call) => drop(self.runtime.spawn(run_allocator(term, *call))),
            Effect::GrantPermits { node, permits } => drop(self.runtime.spawn(grant(handle, node, permits))),
            Effect::Redeliver { job_uuid, call } => {
                drop(self.runtime.spawn(redeliver(handle, job_uuid, *call)))
            }
            Effect::RunEffectHooks { job_uuid, call } => {
                let (id, node) = (call.id, call.node.clone());
                let run = RunHooks::of(wire_id_with(job_uuid, &id), *call);
                self.runtime.spawn(effect_hooks::run(handle, id, node, run));
            }
            Effect::Execute { id, call } => drop(self.runtime.spawn(execute(term, own_calls, id, call))),
            Effect::ExecuteAfter { id, call, job, calls } => {
                drop(self.runtime.spawn(execute_after(term, own_calls, id, call, job, calls)));
            }
            Effect::StopCall { id, call } => drop(self.runtime.spawn(stop_call(handle, own_calls, id, call))),
            Effect::EndJob { job, nodes, calls } => {
                let calls: Vec<String> = calls.iter().map(|id| wire_id(&handle, id)).collect();
                for node in nodes {
                    let (handle, calls) = (handle.clone(), calls.clone());
                    self.runtime.spawn(async move {
                        if let Err(error) = handle.nodes.end_job(&node, job, &calls).await {
                            tracing::warn!(%node, job, %error, "could not terminate the job's scripts");
                        }
                    });
                }
            }
        }
    }
}

/// A call's id on the wire. The job's uuid stands in it: a number can be given twice when a master takes its office back
/// or goes on from an older store, and a node would then repeat the answer to another job's call.
fn wire_id(handle: &ClusterHandle, id: &CallId) -> String {
    handle.view.job_uuid(id.job).map_or_else(|| id.to_string(), |uuid| wire_id_with(uuid, id))
}

fn wire_id_with(job_uuid: Uuid, id: &CallId) -> String {
    format!("{}-{}/{}/{}", id.job, job_uuid.simple(), id.step, id.attempt)
}

/// Delivers a missed post run. Its job may be archived, so the results go to the daemon's log.
async fn redeliver(handle: ClusterHandle, job_uuid: Uuid, call: HooksCall) {
    let (id, node) = (call.id, call.node.clone());
    let run = RunHooks::of(wire_id_with(job_uuid, &id), call);
    let report = handle.nodes.run_hooks(&node, &run, None).await;
    if !matches!(report.answer, NodeAnswer::NotReached { .. }) {
        let what = format!("redelivery of {} for job {}", run.phase.directory(&run.prefix), id.job);
        event_hooks::log_report(&what, &report, |outcome| run.policy.class(outcome));
    }
    handle.answer(Input::Redelivered(id.job, report)).await;
}

async fn grant(handle: ClusterHandle, node: NodeName, permits: Vec<Permit>) {
    match async { handle.nodes.node(&node)?.grant_permits(&permits).await }.await {
        Ok(()) => tracing::info!(%node, replicas = permits.len(), "granted degrade permits"),
        Err(error) => tracing::warn!(%node, %error, "could not deliver degrade permits"),
    }
}

async fn run_allocator(term: Arc<LeaderState>, AllocatorCall { id, program, question }: AllocatorCall) {
    let has_ended = job_is(&term.handle, id.job, |job| job.over() || job.is_ending());
    let answer = allocator::ask(&term.allocator_dir, &program, question, has_ended).await;
    term.handle.answer(Input::AllocatorAnswered(id, answer)).await;
}

async fn run_hooks(handle: ClusterHandle, ends: Arc<Semaphore>, call: HooksCall) {
    let (id, node) = (call.id, call.node.clone());
    let run = RunHooks::of(wire_id(&handle, &id), call);
    if id.tells_of_end() {
        let told = async {
            // Where many jobs end at once, as a canceled chain does, their scripts must not all run at once.
            let _permit = ends.acquire().await;
            tell_end(&handle, &node, &run).await
        };
        return tokio::select! {
            report = told => handle.answer(Input::HooksAnswered(id, report)).await,
            // It was killed: no script may begin any more, by a try that was still to be made.
            () = job_is(&handle, id.job, Job::done) => {}
        };
    }
    let on_news: OnHookUpdate = {
        let (view, job, phase, node) = (handle.view.clone(), id.job, run.phase, node.clone());
        // Clients follow the scripts of the job's own phases.
        let is_shown = matches!(id.step, CallStep::Hooks(_));
        Arc::new(move |news| {
            if is_shown {
                view.hooks(job, phase, &node, news);
            }
        })
    };
    tokio::select! {
        report = run_with_copies(&handle, &node, &run, &on_news) => {
            on_news(HookUpdate::Over(&report));
            handle.answer(Input::HooksAnswered(id, report)).await;
        }
        // Its nodes are told so: no script may begin afterwards, by a connection that was waited for until now.
        () = job_is(&handle, id.job, |job| job.over() || job.is_ending()) => {}
    }
}

/// Runs a phase on a node. A new master's node may have begun the job's pre scripts for the old master, and so without
/// the copies. It repeats that answer, and must then run the directory again under another call ID (hook rule C2).
async fn run_with_copies(
    handle: &ClusterHandle,
    node: &NodeName,
    run: &RunHooks,
    on_news: &OnHookUpdate,
) -> NodeReport {
    let report = handle.nodes.run_hooks(node, run, Some(on_news)).await;
    let is_taken_over = handle.view.job(run.job).is_some_and(|view| view.job.masters.len() > 1);
    if !is_taken_over || !handle.nodes.has_left_out_copies(run, &report) {
        return report;
    }
    let again = RunHooks { call_id: format!("{}/copies", run.call_id), ..run.clone() };
    handle.nodes.run_hooks(node, &again, Some(on_news)).await
}

/// Tells a node of a job's end. The master's own is tried again: a host that starts may have its master ready before its
/// node daemon, and nobody's locks are held.
async fn tell_end(handle: &ClusterHandle, node: &NodeName, run: &RunHooks) -> NodeReport {
    let patience = if node == handle.nodes.local().name() { END_PATIENCE } else { Duration::ZERO };
    let began = Instant::now();
    loop {
        let report = handle.nodes.run_hooks(node, run, None).await;
        let is_reached = !matches!(report.answer, NodeAnswer::NotReached { .. });
        if is_reached || began.elapsed() + END_PAUSE > patience {
            return report;
        }
        tokio::time::sleep(END_PAUSE).await;
    }
}

async fn job_is(handle: &ClusterHandle, job: u64, so: impl Fn(&Job) -> bool) {
    // One that can't be followed is finished.
    if let Some(mut job) = handle.view.follow(job) {
        job.wait_for(|view| so(&view.job)).await.map(drop).unwrap_or_default();
    }
}

async fn execute(term: Arc<LeaderState>, own_calls: Arc<OwnCalls>, id: CallId, mut call: Call) {
    let handle = &term.handle;
    if let Err(why) = offsite::add_secrets(&term, &mut call) {
        return handle.answer(Input::CallAnswered(id, CallAnswer::Failed(why))).await;
    }
    let text = {
        let view = handle.view.job(id.job);
        let plan = view.as_ref().and_then(|view| view.job.prepared()).map(|prepared| &prepared.plan);
        with_names(&call.text(), plan, handle.view.cluster().as_deref()).into_owned()
    };
    let progress: OnProgress = {
        let (view, job, node) = (handle.view.clone(), id.job, call.node().cloned());
        let (started, estimator) = (Instant::now(), Mutex::new(Estimator::default()));
        let shows_text = call.explains_waits();
        Arc::new(move |progress| {
            let step = match shows_text {
                true => {
                    format!("{text}: {}", progress.text.chars().take(PROGRESS_CHARS_MAX).collect::<String>())
                }
                false => text.clone(),
            };
            let percent = progress.percent;
            let copy = progress.copy.map(|copy| lock(&estimator).estimate(started.elapsed(), copy));
            view.progress(
                job,
                Progress { step, node: node.clone(), percent, copy, reported: Instant::now() },
            );
        })
    };
    let answer: CallAnswer = match call {
        Call::Node(node, call) => {
            let answer = execute_on(&term, &node, &id, &call, &progress).await;
            if call.describe().changes_guest() {
                // Whoever is told of the job's end sees its effect in the next list.
                handle.nodes.refresh_live(&nodes_to_refresh(handle, &id).unwrap_or_else(|| vec![node])).await;
            }
            answer
        }
        Call::Master(call) => {
            let OwnCall { stop, ended } = own_calls.begin(&id);
            let _ended = ended.drop_guard();
            let answer = tokio::select! {
                answer = master_calls::run(&term, id.job, call, &progress) => answer,
                // Whoever stopped it answers.
                () = stop.cancelled() => return,
            };
            own_calls.end(&id);
            answer
        }
    };
    handle.answer(Input::CallAnswered(id, answer)).await;
}

/// Returns `None` for a call that is not one of the plan's steps.
fn nodes_to_refresh(handle: &ClusterHandle, id: &CallId) -> Option<Vec<NodeName>> {
    let CallStep::Step(index) = id.step else { return None };
    Some(handle.view.job(id.job)?.job.prepared()?.plan.nodes_to_refresh(index).into_iter().cloned().collect())
}

async fn execute_on(
    term: &LeaderState,
    node: &NodeName,
    id: &CallId,
    call: &NodeCall,
    progress: &OnProgress,
) -> CallAnswer {
    let handle = &term.handle;
    if let Err(why) = crate::leader::guests::stray_guests::check_start(handle, node, call).await {
        return CallAnswer::Failed(why);
    }
    let wire = wire_id(handle, id);
    let patience = if id.is_undo() { UNDO_PATIENCE } else { Duration::ZERO };
    let began = Instant::now();
    loop {
        let answer = match term.firewalls.prepare(handle, node, call).await {
            Ok(()) => handle.nodes.execute(node, &wire, id.job, call, Some(progress)).await,
            Err(CallError::NotReached(why)) => CallAnswer::NotReached(why),
            Err(error) => {
                CallAnswer::Failed(format!("the node cannot enforce the guest's security groups: {error}"))
            }
        };
        if !matches!(answer, CallAnswer::NotReached(_)) || began.elapsed() + UNDO_PAUSE > patience {
            return answer;
        }
        tokio::time::sleep(UNDO_PAUSE).await;
    }
}

/// Carries a call out once its node has ended what another job left going there.
async fn execute_after(
    term: Arc<LeaderState>,
    own_calls: Arc<OwnCalls>,
    id: CallId,
    call: Call,
    job: u64,
    calls: Vec<CallId>,
) {
    let handle = &term.handle;
    let calls: Vec<String> = calls.iter().map(|id| wire_id(handle, id)).collect();
    match end_on(handle, call.node(), job, &calls).await {
        Ok(()) => execute(term, own_calls, id, call).await,
        Err(why) => handle.answer(Input::CallAnswered(id, CallAnswer::NotReached(why))).await,
    }
}

/// Ends a killed job's call, and answers how it ended.
async fn stop_call(handle: ClusterHandle, own_calls: Arc<OwnCalls>, id: CallId, call: Call) {
    let wire = wire_id(&handle, &id);
    let stop = async {
        match &call {
            Call::Node(node, node_call) => {
                end_on(&handle, [node], id.job, std::slice::from_ref(&wire)).await?;
                // It has ended, or will never begin: this is its answer.
                Ok(handle.nodes.execute(node, &wire, id.job, node_call, None).await)
            }
            Call::Master(own) => {
                own_calls.stop(&id).await;
                if let MasterCall::CopyImage { from_node, to_node, .. } = own {
                    end_on(&handle, [from_node, to_node], id.job, &[]).await?;
                } else if let MasterCall::ImageFetch { node, .. }
                | MasterCall::Offsite(OffsiteCall::RunDrillScripts { node, .. })
                | MasterCall::Host(HostCall::RunScripts { node, .. }) = own
                {
                    end_on(&handle, [node], id.job, &[]).await?;
                } else if let MasterCall::Fence { .. } = own {
                    end_on(&handle, [handle.nodes.local().name()], id.job, &[]).await?;
                }
                Ok(CallAnswer::Failed("terminated because its job was canceled".to_owned()))
            }
        }
    };
    let answer = match tokio::time::timeout(STOP_LIMIT, stop).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(why)) => CallAnswer::NotReached(why),
        Err(_) => CallAnswer::NotReached(format!("no confirmation within {} s", STOP_LIMIT.as_secs())),
    };
    handle.answer(Input::CallAnswered(id, answer)).await;
}

/// Ends what nodes do for a job; all must confirm it.
async fn end_on<'a>(
    handle: &ClusterHandle,
    nodes: impl IntoIterator<Item = &'a NodeName>,
    job: u64,
    calls: &[String],
) -> Result<(), String> {
    let ends = nodes.into_iter().map(|node| async move {
        let ended = handle.nodes.end_job(node, job, calls).await;
        ended.map(drop).map_err(|error| format!("{node}: {error}"))
    });
    futures::future::join_all(ends).await.into_iter().collect()
}
