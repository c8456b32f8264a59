//! The gRPC service that runs hook directories.

mod copies;
mod list;
mod own;
mod rehearse;
mod script;
mod sync;

use std::{collections::BTreeMap, sync::Arc};

use muster_core::{
    hooks::{DELAY_VARIABLE, Env, HookPhase, HookResult, ScriptResult, VARIABLE_PREFIX},
    ops::GLOBAL_PREFIX,
};
use muster_node::{
    Access, Agent, CallId, CallItem, Events, MasterContext, RequestDigest, call_status, forward, only,
};
use muster_proto::{
    convert,
    transport::Peer,
    v1::{self, hook_service_server::HookService, run_hooks_event::Event},
};
use prost::Message;
use tonic::{Request, Response, Status, Streaming};

use crate::{
    DirectoryName, Extras, GlobalRequest, HookCalls, HookRequest, HookSupervisors,
    copies::HookCopies,
    hook_call::{HookCall, look_up},
    hookset::HookSets,
};

pub(crate) use self::copies::CopyGrpc;
pub(crate) use own::run_own;
pub(crate) use rehearse::rehearsal_dir;

/// Bytes of output in one result: with all else it must fit into a message of 4 MiB.
const RESULT_OUTPUT_BYTES_MAX: usize = 3 * 1024 * 1024;

/// Files that a run may have.
const FILES_MAX: usize = 8;
/// The most directories of effects in one run. It leaves room for the kinds of a later master.
const EFFECTS_MAX: usize = 64;

/// Shortens output where a directory has so many talkative scripts that the result would be no message any more. The
/// caller has had each script's result before; the whole is on the node.
fn shorten(result: &mut v1::HookResult) {
    let streams = |result: &mut v1::HookResult, change: &mut dyn FnMut(&mut v1::Captured)| {
        for script in &mut result.scripts {
            script.stdout.iter_mut().chain(&mut script.stderr).for_each(&mut *change);
        }
    };
    let mut bytes = 0;
    let mut ends = 0;
    streams(result, &mut |captured| {
        bytes += captured.head.len() + captured.tail.len();
        ends += 2;
    });
    if bytes <= RESULT_OUTPUT_BYTES_MAX {
        return;
    }
    let share = RESULT_OUTPUT_BYTES_MAX / ends;
    streams(result, &mut |captured| {
        captured.head.truncate(share);
        let surplus = captured.tail.len().saturating_sub(share);
        captured.tail.drain(..surplus);
    });
}

/// The implementation of the hook service.
#[derive(Clone)]
pub(crate) struct HookGrpc {
    pub(crate) agent: Arc<Agent>,
    pub(crate) supervisors: Arc<HookSupervisors>,
    pub(crate) calls: HookCalls,
    /// The cluster's own sets.
    pub(crate) sets: Arc<HookSets>,
    pub(crate) copies: Arc<HookCopies>,
    pub(crate) sessions: Arc<sync::SetSessions>,
    /// Held by a rehearsal.
    pub(crate) rehearsals: Arc<tokio::sync::Mutex<()>>,
}

impl HookGrpc {
    fn complete(&self, env: Env) -> Env {
        complete(&self.agent, env)
    }

    /// Whether scripts would find older facts.
    fn is_behind(&self, facts_serial: u64) -> bool {
        self.agent.facts().serial() < facts_serial
    }

    fn data_dir(&self) -> String {
        data_dir(&self.agent)
    }
}

fn data_dir(agent: &Agent) -> String {
    agent.facts().data_dir().display().to_string()
}

/// Adds what only the node knows; `HOOK_KILL_TIMEOUT_S` is each script's own and set where it is started.
fn complete(agent: &Agent, env: Env) -> Env {
    env.on_node(agent.node_name().as_str(), Some(&data_dir(agent)))
}

/// A request that was checked.
struct Parsed {
    context: MasterContext,
    id: CallId,
    digest: RequestDigest,
    job: u64,
    request: HookRequest,
    /// The serial of the facts that scripts are to find at least.
    facts_serial: u64,
}

fn invalid(error: impl std::fmt::Display) -> Status {
    Status::invalid_argument(error.to_string())
}

impl Parsed {
    fn new(mut request: v1::RunHooksRequest) -> Result<Self, Status> {
        let context = MasterContext::parse(request.context.take())?;
        // Without what may differ when the call is repeated, later (hook rule B4) or by another master.
        let facts_serial = std::mem::take(&mut request.facts_serial);
        let with_copies = std::mem::take(&mut request.with_copies);
        let is_delay = |variable: &mut v1::EnvVariable| {
            variable.name.strip_prefix(VARIABLE_PREFIX) == Some(DELAY_VARIABLE)
        };
        let delay: Vec<v1::EnvVariable> = request.env.extract_if(.., is_delay).collect();
        let digest = RequestDigest::of(&request.encode_to_vec());
        request.env.extend(delay);
        request.with_copies = with_copies;
        let id = CallId::parse(&request.call_id).map_err(invalid)?;
        let job = request.job_id;
        Ok(Parsed { context, id, digest, job, request: request.try_into()?, facts_serial })
    }
}

