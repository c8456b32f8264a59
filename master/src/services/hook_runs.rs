//! `gnt-hooks run`, `history`, `cases` and `rehearse`: re-running a script for real with a job's environment, the
//! results of past runs, their recorded inputs, and rehearsing other scripts on those inputs.

use std::{path::PathBuf, pin::Pin, sync::Arc, time::Duration};

use futures::Stream;
use muster_core::{
    engine::{HookRerun, Job, meaning},
    hooks::{Class, HookPhase},
    model::Node,
};
use muster_proto::v1::{self, hook_runs_service_server::HookRunsService, run_again_event::Event};
use tokio::{
    sync::{SemaphorePermit, mpsc},
    task::spawn_blocking,
    time::{MissedTickBehavior, interval},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

use super::{
    access::ClientRequest, command::PLACES, history, hook_cases, post_runs, query::nodes_named, rehearse,
};
use crate::{
    leader::{cluster_handle::ClusterHandle, health::loss_rehearsal::rehearse_loss, state::LeaderState},
    nodes::{CallError, NodeClient, RunHooks},
};

/// A caller hears of a script at least this often.
const GOING_INTERVAL: Duration = Duration::from_secs(5);
/// A caller that reads nothing for so long is not told of the end.
const TELL_LIMIT: Duration = Duration::from_secs(30);
/// Events on their way to a caller: there are two, and signs of life.
const EVENTS_MAX: usize = 4;
/// Numbers of runs that are no job's begin here: no job is ever given so high a one.
const NOT_A_JOB: u64 = 1 << 62;

type Events = Pin<Box<dyn Stream<Item = Result<v1::RunAgainEvent, Status>> + Send>>;

pub(crate) struct HookRuns {
    pub(crate) term: std::sync::Arc<LeaderState>,
    pub(crate) store: PathBuf,
    /// Where this host's node has the cluster's facts.
    pub(crate) data_dir: PathBuf,
}

impl HookRunsService for HookRuns {
    type RunAgainStream = Events;

    async fn run_again(&self, request: Request<v1::RunAgainRequest>) -> Result<Response<Events>, Status> {
        let call = ClientRequest::of(&request)?;
        let user = call.user();
        let v1::RunAgainRequest { node, directory, script, job_id } = request.into_inner();
        call.audit(|it| (it.target, it.detail) = (node.clone(), format!("{directory}/{script}")));
        let cluster = self.term.handle.cluster()?;
        self.term.handle.confirm().await?;
        if script.is_empty() || script.contains('/') {
            return Err(Status::invalid_argument("specify the script by its file name within its directory"));
        }
        let node: &Node = nodes_named(&cluster, std::slice::from_ref(&node))?.remove(0);
        if node.offline {
            let text = format!("node {} is marked offline: cannot run scripts there", node.name);
            return Err(Status::failed_precondition(text));
        }
        let job = self.job(job_id).await?;
        let again = job.rerun(&directory, self.term.handle.nodes.local().name());
        let again = again.map_err(|why| Status::failed_precondition(why.to_string()))?;
        let client =
            self.term.handle.nodes.node(&node.name).map_err(|error| told(&node.name.to_string(), error))?;
        let place = PLACES.try_acquire().map_err(|_| {
            Status::resource_exhausted("too many commands are in progress on nodes; try again later")
        })?;
        tracing::info!(user, node = %node.name, directory, script, job = job_id, "re-running a hook script");
        let begun = v1::RunAgainBegun {
            job_summary: job.summary(),
            phase: v1::HookPhase::from(again.phase).into(),
            notes: notes(&job, &again, node, &directory),
        };
        let (events, stream) = mpsc::channel(EVENTS_MAX);
        let room = |_| Status::internal("a new channel has room");
        events.try_send(Ok(event(Event::Begun(begun)))).map_err(room)?;
        let run = Run {
            handle: self.term.handle.clone(),
            client,
            job: job_id,
            script,
            again,
            events,
            _place: place,
        };
        tokio::spawn(run.watch());
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn list_hook_runs(
        &self,
        request: Request<v1::ListHookRunsRequest>,
    ) -> Result<Response<v1::ListHookRunsResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let answer =
            history::search(self.term.handle.clone(), self.store.clone(), &call, request.into_inner())
                .await?;
        Ok(Response::new(answer))
    }

    async fn list_post_runs(
        &self,
        request: Request<v1::ListPostRunsRequest>,
    ) -> Result<Response<v1::ListPostRunsResponse>, Status> {
        self.term.handle.cluster()?;
        Ok(Response::new(post_runs::list(
            &self.term.handle,
            &request.into_inner().filter.unwrap_or_default(),
        )))
    }

    async fn dismiss_post_runs(
        &self,
        request: Request<v1::DismissPostRunsRequest>,
    ) -> Result<Response<v1::DismissPostRunsResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        post_runs::dismiss(&self.term.handle, &call, request.into_inner()).await.map(Response::new)
    }

    async fn list_hook_cases(
        &self,
        request: Request<v1::ListHookCasesRequest>,
    ) -> Result<Response<v1::ListHookCasesResponse>, Status> {
        self.term.handle.cluster()?;
        self.term.handle.store_is_written().await?;
        Ok(Response::new(
            hook_cases::list(self.store.clone(), self.data_dir.clone(), request.into_inner()).await?,
        ))
    }

    async fn rehearse_loss(
        &self,
        request: Request<v1::RehearseLossRequest>,
    ) -> Result<Response<v1::RehearseLossResponse>, Status> {
        let (call, name) = (ClientRequest::of(&request)?, request.into_inner().node);
        call.audit(|entry| entry.target.clone_from(&name));
        let cluster = self.term.handle.cluster()?;
        self.term.handle.confirm().await?;
        let node = nodes_named(&cluster, std::slice::from_ref(&name))?.remove(0);
        rehearse_loss(&self.term, &cluster, &node.name, call.user()).await.map(Response::new)
    }

    type RehearseStream = rehearse::Reports;

    async fn rehearse(
        &self,
        request: Request<Streaming<v1::RehearseInput>>,
    ) -> Result<Response<Self::RehearseStream>, Status> {
        let user = ClientRequest::of(&request)?.user();
        Ok(Response::new(rehearse::open(&self.term.handle, user, request.into_inner()).await?))
    }
}

