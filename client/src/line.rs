//! The channel to the master, which adds the identity of a gateway's user to each call.

use std::task::{Context, Poll};

use http::HeaderValue;
use muster_proto::transport::{FORWARDED, Forwarded};
use tonic::{body::Body, transport::Channel};
use tower::Service;

/// The channel that carries calls to the master.
#[derive(Debug, Clone)]
pub struct Line {
    channel: Channel,
    asks_for: Option<HeaderValue>,
}

impl Line {
    pub(crate) fn new(channel: Channel, asks_for: Option<&Forwarded>) -> Self {
        Self { channel, asks_for: asks_for.map(Forwarded::to_value) }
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
        if let Some(asks_for) = &self.asks_for {
            request.headers_mut().insert(FORWARDED, asks_for.clone());
        }
        self.channel.call(request)
    }
}
