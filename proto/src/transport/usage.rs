//! Per-caller limits on the server memory that calls hold, the number handled concurrently, and the rate at which they are
//! read. A caller that reaches a limit affects no other.
use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use http::HeaderMap;
use http_body::{Body as _, Frame};
use muster_host::Pace;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};
use tonic::{Status, body::Body, codegen::Bytes};

use super::list_items::ListItems;

/// What an item of a request's list takes once it is decoded, roughly.
const ITEM_BYTES: usize = 128;
/// What a call needs besides its messages, roughly.
const CALL_BYTES: usize = 16 * 1024;
/// A server reads no longer message, but of master candidates; once a handler has one, it reads the next.
const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// An answer goes to HTTP/2 in pieces, which then hold no more than this of it for a caller that reads nothing.
const PIECE_BYTES: usize = 16 * 1024;
/// Calls of one caller that are worked on at a time. Their handlers ask the job engine and the nodes, where other people's jobs would
/// wait behind thousands of them.
const TURNS: usize = 8;
/// A call that takes longer gives up its turn and goes on: it may be waiting for a dead node, and a gateway calls for many people.
const TURN_LIMIT: Duration = Duration::from_millis(50);
/// In the long run a caller is read at 8 MB or 2,000 calls a second, refused ones included.
const BYTE_COST: Duration = Duration::from_nanos(125);
const CALL_COST: Duration = Duration::from_micros(500);
/// It may be so far ahead of that: enough to fill its share of the memory.
const BURST: Duration = Duration::from_secs(8);
/// Less than a client waits for the answer to a ping.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The memory for a connection with a token: enough to upload an image.
const RAISED_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;
/// The connections that get it at a time. Others keep a stranger's share, which is enough for ordinary calls.
static RAISED: Semaphore = Semaphore::const_new(32);

/// The resource usage of one caller.
#[derive(Debug)]
pub(super) struct Usage {
    bytes: AtomicUsize,
    bytes_max: usize,
    raised: OnceLock<SemaphorePermit<'static>>,
    turns: Semaphore,
    pace: Pace,
}

impl Usage {
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes: AtomicUsize::new(0),
            bytes_max,
            raised: OnceLock::new(),
            turns: Semaphore::new(TURNS),
            pace: Pace::new(BURST, WAIT_MAX),
        })
    }

    pub(super) fn raise(&self) {
        if let Ok(permit) = RAISED.try_acquire() {
            self.raised.get_or_init(|| permit);
        }
    }

    /// Counts bytes that were read from one of the caller's connections.
    pub(super) fn has_sent(&self, bytes: usize) {
        self.pace.charge(BYTE_COST * u32::try_from(bytes).unwrap_or(u32::MAX));
    }

    /// For how long none of them is to be read.
    pub(super) fn pause(&self) -> Option<Duration> {
        self.pace.wait()
    }

    /// Begins a call, if there is room for one.
    pub(super) fn begin(self: &Arc<Self>) -> Result<Call, Status> {
        self.pace.charge(CALL_COST);
        let call = Call { usage: self.clone(), bytes: AtomicUsize::new(0) };
        call.hold(CALL_BYTES)?;
        Ok(call)
    }
}

/// A call, for as long as its request or response exists.
#[derive(Debug)]
pub(super) struct Call {
    usage: Arc<Usage>,
    bytes: AtomicUsize,
}

impl Call {
    /// Runs its handler when its turn has come.
    pub(super) async fn in_turn<T>(&self, handler: impl Future<Output = T>) -> T {
        let mut handler = pin!(handler);
        let turn = self.usage.turns.acquire().await;
        let early = timeout(TURN_LIMIT, &mut handler).await;
        drop(turn);
        match early {
            Ok(answer) => answer,
            Err(_) => handler.await,
        }
    }

    /// Counts more bytes. A single message may go beyond the limit, or no long list could ever be answered.
    fn hold(&self, bytes: usize) -> Result<(), Status> {
        let Usage { bytes: used, bytes_max, raised, .. } = &*self.usage;
        let bytes_max = raised.get().map_or(bytes_max, |_| &RAISED_BYTES_MAX);
        if used.fetch_add(bytes, Ordering::Relaxed) >= *bytes_max {
            used.fetch_sub(bytes, Ordering::Relaxed);
            return Err(Status::resource_exhausted(format!(
                "this caller's requests hold {} KiB of server memory, which is the limit per caller: wait \
                 until some have finished",
                bytes_max / 1024
            )));
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.usage.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.release(self.bytes.load(Ordering::Relaxed));
    }
}

/// A request whose bytes and list items count until its call has ended.
struct RequestBody {
    inner: Body,
    call: Arc<Call>,
    items: ListItems,
    arrived: usize,
    held: usize,
}

pub(super) fn request(request: http::Request<Body>, call: Arc<Call>) -> http::Request<Body> {
    let items = ListItems::of_requests(request.uri().path());
    request.map(|inner| Body::new(RequestBody { inner, call, items, arrived: 0, held: 0 }))
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            self.arrived = MESSAGE_BYTES_MAX.min(self.arrived + data.len());
            let needed = self.items.count(data)? * ITEM_BYTES + self.arrived;
            self.call.hold(needed - self.held)?;
            self.held = needed;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}

/// An answer whose bytes count until they were sent.
struct AnswerBody {
    inner: Body,
    call: Arc<Call>,
    /// What comes next, if that is known.
    next: Option<Frame<Bytes>>,
    /// Bytes of the message that is being sent.
    bytes: usize,
    /// The answer was broken off.
    is_over: bool,
}

/// The answer to a call. What is ready of it is fetched at once: a caller that reads nothing would leave it where nobody
/// counts it.
pub(super) async fn answer(answer: http::Response<Body>, call: Arc<Call>) -> http::Response<Body> {
    let (head, inner) = answer.into_parts();
    let mut body = AnswerBody { inner, call, next: None, bytes: 0, is_over: false };
    if !body.is_end_stream() {
        let fetched = poll_fn(|context| match body.fetch(context) {
            Poll::Ready(Some(Err(refused))) => Poll::Ready(Err(refused)),
            Poll::Ready(Some(Ok(frame))) => {
                body.next = Some(frame);
                Poll::Ready(Ok(()))
            }
            Poll::Ready(None) => {
                body.is_over = true;
                Poll::Ready(Ok(()))
            }
            Poll::Pending => Poll::Ready(Ok(())),
        });
        if let Err(refused) = fetched.await {
            return refused.into_http();
        }
    }
    http::Response::from_parts(head, Body::new(body))
}

impl AnswerBody {
    fn fetch(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.call.release(std::mem::take(&mut self.bytes));
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            self.call.hold(data.len())?;
            self.bytes = data.len();
        }
        Poll::Ready(frame)
    }
}

