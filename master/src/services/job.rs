//! The job service: shows, watches, cancels, retries and archives jobs, and controls the queue.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::Stream;
use muster_core::{
    access::Need,
    certificates::ClientRole,
    engine::{Job, WaitReason},
};
use muster_proto::{
    convert::{approval, effects::Audience, job as convert},
    v1::{self, job_event::Event, job_service_server::JobService},
};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::{
    access::{ClientRequest, denied},
    job_access::{check_control, check_visible, unknown},
    job_approval::{asking_job, decide},
    job_list::{list, reason},
};
use crate::{
    driver::{ArchiveWhich, Command, QueueChange, QueueFacts, Waiting, view::JobView},
    leader::cluster_handle::ClusterHandle,
};

/// Events a slow follower may lag behind.
const FOLLOW_EVENTS_MAX: usize = 64;
/// How often a script that follows a waiting job is looked at again: it may wait for ever since another job came between.
const CYCLE_PERIOD: Duration = Duration::from_secs(5);
/// Jobs that one request may archive by their numbers.
const ARCHIVE_IDS_MAX: usize = 10_000;

pub(crate) struct Jobs(pub(crate) ClusterHandle);

impl JobService for Jobs {
    async fn get_job(&self, request: Request<v1::GetJobRequest>) -> Result<Response<v1::Job>, Status> {
        let (id, call) = (request.get_ref().id, ClientRequest::of(&request)?);
        check_visible(&self.0, &call, id).await?;
        let Some(view) = self.0.view.job(id) else {
            let job = self.finished(id).await?;
            return Ok(Response::new(self.finished_whole(&job, &call.audience())));
        };
        let waiting = if view.job.over() { Waiting::new() } else { self.0.ask(Command::Waiting).await? };
        let cluster = self.0.view.cluster();
        let job = v1::Job {
            hooks: view.hooks.as_deref().map(Into::into),
            progress: view.progress.as_ref().map(Into::into),
            approval: asking_job(&self.0.view, id).and_then(|job| approval::whole(&job)),
            ..convert::job_whole(&view.job, reason(&view.job, &waiting), cluster.as_deref(), &call.audience())
        };
        Ok(Response::new(job))
    }

