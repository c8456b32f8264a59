//! The rule that a guest never runs twice, whatever the configuration says about its node.

use muster_core::{calls::NodeCall, names::NodeName};
use muster_proto::v1;
use uuid::Uuid;

use crate::leader::{cluster_handle::ClusterHandle, hosts::patience::Patience};

/// Returns a node other than `except` on which an instance has a guest in one of these states.
///
/// The last report of a node that does not answer counts, unless its guest is older than `generation`. Offline nodes have
/// no reports: fencing covers them.
pub(crate) async fn find(
    handle: &ClusterHandle,
    (instance, generation): (Uuid, u64),
    except: &NodeName,
    states: &[v1::RunState],
    patience: Patience,
) -> Option<NodeName> {
    let (cluster, uuid) = (handle.view.cluster()?, instance.to_string());
    let guest_on = |node: &NodeName| {
        let (state, _) = handle.nodes.state(node)?;
        state
            .guests
            .iter()
            .find(|it| it.instance_uuid == uuid && states.contains(&it.state()))
            .map(|it| it.generation)
    };
    let suspects =
        Vec::from_iter(cluster.nodes.keys().filter(|it| *it != except && guest_on(it).is_some()).cloned());
    let mut answers = patience.fresh_states(handle, &suspects).await.into_iter();
    answers
        .find(|(node, answer)| guest_on(node).is_some_and(|found| answer.is_some() || found >= generation))
        .map(|it| it.0)
}

pub(crate) fn refusal(node: &NodeName) -> String {
    format!("{node} reports that it runs the guest: see gnt-cluster reconcile")
}

/// Refuses a call that would start a second guest.
pub(crate) async fn check_start(
    handle: &ClusterHandle,
    node: &NodeName,
    call: &NodeCall,
) -> Result<(), String> {
    let NodeCall::GuestStart { guest, .. } = call else { return Ok(()) };
    let other = find(
        handle,
        (guest.uuid, guest.generation),
        node,
        &[v1::RunState::Running, v1::RunState::Paused],
        Patience::NORMAL,
    )
    .await;
    other.map_or(Ok(()), |other| Err(refusal(&other)))
}
