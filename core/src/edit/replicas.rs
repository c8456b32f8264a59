//! Applies the edits of replicas' states.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::{
    calls::MirrorStatus,
    model::{Cluster, CopyState, Mirror},
    names::InstanceName,
};

pub(super) fn set_state(cluster: &mut Cluster, instance: &InstanceName, id: u32, state: CopyState) {
    replicas(cluster, instance).filter(|it| it.id == id).for_each(|it| it.state = state);
}

pub(super) fn lower_state(cluster: &mut Cluster, instance: &InstanceName, volume: Uuid, state: CopyState) {
    replicas(cluster, instance)
        .filter(|it| it.volume.name == volume)
        .for_each(|it| it.state = it.state.max(state));
}

pub(super) fn settle(cluster: &mut Cluster, instance: &InstanceName, mirrors: &BTreeMap<Uuid, MirrorStatus>) {
    for copy in replicas(cluster, instance) {
        copy.state = settled(copy.state, mirrors.get(&copy.volume.name).copied());
    }
}

fn replicas<'a>(cluster: &'a mut Cluster, instance: &InstanceName) -> impl Iterator<Item = &'a mut Mirror> {
    let disks = cluster.instances.get_mut(instance).into_iter().flat_map(|instance| &mut instance.disks);
    disks.flat_map(|disk| &mut disk.mirrors)
}

/// A copy's state once its mirror was asked.
fn settled(state: CopyState, mirror: Option<MirrorStatus>) -> CopyState {
    match (mirror, state) {
        (None, state) => state,
        (Some(MirrorStatus::Ready), _) => CopyState::Consistent,
        // It was copied over a part of what it held.
        (Some(MirrorStatus::Syncing), _) => CopyState::Inconsistent,
        (Some(MirrorStatus::Broken), CopyState::Consistent) => CopyState::Stale,
        (Some(MirrorStatus::Broken), state @ (CopyState::Stale | CopyState::Inconsistent)) => state,
    }
}
