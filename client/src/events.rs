//! Reads the event stream across restarts and changes of the master.

use std::time::Duration;

use muster_proto::v1::{EventBatch, WatchEventsRequest};
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::{
    connection::{Master, answer},
    error::Error,
    follow::{Away, Ended, Patience, is_away},
};

/// Longer than the master's longest pause between two batches.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Passes each event to `receive` once and in order.
///
/// # Errors
/// If the master refuses, or stays away for a minute. The error then has the cursor from which to resume.
pub async fn watch_events<E: From<Error>>(
    master: &Master,
    mut request: WatchEventsRequest,
    mut receive: impl FnMut(EventBatch) -> Result<(), E>,
) -> Result<(), E> {
    let mut away = Away::default();
    loop {
        let status = match watch_once(master, &mut request, &mut away, &mut receive).await {
            Ok(()) => return Ok(()),
            Err(Ended::Untold(error)) => return Err(error),
            Err(Ended::Status(status)) => status,
        };
        // A master that has lost its quorum may be replaced in a moment.
        let may_pass =
            status.code() == Code::FailedPrecondition && request.follow && !request.after.is_empty();
        if !is_away(master, &status) && !may_pass {
            return Err(Error::from(status).into());
        }
        if away.pause().await == Patience::Ended {
            let resume = if request.after.is_empty() { "" } else { "; resume after " };
            return Err(
                Error::Unreachable(format!("{}{resume}{}", Error::from(status), request.after)).into()
            );
        }
        master.look_again().await;
    }
}

async fn watch_once<E>(
    master: &Master,
    request: &mut WatchEventsRequest,
    away: &mut Away,
    receive: &mut impl FnMut(EventBatch) -> Result<(), E>,
) -> Result<(), Ended<E>> {
    let mut batches = answer(master.health().watch_events(request.clone())).await?;
    let silent = |_| Status::unavailable("it is not responding");
    while let Some(batch) = timeout(SILENCE_MAX, batches.message()).await.map_err(silent)?? {
        *away = Away::default();
        request.after.clone_from(&batch.cursor);
        receive(batch).map_err(Ended::Untold)?;
    }
    if request.follow { Err(Status::unavailable("it has closed the stream").into()) } else { Ok(()) }
}
