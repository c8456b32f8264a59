//! A response body that an event can end with an error, such as a change of master or a revocation.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use http::HeaderMap;
use http_body::{Frame, SizeHint};
use tonic::{Status, body::Body};

pub(crate) struct Interruptible<F> {
    answer: Body,
    /// None when that has been told.
    interruption: Option<Pin<Box<F>>>,
}

impl<F: Future<Output = Status> + Send + 'static> Interruptible<F> {
    pub(crate) fn body(answer: Body, interruption: F) -> Body {
        Body::new(Self { answer, interruption: Some(Box::pin(interruption)) })
    }
}

impl<F: Future<Output = Status>> http_body::Body for Interruptible<F> {
    type Data = <Body as http_body::Body>::Data;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Status>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.answer).poll_frame(context) {
            return Poll::Ready(frame);
        }
        let Some(interruption) = &mut self.interruption else { return Poll::Ready(None) };
        let status = std::task::ready!(interruption.as_mut().poll(context));
        self.interruption = None;
        let mut trailers = HeaderMap::new();
        let ended = status.add_header(&mut trailers);
        Poll::Ready(Some(ended.map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.answer.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.answer.size_hint()
    }
}
