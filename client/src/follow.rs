//! Submits operations and follows jobs to completion, across restarts of the master.

use std::time::Duration;

use muster_proto::{
    transport::{CONNECT_LIMIT, WARNING, is_not_the_master},
    v1::{FollowJobRequest, GetJobRequest, Job, JobEvent, SubmitRequest, job_event},
};
use tokio::time::{Instant, timeout};
use tonic::{Code, Response, Status};

use crate::{
    Error,
    callback::parent_job,
    connection::{Master, answer},
};

/// How long a master may be away in one go: long enough for its restart.
const AWAY_LIMIT: Duration = Duration::from_secs(60);
/// A master that is back by then was never away.
const NOTICE_AFTER: Duration = Duration::from_secs(3);
/// The first pause before another try; it doubles.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
/// The longest pause between two tries.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A job that has been quiet for so long is asked what it is doing; twice as long each time, up to a minute.
const QUIET_FIRST: Duration = Duration::from_secs(1);
const QUIET_MAX: Duration = Duration::from_secs(60);

/// A progress update for a job.
#[derive(Debug)]
pub enum Update<'a> {
    /// The master tells everything again from the job's start.
    Anew,
    Event(&'a JobEvent),
    /// Nothing was told for a while: this is what the job is doing.
    Quiet(&'a Job),
    /// The connection is lost; it is tried for so long.
    Away(Duration),
}

/// How long a question is asked again.
const ASK_LIMIT: Duration = Duration::from_secs(10);

/// Asks something that changes nothing, again where the master is lost: it restarts, or another host takes over.
///
/// # Errors
/// What the master answered, or why there was none within 10 s.
pub async fn ask<T, F>(master: &Master, call: impl Fn(Master) -> F) -> Result<T, Status>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let (since, mut away) = (Instant::now(), Away::default());
    loop {
        match answer(call(master.clone())).await {
            Err(status) if is_away(master, &status) && since.elapsed() < ASK_LIMIT => {
                away.pause().await;
                master.look_again().await;
            }
            answered => return answered,
        }
    }
}

/// Submits an operation, and gives its job's number: the job is durable then. The request id makes a repeat harmless, so a lost
/// answer is asked for again; one is drawn where there is none.
///
/// # Errors
/// When the master refuses it, or does not come back. It may have taken it then.
pub async fn submit(
    master: &Master,
    mut request: SubmitRequest,
    mut away_for: impl FnMut(Duration),
) -> Result<u64, Error> {
    if request.request_id.is_empty() {
        request.request_id = uuid::Uuid::new_v4().to_string();
    }
    let mut away = Away::default();
    loop {
        match answer(master.operations().submit(request.clone())).await {
            Ok(submitted) => return Ok(submitted.job_id),
            Err(status) if !is_away(master, &status) && !away.goes_on(&status) => return Err(status.into()),
            Err(status) => {
                if away.pause().await == Patience::Ended {
                    return Err(perhaps_submitted(status.into()));
                }
                master.look_again().await;
                if away.is_new() {
                    away_for(AWAY_LIMIT);
                }
            }
        }
    }
}

/// The master may have died between taking a job and saying so.
fn perhaps_submitted(error: Error) -> Error {
    let Error::Unreachable(why) = error else { return error };
    Error::Unreachable(format!("{why}; it may have accepted the job: check gnt-job list when it is back"))
}

