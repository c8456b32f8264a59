//! A channel that limits the rate at which a node's responses are read. A node that sends endlessly is held back by
//! flow control, which leaves the master's CPUs free for other work. A message with too many list items fails before it
//! is decoded. A request fails if the node would ignore a part of it.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::future::BoxFuture;
use http_body::Frame;
use muster_core::names::NodeName;
use muster_host::{Level, Pace};
use muster_proto::transport::{ListItems, Verdict, hold_to_level, needs_upgrade};
use tokio::time::{Sleep, sleep};
use tonic::{
    Status,
    body::Body,
    codegen::{Bytes, Service, http},
    transport::{Channel, Error},
};

/// So much of all of a node's answers is read without a pause, in seconds of [`super::Limits::answer_bytes_per_s`]: more than all scripts of a
/// directory together have to say.
const BURST: Duration = Duration::from_secs(16);
/// So much of each answer is read without a pause in any case: short ones never wait for what others have used.
const FREE_BYTES: u32 = 32 * 1024;
/// What a piece costs besides its length. Healthy nodes send pieces of 16 KiB, or a message at a time.
const PIECE_BYTES: u32 = 1024;
/// Calls whose responses are not rate-limited. An image is as long as a disk, which the configuration knows. A console has a
/// message for each letter, and a screen megabytes for each frame, but both only as fast as a client reads them.
const WITHOUT_PACE: [&str; 3] =
    ["/muster.v1.NodeService/ReadImage", "/muster.v1.NodeService/Console", "/muster.v1.NodeService/Screen"];

#[derive(Clone)]
pub(super) struct PacedChannel {
    pub(super) channel: Channel,
    pub(super) bytes_per_s: u32,
    pub(super) node: Arc<Pace>,
    /// The node's name, if it runs the previous release.
    pub(super) old_node: Option<NodeName>,
}

/// For all connections to one node: neither a new call nor a new connection brings a new burst.
pub(super) fn node_pace() -> Arc<Pace> {
    Arc::new(Pace::new(BURST, BURST))
}

impl Service<http::Request<Body>> for PacedChannel {
    type Response = http::Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let (bytes_per_s, node) = (self.bytes_per_s, self.node.clone());
        let is_paced = !WITHOUT_PACE.contains(&request.uri().path());
        let items = ListItems::of_answers(request.uri().path());
        let (request, verdict) = match self.old_node.clone() {
            Some(name) => {
                hold_to_level(request, Level::PREVIOUS, move |part| needs_upgrade(part, &[name.to_string()]))
            }
            None => (request, Verdict::default()),
        };
        let answer = self.channel.call(request);
        Box::pin(async move {
            let answer = verdict.apply(answer.await)?;
            if !is_paced {
                return Ok(answer);
            }
            let own = Pace::new(Duration::from_secs(1) * FREE_BYTES / bytes_per_s, BURST);
            let paced = |inner| PacedBody { inner, items, bytes_per_s, own, node, pause: None };
            Ok(answer.map(|inner| Body::new(paced(inner))))
        })
    }
}

struct PacedBody {
    inner: Body,
    items: ListItems,
    bytes_per_s: u32,
    own: Pace,
    node: Arc<Pace>,
    pause: Option<Pin<Box<Sleep>>>,
}

impl http_body::Body for PacedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(context));
            self.pause = None;
        }
        let piece = ready!(Pin::new(&mut self.inner).poll_frame(context));
        if let Some(Ok(piece)) = &piece
            && let Some(data) = piece.data_ref()
        {
            self.items.count(data)?;
            let bytes = u32::try_from(data.len()).unwrap_or(u32::MAX).saturating_add(PIECE_BYTES);
            let cost = Duration::from_secs(1) * bytes / self.bytes_per_s;
            self.own.charge(cost);
            self.node.charge(cost);
            self.pause = self.own.wait().min(self.node.wait()).map(|pause| Box::pin(sleep(pause)));
        }
        Poll::Ready(piece)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}