/// Reads what is to be run.
impl TryFrom<v1::RunHooksRequest> for HookRequest {
    type Error = Status;

    fn try_from(mut request: v1::RunHooksRequest) -> Result<Self, Status> {
        let phase: HookPhase = convert::hooks::phase(request.phase).map_err(invalid)?;
        let extras = parse_extras(&mut request)?;
        let directory = match &extras.global {
            Some(global) if extras.only_global => global.directory.clone(),
            Some(_) | None => DirectoryName::new(&request.prefix, phase).map_err(invalid)?,
        };
        let env = parse_env(&request.env)?;
        let policy = request.policy.unwrap_or_default().try_into().map_err(invalid)?;
        Ok(HookRequest { directory, env, policy, extras })
    }
}

/// Reads what runs and is there beside the operation's own directory.
fn parse_extras(request: &mut v1::RunHooksRequest) -> Result<Extras, Status> {
    let (mut global, mut effects) = (None, Vec::new());
    if let Some(run) = request.global.take() {
        if run.effects.len() > EFFECTS_MAX {
            return Err(invalid(format!("too many effects: at most {EFFECTS_MAX} are allowed")));
        }
        let (phase, env) = (convert::hooks::phase(run.phase).map_err(invalid)?, parse_env(&run.env)?);
        let directory = |prefix: &str, env: Env, policy: Option<v1::HookPolicy>| {
            let directory = DirectoryName::new(prefix, phase).map_err(invalid)?;
            Ok::<_, Status>(GlobalRequest {
                directory,
                phase,
                env,
                policy: policy.unwrap_or_default().try_into().map_err(invalid)?,
            })
        };
        for v1::EffectRun { prefix, policy } in run.effects {
            effects.push(directory(&prefix, env.clone().set("HOOKS_PATH", &prefix), policy)?);
        }
        // In a post phase the global directory runs last, so the last effect can take its place.
        global =
            if run.effects_only { effects.pop() } else { Some(directory(GLOBAL_PREFIX, env, run.policy)?) };
    }
    if request.files.len() > FILES_MAX {
        return Err(invalid(format!("too many files: at most {FILES_MAX} are allowed")));
    }
    let mut files = BTreeMap::new();
    for file in std::mem::take(&mut request.files) {
        let not_text = |_| invalid(format!("the content of {} is not UTF-8", file.variable));
        files.insert(
            variable_name(&file.variable)?.to_owned(),
            String::from_utf8(file.content).map_err(not_text)?,
        );
    }
    let only_global = global.is_some() && request.prefix.is_empty();
    Ok(Extras { global, effects, only_global, with_copies: request.with_copies, files })
}

/// A variable's name without its prefix. In version 2 some end with a parameter's or a node's name.
fn variable_name(name: &str) -> Result<&str, Status> {
    let fine = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.');
    let bare = name.strip_prefix(VARIABLE_PREFIX);
    let bare = bare.filter(|name| !name.is_empty() && name.bytes().all(fine));
    bare.ok_or_else(|| invalid(format!("{name:?} is not a valid hook variable name")))
}

/// Reads the variables, each of which must have the prefix, once.
fn parse_env(variables: &[v1::EnvVariable]) -> Result<Env, Status> {
    let mut env = Env::new();
    for variable in variables {
        let name = variable_name(&variable.name)?;
        if env.get(name).is_some() {
            return Err(invalid(format!("{} is given twice", variable.name)));
        }
        env = env.set(name, variable.value.clone());
    }
    env.validate().map_err(invalid)?;
    Ok(env)
}

fn run_event(item: CallItem<ScriptResult, HookResult>) -> v1::RunHooksEvent {
    let event = match item {
        CallItem::Event(result) => Event::Script(result.into()),
        CallItem::Answer(result) => {
            let mut result = result.into();
            shorten(&mut result);
            Event::Result(result)
        }
        CallItem::Lost => Event::Lost(v1::RunLost {}),
    };
    v1::RunHooksEvent { event: Some(event) }
}

/// The only event of a call that was not begun.
fn facts_wanted() -> Events<v1::RunHooksEvent> {
    only(v1::RunHooksEvent { event: Some(Event::FactsWanted(v1::FactsWanted {})) })
}

/// The run goes on, with these scripts; none where that is not known.
fn going(scripts: Vec<String>) -> v1::RunHooksEvent {
    v1::RunHooksEvent { event: Some(Event::Going(v1::RunGoing { scripts })) }
}

impl HookService for HookGrpc {
    type RunHooksStream = Events<v1::RunHooksEvent>;

