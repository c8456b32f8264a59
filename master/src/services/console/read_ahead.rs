//! A buffer between a node's screen and a slow client.
//!
//! All calls to a node share one HTTP/2 connection, and unread data counts against its flow-control window. A few unread
//! frames would therefore stall the node's jobs. A viewer asks for one frame at a time, so this buffer takes the whole
//! frame, and a client that leaves it full is disconnected.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, stream};
use muster_proto::v1::ConsoleOutput;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::timeout,
};
use tonic::Status;

/// Room for an uncompressed frame of 1920 x 1080 pixels.
const BUFFER_BYTES: u32 = 8 * 1024 * 1024;
/// The cost of a message besides its data, which bounds the number of messages too.
const MESSAGE_BYTES: u32 = 64;
/// Longest wait for room in the buffer.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

type Item = Result<ConsoleOutput, Status>;

/// Reads `source` in a task of its own, which ends when the returned stream is dropped.
pub(super) fn read_ahead(
    source: impl Stream<Item = Item> + Send + 'static,
) -> impl Stream<Item = Item> + Send {
    buffered(source, STALL_TIMEOUT)
}

fn buffered(
    source: impl Stream<Item = Item> + Send + 'static,
    stall_timeout: Duration,
) -> impl Stream<Item = Item> + Send {
    // The permits that travel with the messages are the bound.
    let (sender, mut receiver) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        tokio::select! {
            () = sender.closed() => {}
            ended = fill(source, &sender, stall_timeout) => {
                if let Err(status) = ended {
                    drop(sender.send(Err(status)));
                }
            }
        }
    });
    stream::poll_fn(move |context| receiver.poll_recv(context)).map(|item| item.map(|(output, _room)| output))
}

async fn fill(
    source: impl Stream<Item = Item>,
    sender: &mpsc::UnboundedSender<Result<(ConsoleOutput, OwnedSemaphorePermit), Status>>,
    stall_timeout: Duration,
) -> Result<(), Status> {
    let room = Arc::new(Semaphore::new(BUFFER_BYTES.try_into().unwrap_or(Semaphore::MAX_PERMITS)));
    let mut source = pin!(source);
    while let Some(output) = source.next().await.transpose()? {
        let bytes = u32::try_from(output.data.len()).unwrap_or(u32::MAX).saturating_add(MESSAGE_BYTES);
        let Ok(Ok(permit)) = timeout(stall_timeout, room.clone().acquire_many_owned(bytes)).await else {
            return Err(Status::aborted(
                "the master closed the screen, because the viewer stopped reading it",
            ));
        };
        // If the receiver is gone, the task is about to end.
        drop(sender.send(Ok((output, permit))));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    const PIECE_BYTES: usize = 1024 * 1024;

    fn pieces() -> impl Stream<Item = Item> {
        stream::repeat_with(|| Ok(ConsoleOutput { data: vec![0; PIECE_BYTES] }))
    }

    /// Returns a stream, and a receiver that fails when it is dropped.
    fn watched(source: impl Stream<Item = Item>) -> (impl Stream<Item = Item>, oneshot::Receiver<()>) {
        let (held, dropped) = oneshot::channel();
        (source.inspect(move |_| assert!(!held.is_closed())), dropped)
    }

    #[tokio::test]
    async fn more_than_the_buffer_passes_to_a_client_that_reads() {
        let items: Vec<Item> = read_ahead(pieces().take(20)).collect().await;
        assert_eq!(items.into_iter().map(|item| item.unwrap().data.len()).sum::<usize>(), 20 * PIECE_BYTES);
    }

    #[tokio::test]
    async fn a_stalled_client_releases_the_nodes_stream() {
        let (source, dropped) = watched(pieces());
        let output = buffered(source, Duration::from_millis(10));
        dropped.await.unwrap_err();
        let mut items: Vec<Item> = output.collect().await;
        assert_eq!(items.pop().unwrap().unwrap_err().code(), tonic::Code::Aborted);
        assert_eq!(items.len(), 7);
    }

    #[tokio::test]
    async fn a_client_that_leaves_releases_an_idle_stream() {
        let (source, dropped) = watched(stream::pending());
        drop(read_ahead(source));
        dropped.await.unwrap_err();
    }
}