/// Follows a job to its end and hands over what is told of it; ends early when `tell` fails.
///
/// # Errors
/// When the master refuses it or does not come back, and those of `tell`.
pub async fn follow<E: From<Error>>(
    master: &Master,
    id: u64,
    mut tell: impl FnMut(Update<'_>) -> Result<(), E>,
) -> Result<Job, E> {
    let mut away = Away::default();
    let request = FollowJobRequest { id, parent_job: parent_job()?.unwrap_or_default() };
    loop {
        let lost = match follow_once(master, request, &mut away, &mut tell).await {
            Ok(job) => return Ok(job),
            Err(Ended::Status(status)) if is_away(master, &status) || away.goes_on(&status) => status,
            Err(Ended::Status(status)) => return Err(Error::from(status).into()),
            Err(Ended::Untold(error)) => return Err(error),
        };
        if away.pause().await == Patience::Ended {
            let why = Error::from(lost);
            return Err(Error::Unreachable(format!(
                "{why}; job {id} continues when the master is back; to follow it: gnt-job watch {id}"
            ))
            .into());
        }
        master.look_again().await;
        if away.is_new() {
            tell(Update::Away(AWAY_LIMIT))?;
        }
        tell(Update::Anew)?;
    }
}

async fn follow_once<E>(
    master: &Master,
    request: FollowJobRequest,
    away: &mut Away,
    tell: &mut impl FnMut(Update<'_>) -> Result<(), E>,
) -> Result<Job, Ended<E>> {
    let mut events = answer(master.jobs().follow_job(request)).await?;
    let mut quiet = QUIET_FIRST;
    loop {
        let Ok(event) = timeout(quiet, events.message()).await else {
            quiet = (quiet * 2).min(QUIET_MAX);
            let job = what_it_does(master, request.id).await?;
            if job.phase == "done" {
                return Err(Status::unavailable("it has stopped reporting on the job").into());
            }
            tell(Update::Quiet(&job)).map_err(Ended::Untold)?;
            continue;
        };
        let Some(event) = event? else { break };
        quiet = QUIET_FIRST;
        *away = Away::default();
        tell(Update::Event(&event)).map_err(Ended::Untold)?;
        if let Some(job_event::Event::Done(job)) = event.event {
            return Ok(job);
        }
    }
    Err(Status::unavailable("the master closed the stream before the job finished").into())
}

/// What a job is doing. Where another master may be in its place, one that says nothing is not waited for: its host may be frozen.
async fn what_it_does(master: &Master, id: u64) -> Result<Job, Status> {
    let mut jobs = master.jobs();
    let asked = answer(jobs.get_job(GetJobRequest { id }));
    if !master.may_be_elsewhere() {
        return asked.await;
    }
    let silent = |_| Err(Status::unavailable("it is not responding"));
    timeout(CONNECT_LIMIT, asked).await.unwrap_or_else(silent)
}

/// Why a stream ended before its job.
pub(crate) enum Ended<E> {
    Status(Status),
    Untold(E),
}

impl<E> From<Status> for Ended<E> {
    fn from(status: Status) -> Self {
        Ended::Status(status)
    }
}

/// Whether a call may have better luck a moment later, with the same master or with another one.
pub(crate) fn is_away(master: &Master, status: &Status) -> bool {
    connection_lost(status) || master.may_be_elsewhere() && is_not_the_master(status)
}

fn connection_lost(status: &Status) -> bool {
    std::error::Error::source(status).is_some()
        || matches!(
            status.code(),
            Code::Unavailable | Code::Cancelled | Code::Unknown | Code::Aborted | Code::DeadlineExceeded
        )
}

/// Whether to try again.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Patience {
    Left,
    /// The limit has passed.
    Ended,
}

/// How long the master has been away, and how often it was tried.
#[derive(Debug, Default)]
pub(crate) struct Away {
    since: Option<Instant>,
    tries: u32,
    is_told: bool,
}

impl Away {
    /// Waits before the next try, longer each time.
    pub(crate) async fn pause(&mut self) -> Patience {
        let since = *self.since.get_or_insert_with(Instant::now);
        if since.elapsed() >= AWAY_LIMIT {
            return Patience::Ended;
        }
        let doubled = PAUSE_FIRST.saturating_mul(2_u32.saturating_pow(self.tries.min(10)));
        self.tries += 1;
        tokio::time::sleep(doubled.min(PAUSE_MAX)).await;
        Patience::Left
    }

    /// Who waits already does not give up because a master says that it can change nothing at present: others are coming back.
    fn goes_on(&self, status: &Status) -> bool {
        self.since.is_some() && status.metadata().contains_key(WARNING)
    }

    /// Whether people are to be told now: not of a restart or a change of master, and once only.
    fn is_new(&mut self) -> bool {
        let is_long = self.since.is_some_and(|since| since.elapsed() >= NOTICE_AFTER);
        is_long && !std::mem::replace(&mut self.is_told, true)
    }
}

#[cfg(test)]
mod tests {
    use muster_proto::transport::not_the_master;

    use super::*;

    #[test]
    fn only_a_lost_connection_is_tried_again() {
        for (status, lost) in [
            (Status::unavailable(""), true),
            (Status::cancelled(""), true),
            (Status::not_found("job 9"), false),
            (Status::permission_denied(""), false),
            (not_the_master("node2"), false),
        ] {
            assert_eq!(connection_lost(&status), lost, "{status:?}");
        }
    }
}