    async fn run_hooks(
        &self,
        request: Request<v1::RunHooksRequest>,
    ) -> Result<Response<Self::RunHooksStream>, Status> {
        let peer = Peer::of(&request)?.clone();
        let parsed = Parsed::new(request.into_inner())?;
        let _turn = self.agent.admit(&peer, parsed.context, Access::Write).await?;
        let Parsed { id, digest, job, mut request, facts_serial, .. } = parsed;
        request.env = self.complete(request.env);
        let found = look_up(&self.supervisors, &self.calls, id, digest, job, request).await;
        let (stream, scripts) = match found.map_err(|error| call_status(&error))? {
            HookCall::Answered(stream) => (*stream, Vec::new()),
            HookCall::New(_) if self.is_behind(facts_serial) => return Ok(Response::new(facts_wanted())),
            HookCall::New(run) => {
                let scripts = run.scripts();
                (
                    run.start(&self.supervisors, &self.calls).await.map_err(|error| call_status(&error))?,
                    scripts,
                )
            }
        };
        Ok(Response::new(forward(
            stream,
            self.agent.stopping().clone(),
            move || going(scripts.clone()),
            run_event,
        )))
    }

    type RunScriptStream = Events<v1::RunHooksEvent>;

    async fn run_script(
        &self,
        request: Request<v1::RunScriptRequest>,
    ) -> Result<Response<Self::RunScriptStream>, Status> {
        script::serve(self, request).await
    }

    async fn list_hooks(
        &self,
        request: Request<v1::ListHooksRequest>,
    ) -> Result<Response<v1::ListHooksResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let v1::ListHooksRequest { context, hooks_version } = request.into_inner();
        drop(self.agent.admit(&peer, MasterContext::parse(context)?, Access::Read).await?);
        let version =
            hooks_version.and_then(|number| muster_core::hooks::HooksVersion::parse(&number.to_string()));
        let (runner, sets) = (Arc::clone(self.supervisors.runner()), Arc::clone(&self.sets));
        let found = tokio::task::spawn_blocking(move || list::list(&runner, &sets, version)).await;
        let listed = found.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(v1::ListHooksResponse { data_dir: Some(self.data_dir()), ..listed }))
    }

    type SyncHooksStream = Events<v1::SyncHooksEvent>;

    async fn sync_hooks(
        &self,
        request: Request<Streaming<v1::SyncHooksInput>>,
    ) -> Result<Response<Self::SyncHooksStream>, Status> {
        let peer = Peer::of(&request)?.clone();
        Ok(Response::new(sync::open(self.clone(), peer, request.into_inner()).await?))
    }

    async fn check_hook_set(
        &self,
        request: Request<v1::CheckHookSetRequest>,
    ) -> Result<Response<v1::CheckHookSetResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let context = MasterContext::parse(request.into_inner().context)?;
        drop(self.agent.admit(&peer, context, Access::Read).await?);
        Ok(Response::new(sync::check(self).await?))
    }

    type RehearseHooksStream = Events<v1::RehearseReport>;

    async fn rehearse_hooks(
        &self,
        request: Request<Streaming<v1::RehearseInput>>,
    ) -> Result<Response<Self::RehearseHooksStream>, Status> {
        let peer = Peer::of(&request)?.clone();
        Ok(Response::new(rehearse::open(self.clone(), peer, request.into_inner()).await?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variable(name: &str, value: &str) -> v1::EnvVariable {
        v1::EnvVariable { name: name.to_owned(), value: value.to_owned() }
    }

    #[test]
    fn e3_values_pass_unharmed_and_names_are_checked() {
        let value = "a=b \"c\"\n$(d) \u{e9}";
        assert_eq!(parse_env(&[variable("GANETI_OP_ID", value)]).unwrap().get("OP_ID"), Some(value));
        for wrong in [
            vec![variable("OP_ID", "")],
            vec![variable("GANETI_", "")],
            vec![variable("GANETI_A B", "")],
            vec![variable("GANETI_A=B", "")],
            vec![variable("GANETI_A", "\0")],
            vec![variable("GANETI_A", "1"), variable("GANETI_A", "2")],
        ] {
            assert!(parse_env(&wrong).is_err(), "{wrong:?}");
        }
    }

    fn result(scripts: usize, bytes: usize) -> v1::HookResult {
        let captured =
            || Some(v1::Captured { head: vec![b'h'; bytes], tail: vec![b't'; bytes], ..Default::default() });
        let script = |_| v1::ScriptResult { stdout: captured(), stderr: captured(), ..Default::default() };
        v1::HookResult { scripts: (0..scripts).map(script).collect(), ..Default::default() }
    }

    #[test]
    fn a_result_always_fits_into_a_message() {
        let mut small = result(3, 32 * 1024);
        shorten(&mut small);
        assert_eq!(small, result(3, 32 * 1024));
        let mut large = result(200, 32 * 1024);
        shorten(&mut large);
        assert_eq!(large.scripts.len(), 200);
        assert!(large.encoded_len() < 4 * 1024 * 1024, "{}", large.encoded_len());
    }
}
