//! Relays bytes between a browser's WebSocket and a guest's device. The close frame carries the reason for the end.

use std::{convert::Infallible, time::Duration};

use futures::{
    SinkExt, Stream, StreamExt,
    stream::{SplitSink, SplitStream},
};
use http::{Request, Response, request::Parts};
use hyper::upgrade::{self, Upgraded};
use hyper_util::rt::TokioIo;
use muster_client::Master;
use muster_proto::v1::ConsoleOutput;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, mpsc},
    time::{interval, sleep, timeout},
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        handshake::server::create_response_with_body,
        protocol::{CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode},
    },
};
use tonic::{Code, Status};

use super::Device;
use crate::answer::{Body, Refusal};

/// The master's limit on one message of input.
const INPUT_BYTES_MAX: usize = 64 << 10;
/// Output that a slow browser has not read yet: two uncompressed full HD frames.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
/// The memory that a queued message takes beside its data.
const MESSAGE_OVERHEAD_BYTES: usize = 64;
const SESSION_CHECK_PERIOD: Duration = Duration::from_secs(2);
const PING_PERIOD: Duration = Duration::from_secs(15);
/// The longest time for which the browser may be silent, or the guest may leave its input unread.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// RFC 6455, section 5.5: a control frame holds 125 bytes, of which the code takes two.
const REASON_BYTES_MAX: usize = 123;

type Socket = WebSocketStream<TokioIo<Upgraded>>;
/// Output with its share of the backlog, or the reason for its end.
type Queued<'a> = Result<(Vec<u8>, SemaphorePermit<'a>), String>;

/// An authorized connection to a guest.
pub(super) struct Relay<F> {
    pub(super) master: Master,
    pub(super) instance: String,
    pub(super) device: Device,
    /// Whether the user's session still allows it.
    pub(super) is_allowed: F,
    pub(super) _slot: OwnedSemaphorePermit,
}

impl<F: Fn() -> bool + Send + Sync + 'static> Relay<F> {
    /// Answers the handshake, and relays in the background.
    pub(super) fn accept(self, head: &Parts) -> Result<Response<Body>, Refusal> {
        let request = Request::from_parts(head.clone(), ());
        let response = create_response_with_body(&request, Body::default)
            .map_err(|error| Refusal::bad(error.to_string()))?;
        tokio::spawn(async move {
            let Ok(Ok(stream)) = timeout(HANDSHAKE_TIMEOUT, upgrade::on(request)).await else { return };
            let limits = WebSocketConfig::default()
                .max_message_size(Some(INPUT_BYTES_MAX))
                .max_frame_size(Some(INPUT_BYTES_MAX))
                .max_write_buffer_size(BACKLOG_BYTES_MAX);
            let (mut sink, mut stream) =
                Socket::from_raw_socket(TokioIo::new(stream), Role::Server, Some(limits)).await.split();
            let Err(reason) = self.run(&mut sink, &mut stream).await;
            tracing::info!(
                instance = self.instance,
                device = self.device.name(),
                reason,
                "disconnected from a guest"
            );
            let frame = CloseFrame { code: CloseCode::Normal, reason: tail(&reason).into() };
            let close = async {
                drop(sink.send(Message::Close(Some(frame))).await);
                // Closing with unread input would reset the connection, and lose the reason.
                while let Some(Ok(_)) = stream.next().await {}
            };
            drop(timeout(HANDSHAKE_TIMEOUT, close).await);
        });
        Ok(response)
    }

    async fn run(
        &self,
        sink: &mut SplitSink<Socket, Message>,
        stream: &mut SplitStream<Socket>,
    ) -> Result<Infallible, String> {
        let (input, output) =
            self.device.connect(&self.master, &self.instance).await.map_err(|it| it.message().to_owned())?;
        let backlog = Semaphore::new(BACKLOG_BYTES_MAX);
        let (queue, queued) = mpsc::unbounded_channel();
        let session = async {
            while (self.is_allowed)() {
                sleep(SESSION_CHECK_PERIOD).await;
            }
        };
        tokio::select! {
            ended = copy_input(stream, input) => ended,
            Err(why) = read_ahead(output, &backlog, queue) => Err(why),
            ended = write_output(queued, sink) => ended,
            () = session => Err("your session has ended".to_owned()),
        }
    }
}

