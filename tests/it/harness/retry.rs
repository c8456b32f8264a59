//! Calls that are repeated until a master answers: however often it dies, and whichever of several hosts it is on.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use muster_core::refusal::Reason;
use muster_proto::transport::{is_not_the_master, refusal_of};
use muster_proto::v1;
use muster_proto::v1::job_event::Event;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_proto::v1::operation_service_client::OperationServiceClient;
use muster_tests::rpc::{self, RpcError};
use tokio::time::timeout;
use tonic::Code;

/// A master that is killed and started is back long before this, and a job is over that has to begin anew under one master after
/// the other, also on a slow machine; a repetition that goes on longer is a fault.
const ANSWER_LIMIT: Duration = Duration::from_secs(300);
/// One try: a paused or dying master must not hold a client longer.
pub(crate) const TRY_LIMIT: Duration = Duration::from_secs(5);
/// Between two tries while nobody listens. Eight clients that tried all the time would take the processors from the daemons that they
/// wait for.
const TRY_AGAIN: Duration = Duration::from_millis(100);

/// The sockets at which a master may answer; the one that did not is left for the next one.
#[derive(Debug)]
pub(crate) struct Masters {
    sockets: Vec<PathBuf>,
    next: AtomicUsize,
}

impl Masters {
    pub(crate) fn new(sockets: impl IntoIterator<Item = PathBuf>) -> Self {
        Masters { sockets: sockets.into_iter().collect(), next: AtomicUsize::new(0) }
    }

    /// Submits until there is an answer. The request id is the job's reason, too.
    pub(crate) fn submit(&self, request_id: &str, operation: &v1::Operation, dry_run: bool) -> u64 {
        let request = v1::SubmitRequest {
            operation: Some(operation.clone()),
            dry_run,
            request_id: request_id.to_owned(),
            reason: request_id.to_owned(),
            ..Default::default()
        };
        self.until_answered(request_id, |socket| {
            let request = request.clone();
            rpc::call(socket, TRY_LIMIT, |channel| async move {
                OperationServiceClient::new(channel).submit(request).await
            })
        })
        .into_inner()
        .job_id
    }

    /// Follows a job to its end, across the deaths of masters.
    pub(crate) fn follow(&self, id: u64) -> v1::Job {
        self.until_answered(&format!("job {id}"), |socket| {
            rpc::call(socket, ANSWER_LIMIT, |channel| async move {
                let request = v1::FollowJobRequest { id, ..Default::default() };
                // A daemon that is frozen says nothing, and keeps the connection.
                let quiet = |_| tonic::Status::unavailable("nothing was heard of the job for a while");
                let mut jobs = JobServiceClient::new(channel);
                let mut events =
                    timeout(TRY_LIMIT, jobs.follow_job(request)).await.map_err(quiet)??.into_inner();
                while let Some(event) = timeout(TRY_LIMIT, events.message()).await.map_err(quiet)?? {
                    if let Some(Event::Done(job)) = event.event {
                        return Ok(job);
                    }
                }
                Err(tonic::Status::unavailable("the stream ended before the job"))
            })
        })
    }

    /// Tries again while the master or a node that the job needs is away. Any other refusal, or a lasting absence, is a fault.
    fn until_answered<T>(&self, what: &str, mut attempt: impl FnMut(&Path) -> Result<T, RpcError>) -> T {
        let deadline = Instant::now() + ANSWER_LIMIT;
        loop {
            let socket = &self.sockets[self.next.load(Ordering::Relaxed) % self.sockets.len()];
            let error = match attempt(socket) {
                Ok(answer) => return answer,
                Err(error) => error,
            };
            if let RpcError::Status(status) = &error {
                let away = matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled)
                    || refusal_of(status).cause.reason == Reason::NodeUnavailable;
                assert!(
                    away || status.code() == Code::Internal || is_not_the_master(status),
                    "{what}: {error}"
                );
            }
            assert!(Instant::now() < deadline, "{what}: not answered within {ANSWER_LIMIT:?}: {error}");
            self.next.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(TRY_AGAIN);
        }
    }
}
