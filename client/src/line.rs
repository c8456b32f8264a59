//! The channel to the master, which adds a token, or the identity of a gateway's user, to each call.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use http::HeaderMap;
use tonic::{body::Body, transport::Channel};
use tower::Service;

/// The channel that carries calls to the master.
#[derive(Debug, Clone)]
pub struct Line {
    channel: Channel,
    headers: Arc<HeaderMap>,
}

impl Line {
    pub(crate) fn new(channel: Channel, headers: Arc<HeaderMap>) -> Self {
        Self { channel, headers }
    }
}

impl Service<http::Request<Body>> for Line {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = <Channel as Service<http::Request<Body>>>::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Service::<http::Request<Body>>::poll_ready(&mut self.channel, context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        request.headers_mut().extend(HeaderMap::clone(&self.headers));
        self.channel.call(request)
    }
}
