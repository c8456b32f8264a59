//! A reader that takes all its connections and calls, and reads nothing.

use std::{net::SocketAddr, sync::LazyLock, time::Duration};

use futures::{StreamExt, future::join_all, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use muster_devcluster::Layout;
use muster_proto::{
    transport::{
        CONNECTIONS_MAX, ClientTls, ExpectedPeer, LIST_ITEMS_MAX, METHODS, Role, STREAMS_MAX, TlsState,
        connect_tls,
    },
    v1,
};
use prost::Message;
use tokio::time::{sleep, timeout};
use tonic::{
    Request, Status,
    body::Body,
    client::Grpc,
    codegen::{
        Bytes,
        http::{self, uri::PathAndQuery},
    },
    transport::Channel,
};
use tonic_prost::ProstCodec;
use tower::ServiceExt;

use super::{READER, reader_directory};
use crate::{Failure, beside::begun, client::Client};

/// A message without content, whatever type it is taken for.
type Empty = v1::ListPendingRequest;

/// So long a connection is kept.
const KEPT: Duration = Duration::from_secs(3);
/// Just below what a server reads.
const MESSAGE_BYTES: usize = 4_000_000;

/// A method that takes names.
const LIST: &str = "/muster.v1.QueryService/ListInstances";

/// What is done with a connection.
#[derive(Clone, Copy)]
enum Harm {
    /// Nothing at all.
    Idle,
    /// As many calls as there may be, of all methods, whose answers are not read.
    Unread,
    /// As many long requests as there may be, which don't end.
    Unfinished,
}

pub(crate) async fn be_reader(layout: &Layout) -> Result<(), Failure> {
    let dir = reader_directory(layout);
    let file = |extension: &str| dir.join(format!("{READER}.{extension}"));
    let own = TlsState::load(&dir.join("ca.pem"), &file("pem"), &file("key"))?;
    let (address, tls) = to_master(&Client::connect(layout).await?, &own).await?;
    begun()?;
    let connections = (0..CONNECTIONS_MAX).map(async |_| {
        // All connections do the same at a time: what one sort of harm takes, another one could not take.
        for harm in [Harm::Unread, Harm::Unfinished, Harm::Idle].into_iter().cycle() {
            if let Ok(channel) = connect_tls(address, &tls).await {
                timeout(KEPT, do_harm(channel, harm)).await.ok();
            }
        }
    });
    join_all(connections).await;
    Ok(())
}

/// The way to the master for who has this certificate.
pub(super) async fn to_master(client: &Client, own: &TlsState) -> Result<(SocketAddr, ClientTls), Failure> {
    let mut address = client.address("node1").await?;
    address.set_port(1810);
    Ok((address, ClientTls::new(own, ExpectedPeer::Master { cluster: client.cluster().await? })))
}

async fn do_harm(channel: Channel, harm: Harm) {
    let calls = 0..STREAMS_MAX;
    match harm {
        Harm::Idle => {}
        Harm::Unread => {
            let methods = METHODS.iter().filter(|(_, roles)| roles.contains(Role::Reader)).cycle();
            join_all(methods.zip(calls).map(|((method, _), _)| ask(channel.clone(), method))).await;
        }
        Harm::Unfinished => {
            join_all(calls.map(|_| say(channel.clone()))).await;
        }
    }
    sleep(KEPT).await;
}

/// Asks for something, and does not read the answer.
async fn ask(channel: Channel, method: &'static str) -> Result<(), Status> {
    let mut client = Grpc::new(channel);
    client.ready().await.map_err(|error| Status::from_error(error.into()))?;
    let codec = ProstCodec::<Empty, Empty>::new();
    let request = Request::new(Empty::default());
    let _unread = client.server_streaming(request, PathAndQuery::from_static(method), codec).await?;
    sleep(KEPT).await;
    Ok(())
}

/// A request with as many names as one may have, as it is sent. All calls share it: a copy for each would take gigabytes.
static LONG: LazyLock<Bytes> = LazyLock::new(|| {
    let names = vec!["x".repeat(MESSAGE_BYTES / LIST_ITEMS_MAX); LIST_ITEMS_MAX];
    let message = v1::ListInstancesRequest { names, ..v1::ListInstancesRequest::default() }.encode_to_vec();
    let length = u32::try_from(message.len()).expect("it has about 4 MB");
    [&[0][..], &length.to_be_bytes(), &message].concat().into()
});

/// Sends the long request, and never says that it was the only one.
async fn say(channel: Channel) -> Result<(), Failure> {
    let frames = stream::iter([Ok::<_, Status>(Frame::data(LONG.clone()))]).chain(stream::pending());
    let request =
        http::Request::post(LIST).header("content-type", "application/grpc").header("te", "trailers");
    channel.oneshot(request.body(Body::new(StreamBody::new(frames)))?).await?;
    Ok(())
}
