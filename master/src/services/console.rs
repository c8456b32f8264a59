//! `gnt-instance console`: relays a guest's serial console or screen from its node until either side closes it, and
//! fetches its logs.

mod read_ahead;

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, stream};
use muster_core::{
    access::{Need, Rights},
    certificates::ClientRole::Operator,
    model::Instance,
    names::NodeName,
};
use muster_proto::{
    convert,
    v1::{self, instance_console_input::Input},
};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};
use tonic::{Code, Status, Streaming};

use self::read_ahead::read_ahead;
use super::{
    access::{ClientRequest, denied},
    query::{instances_named, nodes_named},
};
use crate::{
    leader::cluster_handle::ClusterHandle,
    nodes::{CallError, NodeClient},
};

/// Consoles that are open at once: each holds a stream to the client and one to the node.
const CONSOLES_MAX: usize = 100;
static CONSOLES: Semaphore = Semaphore::const_new(CONSOLES_MAX);
/// Screens that are open at once: each can hold a whole frame in memory.
const SCREENS_MAX: usize = 32;
static SCREENS: Semaphore = Semaphore::const_new(SCREENS_MAX);
/// A client names the instance with its first message; one that says nothing for so long is given up.
const FIRST_LIMIT: Duration = Duration::from_secs(10);
/// Bytes of one message: a terminal sends keys, a pipe or a VNC viewer up to a few pages.
const INPUT_BYTES_MAX: usize = 64 * 1024;

pub(super) type Output = Pin<Box<dyn Stream<Item = Result<v1::ConsoleOutput, Status>> + Send>>;

/// Opens the serial console that the client's first message names.
pub(super) async fn open(
    handle: &ClusterHandle,
    call: &Arc<ClientRequest>,
    mut inputs: Streaming<v1::InstanceConsoleInput>,
) -> Result<Output, Status> {
    let permit = reserve(&CONSOLES, CONSOLES_MAX, &call.who.rights, "consoles")?;
    let (instance, node) = target(handle, call, "console", &mut inputs).await?;
    let output = node.console(instance.uuid, typed(inputs).take_until(revoked(call, &instance))).await;
    let output = output.map_err(|error| refused(&instance, &instance.primary, error))?;
    tracing::info!(user = call.user(), instance = %instance.name, node = %instance.primary, "opened a console");
    Ok(relay(handle, output, revoked(call, &instance), permit))
}

/// Opens the screen that the client's first message names.
pub(super) async fn open_screen(
    handle: &ClusterHandle,
    call: &Arc<ClientRequest>,
    mut inputs: Streaming<v1::InstanceConsoleInput>,
) -> Result<Output, Status> {
    let permit = reserve(&SCREENS, SCREENS_MAX, &call.who.rights, "screens")?;
    let (instance, node) = target(handle, call, "screen", &mut inputs).await?;
    let output = node.screen(instance.uuid, typed(inputs).take_until(revoked(call, &instance))).await;
    let output = output.map_err(|error| refused(&instance, &instance.primary, error))?;
    tracing::info!(user = call.user(), instance = %instance.name, node = %instance.primary, "opened a screen");
    Ok(relay(handle, read_ahead(output), revoked(call, &instance), permit))
}

/// Reads an instance's logs on the requested node, or else on its primary.
pub(super) async fn log(
    handle: &ClusterHandle,
    call: &ClientRequest,
    request: v1::GetInstanceLogRequest,
) -> Result<v1::GuestLog, Status> {
    let cluster = handle.cluster()?;
    let instance = &allowed(handle, call, request.instance, "log", request.reason).await?;
    let name = request.node.unwrap_or_else(|| instance.primary.to_string());
    let node = nodes_named(&cluster, &[name])?.remove(0);
    if node.offline || node.hooks_only {
        let why = if node.offline { "is marked offline" } else { "only runs hooks" };
        let text = format!("cannot read the logs of {} on {}: the node {why}", instance.name, node.name);
        return Err(Status::failed_precondition(text));
    }
    let failed = |error| refused(instance, &node.name, error);
    let client = handle.nodes.node(&node.name).map_err(failed)?;
    let log = client.read_guest_log(instance.uuid).await.map_err(failed)?;
    Ok(v1::GuestLog { node: node.name.to_string(), ..log })
}

/// Returns the named instance, if first the caller's grants and then the site's hooks allow access to its guest.
async fn allowed(
    handle: &ClusterHandle,
    call: &ClientRequest,
    name: String,
    kind: &'static str,
    reason: String,
) -> Result<Instance, Status> {
    call.audit(|it| it.target.clone_from(&name));
    let reason = convert::operation::reason(reason)?;
    call.audit_reason(&reason);
    let visible = call.cluster()?;
    let instance = instances_named(&visible, &[name])?.remove(0);
    call.audit(|it| {
        (it.target, it.project) =
            (instance.name.to_string(), visible.project_name(instance.project).to_owned())
    });
    let role = call
        .who
        .require(Need::Project(instance.project, Operator), &format!("the {kind} of {}", instance.name));
    let caller = muster_core::access::Caller { role: Some(role.map_err(denied)?), ..call.who.caller.clone() };
    super::access::console_hooks::ask(handle, &*handle.cluster()?, instance, &caller, kind, &reason).await?;
    Ok(instance.clone())
}

