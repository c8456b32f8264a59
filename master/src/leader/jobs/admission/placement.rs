//! Gathers what a job needs to know to choose nodes.

use std::collections::BTreeMap;

use muster_core::{model::Node, names::NodeName};
use tonic::Status;

use super::{os, subject::Subject};
use crate::leader::{jobs::allocator, state::LeaderState};

/// Returns the nodes that placement must not choose, with the reasons.
pub(super) async fn unfit_nodes(
    term: &LeaderState,
    subject: &Subject<'_>,
) -> Result<BTreeMap<NodeName, String>, Status> {
    let (handle, cluster) = (&term.handle, subject.cluster);
    if let Some(program) = subject.op.placement().and_then(|options| options.program()) {
        allocator::find(&term.allocator_dir, program).map_err(Status::invalid_argument)?;
    }
    if !subject.is_open() {
        return Ok(BTreeMap::new());
    }
    let usable = || {
        cluster.nodes.values().filter(|node| {
            !node.offline && !node.hooks_only && handle.nodes.not_reached(&node.name).is_none()
        })
    };
    // A node that has just joined may not have reported yet.
    let is_unmeasured =
        |node: &&Node| term.host_facts.host(&node.name).is_none_or(|host| host.disk_mib.is_none());
    let unmeasured: Vec<NodeName> = usable().filter(is_unmeasured).map(|node| node.name.clone()).collect();
    if !unmeasured.is_empty() {
        subject.patience.fresh_states(handle, &unmeasured).await;
    }
    let nodes: Vec<&NodeName> = usable().filter(|node| !node.drained).map(|node| &node.name).collect();
    os::unfit_nodes(handle, subject, &nodes).await
}