async fn copy_input(
    browser: &mut SplitStream<Socket>,
    guest: mpsc::Sender<Vec<u8>>,
) -> Result<Infallible, String> {
    loop {
        match timeout(STALL_TIMEOUT, browser.next()).await.map_err(|_| "the browser does not answer")? {
            Some(Ok(message @ (Message::Binary(_) | Message::Text(_)))) => {
                let sent = timeout(STALL_TIMEOUT, guest.send(message.into_data().into())).await;
                // If the call has ended, its output says why.
                drop(sent.map_err(|_| "the guest is not reading its input")?);
            }
            Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => {}
            Some(Ok(Message::Close(_))) | None => return Err("the browser has left".to_owned()),
            Some(Err(error)) => return Err(error.to_string()),
        }
    }
}

/// Reads the output at once. Left unread, it would fill the HTTP/2 window that all calls to the master share.
async fn read_ahead<'a>(
    mut output: impl Stream<Item = Result<ConsoleOutput, Status>> + Unpin,
    backlog: &'a Semaphore,
    queue: mpsc::UnboundedSender<Queued<'a>>,
) -> Result<(), String> {
    while let Some(received) = output.next().await {
        drop(queue.send(match received {
            Ok(ConsoleOutput { data }) => {
                let bytes = u32::try_from(data.len() + MESSAGE_OVERHEAD_BYTES).unwrap_or(u32::MAX);
                Ok((data, backlog.try_acquire_many(bytes).map_err(|_| "the browser reads too slowly")?))
            }
            Err(status) => {
                // The transport's own words for a broken connection help nobody.
                let is_broken = matches!(status.code(), Code::Unknown | Code::Internal | Code::Cancelled);
                let why = if is_broken {
                    "lost the connection to the master or the node"
                } else {
                    status.message()
                };
                drop(queue.send(Err(why.to_owned())));
                break;
            }
        }));
    }
    Ok(())
}

async fn write_output(
    mut queued: mpsc::UnboundedReceiver<Queued<'_>>,
    browser: &mut SplitSink<Socket, Message>,
) -> Result<Infallible, String> {
    let mut pings = interval(PING_PERIOD);
    loop {
        let message = tokio::select! {
            _ = pings.tick() => Message::Ping(Vec::new().into()),
            next = queued.recv() => Message::binary(next.ok_or("the guest has stopped or moved, or the master has changed")??.0),
        };
        let sent = timeout(STALL_TIMEOUT, browser.send(message)).await;
        sent.map_err(|_| "the browser reads too slowly")?.map_err(|error| error.to_string())?;
    }
}

/// Returns as much of a reason's end as fits into a close frame. Messages end with the cause.
fn tail(reason: &str) -> &str {
    (reason.len().saturating_sub(REASON_BYTES_MAX)..)
        .find_map(|start| reason.get(start..))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_cut_between_characters() {
        assert_eq!(tail(&"ä".repeat(99)), "ä".repeat(61));
        assert_eq!(tail("short"), "short");
    }

    #[tokio::test]
    async fn unread_output_is_bounded() {
        let backlog = Semaphore::new(BACKLOG_BYTES_MAX);
        let (queue, queued) = mpsc::unbounded_channel();
        let endless = futures::stream::repeat(Ok(ConsoleOutput { data: vec![0; 1 << 20] }));
        assert_eq!(read_ahead(endless, &backlog, queue).await.unwrap_err(), "the browser reads too slowly");
        assert_eq!(queued.len(), 15);
    }
}
