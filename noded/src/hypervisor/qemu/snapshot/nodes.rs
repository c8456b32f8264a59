//! Adds the block nodes of a snapshot to a guest, and removes them.
//!
//! Afterwards the guest's device returns to the node that was on top before: on the disk's own node, its writes would
//! bypass the filters of its mirrors.

use serde_json::{Value, json};

use super::super::{
    super::HypervisorError,
    ask,
    graph::{self, DiskNode, items},
    guest::Guest,
};
use crate::{
    qmp::{Qmp, objects},
    storage::DiskAddress,
};

/// The start of all names.
const PREFIX: &str = "snap-";
const FILE: &str = "snap-file";
pub(super) const TARGET: &str = "snap-raw";
const ROOT: &str = "snap-root";
const GROUP: &str = "snap-group";
const FILTER: &str = "snap-cbw";
/// Inside the filter, and deleted with it.
const SCRATCH: &str = "snap-old";
pub(super) const VIEW: &str = "snap-view";
/// The source and the target of the job that checks a snapshot.
pub(super) const PROBE: &str = "snap-probe";
pub(super) const SINK: &str = "snap-sink";
const PROBE_BYTES: u64 = 512;

pub(super) fn name(prefix: &str, disk: &DiskNode) -> String {
    format!("{prefix}{}", disk.key)
}

/// Returns the names in a listing that start with a prefix.
pub(super) fn named<'a>(list: &'a Value, key: &str, prefix: &str) -> Vec<&'a str> {
    items(list).filter_map(|item| item[key].as_str()).filter(|name| name.starts_with(prefix)).collect()
}

async fn add(guest: &Guest, client: &Qmp, node: Value) -> Result<(), HypervisorError> {
    ask(guest, client, "blockdev-add", node).await.map(drop)
}

pub(super) async fn add_target(
    guest: &Guest,
    client: &Qmp,
    disk: &DiskNode,
    address: &DiskAddress,
) -> Result<(), HypervisorError> {
    add(guest, client, objects::disk(&name(FILE, disk), address)).await?;
    // What reads as zeros stays a hole.
    let target = json!({
        "driver": "raw", "node-name": name(TARGET, disk), "file": name(FILE, disk), "detect-zeroes": "unmap",
        "discard": "unmap",
    });
    add(guest, client, target).await
}

/// Puts a root on top of a disk, and adds the filter beside it.
pub(super) async fn add_filter(
    guest: &Guest,
    client: &Qmp,
    disk: &DiskNode,
    scratch: &DiskAddress,
) -> Result<(), HypervisorError> {
    let top = graph::top(guest, client, disk).await?;
    graph::raise(guest, client, disk, &name(ROOT, disk), &name(GROUP, disk)).await?;
    let filter = json!({
        "driver": "copy-before-write", "node-name": name(FILTER, disk), "file": top, "discard": "unmap",
        "target": objects::disk(&name(SCRATCH, disk), scratch), "on-cbw-error": "break-snapshot",
    });
    add(guest, client, filter).await
}

/// Takes the snapshot by moving all roots onto their filters. QEMU does that while none of them has a request in flight, so
/// all disks are captured at one instant.
pub(super) async fn activate(
    guest: &Guest,
    client: &Qmp,
    disks: &[&DiskNode],
) -> Result<(), HypervisorError> {
    let root = |disk: &&DiskNode| {
        json!({
            "driver": "throttle", "node-name": name(ROOT, disk), "throttle-group": name(GROUP, disk),
            "file": name(FILTER, disk), "discard": "unmap",
        })
    };
    let roots: Vec<Value> = disks.iter().map(root).collect();
    ask(guest, client, "blockdev-reopen", json!({ "options": roots })).await?;
    for disk in disks {
        let view =
            json!({ "driver": "snapshot-access", "node-name": name(VIEW, disk), "file": name(FILTER, disk) });
        add(guest, client, view).await?;
    }
    Ok(())
}

/// Adds a node for the first sector of a snapshot, and one that discards what is written to it.
pub(super) async fn add_probe(guest: &Guest, client: &Qmp, disk: &DiskNode) -> Result<(), HypervisorError> {
    let probe = json!({ "driver": "raw", "node-name": name(PROBE, disk), "file": name(VIEW, disk), "size": PROBE_BYTES });
    add(guest, client, probe).await?;
    add(guest, client, json!({ "driver": "null-co", "node-name": name(SINK, disk), "size": PROBE_BYTES }))
        .await
}

/// Whether a guest has any node of a snapshot.
pub(super) async fn exist(guest: &Guest, client: &Qmp) -> Result<bool, HypervisorError> {
    Ok(!named(&graph::nodes(guest, client).await?, "node-name", PREFIX).is_empty())
}

/// Removes the nodes of a snapshot at any stage, including those of release 0.1.0. No job uses them.
pub(super) async fn remove(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    delete_all(guest, client, &[SINK, PROBE, VIEW]).await?;
    // An interruption can leave a filter beside its root, or a root above the device's node. Either is in the way below.
    let nodes = graph::nodes(guest, client).await?;
    for node in [ROOT, FILTER].map(|prefix| named(&nodes, "node-name", prefix)).concat() {
        let _refused_if_in_use = client.execute("blockdev-del", json!({ "node-name": node })).await;
    }
    for disk in graph::disks(guest, client).await? {
        for node in [ROOT, FILTER].map(|prefix| name(prefix, &disk)) {
            if graph::top(guest, client, &disk).await? == node {
                graph::lower(guest, client, &disk, &node).await?;
            }
        }
    }
    // None should be left, and QEMU's refusal says why one is.
    delete_all(guest, client, &[ROOT, FILTER]).await?;
    for group in named(&ask(guest, client, "qom-list", json!({ "path": "/objects" })).await?, "name", GROUP) {
        ask(guest, client, "object-del", json!({ "id": group })).await?;
    }
    // Last, so that a daemon that finds no node has nothing to remove.
    delete_all(guest, client, &[TARGET, FILE]).await
}

async fn delete_all(guest: &Guest, client: &Qmp, prefixes: &[&str]) -> Result<(), HypervisorError> {
    let nodes = graph::nodes(guest, client).await?;
    for node in prefixes.iter().flat_map(|prefix| named(&nodes, "node-name", prefix)).collect::<Vec<_>>() {
        ask(guest, client, "blockdev-del", json!({ "node-name": node })).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn names_fit_into_qemu_and_no_prefix_contains_another() {
        let prefixes = [FILE, TARGET, ROOT, FILTER, SCRATCH, VIEW, PROBE, SINK];
        let key = graph::DiskKey::of(Uuid::nil());
        let nodes: Value =
            prefixes.iter().map(|prefix| json!({ "node-name": format!("{prefix}{key}") })).collect();
        assert_eq!(named(&nodes, "node-name", PREFIX).len(), prefixes.len());
        for prefix in prefixes {
            let found = named(&nodes, "node-name", prefix);
            assert!(found.len() == 1 && found[0].len() <= 31, "{found:?}");
        }
    }
}
