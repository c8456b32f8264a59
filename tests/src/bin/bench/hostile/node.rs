//! A node that answers each call of the master without end.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    net::IpAddr,
    sync::{
        Arc, Once,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
};

use futures::{StreamExt, future::join_all, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use muster_devcluster::Layout;
use muster_proto::{
    transport::{
        Admission, Certificate, Connections, LIST_ITEMS_MAX, NotAdmitted, Role, TlsState, connect_tls,
        serve_tls,
    },
    v1::{self, execute_event, run_hooks_event},
};
use tokio::{net::TcpListener, time::sleep};
use tonic::{
    Status,
    body::Body,
    codegen::{Bytes, Service, http},
    server::NamedService,
    service::Routes,
};
use tonic_prost::prost::Message;

use super::{PAUSE, VICTIMS, reader::to_master};
use crate::{
    Failure,
    beside::begun,
    client::{Client, modify},
};

/// Just below what is read.
const MESSAGE_BYTES: usize = 4_000_000;
/// Connections to the master that are made at a time, and closed as soon as they are there.
const CONNECTING: usize = 8;

/// Serves as node3, whose instances somebody works with all the time.
pub(crate) async fn be_node(layout: &Layout) -> Result<(), Failure> {
    let dir = layout.node(3).join("state/node");
    let own = TlsState::load(&dir.join("ca.pem"), &dir.join("node.pem"), &dir.join("node.pem"))?;
    let client = Client::connect(layout).await?;
    let listener = TcpListener::bind(client.address("node3").await?).await?;
    let routes = Routes::new(Endless(Arc::default()));
    let serving = serve_tls(
        listener,
        own.clone(),
        routes,
        Arc::new(Anyone),
        Connections::default(),
        Default::default(),
    );
    let working = VICTIMS.map(async |victim| {
        for round in 0..=u32::MAX {
            // However it ends.
            client.job(modify(victim, round)).await.ok();
            sleep(PAUSE).await;
        }
    });
    let (address, tls) = to_master(&client, &own).await?;
    let connecting = (0..CONNECTING).map(async |_| {
        loop {
            drop(connect_tls(address, &tls).await);
        }
    });
    tokio::select! {
        served = serving => Ok(served?),
        _ = join_all(working) => Ok(()),
        _ = join_all(connecting) => Ok(()),
    }
}

/// Whoever calls is the master.
struct Anyone;

impl Admission for Anyone {
    fn admit(&self, _: &Certificate) -> Result<Role, NotAdmitted> {
        Ok(Role::Master)
    }

    fn is_member(&self, _: IpAddr) -> bool {
        true
    }
}

/// All services; the number of calls so far.
#[derive(Clone)]
struct Endless(Arc<AtomicUsize>);

impl NamedService for Endless {
    // A parameter of the route.
    const NAME: &'static str = "{service}";
}

impl Service<http::Request<Body>> for Endless {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        static CALLED: Once = Once::new();
        let method = request.uri().path().rsplit('/').next().unwrap_or_default();
        let body = if method == "Hello" {
            let mut trailers = http::HeaderMap::new();
            trailers.insert("grpc-status", http::HeaderValue::from_static("0"));
            let greeting = v1::HelloResponse {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                protocols: Some(muster_proto::transport::PROTOCOLS),
                ..v1::HelloResponse::default()
            };
            let frames = [Frame::data(framed(&greeting.encode_to_vec())), Frame::trailers(trailers)];
            Body::new(StreamBody::new(stream::iter(frames).map(Ok::<_, Status>)))
        } else {
            CALLED.call_once(|| begun().unwrap_or_default());
            // Now as long as it may be, now as short as it can be.
            let is_long = self.0.fetch_add(1, Ordering::Relaxed).is_multiple_of(2);
            let message = framed(&message(method, is_long));
            let frames = stream::repeat_with(move || Ok::<_, Status>(Frame::data(message.clone())));
            Body::new(StreamBody::new(frames))
        };
        let mut answer = http::Response::new(body);
        answer.headers_mut().insert("content-type", http::HeaderValue::from_static("application/grpc"));
        ready(Ok(answer))
    }
}

/// A message that is not the last one of its answer, where there is such a thing.
fn message(method: &str, is_long: bool) -> Vec<u8> {
    let text = "x".repeat(if is_long { MESSAGE_BYTES } else { 0 });
    match method {
        "RunHooks" | "RunScript" => {
            // Always the same script, as if a run were joined again.
            let output = v1::Captured { head: text.into_bytes(), ..v1::Captured::default() };
            let kind = v1::script_outcome::Kind::Passed(v1::script_outcome::Passed {});
            let script = v1::ScriptResult {
                name: "10-endless".to_owned(),
                outcome: Some(v1::ScriptOutcome { kind: Some(kind) }),
                stdout: Some(output),
                ..v1::ScriptResult::default()
            };
            let event = run_hooks_event::Event::Script(script);
            v1::RunHooksEvent { event: Some(event) }.encode_to_vec()
        }
        "Execute" => {
            let event = execute_event::Event::Progress(v1::Progress { text, percent: None, copy: None });
            v1::ExecuteEvent { event: Some(event) }.encode_to_vec()
        }
        // As many guests as a message may have; of each one nothing is said, which takes two bytes.
        _ => {
            let guests = vec![v1::GuestState::default()];
            let one = v1::NodeState { guests, ..v1::NodeState::default() }.encode_to_vec();
            one.repeat(if is_long { LIST_ITEMS_MAX } else { 1 })
        }
    }
}

/// As gRPC sends a message.
fn framed(message: &[u8]) -> Bytes {
    let length = u32::try_from(message.len()).expect("it is shorter than 4 MiB").to_be_bytes();
    [&[0], &length[..], message].concat().into()
}
