//! The master's side of `gnt-hooks rehearse`: relays the streams between a client and the node that tries the scripts. Both streams
//! end when either side does.

use std::{future::ready, pin::Pin, time::Duration};

use futures::{Stream, StreamExt, stream};
use muster_proto::v1::{self, rehearse_input::Input};
use tokio::{sync::Semaphore, time::timeout};
use tonic::{Code, Status, Streaming};

use super::{console::held_by, query::nodes_named};
use crate::{leader::cluster_handle::ClusterHandle, nodes::CallError};

/// Rehearsals at once, each on a node of its own: they hold little here.
const AT_ONCE_MAX: usize = 64;
static PLACES: Semaphore = Semaphore::const_new(AT_ONCE_MAX);
/// A client says what it wants within this.
const FIRST_LIMIT: Duration = Duration::from_secs(10);

pub(super) type Reports = Pin<Box<dyn Stream<Item = Result<v1::RehearseReport, Status>> + Send>>;

/// Begins the rehearsal that the client's first message describes.
pub(super) async fn open(
    handle: &ClusterHandle,
    user: String,
    mut inputs: Streaming<v1::RehearseInput>,
) -> Result<Reports, Status> {
    let place = PLACES.try_acquire().map_err(|_| {
        Status::resource_exhausted(format!("{AT_ONCE_MAX} rehearsals are already running; try again later"))
    })?;
    let first = timeout(FIRST_LIMIT, inputs.message()).await;
    let first = first.map_err(|_| Status::deadline_exceeded("timed out waiting for the first message"))??;
    let Some(v1::RehearseInput { input: Some(Input::Begin(begin)) }) = first else {
        return Err(Status::invalid_argument("the first message must name the node"));
    };
    let cluster = handle.cluster()?;
    handle.confirm().await?;
    let node = nodes_named(&cluster, std::slice::from_ref(&begin.node))?.remove(0);
    if node.offline {
        return Err(Status::failed_precondition(format!("node {} is marked offline", node.name)));
    }
    let client = handle.nodes.node(&node.name).map_err(told)?;
    let begin = v1::RehearseBegin { user, ..begin };
    let reports = client.rehearse(begin, rest(inputs)).await.map_err(told)?;
    let stop = handle.stop.clone();
    let stopping =
        async move { stop.is_cancelled().then(|| Err(Status::unavailable("the master is stopping"))) };
    let reports = reports.map(|report| report.map_err(|status| of_node(status.code(), status.message())));
    let reports = reports.take_until(handle.stop.clone().cancelled_owned());
    let reports = reports.chain(stream::once(stopping).filter_map(ready));
    Ok(Box::pin(reports.map(held_by(place))))
}

fn told(error: CallError) -> Status {
    match error {
        CallError::NotReached(why) => of_node(Code::Unavailable, &format!("the node is unreachable: {why}")),
        CallError::Incompatible(why) => Status::failed_precondition(why),
        CallError::Refused { code, message, .. } => of_node(code, &message),
    }
}

/// Why a node does not rehearse. Most codes would be taken for the master's own trouble.
fn of_node(code: Code, message: &str) -> Status {
    if code == Code::NotFound { Status::not_found(message) } else { Status::failed_precondition(message) }
}

/// What the client sends, to its end.
fn rest(inputs: Streaming<v1::RehearseInput>) -> impl Stream<Item = v1::RehearseInput> + Send {
    // Where it breaks off, the answer is dropped as well, and with it the rehearsal.
    stream::unfold(inputs, |mut inputs| async move { Some((inputs.message().await.ok()??, inputs)) })
}