impl HookRuns {
    /// A job, archived or not.
    async fn job(&self, id: u64) -> Result<Arc<Job>, Status> {
        if let Some(view) = self.term.handle.view.job(id) {
            return Ok(view.job);
        }
        let found = self.term.handle.finished_job(id).await?;
        found.ok_or_else(|| super::job_access::unknown(id))
    }
}

/// What the caller should know before the script runs.
fn notes(job: &Job, again: &HookRerun, node: &Node, directory: &str) -> Vec<String> {
    let mut notes = Vec::new();
    if !again.nodes.contains(&node.name) {
        let id = job.id();
        notes.push(format!("job {id} did not run {directory} on {}; running it there anyway", node.name));
    }
    if !job.done() {
        notes.push(format!("job {} has not finished yet", job.id()));
    }
    notes
}

fn event(event: Event) -> v1::RunAgainEvent {
    v1::RunAgainEvent { event: Some(event) }
}

pub(super) fn told(node: &str, error: CallError) -> Status {
    match error {
        CallError::NotReached(why) => {
            Status::failed_precondition(format!("node {node} is unreachable: {why}"))
        }
        CallError::Incompatible(why) => Status::failed_precondition(why),
        CallError::Refused { code, message, .. } => Status::new(code, format!("{node}: {message}")),
    }
}

/// A script that is run.
struct Run {
    handle: ClusterHandle,
    client: NodeClient,
    job: u64,
    script: String,
    again: HookRerun,
    events: mpsc::Sender<Result<v1::RunAgainEvent, Status>>,
    _place: SemaphorePermit<'static>,
}

