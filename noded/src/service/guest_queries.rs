//! The read-only requests about guests: their logs, and the answers of their agents.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::join_all;
use muster_host::error_chain;
use muster_proto::v1;
use tokio::task::spawn_blocking;
use tonic::Status;

use crate::{
    calls::uuid,
    hypervisor::{AgentError, GuestInterface, GuestLog},
    node::Node,
};

/// Reads a guest's logs, which are empty if it has not run on this node.
pub(super) async fn read_log(node: Arc<Node>, instance: &str) -> Result<v1::GuestLog, Status> {
    let instance = uuid("instance", instance)?;
    let log = spawn_blocking(move || node.hypervisors.log(instance)).await;
    let log = log.map_err(|error| Status::internal(format!("cannot read the guest's logs: {error}")))?;
    let GuestLog { console, hypervisor } = log.map_err(|error| Status::internal(error_chain(&error)))?;
    Ok(v1::GuestLog { console, qemu: hypervisor, node: String::new() })
}

/// Asks the agents of all given guests at once, so that silent ones cost one timeout together.
pub(super) async fn ask_agents(node: &Node, instances: &[String]) -> Result<v1::AskAgentsResponse, Status> {
    let instances = instances.iter().map(|instance| uuid("instance", instance));
    let queries = instances.collect::<Result<BTreeSet<_>, _>>()?.into_iter().filter_map(|instance| {
        let query = node.hypervisors.of_guest(instance)?.agents()?.interfaces(instance);
        Some(async move { Some((instance.to_string(), report(query.await?))) })
    });
    let queries: Vec<_> = queries.collect();
    Ok(v1::AskAgentsResponse { reports: join_all(queries).await.into_iter().flatten().collect() })
}

fn report(answer: Result<Vec<GuestInterface>, AgentError>) -> v1::AgentReport {
    let to_wire = |interface: GuestInterface| v1::GuestInterface {
        name: interface.name,
        mac: interface.mac.map(String::from).unwrap_or_default(),
        addresses: interface.addresses.iter().map(ToString::to_string).collect(),
    };
    match answer {
        Ok(interfaces) => {
            v1::AgentReport { interfaces: interfaces.into_iter().map(to_wire).collect(), problem: None }
        }
        Err(error) => v1::AgentReport { interfaces: Vec::new(), problem: Some(error_chain(&error)) },
    }
}
