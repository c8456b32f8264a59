//! Runs a hook directory on a node and collects the results of its scripts.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use muster_core::{
    engine::{GlobalRun, HooksCall},
    hooks::{
        Env, ExitCodes, HookPhase, HookPolicy, HookResult, NodeAnswer, NodeOutput, NodeReport, NotReached,
        OnError, OnTimeout, SCRIPTS_MAX, ScriptResult, VARIABLE_PREFIX,
    },
    ops::EffectKind,
};
use muster_host::Level;
use muster_proto::{
    convert::hooks::HookWireError,
    v1::{self, run_hooks_event::Event},
};
use tokio::time::timeout;
use tonic::Code;

use crate::driver::hook_progress::HookUpdate;

use super::{
    client::{Attempts, NodeClient},
    error::CallError,
    limits::words,
    link::Link,
    read_to_end::read_to_end,
};

/// Scripts of a directory that are named when their node is not reached.
const GUARDS_TOLD_MAX: usize = 10;

/// A callback for a node's progress reports during a hook phase.
pub type OnHookUpdate = Arc<dyn Fn(HookUpdate<'_>) + Send + Sync>;

/// A hook call; the same for all nodes of a phase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunHooks {
    /// `job/step/attempt`.
    pub call_id: String,
    pub job: u64,
    /// Before or after the operation.
    pub phase: HookPhase,
    pub prefix: String,
    /// The scripts' environment, without what the node adds.
    pub env: Env,
    /// The cluster's hook parameters.
    pub policy: HookPolicy,
    /// The node was silent earlier in the same job: it is waited for only if a short probe answers.
    pub probe: bool,
    /// The global directory beside it; all that runs where the prefix is empty.
    pub global: Option<GlobalRun>,
    /// Files that the node makes for the run, by variable.
    pub files: BTreeMap<String, String>,
}

fn wire_env(env: &Env) -> Vec<v1::EnvVariable> {
    let variable =
        |(name, value): (&str, &str)| v1::EnvVariable { name: wire_name(name), value: value.to_owned() };
    env.iter().map(variable).collect()
}

fn wire_effect((kind, policy): &(EffectKind, HookPolicy)) -> v1::EffectRun {
    v1::EffectRun { prefix: kind.prefix().to_owned(), policy: Some(policy.clone().into()) }
}

fn wire_name(name: &str) -> String {
    format!("{VARIABLE_PREFIX}{name}")
}

impl RunHooks {
    /// Describes scripts that are a step of a job. They run at most once, and no policy excuses an error.
    pub(crate) fn as_step(job: &muster_core::engine::Job, step: &str, prefix: &str) -> Option<Self> {
        let prepared = job.prepared()?;
        let policy = HookPolicy {
            on_error: Some(OnError::Stop),
            exit_codes: ExitCodes::Strict,
            timeout: OnTimeout::default(),
            defer: false,
            modes: BTreeMap::new(),
            ..prepared.policy.of(&HookPhase::Pre.directory(prefix))
        };
        Some(RunHooks {
            call_id: format!("{}-{}/{step}/1", job.id(), job.submission.uuid.simple()),
            job: job.id(),
            phase: HookPhase::Pre,
            prefix: prefix.to_owned(),
            env: prepared.env.clone(),
            policy,
            probe: false,
            global: None,
            files: prepared.files(),
        })
    }

    /// Describes a call of the engine, with its ID on the wire.
    pub fn of(call_id: String, call: HooksCall) -> Self {
        let HooksCall { id, node: _, phase, prefix, env, policy, probe, global, files } = call;
        RunHooks { call_id, job: id.job, phase, prefix, env, policy, probe, global, files }
    }

    /// Whether the master keeps it until its node takes it.
    fn is_queued(&self) -> bool {
        self.policy.redeliver || self.global.as_ref().is_some_and(|global| global.is_effects_only)
    }

    pub(super) fn request(&self) -> v1::RunHooksRequest {
        let global = self.global.as_ref().map(|global| v1::GlobalRun {
            phase: v1::HookPhase::from(global.phase).into(),
            env: wire_env(&global.env),
            policy: Some(global.policy.clone().into()),
            effects: global.effects.iter().map(wire_effect).collect(),
            effects_only: global.is_effects_only,
        });
        let files = self.files.iter().map(|(variable, content)| v1::HookFile {
            variable: wire_name(variable),
            content: content.clone().into_bytes(),
        });
        v1::RunHooksRequest {
            context: None,
            call_id: self.call_id.clone(),
            job_id: self.job,
            phase: v1::HookPhase::from(self.phase).into(),
            prefix: self.prefix.clone(),
            env: wire_env(&self.env),
            global,
            files: files.collect(),
            policy: Some(self.policy.clone().into()),
            facts_serial: 0,
            with_copies: false,
        }
    }
}

