//! `gnt-instance console`: relays the console stream of the guest's node until either side closes it.

use std::{pin::Pin, time::Duration};

use futures::{Stream, StreamExt, stream};
use muster_core::model::Instance;
use muster_proto::v1::{self, instance_console_input::Input};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};
use tonic::{Code, Status, Streaming};

use super::query::instances_named;
use crate::{leader::cluster_handle::ClusterHandle, nodes::CallError};

/// Consoles that are open at once: each holds a stream to the client and one to the node.
const CONSOLES_MAX: usize = 100;
static CONSOLES: Semaphore = Semaphore::const_new(CONSOLES_MAX);
/// A client names the instance with its first message; one that says nothing for so long is given up.
const FIRST_LIMIT: Duration = Duration::from_secs(10);
/// Bytes of one message: a terminal sends keys, a pipe up to a few pages.
const INPUT_BYTES_MAX: usize = 64 * 1024;

pub(super) type Output = Pin<Box<dyn Stream<Item = Result<v1::ConsoleOutput, Status>> + Send>>;

/// Opens the console that the client's first message names.
pub(super) async fn open(
    handle: &ClusterHandle,
    mut inputs: Streaming<v1::InstanceConsoleInput>,
) -> Result<Output, Status> {
    let permit = CONSOLES.try_acquire().map_err(|_| {
        Status::resource_exhausted(format!("{CONSOLES_MAX} consoles are already open; try again later"))
    })?;
    let first = timeout(FIRST_LIMIT, inputs.message()).await;
    let first = first.map_err(|_| Status::deadline_exceeded("timed out waiting for the instance name"))??;
    let Some(v1::InstanceConsoleInput { input: Some(Input::Instance(name)) }) = first else {
        return Err(Status::invalid_argument("the first message must name the instance"));
    };
    let instance = find(handle, &name)?;
    let node = handle.nodes.node(&instance.primary).map_err(|error| refused(&instance, error))?;
    let output = node.console(instance.uuid, typed(inputs)).await;
    let output = output.map_err(|error| refused(&instance, error))?;
    tracing::info!(instance = %instance.name, node = %instance.primary, "opened a console");
    let stopped = handle.stop.clone().cancelled_owned();
    Ok(Box::pin(output.take_until(stopped).map(held_by(permit))))
}

fn find(handle: &ClusterHandle, name: &str) -> Result<Instance, Status> {
    let cluster = handle.cluster()?;
    let instance = instances_named(&cluster, &[name.to_owned()])?.remove(0);
    if cluster.nodes.get(&instance.primary).is_some_and(|node| node.offline) {
        let text = format!("the primary node {} of {} is marked offline", instance.primary, instance.name);
        return Err(Status::failed_precondition(text));
    }
    Ok(instance.clone())
}

/// What the client types, until it ends its side or sends what is no input: the node sees the end of the stream then.
fn typed(inputs: Streaming<v1::InstanceConsoleInput>) -> impl Stream<Item = Vec<u8>> + Send {
    stream::unfold(inputs, |mut inputs| async move {
        match inputs.message().await {
            Ok(Some(v1::InstanceConsoleInput { input: Some(Input::Data(data)) }))
                if data.len() <= INPUT_BYTES_MAX =>
            {
                Some((data, inputs))
            }
            Ok(_) | Err(_) => None,
        }
    })
}

/// Keeps the permit as long as the stream lives.
pub(super) fn held_by<T>(
    permit: SemaphorePermit<'static>,
) -> impl FnMut(Result<T, Status>) -> Result<T, Status> {
    move |output| {
        let _held = &permit;
        output.map_err(|status| Status::new(status.code(), status.message()))
    }
}

fn refused(instance: &Instance, error: CallError) -> Status {
    let text = format!("{} on {}: {error}", instance.name, instance.primary);
    match error {
        // Unavailable would say that the master can't be reached.
        CallError::NotReached(_) => Status::failed_precondition(text),
        CallError::Refused { code: Code::Ok | Code::Unknown | Code::Unavailable, .. } => {
            Status::internal(text)
        }
        CallError::Incompatible(_) => Status::failed_precondition(text),
        CallError::Refused { code, .. } => Status::new(code, text),
    }
}
