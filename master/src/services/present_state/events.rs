//! The stream of events from a task to its caller. The task ends when the caller leaves or the master stops.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Events on their way to a caller. One who does not read holds the task up.
const EVENTS_MAX: usize = 16;
/// A caller that reads nothing for so long is not told of the end.
const END_LIMIT: Duration = Duration::from_secs(30);

pub(crate) type Events<T> = ReceiverStream<Result<T, Status>>;

pub(super) struct EventSender<T> {
    sender: mpsc::Sender<Result<T, Status>>,
    stop: CancellationToken,
}

impl<T> EventSender<T> {
    /// Opens a stream. `stop` is the daemon's end.
    pub(super) fn new(stop: CancellationToken) -> (Self, Events<T>) {
        let (sender, receiver) = mpsc::channel(EVENTS_MAX);
        (EventSender { sender, stop }, ReceiverStream::new(receiver))
    }

    /// Returns once the task should end, with the reason.
    pub(super) async fn interrupted(&self) -> Status {
        tokio::select! {
            () = self.sender.closed() => disconnected(),
            () = self.stop.cancelled() => Status::unavailable("the master is stopping"),
        }
    }

    /// # Errors
    /// When the task should end.
    pub(super) async fn send(&self, event: T) -> Result<(), Status> {
        tokio::select! {
            sent = self.sender.send(Ok(event)) => sent.map_err(|_| disconnected()),
            why = self.interrupted() => Err(why),
        }
    }

    /// Sends the last event, or the error that has ended the task.
    pub(super) async fn end(&self, last: Result<T, Status>) {
        // The caller may be gone by now.
        drop(self.sender.send_timeout(last, END_LIMIT).await);
    }
}

fn disconnected() -> Status {
    Status::cancelled("the caller disconnected")
}

pub(super) fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}
