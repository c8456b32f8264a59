//! The gRPC service behind `muster-noded stop-guests`, `allow-guests` and `release-guests`.

use std::{sync::Arc, time::Duration};

use muster_host::error_chain;
use muster_node::{Agent, Events};
use muster_proto::{
    transport::Peer,
    v1::{self, host_shutdown_service_server::HostShutdownService},
};
use tokio::{sync::mpsc, task::spawn_blocking};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::{
    host_shutdown::{TIMEOUT_MAX, allow_guests, stop_guests},
    hypervisor::{HypervisorError, Hypervisors},
    node::Node,
};

/// Reports that wait for the caller. Further guests wait to be reported, but not to be shut down.
const REPORTS_WAITING_MAX: usize = 64;

/// The implementation of the host shutdown service.
pub(crate) struct HostShutdownGrpc {
    pub(crate) agent: Arc<Agent>,
    pub(crate) node: Arc<Node>,
}

fn ensure_local<T>(request: &Request<T>) -> Result<(), Status> {
    match matches!(Peer::of(request)?, Peer::Unix { .. }) {
        true => Ok(()),
        false => {
            Err(Status::failed_precondition("only root on this host can stop, allow or release its guests"))
        }
    }
}

impl HostShutdownService for HostShutdownGrpc {
    type StopGuestsStream = Events<v1::StoppedGuest>;

    async fn stop_guests(
        &self,
        request: Request<v1::StopGuestsRequest>,
    ) -> Result<Response<Self::StopGuestsStream>, Status> {
        ensure_local(&request)?;
        let timeout = Duration::from_millis(request.into_inner().timeout_ms);
        if timeout > TIMEOUT_MAX {
            return Err(Status::invalid_argument(format!(
                "the timeout of {timeout:?} exceeds {TIMEOUT_MAX:?}"
            )));
        }
        tracing::info!(?timeout, "the host is shutting down; stopping all guests");
        let (sender, receiver) = mpsc::channel(REPORTS_WAITING_MAX);
        let (agent, node, reports) = (Arc::clone(&self.agent), Arc::clone(&self.node), sender.clone());
        let stopping = spawn_blocking(move || {
            let report = |guest| drop(reports.blocking_send(Ok(guest)));
            stop_guests(&node.hypervisors, &node.guest_calls, timeout, &|| agent.changed(), &report);
        });
        // The caller takes a stream that ends without an error for success.
        tokio::spawn(async move {
            if let Err(error) = stopping.await {
                drop(sender.send(Err(Status::internal(error.to_string()))).await);
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn allow_guests(
        &self,
        request: Request<v1::AllowGuestsRequest>,
    ) -> Result<Response<v1::AllowGuestsResponse>, Status> {
        ensure_local(&request)?;
        let node = Arc::clone(&self.node);
        let allowed = spawn_blocking(move || allow_guests(&node.hypervisors, &node.guest_calls)).await;
        self.agent.changed();
        let allowed = allowed.map_err(|error| Status::internal(error.to_string()))?;
        allowed.map_err(|error| Status::internal(error_chain(&error)))?;
        tracing::info!("accepting guests again");
        Ok(Response::new(v1::AllowGuestsResponse {}))
    }

    async fn release_guests(
        &self,
        request: Request<v1::ReleaseGuestsRequest>,
    ) -> Result<Response<v1::ReleaseGuestsResponse>, Status> {
        ensure_local(&request)?;
        let (node, request) = (Arc::clone(&self.node), request.into_inner());
        let released = spawn_blocking(move || release(&node.hypervisors, &request)).await;
        let released = released.map_err(|error| Status::internal(error.to_string()))?;
        let released = released.map_err(|error| Status::internal(error_chain(&error)))?;
        Ok(Response::new(v1::ReleaseGuestsResponse { released }))
    }
}

/// Releases those of the requested guests that wait, and returns their names.
fn release(
    hypervisors: &Hypervisors,
    request: &v1::ReleaseGuestsRequest,
) -> Result<Vec<String>, HypervisorError> {
    let (mirrors, (guests, _unlisted)) = (hypervisors.mirrors()?, hypervisors.states());
    let mut released = Vec::new();
    for guest in guests {
        let name =
            guest.spec.as_ref().map_or_else(|| guest.instance.to_string(), |spec| spec.name.to_string());
        if (request.all || request.instances.contains(&name)) && mirrors.release(guest.instance)? {
            released.push(name);
        }
    }
    Ok(released)
}
