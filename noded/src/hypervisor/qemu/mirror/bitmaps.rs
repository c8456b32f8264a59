//! Tracks the chunks of a disk that a replica may lack, in two dirty bitmaps that last as long as the QEMU process.
//!
//! Their union covers every difference. The first is added before the mirror starts, and the second once the replica is in
//! sync, so a complete pair is a valid one. They are cleared in turn, each after a moment without a write in flight, so
//! the other still has any write that has not reached the replica.

use muster_host::lock;
use serde_json::{Value, json};
use uuid::Uuid;

use super::super::{
    super::HypervisorError,
    ask,
    graph::{self, DiskNode, items},
    guest::Guest,
};
use crate::qmp::Qmp;

/// The least that a backup job copies.
pub(super) const CHUNK_BYTES: u64 = 64 * 1024;

/// A dirty bitmap, as QMP addresses it.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub(super) struct Bitmap {
    pub(super) node: String,
    pub(super) name: String,
}

/// A replica's bitmaps, each with the mirror's byte count at which it was last cleared. The first is cleared next.
pub(super) type Rotation = Vec<(Bitmap, Option<u64>)>;

impl Bitmap {
    pub(super) async fn add(&self, guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
        let arguments = json!({ "node": self.node, "name": self.name, "granularity": CHUNK_BYTES });
        ask(guest, client, "block-dirty-bitmap-add", arguments).await.map(drop)
    }
}

async fn list(guest: &Guest, client: &Qmp, copy: Uuid) -> Result<Vec<Bitmap>, HypervisorError> {
    let (nodes, prefix) = (graph::nodes(guest, client).await?, format!("{copy}/"));
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let all = items(&nodes).flat_map(|node| {
        items(&node["dirty-bitmaps"])
            .map(|it| Bitmap { node: text(&node["node-name"]), name: text(&it["name"]) })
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
        ask(guest, client, "block-dirty-bitmap-remove", json!(bitmap)).await?;
    }
    let Some(lineage) = lineage else { return Ok(()) };
    Bitmap { node: disk.key.node(), name: format!("{copy}/{lineage}") }.add(guest, client).await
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
            second.add(guest, client).await?;
            rotation.push((second, None));
        }
        [(older, cleared_at), _] if done == total && *cleared_at != Some(done) => {
            ask(guest, client, "block-dirty-bitmap-clear", json!(older)).await?;
            *cleared_at = Some(done);
            rotation.reverse();
        }
        _ => {}
    }
    lock(&guest.mirrors.rotations).insert(copy, rotation);
    Ok(())
}