impl http_body::Body for AnswerBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        let next = match self.next.take() {
            Some(next) => Some(Ok(next)),
            None => ready!(self.fetch(context)),
        };
        let frame = match next {
            Some(Ok(frame)) => frame,
            Some(Err(refused)) => {
                // As gRPC ends an answer that has begun.
                self.is_over = true;
                let mut trailers = HeaderMap::new();
                refused.add_header(&mut trailers)?;
                return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
            }
            None => return Poll::Ready(None),
        };
        Poll::Ready(Some(Ok(match frame.into_data() {
            Ok(mut data) if data.len() > PIECE_BYTES => {
                let piece = data.split_to(PIECE_BYTES);
                self.next = Some(Frame::data(data));
                Frame::data(piece)
            }
            Ok(data) => Frame::data(data),
            Err(trailers) => trailers,
        })))
    }

    fn is_end_stream(&self) -> bool {
        self.is_over || (self.next.is_none() && self.inner.is_end_stream())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An answer of one message.
    struct OneFrame(Option<Bytes>);

    impl http_body::Body for OneFrame {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.0.take().map(|data| Ok(Frame::data(data))))
        }
    }

    #[test]
    fn calls_hold_no_more_than_their_limit_and_one_message() {
        let usage = Usage::new(3 * CALL_BYTES);
        let calls: Vec<Call> = (0..3).map(|_| usage.begin().unwrap()).collect();
        let refused = usage.begin().unwrap_err();
        assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
        assert!(refused.message().contains("hold 48 KiB of server"), "{}", refused.message());
        drop(calls);
        let call = usage.begin().unwrap();
        call.hold(MESSAGE_BYTES_MAX).unwrap();
        call.hold(1).unwrap_err();
        usage.begin().unwrap_err();
        drop(call);
        assert_eq!(usage.bytes.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn calls_begin_a_few_at_a_time_and_slow_ones_keep_nobody_out() {
        let (usage, begun) = (Usage::new(usize::MAX), AtomicUsize::new(0));
        let all_have_begun = tokio::sync::Barrier::new(3 * TURNS);
        let handler = async || {
            begun.fetch_add(1, Ordering::Relaxed);
            all_have_begun.wait().await;
        };
        let calls = (0..3 * TURNS).map(async |_| usage.begin().unwrap().in_turn(handler()).await);
        let mut calls = pin!(futures::future::join_all(calls));
        assert!(futures::poll!(&mut calls).is_pending());
        assert_eq!(begun.load(Ordering::Relaxed), TURNS);
        timeout(Duration::from_secs(60), calls).await.unwrap();
    }

    #[tokio::test]
    async fn an_answer_is_counted_until_it_was_taken_and_comes_whole() {
        let usage = Usage::new(2 * CALL_BYTES);
        let bytes = Bytes::from_iter((0..=u8::MAX).cycle().take(5 * PIECE_BYTES + 1));
        let response = || http::Response::new(Body::new(OneFrame(Some(bytes.clone()))));
        let first = answer(response(), Arc::new(usage.begin().unwrap())).await;
        assert!(usage.begin().is_err(), "what nobody reads is held");
        let mut body = first.into_body();
        let mut taken = Vec::new();
        while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
            let data = frame.unwrap().into_data().unwrap();
            assert!(data.len() <= PIECE_BYTES);
            taken.extend_from_slice(&data);
        }
        assert_eq!(taken, bytes);
        drop(body);
        assert_eq!(usage.bytes.load(Ordering::Relaxed), 0);
        // Two at once: the second one finds no room for its message.
        let calls = [usage.begin().unwrap(), usage.begin().unwrap()].map(Arc::new);
        let refused = answer(response(), calls[0].clone()).await;
        assert_eq!(refused.headers()["grpc-status"], "8");
    }
}