impl Run {
    async fn watch(self) {
        let uuid = Uuid::new_v4();
        let run = call(uuid, &self.again);
        let node = self.client.name().clone();
        let mut signs = interval(GOING_INTERVAL);
        signs.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let running = self.client.run_script(&run, &self.script);
        tokio::pin!(running);
        let ended = loop {
            tokio::select! {
                ended = &mut running => break Some(ended),
                () = self.events.closed() => break None,
                () = self.handle.stop.cancelled() => break None,
                // A caller that does not read misses signs of life only.
                _ = signs.tick() => self.events.try_send(Ok(event(Event::Going(v1::RunAgainGoing {})))).unwrap_or_default(),
            }
        };
        let Some(ended) = ended else {
            // Nobody waits for it any more.
            let call_id = std::slice::from_ref(&run.call_id);
            if let Err(error) = self.handle.nodes.end_job(&node, run.job, call_id).await {
                tracing::warn!(%node, script = self.script, %error, "could not terminate a re-run script");
            }
            return;
        };
        let mut ended = ended.map_err(|error| told(node.as_str(), error));
        if ended.as_ref().is_ok_and(|script| self.again.policy.class(&script.outcome) <= Class::Warning) {
            let path = format!("{}/{}", self.again.phase.directory(&self.again.prefix), self.script);
            ended = post_runs::note_success(&self.handle, self.job, path).await.and(ended);
        }
        let done = ended.map(|script| {
            let (class, meaning) = meaning(self.again.phase, &self.again.policy, &script.outcome);
            let class = v1::ScriptClass::from(class).into();
            event(Event::Done(v1::RunAgainDone { script: Some(script.into()), class, meaning }))
        });
        // Who asked may be gone by now, or does not read.
        drop(self.events.send_timeout(done, TELL_LIMIT).await);
    }
}

/// The call: under an id of its own, so that it neither joins the job's run nor is answered with its answer, and under a
/// number that is no job's, so that nobody who ends a job ends it.
pub(super) fn call(uuid: Uuid, again: &HookRerun) -> RunHooks {
    let (number, _, _, _) = uuid.as_fields();
    let step = match again.phase {
        HookPhase::Pre => "pre",
        HookPhase::Post => "post",
        HookPhase::Failed => "failed",
    };
    RunHooks {
        call_id: format!("again-{}/{step}/1", uuid.simple()),
        job: NOT_A_JOB + u64::from(number),
        phase: again.phase,
        prefix: again.prefix.clone(),
        env: again.env.clone(),
        policy: again.policy.clone(),
        probe: false,
        global: None,
        files: again.files.clone(),
    }
}

/// Runs what blocks on a thread of its own.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    spawn_blocking(work).await.map_err(|error| Status::internal(error.to_string()))?
}

#[cfg(test)]
mod tests {
    use muster_core::hooks::{Env, HookPolicy};

    use super::*;

    #[test]
    fn a_run_has_an_id_and_a_number_that_no_job_has() {
        let again = HookRerun {
            phase: HookPhase::Failed,
            prefix: "node-add".to_owned(),
            env: Env::new().set("JOB_ID", "7"),
            files: [("ERROR_MESSAGE_PATH".to_owned(), "why".to_owned())].into(),
            policy: HookPolicy::default(),
            nodes: Vec::new(),
        };
        let (one, other) = (call(Uuid::from_u128(1), &again), call(Uuid::from_u128(1 << 96), &again));
        assert_eq!(one.call_id, "again-00000000000000000000000000000001/failed/1");
        assert_ne!((one.job, &one.call_id), (other.job, &other.call_id));
        assert!(one.job >= NOT_A_JOB && one.job < 1 << 63);
        assert_eq!((&one.env, &one.files, &one.prefix), (&again.env, &again.files, &again.prefix));
    }

    #[test]
    fn a_node_that_says_no_is_told_from_one_that_says_nothing() {
        let refused =
            |code| CallError::Refused { code, message: "there is no script x".to_owned(), newer_epoch: None };
        let status = told("node2", refused(tonic::Code::NotFound));
        assert_eq!((status.code(), status.message()), (tonic::Code::NotFound, "node2: there is no script x"));
        // Not "unavailable": that is said of a master.
        let silent = told("node2", CallError::NotReached("connection refused".to_owned()));
        assert_eq!(silent.code(), tonic::Code::FailedPrecondition);
        assert_eq!(silent.message(), "node node2 is unreachable: connection refused");
    }
}
