//! Concurrency limits that make callers wait for one another.

use std::time::Duration;

use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};
use tonic::Status;

/// A caller waits no longer for others.
const TURN_LIMIT: Duration = Duration::from_secs(10);

/// Does work in one of the places that there are for its kind. Once begun it keeps the place to its end, also if its caller leaves:
/// a thread that it has started would go on anyway.
///
/// # Errors
/// RESOURCE_EXHAUSTED where none becomes free in time.
pub(super) async fn in_turn<T: Send + 'static>(
    places: &'static Semaphore,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, Status> {
    let turn = turn_within(places, TURN_LIMIT).await?;
    let done = tokio::spawn(async move {
        let _turn = turn;
        work.await
    });
    done.await.map_err(|error| Status::internal(error.to_string()))
}

async fn turn_within(places: &Semaphore, limit: Duration) -> Result<SemaphorePermit<'_>, Status> {
    let turn = timeout(limit, places.acquire()).await;
    let turn = turn.map_err(|_| {
        Status::resource_exhausted("too many requests of this kind are in progress; try again later")
    })?;
    turn.map_err(|error| Status::internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The work continues after its caller disconnects. Releasing the slot then would let one caller exceed
    /// the limit.
    #[tokio::test]
    async fn work_keeps_its_place_when_its_caller_leaves_and_others_wait_for_a_time() {
        static PLACES: Semaphore = Semaphore::const_new(1);
        let (end, ended) = tokio::sync::oneshot::channel::<()>();
        timeout(Duration::from_millis(1), in_turn(&PLACES, ended)).await.unwrap_err();
        let late = turn_within(&PLACES, Duration::from_millis(1)).await;
        assert_eq!(late.unwrap_err().code(), tonic::Code::ResourceExhausted);
        drop(end);
        in_turn(&PLACES, async {}).await.unwrap();
    }
}
