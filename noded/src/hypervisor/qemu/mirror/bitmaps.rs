//! Tracks the chunks of a disk that a replica may lack, in two dirty bitmaps that last as long as the QEMU process.
//!
//! Their union covers every difference. The first is added before the mirror starts, and the second once the replica is in
//! sync, so a complete pair is a valid one. They are cleared in turn, each after a moment without a write in flight, so
//! the other still has any write that has not reached the replica.

use muster_host::lock;
use uuid::Uuid;

use crate::{
    hypervisor::{
        HypervisorError,
        qemu::{
            block::graph::{self, DiskNode},
            guests::guest::{Guest, ask},
        },
    },
    qmp::{
        Qmp,
        command::{self, Bitmap},
    },
};

/// The least that a backup job copies.
pub(super) const CHUNK_BYTES: u64 = 64 * 1024;

pub(super) async fn add(guest: &Guest, client: &Qmp, bitmap: &Bitmap) -> Result<(), HypervisorError> {
    ask(guest, client, command::bitmap_add(bitmap, CHUNK_BYTES)).await
}

async fn list(guest: &Guest, client: &Qmp, copy: Uuid) -> Result<Vec<Bitmap>, HypervisorError> {
    let (nodes, prefix) = (graph::nodes(guest, client).await?, format!("{copy}/"));
    let all = nodes.iter().flat_map(|node| {
        node.dirty_bitmaps.iter().map(|it| Bitmap { node: node.node_name.clone(), name: it.name.clone() })
    });
    Ok(all.filter(|bitmap| bitmap.name.starts_with(&prefix)).collect())
}

/// Returns the pair that covers a replica of this lineage, if there is one.
pub(super) async fn find(
    guest: &Guest,
    client: &Qmp,
    copy: Uuid,
    lineage: Uuid,
) -> Result<Option<Vec<Bitmap>>, HypervisorError> {
    let mut found = list(guest, client, copy).await?;
    found.retain(|bitmap| bitmap.name.starts_with(&format!("{copy}/{lineage}")));
    Ok((found.len() == 2).then_some(found))
}

/// Removes a replica's bitmaps, and starts a new pair if it has a lineage.
pub(super) async fn reset(
    guest: &Guest,
    client: &Qmp,
    disk: &DiskNode,
    copy: Uuid,
    lineage: Option<Uuid>,
) -> Result<(), HypervisorError> {
    for bitmap in list(guest, client, copy).await? {
        ask(guest, client, command::bitmap_remove(&bitmap)).await?;
    }
    let Some(lineage) = lineage else { return Ok(()) };
    add(guest, client, &Bitmap { node: disk.key.node(), name: format!("{copy}/{lineage}") }).await
}

/// Updates the bitmaps of a replica that is in sync, after its mirror has reported these byte counts.
pub(super) async fn rotate(
    guest: &Guest,
    client: &Qmp,
    copy: Uuid,
    (done, total): (u64, u64),
) -> Result<(), HypervisorError> {
    // If this is interrupted, the next call asks QEMU again.
    let known = lock(&guest.mirrors.rotations).remove(&copy);
    let mut rotation = match known {
        Some(rotation) => rotation,
        None => list(guest, client, copy).await?.into_iter().map(|bitmap| (bitmap, None)).collect(),
    };
    match &mut rotation[..] {
        [(first, _)] => {
            let second = Bitmap { node: first.node.clone(), name: format!("{}/2", first.name) };
            add(guest, client, &second).await?;
            rotation.push((second, None));
        }
        [(older, cleared_at), _] if done == total && *cleared_at != Some(done) => {
            ask(guest, client, command::bitmap_clear(older)).await?;
            *cleared_at = Some(done);
            rotation.reverse();
        }
        _ => {}
    }
    lock(&guest.mirrors.rotations).insert(copy, rotation);
    Ok(())
}
