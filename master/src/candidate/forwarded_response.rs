//! A response forwarded from the master. It ends when that host loses leadership: a frozen master keeps its connections
//! open, so a client that watches a job would otherwise wait forever.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use http::HeaderMap;
use http_body::{Frame, SizeHint};
use tonic::{Status, body::Body};

pub(super) const MOVED: &str = "another host is the master now";

pub(super) struct ForwardedResponse<F> {
    answer: Body,
    /// None when that has been told.
    replaced: Option<Pin<Box<F>>>,
}

impl<F: Future<Output = ()> + Send + 'static> ForwardedResponse<F> {
    pub(super) fn body(answer: Body, replaced: F) -> Body {
        Body::new(Self { answer, replaced: Some(Box::pin(replaced)) })
    }
}

impl<F: Future<Output = ()>> http_body::Body for ForwardedResponse<F> {
    type Data = <Body as http_body::Body>::Data;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Status>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.answer).poll_frame(context) {
            return Poll::Ready(frame);
        }
        let Some(replaced) = &mut self.replaced else { return Poll::Ready(None) };
        if replaced.as_mut().poll(context).is_pending() {
            return Poll::Pending;
        }
        self.replaced = None;
        let mut trailers = HeaderMap::new();
        let ended = Status::unavailable(MOVED).add_header(&mut trailers);
        Poll::Ready(Some(ended.map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.answer.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.answer.size_hint()
    }
}