    async fn list_jobs(
        &self,
        request: Request<v1::ListJobsRequest>,
    ) -> Result<Response<v1::ListJobsResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        list(&self.0, &call, request.into_inner(), |_| true).await.map(Response::new)
    }

    type FollowJobStream = Pin<Box<dyn Stream<Item = Result<v1::JobEvent, Status>> + Send>>;

    async fn follow_job(
        &self,
        request: Request<v1::FollowJobRequest>,
    ) -> Result<Response<Self::FollowJobStream>, Status> {
        let v1::FollowJobRequest { id, parent_job } = *request.get_ref();
        let call = ClientRequest::of(&request)?;
        check_visible(&self.0, &call, id).await?;
        let parent = Some(parent_job).filter(|parent| *parent != 0 && !call.is_confined());
        let (events, stream) = mpsc::channel::<Result<_, Status>>(FOLLOW_EVENTS_MAX);
        let stream = ReceiverStream::from(stream);
        let Some(views) = self.0.view.follow(id) else {
            let job = self.finished(id).await?;
            if self.0.view.finished_job(id).is_some() {
                // It never changes again.
                let (_, views) = watch::channel(JobView { job, progress: None, hooks: None });
                tokio::spawn(follow(self.0.clone(), views, None, call.audience(), events));
            } else {
                let done = event(Event::Done(self.finished_whole(&job, &call.audience())));
                events.try_send(Ok(done)).map_err(|_| Status::internal("a new channel has room"))?;
            }
            return Ok(Response::new(Box::pin(stream)));
        };
        if let Some(parent) = parent {
            may_follow(&self.0, parent, id).await?;
        }
        tokio::spawn(follow(self.0.clone(), views, parent, call.audience(), events));
        Ok(Response::new(Box::pin(stream)))
    }

    async fn cancel_job(
        &self,
        request: Request<v1::CancelJobRequest>,
    ) -> Result<Response<v1::CancelJobResponse>, Status> {
        let v1::CancelJobRequest { id, kill } = *request.get_ref();
        let call = ClientRequest::of(&request)?;
        check_control(&self.0, &call, id)?;
        if kill {
            call.audit(|it| it.detail = "kill".to_owned());
            // It would cut the site's post hooks short.
            call.who.require(Need::Cluster(ClientRole::Operator), "killing a job").map_err(denied)?;
        }
        let result = self.0.ask(|reply| Command::Cancel(id, kill, reply)).await?;
        Ok(Response::new(v1::CancelJobResponse { message: result.map_err(|why| self.refusal(id, why))? }))
    }

    async fn retry_job(
        &self,
        request: Request<v1::RetryJobRequest>,
    ) -> Result<Response<v1::RetryJobResponse>, Status> {
        let (job, call) = (request.get_ref().id, ClientRequest::of(&request)?);
        check_control(&self.0, &call, job)?;
        let caller = Box::new(call.who.caller.clone());
        let result = self.0.ask(|reply| Command::RetryJob { job, caller, reply }).await?;
        Ok(Response::new(v1::RetryJobResponse { message: result.map_err(|why| self.refusal(job, why))? }))
    }

    async fn decide_job(
        &self,
        request: Request<v1::DecideJobRequest>,
    ) -> Result<Response<v1::DecideJobResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        decide(&self.0, &call, request.into_inner()).await.map(Response::new)
    }

    async fn archive_jobs(
        &self,
        request: Request<v1::ArchiveJobsRequest>,
    ) -> Result<Response<v1::ArchiveJobsResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let v1::ArchiveJobsRequest { ids, older_than_ms } = request.into_inner();
        if ids.is_empty() == older_than_ms.is_none() || ids.len() > ARCHIVE_IDS_MAX {
            let right = format!("expected either 1 to {ARCHIVE_IDS_MAX} ids or older_than_ms");
            return Err(Status::invalid_argument(right));
        }
        let which = older_than_ms.map_or(ArchiveWhich::Ids(ids), ArchiveWhich::OlderThan);
        let answer = self.0.ask(|reply| Command::Archive(which, reply)).await?;
        call.audit(|it| it.detail = format!("{} archived: {:?}", answer.archived.len(), answer.archived));
        let kept = answer.kept.into_iter().map(|(id, reason)| v1::KeptJob { id, reason }).collect();
        Ok(Response::new(v1::ArchiveJobsResponse { archived: answer.archived, kept }))
    }

    async fn get_queue(&self, _: Request<v1::GetQueueRequest>) -> Result<Response<v1::QueueInfo>, Status> {
        let facts = self.0.ask(|reply| Command::Queue(QueueChange::default(), reply)).await?;
        Ok(Response::new(queue_info(facts)))
    }

    async fn set_queue(
        &self,
        request: Request<v1::SetQueueRequest>,
    ) -> Result<Response<v1::QueueInfo>, Status> {
        let v1::SetQueueRequest { drained, paused } = *request.get_ref();
        let words =
            [("drained", drained), ("paused", paused)].map(|(name, on)| on.map(|on| format!("{name} {on}")));
        ClientRequest::of(&request)?
            .audit(|it| it.detail = Vec::from_iter(words.into_iter().flatten()).join(", "));
        let change = QueueChange { drained, paused };
        Ok(Response::new(queue_info(self.0.ask(|reply| Command::Queue(change, reply)).await?)))
    }
}

impl Jobs {
    fn refusal(&self, id: u64, why: String) -> Status {
        match self.0.view.job_uuid(id) {
            None => Status::not_found(why),
            Some(_) => Status::failed_precondition(why),
        }
    }

    async fn finished(&self, id: u64) -> Result<Arc<Job>, Status> {
        self.0.finished_job(id).await?.ok_or_else(|| unknown(id))
    }

    fn finished_whole(&self, job: &Job, audience: &Audience) -> v1::Job {
        let archived = self.0.view.finished_job(job.id()).is_none();
        v1::Job { archived, ..convert::job_whole(job, None, None, audience) }
    }
}

