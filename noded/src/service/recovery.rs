//! The requests of automatic recovery: degrade permits, and probes of another host.

use std::{net::SocketAddr, sync::Arc};

use muster_core::{names::NodeName, recovery::Permit};
use muster_proto::{
    transport::{WITNESS_LIMIT, probe_host},
    v1,
};
use tokio::task::spawn_blocking;
use tonic::Status;

use super::task_status;
use crate::node::Node;

/// A node has a primary and a secondary address.
const ADDRESSES_MAX: usize = 2;

pub(super) async fn grant(
    node: Arc<Node>,
    permits: &[v1::GuardedReplica],
) -> Result<v1::GrantPermitsResponse, Status> {
    let permits =
        permits.iter().map(|wire| wire.try_into().map(|(replica, guard)| Permit { replica, guard }));
    let permits = permits.collect::<Result<Vec<_>, _>>()?;
    let granted =
        spawn_blocking(move || node.hypervisors.mirrors().map(|mirrors| mirrors.grant(&permits))).await;
    granted.map_err(|error| task_status(&error))?.map_err(|error| Status::internal(error.to_string()))?;
    Ok(v1::GrantPermitsResponse {})
}

pub(super) async fn probe(
    node: &Node,
    request: v1::ProbeHostRequest,
) -> Result<v1::ProbeHostResponse, Status> {
    let name =
        NodeName::parse(&request.node_name).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let addresses: Option<Vec<SocketAddr>> = request.addresses.iter().map(|text| text.parse().ok()).collect();
    let addresses = addresses.filter(|all| (1..=ADDRESSES_MAX).contains(&all.len()));
    let addresses = addresses
        .ok_or_else(|| Status::invalid_argument("expected one or two addresses, each as IP:PORT"))?;
    let heartbeat = async {
        let advances = node.heartbeats.as_ref()?.advances(&name, WITNESS_LIMIT).await;
        advances.then(|| "its heartbeat on the shared directory advances".to_owned())
    };
    let (network, heartbeat) =
        tokio::join!(probe_host(&addresses, request.ignore_refusals, WITNESS_LIMIT), heartbeat);
    Ok(v1::ProbeHostResponse { sign_of_life: network.or(heartbeat) })
}