/// The scripts that have reported, each once: a joined run tells of all of them again. What a node says without end is cut.
struct Collected<'a> {
    scripts: Vec<ScriptResult>,
    output: NodeOutput,
    on_news: Option<&'a OnHookUpdate>,
    /// Whether the node has begun to answer the call.
    is_taken: bool,
}

impl Collected<'_> {
    fn add(&mut self, mut script: ScriptResult) -> Result<(), CallError> {
        if self.scripts.iter().any(|known| known.name == script.name) {
            return Ok(());
        }
        // The limit is for each directory. Any that is not an effect's counts as the global one, which bounds their number.
        let directory = |script: &ScriptResult| {
            let effect = |name| EffectKind::of_prefix(HookPhase::of_directory(name)?.0);
            script.directory().map(effect)
        };
        let own = directory(&script);
        let same_directory = self.scripts.iter().filter(|known| directory(known) == own);
        if same_directory.count() >= SCRIPTS_MAX {
            let text =
                format!("the node ran more than {SCRIPTS_MAX} scripts, the limit for one hook directory");
            return Err(CallError::refused(Code::Internal, text));
        }
        // Only the master may say that.
        script.same_as = None;
        self.output.limit(&mut script);
        self.tell(HookUpdate::Ended(&script));
        self.scripts.push(script);
        Ok(())
    }

    fn tell(&self, news: HookUpdate<'_>) {
        if let Some(on_news) = self.on_news {
            on_news(news);
        }
    }

    /// The whole result; scripts that only the stream told of are kept.
    fn complete(&mut self, result: HookResult) -> Result<HookResult, CallError> {
        let HookResult { scripts, mut skipped, failure, global_post_absent } = result;
        for script in scripts {
            self.add(script)?;
        }
        skipped.truncate(SCRIPTS_MAX);
        Ok(HookResult { scripts: std::mem::take(&mut self.scripts), skipped, failure, global_post_absent })
    }
}

impl NodeClient {
    /// Runs a directory; always gives a report (hook rule R3).
    ///
    /// A daemon that was reached and answers with an error could not run the scripts: its result is a failure.
    pub async fn run_hooks(&self, run: &RunHooks, on_news: Option<&OnHookUpdate>) -> NodeReport {
        let start = Instant::now();
        let mut collected =
            Collected { scripts: Vec::new(), output: NodeOutput::default(), on_news, is_taken: false };
        let answered = tokio::select! {
            answered = self.run_hooks_tries(run, &mut collected) => answered,
            too_long = self.run_too_long(run) => Err(too_long),
        };
        let received = |failure| HookResult { scripts: collected.scripts, failure, ..HookResult::default() };
        let answer = match answered {
            Ok(answer) => {
                self.note_guards(run, &answer);
                answer
            }
            Err(CallError::NotReached(reason)) => {
                let partial = received(None);
                let reason = format!("{reason}{}", self.missed_guards(run, &partial));
                NodeAnswer::NotReached { why: NotReached::new(reason), partial }
            }
            // It may take the call after an upgrade, from the next master, or when its disk has room (hook rule B1).
            Err(error) if run.is_queued() && !collected.is_taken && may_pass(&error) => {
                NodeAnswer::NotReached { why: NotReached::new(error.to_string()), partial: received(None) }
            }
            Err(CallError::Refused { message, .. } | CallError::Incompatible(message)) => {
                NodeAnswer::Answered(received(Some(message)))
            }
        };
        let duration_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
        NodeReport { node: self.name().clone(), answer, duration_ms }
    }

    fn note_guards(&self, run: &RunHooks, answer: &NodeAnswer) {
        if let (HookPhase::Pre, NodeAnswer::Answered(result)) = (run.phase, answer) {
            let names = result.scripts.iter().take(GUARDS_TOLD_MAX).map(|script| script.name.clone());
            self.seen().guards.insert(run.prefix.clone(), names.collect());
        }
    }

