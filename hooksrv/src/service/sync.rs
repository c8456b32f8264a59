//! One hook sync on this node: it receives the file list, requests and receives the missing files, assembles and checks
//! the set, runs `hooks-sync-pre.d` of the previous set on it, and activates it.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use muster_core::ops::SYNC_PREFIX;
use muster_core::{
    hooks::{
        Class, Digest, Env, HookPhase, HookPolicy, HookResult, HookSet, HooksVersion, SET_BYTES_MAX,
        SET_ENTRIES_MAX, ScriptOutcome,
    },
    lint::SetFindings,
};
use muster_host::{HookStoreError, error_chain, set_digest, sync_all_below};
use muster_node::{
    Access, CallId, CallItem, Events, GOING_INTERVAL, MasterContext, RequestDigest, call_status,
};
use muster_proto::{
    convert::hookset::parse_entry,
    transport::Peer,
    v1::{self, sync_hooks_event::Event, sync_hooks_input::Input},
};
use tokio::{
    sync::mpsc,
    task::spawn_blocking,
    time::{MissedTickBehavior, interval, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use uuid::Uuid;

use super::{HookGrpc, invalid, parse_env};
use crate::{
    DirectoryName, HookRequest,
    hookset::{HookSets, SetLock},
    run_hooks,
};

/// The caller says what it wants within this.
const FIRST_LIMIT: Duration = Duration::from_secs(10);
/// The next piece comes within this; the master gives up earlier where nothing moves.
const INPUT_LIMIT: Duration = Duration::from_secs(60);
/// Events on their way to the caller.
const EVENTS_WAITING_MAX: usize = 16;
/// The runs of syncs belong to jobs of numbers that no job has: a master that greets this node ends them, as nobody waits
/// for them any more.
const JOB_FIRST: u64 = 1 << 63;
/// Characters of a script's output that are told.
const OUTPUT_CHARS_TOLD: usize = 2000;

/// The hook sync sessions of this node, one at a time.
#[derive(Debug, Default)]
pub(crate) struct SetSessions {
    turn: Arc<tokio::sync::Mutex<()>>,
    jobs: AtomicU64,
    /// Held while the set in use is compared for a caller: that reads all of it.
    check: Arc<tokio::sync::Mutex<()>>,
}

/// Events for the caller.
type EventSender = mpsc::Sender<Result<v1::SyncHooksEvent, Status>>;

/// What ends a session without the new set.
enum End {
    /// The set is not taken.
    Refused(v1::HookSetRefused),
    Failed(Status),
}

impl From<Status> for End {
    fn from(status: Status) -> Self {
        End::Failed(status)
    }
}

impl From<HookStoreError> for End {
    fn from(error: HookStoreError) -> Self {
        End::Failed(match &error {
            HookStoreError::Other { .. } | HookStoreError::Size { .. } => {
                Status::invalid_argument(error_chain(&error))
            }
            HookStoreError::File(_) | HookStoreError::Format(_) | HookStoreError::Missing { .. } => {
                Status::internal(error_chain(&error))
            }
        })
    }
}

/// What the caller said first.
struct Begin {
    context: MasterContext,
    digest: Digest,
    full: bool,
    /// Of the interface between the cluster and its scripts.
    version: HooksVersion,
    policy: HookPolicy,
    env: Env,
}

impl Begin {
    fn parse(wire: v1::SyncHooksBegin) -> Result<Self, Status> {
        let context = MasterContext::parse(wire.context)?;
        let variable =
            |variable: v1::HookSetVariable| v1::EnvVariable { name: variable.name, value: variable.value };
        let env: Vec<v1::EnvVariable> = wire.env.into_iter().map(variable).collect();
        let env = parse_env(&env)?;
        let version = env.get("HOOKS_VERSION").and_then(HooksVersion::parse).unwrap_or_default();
        Ok(Begin {
            context,
            version,
            digest: wire.digest.parse().map_err(invalid)?,
            full: wire.full,
            policy: wire.policy.unwrap_or_default().try_into().map_err(invalid)?,
            env,
        })
    }
}

/// Opens a session; it goes on in a task until the caller goes away.
///
/// # Errors
/// When the caller is refused, says something else, or another session goes on.
pub(super) async fn open(
    hooks: HookGrpc,
    peer: Peer,
    mut inputs: Streaming<v1::SyncHooksInput>,
) -> Result<Events<v1::SyncHooksEvent>, Status> {
    let first = timeout(FIRST_LIMIT, inputs.message()).await;
    let first =
        first.map_err(|_| Status::deadline_exceeded("timed out waiting for the name of the hook set"))??;
    let Some(v1::SyncHooksInput { input: Some(Input::Begin(begin)) }) = first else {
        return Err(invalid("the first message must name the hook set"));
    };
    let begin = Begin::parse(begin)?;
    drop(hooks.agent.admit(&peer, begin.context, Access::Write).await?);
    if hooks.agent.membership().is_none() {
        return Err(Status::failed_precondition("this host is not in a cluster yet"));
    }
    let turn = Arc::clone(&hooks.sessions.turn).try_lock_owned();
    let turn = turn.map_err(|_| Status::aborted("another sync of this node's hooks is running"))?;
    let turn = Arc::new(SetLock::new(Arc::clone(&hooks.sets), begin.digest, turn));
    let (events, receiver) = mpsc::channel(EVENTS_WAITING_MAX);
    let session = Session { hooks, peer, begin, turn, events: events.clone() };
    tokio::spawn(async move {
        let stopping = session.hooks.agent.stopping().clone();
        tokio::select! {
            () = events.closed() => tracing::info!("the caller aborted a hook sync"),
            () = stopping.cancelled() => {
                drop(events.try_send(Err(Status::unavailable("the node daemon is stopping"))));
            }
            () = session.run(inputs) => {}
        }
    });
    Ok(ReceiverStream::new(receiver))
}

struct Session {
    hooks: HookGrpc,
    peer: Peer,
    begin: Begin,
    turn: Arc<SetLock>,
    events: EventSender,
}

impl Session {
    async fn run(self, inputs: Streaming<v1::SyncHooksInput>) {
        let end = tokio::select! {
            end = self.sync(inputs) => end,
            () = signs_of_life(&self.events) => return,
        };
        let may_come_again = match &end {
            Ok(_) => false,
            Err(End::Refused(_)) => true,
            // A full disk is not kept full.
            Err(End::Failed(status)) => status.code() != tonic::Code::Internal,
        };
        let last = match end {
            Ok(used) => Ok(Event::Used(used)),
            Err(End::Refused(refused)) => {
                tracing::warn!(set = %self.begin.digest, reason = refused.reason, "refused a hook set");
                Ok(Event::Refused(refused))
            }
            Err(End::Failed(status)) => {
                tracing::warn!(set = %self.begin.digest, %status, "a hook sync failed");
                Err(status)
            }
        };
        // Before the caller hears of the end, so that its next sync finds nobody here.
        let Session { events, turn, .. } = self;
        // All threads that worked for this session have ended.
        if let Some(turn) = Arc::into_inner(turn) {
            tokio::select! {
                () = turn.end(may_come_again) => {}
                () = signs_of_life(&events) => return,
            }
        }
        drop(events.send(last.map(|event| v1::SyncHooksEvent { event: Some(event) })).await);
    }

    /// File work, under this session's turn also when nobody waits for it any more.
    async fn blocking<T: Send + 'static, E: Send + 'static>(
        &self,
        work: impl FnOnce(&HookSets) -> Result<T, E> + Send + 'static,
    ) -> Result<T, End>
    where
        End: From<E>,
    {
        let (turn, sets) = (Arc::clone(&self.turn), Arc::clone(&self.hooks.sets));
        let done = spawn_blocking(move || {
            let _held = turn;
            work(&sets)
        });
        Ok(done.await.map_err(|error| Status::internal(error.to_string()))??)
    }

    async fn sync(&self, mut inputs: Streaming<v1::SyncHooksInput>) -> Result<v1::HookSetUsed, End> {
        let set = self.list(&mut inputs).await?;
        let (digest, full) = (self.begin.digest, self.begin.full);
        if !full && self.blocking(move |sets| is_used(sets, &digest)).await? {
            return Ok(v1::HookSetUsed { switched: false, warnings: Vec::new() });
        }
        let set = Arc::new(set);
        let wanted: Vec<Digest> = {
            let set = Arc::clone(&set);
            self.blocking(move |sets| {
                // Known before its files come: those of a sync that breaks off stay by it.
                sets.store().insert_list(&set)?;
                Ok::<_, HookStoreError>(if full {
                    set.contents().into_keys().collect()
                } else {
                    sets.store().lacking(&set)
                })
            })
            .await?
        };
        let sha256 = wanted.iter().map(|digest| digest.as_bytes().to_vec()).collect();
        tell(&self.events, Event::Wanted(v1::HookFilesWanted { sha256 })).await?;
        self.receive(&mut inputs, wanted.into_iter().collect()).await?;
        let (made, findings) = {
            let (set, version, on_master) = (Arc::clone(&set), self.begin.version, self.is_on_master());
            let hooks_dir = self.hooks.supervisors.runner().hooks_dir().to_owned();
            self.blocking(move |sets| {
                sync_all_below(sets.store().dir())?;
                let made = sets.assemble(&set, &digest)?;
                let findings = sets.findings(version, on_master, &set, &made, &hooks_dir);
                Ok::<_, HookStoreError>((made, findings))
            })
            .await?
        };
        let mut warnings = self.checked(findings)?;
        warnings.extend(self.asked(&made, &warnings).await?);
        self.switch(made).await?;
        Ok(v1::HookSetUsed { switched: true, warnings })
    }

    async fn list(&self, inputs: &mut Streaming<v1::SyncHooksInput>) -> Result<HookSet, End> {
        let mut entries = Vec::new();
        loop {
            match next(inputs).await? {
                Input::Entries(part) => {
                    for entry in part.entries {
                        entries.push(parse_entry(entry).map_err(|error| invalid(error_chain(&error)))?);
                    }
                    if entries.len() > SET_ENTRIES_MAX {
                        return Err(
                            invalid(format!("a hook set has at most {SET_ENTRIES_MAX} entries")).into()
                        );
                    }
                }
                Input::Listed(_) => break,
                Input::Begin(_) | Input::Piece(_) | Input::Sent(_) => return Err(out_of_order().into()),
            }
        }
        let set = HookSet::try_from(entries).map_err(invalid)?;
        match set_digest(&set) == self.begin.digest {
            true => Ok(set),
            false => Err(invalid("the file list does not match the digest of the hook set").into()),
        }
    }

    async fn receive(
        &self,
        inputs: &mut Streaming<v1::SyncHooksInput>,
        mut wanted: BTreeSet<Digest>,
    ) -> Result<(), End> {
        let (mut bytes, mut total) = (Vec::new(), 0_u64);
        let mut file = None;
        loop {
            let piece = match next(inputs).await? {
                Input::Piece(piece) => piece,
                Input::Sent(_) if file.is_none() => return Ok(()),
                Input::Sent(_) | Input::Begin(_) | Input::Entries(_) | Input::Listed(_) => {
                    return Err(out_of_order().into());
                }
            };
            let digest = Digest::from_slice(&piece.sha256).map_err(invalid)?;
            let is_next = file.map_or_else(|| wanted.remove(&digest), |file| file == digest);
            total = total.saturating_add(u64::try_from(piece.data.len()).unwrap_or(u64::MAX));
            if !is_next || total > SET_BYTES_MAX {
                return Err(invalid("received file content that was not requested").into());
            }
            bytes.extend_from_slice(&piece.data);
            file = (!piece.last).then_some(digest);
            if piece.last {
                let bytes = std::mem::take(&mut bytes);
                self.blocking(move |sets| sets.store().put(&digest, &bytes)).await?;
            }
        }
    }

    /// Whether the master is on this host.
    fn is_on_master(&self) -> bool {
        self.begin.env.get("MASTER") == Some(self.hooks.agent.node_name().as_str())
    }

    fn checked(&self, findings: SetFindings) -> Result<Vec<String>, End> {
        let SetFindings { errors, warnings } = findings;
        if errors.is_empty() {
            return Ok(warnings);
        }
        let reason = format!("the hook set would not work on this node: {}", errors.join("; "));
        Err(End::Refused(v1::HookSetRefused { reason, warnings }))
    }

    /// Has the set before, and this node's own hooks, say whether the new one may be used; their warnings.
    async fn asked(&self, made: &Path, told: &[String]) -> Result<Vec<String>, End> {
        let directory = DirectoryName::new(SYNC_PREFIX, HookPhase::Pre).expect("the prefix is a good one");
        let policy = self.begin.policy.of(directory.as_str());
        let old = self.blocking(HookSets::current).await?;
        let env = self
            .hooks
            .complete(self.begin.env.clone())
            .set("HOOK_SET_OLD", old.map(|old| old.digest.to_string()).unwrap_or_default())
            .set("HOOK_SET_NEW", self.begin.digest.to_string())
            .set("HOOK_SET_PATH", made.to_string_lossy());
        let job = JOB_FIRST + self.hooks.sessions.jobs.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let id = CallId::parse(&format!("{SYNC_PREFIX}/{}", Uuid::new_v4()))
            .expect("a prefix and a uuid are a call id");
        let digest = RequestDigest::of(id.as_str().as_bytes());
        let request = HookRequest::new(directory, env, policy.clone());
        // The caller may go away while scripts run: nobody waits for them then.
        let ended = EndRuns { hooks: self.hooks.clone(), job };
        let stream = run_hooks(&self.hooks.supervisors, &self.hooks.calls, id, digest, job, request).await;
        let result = match stream.map_err(|error| call_status(&error))?.end().await {
            CallItem::Answer(answer) => answer,
            CallItem::Lost | CallItem::Event(_) => {
                HookResult { failure: Some("the run was lost".to_owned()), ..HookResult::default() }
            }
        };
        drop(ended);
        verdict(&policy, &result)
            .map_err(|reason| End::Refused(v1::HookSetRefused { reason, warnings: told.to_vec() }))
    }

    async fn switch(&self, made: std::path::PathBuf) -> Result<(), End> {
        let (agent, peer) = (Arc::clone(&self.hooks.agent), self.peer.clone());
        let (context, digest) = (self.begin.context, self.begin.digest);
        let (turn, sets) = (Arc::clone(&self.turn), Arc::clone(&self.hooks.sets));
        // A task of its own: the caller may go away, and what is held must be so until the switch is over.
        let switching = tokio::spawn(async move {
            // No master of a newer epoch has called when the set changes.
            let _admitted = agent.admit(&peer, context, Access::Write).await?;
            if agent.membership().is_none() {
                return Err(Status::failed_precondition("this host has left the cluster").into());
            }
            let switched = spawn_blocking(move || {
                let _held = turn;
                sets.switch(&made)
            });
            switched.await.map_err(|error| Status::internal(error.to_string()))??;
            tracing::info!(set = %digest, "switched to a new hook set");
            agent.changed();
            Ok::<_, End>(())
        });
        switching.await.map_err(|error| Status::internal(error.to_string()))?
    }
}

async fn tell(events: &EventSender, event: Event) -> Result<(), Status> {
    let event = Ok(v1::SyncHooksEvent { event: Some(event) });
    events.send(event).await.map_err(|_| Status::cancelled("the caller disconnected"))
}

/// Ends when nobody listens any more.
async fn signs_of_life(events: &EventSender) {
    let mut signs = interval(GOING_INTERVAL);
    signs.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        signs.tick().await;
        if tell(events, Event::Going(v1::HookSetGoing {})).await.is_err() {
            return;
        }
    }
}

/// Compares the set in use with its list.
///
/// # Errors
/// When it can't be read.
pub(super) async fn check(hooks: &HookGrpc) -> Result<v1::CheckHookSetResponse, Status> {
    let sets = Arc::clone(&hooks.sets);
    let turn = Arc::clone(&hooks.sessions.check).lock_owned().await;
    let checked = spawn_blocking(move || {
        let _held = turn;
        sets.check_current()
    });
    let checked = checked.await;
    let checked = checked.map_err(|error| Status::internal(error.to_string()))?;
    let checked = checked.map_err(|error| Status::internal(error_chain(&error)))?;
    Ok(v1::CheckHookSetResponse {
        digest: checked.digest.map(|digest| digest.to_string()),
        changed: checked.changed,
    })
}

/// Ends the runs of a session when it is dropped; those that have ended are not disturbed.
struct EndRuns {
    hooks: HookGrpc,
    job: u64,
}

impl Drop for EndRuns {
    fn drop(&mut self) {
        let (calls, job) = (self.hooks.calls.clone(), self.job);
        tokio::spawn(async move { calls.end_job(job).await });
    }
}

fn is_used(sets: &HookSets, digest: &Digest) -> Result<bool, HookStoreError> {
    let checked = sets.check_current()?;
    Ok(checked.digest == Some(*digest) && checked.changed.is_empty())
}

fn out_of_order() -> Status {
    invalid("received a message out of order")
}

async fn next(inputs: &mut Streaming<v1::SyncHooksInput>) -> Result<Input, Status> {
    let next = timeout(INPUT_LIMIT, inputs.message()).await;
    let next =
        next.map_err(|_| Status::deadline_exceeded("timed out waiting for the next part of the hook set"))??;
    next.and_then(|next| next.input).ok_or_else(out_of_order)
}

/// Warnings of scripts that allow, or why one does not.
fn verdict(policy: &HookPolicy, result: &HookResult) -> Result<Vec<String>, String> {
    let (mut objections, mut warnings) = (Vec::new(), Vec::new());
    objections.extend(result.failure.clone());
    for script in &result.scripts {
        let output: String = format!("{}{}", script.stderr.text(), script.stdout.text())
            .chars()
            .take(OUTPUT_CHARS_TOLD)
            .collect();
        let mut line =
            format!("{}: {}: {}", script.name, script.outcome.text(), output.trim_end().replace('\n', " | "));
        if matches!(script.outcome, ScriptOutcome::NotExecutable { .. }) {
            // It would refuse the set that mends it, for ever.
            line += &format!(
                " (to override it, put a script of the same name in this node's local {SYNC_PREFIX}-pre.d)"
            );
        }
        match policy.class(&script.outcome) {
            Class::Success => {}
            Class::Warning => warnings.push(line),
            Class::Deferred | Class::Error => objections.push(line),
        }
    }
    match objections.is_empty() {
        true => Ok(warnings),
        false => Err(format!("{SYNC_PREFIX}-pre.d refused it: {}", objections.join("; "))),
    }
}