/// Refuses a script that would wait for ever.
async fn may_follow(handle: &ClusterHandle, parent: u64, job: u64) -> Result<(), Status> {
    let answer = handle.ask(|reply| Command::Follow { parent, job, reply }).await?;
    answer.map_err(Status::failed_precondition)
}

fn queue_info(facts: QueueFacts) -> v1::QueueInfo {
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    v1::QueueInfo {
        drained: facts.state.drained,
        paused: facts.state.paused,
        waiting: count(facts.waiting),
        running: count(facts.running),
        blocked: count(facts.blocked),
        ended: count(facts.ended),
        archived: facts.archived,
        waiting_max: count(facts.waiting_max),
        running_max: count(facts.running_max),
    }
}

fn event(event: Event) -> v1::JobEvent {
    v1::JobEvent { event: Some(event) }
}

/// Sends what is new at each change of the job, to its end.
async fn follow(
    handle: ClusterHandle,
    mut views: watch::Receiver<JobView>,
    parent: Option<u64>,
    audience: Audience,
    events: mpsc::Sender<Result<v1::JobEvent, Status>>,
) {
    let mut lines = 0;
    let mut status = None;
    let mut progress = None;
    loop {
        let view = views.borrow_and_update().clone();
        let job = &view.job;
        let mut news = Vec::new();
        news.extend(job.log[lines.min(job.log.len())..].iter().map(convert::log_event));
        lines = job.log.len();
        if view.progress != progress {
            progress = view.progress;
            news.extend(progress.as_ref().map(|progress| event(Event::Progress(progress.into()))));
        }
        let waiting = match waiting_now(&handle, job).await {
            Some(waiting) => waiting,
            None => return,
        };
        let reason = reason(job, &waiting);
        let now = v1::JobStatus::from(job.status(reason.is_some_and(WaitReason::blocks)));
        if status != Some(now) {
            status = Some(now);
            news.push(event(Event::Status(now.into())));
        }
        if job.over() {
            let whole = convert::job_whole(job, reason, handle.view.cluster().as_deref(), &audience);
            news.push(event(Event::Done(whole)));
        }
        for event in news {
            if events.send(Ok(event)).await.is_err() {
                return;
            }
        }
        if job.over() || !changed(&handle, &mut views, job, parent, &events).await {
            return;
        }
    }
}

/// Waits for the job's next change; false when there will be none, or the script that follows it would wait for ever.
async fn changed(
    handle: &ClusterHandle,
    views: &mut watch::Receiver<JobView>,
    job: &Job,
    parent: Option<u64>,
    events: &mpsc::Sender<Result<v1::JobEvent, Status>>,
) -> bool {
    let Some(parent) = parent.filter(|_| job.started_ms.is_none()) else {
        return changed_or_left(views, events).await;
    };
    loop {
        tokio::select! {
            goes_on = changed_or_left(views, events) => return goes_on,
            () = tokio::time::sleep(CYCLE_PERIOD) => {}
        }
        if let Err(why) = may_follow(handle, parent, job.id()).await {
            drop(events.send(Err(why)).await);
            return false;
        }
    }
}

/// Waits for a change; false when there will be none, or the client has gone. A job may wait for days, and clients that come
/// and go meanwhile leave nothing behind.
async fn changed_or_left<T, E>(views: &mut watch::Receiver<T>, events: &mpsc::Sender<E>) -> bool {
    tokio::select! {
        changed = views.changed() => changed.is_ok(),
        () = events.closed() => false,
    }
}

async fn waiting_now(handle: &ClusterHandle, job: &Job) -> Option<Waiting> {
    if job.started_ms.is_some() || job.over() {
        return Some(Waiting::new());
    }
    handle.ask(Command::Waiting).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_follower_of_a_job_that_waits_ends_with_its_client() {
        let (view, mut views) = watch::channel(0);
        let (events, client) = mpsc::channel::<()>(1);
        view.send_replace(1);
        assert!(changed_or_left(&mut views, &events).await);
        drop(client);
        assert!(!changed_or_left(&mut views, &events).await, "the client has gone");
        let (events, _client) = mpsc::channel::<()>(1);
        drop(view);
        assert!(!changed_or_left(&mut views, &events).await, "there is no such job any more");
    }
}
