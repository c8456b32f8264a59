//! Gathers what the job of an operation needs to know to choose or check nodes.

use muster_core::{
    engine::Input,
    model::{Cluster, Node},
    names::NodeName,
    ops::{Op, PlacementInput, PlacementOptions},
};
use tonic::Status;

use super::{os, protocol::outdated};
use crate::leader::{allocator, state::LeaderState};

/// Returns the options of an operation that checks capacity, itself or in the jobs that it submits.
fn options(op: &Op) -> Option<&PlacementOptions> {
    if let Op::NodeEvacuate(evacuate) = op {
        Some(&evacuate.placement)
    } else if let Op::NodeMigrate(migrate) = op {
        Some(&migrate.placement)
    } else {
        op.placement()
    }
}

pub(super) async fn gather(term: &LeaderState, cluster: &Cluster, op: &Op) -> Result<PlacementInput, Status> {
    let (handle, Some(options)) = (&term.handle, options(op)) else { return Ok(PlacementInput::default()) };
    if let Some(program) = options.program() {
        allocator::find(&term.allocator_dir, program).map_err(Status::invalid_argument)?;
    }
    let is_open = op.open_roles(cluster).is_some();
    let usable = || {
        cluster.nodes.values().filter(|node| {
            !node.offline && !node.hooks_only && handle.nodes.not_reached(&node.name).is_none()
        })
    };
    // A node that has just joined may not have reported yet.
    let is_unmeasured =
        |node: &&Node| term.host_facts.host(&node.name).is_none_or(|host| host.disk_mib.is_none());
    let unmeasured: Vec<NodeName> = usable().filter(is_unmeasured).map(|node| node.name.clone()).collect();
    if is_open && !unmeasured.is_empty() {
        handle.nodes.refresh_live(&unmeasured).await;
    }
    handle.answer(Input::Hosts(term.hosts())).await;
    if !is_open {
        return Ok(PlacementInput::default());
    }
    let nodes: Vec<&NodeName> = usable().filter(|node| !node.drained).map(|node| &node.name).collect();
    let mut unfit_nodes = os::unfit_nodes(handle, cluster, op, &nodes).await?;
    // During an upgrade, instances go to the nodes that are done, if there are enough.
    let (old, new): (Vec<&NodeName>, Vec<&NodeName>) =
        nodes.iter().partition(|node| outdated(handle, node).is_some());
    let old = old.into_iter().filter(|_| new.len() >= 2);
    unfit_nodes.extend(old.map(|node| (node.clone(), "runs an older version of Muster".to_owned())));
    Ok(PlacementInput { unfit_nodes, ..PlacementInput::default() })
}
