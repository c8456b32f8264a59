//! However many windows show the console, the master is watched once.

use std::{
    convert::Infallible,
    future::poll_fn,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{
    Status,
    body::Body,
    codegen::{Service, http},
    server::NamedService,
    service::Routes,
    transport::{Channel, Server},
};

use super::serve_as;
use crate::harness::{
    cluster::{Cluster, run},
    python::{python, tests_dir},
};

const WINDOWS: u32 = 200;

/// Passes all calls on to the master, and counts those that watch it.
#[derive(Clone)]
struct Between {
    master: Channel,
    watching: Arc<AtomicU32>,
}

impl NamedService for Between {
    // A parameter of the route.
    const NAME: &'static str = "{service}";
}

impl Service<http::Request<Body>> for Between {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path().ends_with("/WatchCluster") {
            self.watching.fetch_add(1, Ordering::SeqCst);
        }
        let mut master = self.master.clone();
        Box::pin(async move {
            let answer = match poll_fn(|context| master.poll_ready(context)).await {
                Ok(()) => master.call(request).await,
                Err(error) => Err(error),
            };
            Ok(answer.unwrap_or_else(|error| Status::from_error(error.into()).into_http()))
        })
    }
}

mod long {
    use super::*;

    #[test]
    fn two_hundred_windows_watch_the_master_once() {
        let cluster = Cluster::up(1);
        cluster.ok("instance add -t diskless -n node1 -o none web1");
        let (socket, watching) = (cluster.dir().join("between.sock"), Arc::new(AtomicU32::new(0)));
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let (listener, master) = runtime.block_on(async {
            let master = muster_proto::transport::connect_unix(&cluster.socket()).await.unwrap();
            (UnixListener::bind(&socket).unwrap(), master)
        });
        let routes = Routes::new(Between { master, watching: watching.clone() });
        let serving = Server::builder().add_routes(routes);
        runtime.spawn(serving.serve_with_incoming(UnixListenerStream::new(listener)));

        let web = serve_as(&cluster, "web", &socket.display().to_string(), "");
        let mut windows = Command::new(python());
        windows.arg(tests_dir().join("python/console_windows.py")).args([&web.address, &WINDOWS.to_string()]);
        run(windows).exits(0).says(&["200 windows"]);
        assert_eq!(watching.load(Ordering::SeqCst), 1);
    }
}
