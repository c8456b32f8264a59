//! Forwards a call's events to a caller, with heartbeats in between. The run does not depend on the caller.

use std::time::Duration;

use muster_host::error_chain;
use tokio::{
    sync::mpsc,
    time::{MissedTickBehavior, interval},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::{CallError, CallItem, CallStream};

/// A caller hears of a run at least this often.
pub const GOING_INTERVAL: Duration = Duration::from_secs(5);
/// Events on their way to one caller; more wait in the call.
const EVENTS_WAITING_MAX: usize = 16;

/// The stream of events sent to a caller.
pub type Events<T> = ReceiverStream<Result<T, Status>>;

/// Sends all of a call: `going` at once and every 5 s, and each item; of one that is over only its end. Ends early, with
/// UNAVAILABLE, when the daemon stops.
pub fn forward<E, A, T>(
    mut stream: CallStream<E, A>,
    stopping: CancellationToken,
    going: impl Fn() -> T + Send + 'static,
    item: fn(CallItem<E, A>) -> T,
) -> Events<T>
where
    E: Clone + Send + Sync + 'static,
    A: Clone + Send + Sync + 'static,
    T: Send + 'static,
{
    if let Some(end) = stream.take_end() {
        return only(item(end));
    }
    let (sender, receiver) = mpsc::channel(EVENTS_WAITING_MAX);
    tokio::spawn(async move {
        tokio::select! {
            () = sender.closed() => {}
            () = send_all(stream, &sender, going, item) => {}
            () = stopping.cancelled() => {
                // The caller repeats the call id when the daemon is back.
                drop(sender.try_send(Err(Status::unavailable("the node daemon is stopping"))));
            }
        }
    });
    ReceiverStream::new(receiver)
}

/// A single event.
pub fn only<T>(event: T) -> Events<T> {
    let (sender, receiver) = mpsc::channel(1);
    sender.try_send(Ok(event)).unwrap_or_else(|_| unreachable!("there is room for one"));
    ReceiverStream::new(receiver)
}

async fn send_all<E: Clone, A: Clone, T>(
    mut stream: CallStream<E, A>,
    sender: &mpsc::Sender<Result<T, Status>>,
    going: impl Fn() -> T,
    item: fn(CallItem<E, A>) -> T,
) {
    let mut signs = interval(GOING_INTERVAL);
    signs.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let event = tokio::select! {
            biased;
            _ = signs.tick() => going(),
            next = stream.next() => match next {
                Some(next) => item(next),
                None => return,
            },
        };
        if sender.send(Ok(event)).await.is_err() {
            return;
        }
    }
}

/// A refused call in the words and code for its caller.
pub fn call_status(error: &CallError) -> Status {
    let text = error_chain(error);
    match error {
        CallError::OtherContent(_) => Status::already_exists(text),
        CallError::Unknown(_) => Status::not_found(text),
        CallError::Journal(_) | CallError::Open(..) | CallError::Task(_) | CallError::Lost(_) => {
            Status::internal(text)
        }
    }
}