/// Also notices that the instance has moved to another project. Input and output each have their own, because a client
/// that reads nothing could otherwise go on typing.
fn revoked(call: &Arc<ClientRequest>, instance: &Instance) -> impl Future<Output = Status> + Send + use<> {
    let (name, rights) = (instance.name.clone(), call.who.rights.clone());
    call.clone()
        .revoked(move |cluster| rights.allow(cluster.instances.get(&name).map(|it| it.project), Operator))
}

/// Takes one of `max` places. The last quarter is for the cluster's operators, so that no team can lock them out.
fn reserve<'a>(
    places: &'a Semaphore,
    max: usize,
    rights: &Rights,
    streams: &str,
) -> Result<SemaphorePermit<'a>, Status> {
    let kept = if rights.allow(None, Operator) { 0 } else { max / 4 };
    let permit = places.try_acquire().ok().filter(|_| places.available_permits() >= kept);
    permit.ok_or_else(|| {
        Status::resource_exhausted(format!("{} {streams} are already open; try again later", max - kept))
    })
}

/// Reads the client's first message, and returns the instance that it names with the client of its primary node.
async fn target(
    handle: &ClusterHandle,
    call: &ClientRequest,
    kind: &'static str,
    inputs: &mut Streaming<v1::InstanceConsoleInput>,
) -> Result<(Instance, NodeClient), Status> {
    let first = timeout(FIRST_LIMIT, inputs.message()).await;
    let first = first.map_err(|_| Status::deadline_exceeded("timed out waiting for the instance name"))??;
    let Some(v1::InstanceConsoleInput { input: Some(Input::Instance(name)), reason }) = first else {
        return Err(Status::invalid_argument("the first message must name the instance"));
    };
    let cluster = handle.cluster()?;
    let instance = &allowed(handle, call, name, kind, reason).await?;
    if cluster.nodes.get(&instance.primary).is_some_and(|node| node.offline) {
        let text = format!("the primary node {} of {} is marked offline", instance.primary, instance.name);
        return Err(Status::failed_precondition(text));
    }
    let node = handle.nodes.node(&instance.primary);
    Ok((instance.clone(), node.map_err(|error| refused(instance, &instance.primary, error))?))
}

/// Passes a node's output on until it ends, the caller loses its access or the master stops.
fn relay(
    handle: &ClusterHandle,
    output: impl Stream<Item = Result<v1::ConsoleOutput, Status>> + Send + 'static,
    revoked: impl Future<Output = Status> + Send + 'static,
    permit: SemaphorePermit<'static>,
) -> Output {
    let ended = output.map(Some).chain(stream::iter([None]));
    let output = stream::select(stream::once(revoked).map(|why| Some(Err(why))), ended)
        .scan((), |(), item| std::future::ready(item));
    let stopped = handle.stop.clone().cancelled_owned();
    Box::pin(output.take_until(stopped).map(held_by(permit)))
}

/// What the client types, until it ends its side or sends what is no input: the node sees the end of the stream then.
fn typed(inputs: Streaming<v1::InstanceConsoleInput>) -> impl Stream<Item = Vec<u8>> + Send {
    stream::unfold(inputs, |mut inputs| async move {
        match inputs.message().await {
            Ok(Some(v1::InstanceConsoleInput { input: Some(Input::Data(data)), .. }))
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

fn refused(instance: &Instance, node: &NodeName, error: CallError) -> Status {
    let text = format!("{} on {node}: {error}", instance.name);
    match error {
        // Unavailable would say that the master can't be reached.
        CallError::NotReached(_) => Status::failed_precondition(text),
        CallError::Refused { code: Code::Ok | Code::Unknown | Code::Unavailable, .. } => {
            Status::internal(text)
        }
        // Unimplemented would blame the master's version.
        CallError::Incompatible(_) | CallError::Refused { code: Code::Unimplemented, .. } => {
            Status::failed_precondition(text)
        }
        CallError::Refused { code, .. } => Status::new(code, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn teams_leave_consoles_for_the_operators_of_the_cluster() {
        let places = Semaphore::new(8);
        let taken = [Some(uuid::Uuid::max()), None].map(|project| {
            let rights = Rights::of(project, Some(Operator));
            Vec::from_iter(std::iter::from_fn(|| reserve(&places, 8, &rights, "consoles").ok()))
        });
        assert_eq!(taken.each_ref().map(Vec::len), [6, 2]);
    }
}