    /// What is known to be there and has not said that the operation may go ahead.
    fn missed_guards(&self, run: &RunHooks, partial: &HookResult) -> String {
        if run.phase != HookPhase::Pre {
            return String::new();
        }
        let seen = self.seen();
        let known = seen.guards.get(&run.prefix).into_iter().flatten();
        let missed = known.filter(|name| partial.scripts.iter().all(|script| script.name != **name));
        let missed: Vec<&str> = missed.map(String::as_str).collect();
        match missed.as_slice() {
            [] => String::new(),
            names => format!("; not run there: {}", names.join(", ")),
        }
    }

    async fn run_hooks_tries(
        &self,
        run: &RunHooks,
        collected: &mut Collected<'_>,
    ) -> Result<NodeAnswer, CallError> {
        let request = run.request();
        let mut tries = Attempts::new(run.probe);
        loop {
            let link = self.ready(&mut tries).await?;
            match link
                .watched(&self.inner.shared, self.run_hooks_once(&link, request.clone(), collected))
                .await
            {
                Err(CallError::NotReached(reason)) => {
                    self.lost(&link, &reason);
                    tries.lost(&link, reason)?;
                }
                ended => return ended,
            }
        }
    }

    async fn run_hooks_once(
        &self,
        link: &Arc<Link>,
        mut request: v1::RunHooksRequest,
        collected: &mut Collected<'_>,
    ) -> Result<NodeAnswer, CallError> {
        self.before_hooks().await;
        request.context = Some(self.inner.shared.context());
        request.facts_serial = *self.inner.shared.facts_serial.borrow();
        let settings = &self.inner.shared.settings;
        // A node of the previous release does not know the field.
        request.with_copies = *self.name() == settings.local && settings.level.get() == Level::CURRENT;
        let error = |status| self.inner.shared.error_after(link.idle(), &status);
        let mut events = link.hooks().run_hooks(request.clone()).await.map_err(error)?.into_inner();
        let mut facts_brought = false;
        loop {
            let Some(event) = events.message().await.map_err(error)? else {
                return Err(CallError::NotReached("connection lost: the response was cut off".to_owned()));
            };
            link.answered();
            collected.is_taken |= !matches!(event.event, Some(Event::FactsWanted(_)));
            match event.event {
                Some(Event::Script(script)) => collected.add(script.try_into().map_err(unreadable)?)?,
                Some(Event::Result(result)) => {
                    read_to_end(events);
                    let result = result.try_into().map_err(unreadable)?;
                    return Ok(NodeAnswer::Answered(collected.complete(result)?));
                }
                Some(Event::Lost(_)) => {
                    read_to_end(events);
                    return Ok(NodeAnswer::Lost);
                }
                Some(Event::FactsWanted(_)) => {
                    read_to_end(events);
                    if std::mem::replace(&mut facts_brought, true) {
                        let text = "the node requested facts that it has already received";
                        return Err(CallError::refused(Code::Internal, text.to_owned()));
                    }
                    request.facts_serial = self.facts_before_hooks(link).await;
                    events = link.hooks().run_hooks(request.clone()).await.map_err(error)?.into_inner();
                }
                Some(Event::Going(going)) => collected.tell(HookUpdate::Scripts(going.scripts)),
                // An event of a newer node says at least that it is there.
                None => {}
            }
        }
    }

    /// What is seen to before scripts run on the node.
    pub(super) async fn before_hooks(&self) {
        if let Some(before) = self.inner.shared.before_hooks.get() {
            before(self.clone()).await;
        }
    }

    /// Brings the facts to a node whose scripts wait for them; the serial that these may rely on. Old facts are better than
    /// no verdict: without an answer in time it is 0, and the scripts run with what is there.
    pub(super) async fn facts_before_hooks(&self, link: &Arc<Link>) -> u64 {
        let limit = self.inner.shared.limits().facts;
        let trouble = match timeout(limit, self.bring_facts(link)).await {
            Ok(Ok(())) => return self.inner.facts_acked.load(Ordering::Acquire),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no answer within {}", words(limit)),
        };
        tracing::warn!(node = %self.name(), reason = trouble, "running hooks with stale facts in DATA_DIR");
        0
    }
}

/// Whether a node's refusal is about its own state, and not about this call.
fn may_pass(error: &CallError) -> bool {
    let about_the_call = [Code::AlreadyExists, Code::NotFound, Code::InvalidArgument, Code::DeadlineExceeded];
    !matches!(error, CallError::Refused { code, .. } if about_the_call.contains(code))
}

pub(super) fn unreadable(error: HookWireError) -> CallError {
    let message = format!("cannot decode the node's response: {error}");
    CallError::refused(Code::Internal, message)
}
