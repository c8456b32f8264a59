//! Adds the block nodes of a snapshot to a guest, and removes them.
//!
//! Afterwards the guest's device returns to the node that was on top before: on the disk's own node, its writes would
//! bypass the filters of its mirrors.

use serde_json::{Value, json};

use crate::{
    hypervisor::{
        HypervisorError,
        qemu::{
            argv::roots::{SNAPSHOT_BASE as BASE, SNAPSHOT_ROOT as ROOT},
            block::{
                graph::{self, DiskNode},
                stack::Stack,
            },
            guests::guest::{Guest, ask},
        },
    },
    qmp::{Qmp, command, objects, reply::BlockNode},
    storage::DiskAddress,
};

/// The start of all names.
const PREFIX: &str = "snap-";
/// The targets of the copies that release 0.1.0 made.
const RELEASED: [&str; 2] = ["snap-raw", "snap-file"];
const FILTER: &str = "snap-cbw";
/// Inside the filter, and deleted with it.
const SCRATCH: &str = "snap-old";
pub(super) const VIEW: &str = graph::SNAPSHOT_VIEW;

pub(super) fn name(prefix: &str, disk: &DiskNode) -> String {
    format!("{prefix}{}", disk.key)
}

/// Returns the names in a listing that start with a prefix.
fn named<'a>(nodes: &'a [BlockNode], prefix: &str) -> Vec<&'a str> {
    nodes.iter().map(|node| node.node_name.as_str()).filter(|name| name.starts_with(prefix)).collect()
}

async fn add(guest: &Guest, client: &Qmp, node: Value) -> Result<(), HypervisorError> {
    ask(guest, client, command::blockdev_add(node).awaiting_flush()).await
}

/// Puts the two roots on top of a disk between which the filter will be.
pub(super) async fn add_roots(guest: &Guest, client: &Qmp, disk: &DiskNode) -> Result<(), HypervisorError> {
    let stack = Stack::lock(guest, client).await;
    stack.push_root(disk, &name(BASE, disk)).await?;
    stack.push_root(disk, &name(ROOT, disk)).await
}

/// Adds the filter beside the upper root.
pub(super) async fn add_filter(
    guest: &Guest,
    client: &Qmp,
    disk: &DiskNode,
    scratch: &DiskAddress,
) -> Result<(), HypervisorError> {
    let mut target = objects::disk(&name(SCRATCH, disk), scratch);
    target["detect-zeroes"] = json!("unmap");
    // A TRIM is only advice. Obeying one would first copy its whole range to the scratch file.
    let filter = json!({
        "driver": "copy-before-write", "node-name": name(FILTER, disk), "file": name(BASE, disk), "discard": "ignore",
        "target": objects::unmapping(target), "on-cbw-error": "break-snapshot",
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
    let moves = Vec::from_iter(disks.iter().map(|disk| (name(ROOT, disk), name(FILTER, disk))));
    Stack::lock(guest, client).await.move_roots(&moves).await?;
    for disk in disks {
        let view =
            json!({ "driver": "snapshot-access", "node-name": name(VIEW, disk), "file": name(FILTER, disk) });
        add(guest, client, view).await?;
    }
    Ok(())
}

/// Whether a guest has any node of a snapshot.
pub(super) async fn exist(guest: &Guest, client: &Qmp) -> Result<bool, HypervisorError> {
    Ok(!named(&graph::nodes(guest, client).await?, PREFIX).is_empty())
}

/// Removes the nodes of a snapshot at any stage, including those of earlier releases.
pub(super) async fn remove(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    let stack = Stack::lock(guest, client).await;
    delete_all(&stack, &[VIEW]).await?;
    // An interruption can leave a filter beside its root, or a root above the device's node. Either is in the way below.
    let nodes = graph::nodes(guest, client).await?;
    for node in [ROOT, FILTER, BASE].map(|prefix| named(&nodes, prefix)).concat() {
        let _refused_if_in_use = stack.ask(command::blockdev_del(node)).await;
    }
    for disk in graph::disks(guest, client).await? {
        for node in [ROOT, FILTER, BASE].map(|prefix| name(prefix, &disk)) {
            stack.remove(&disk, &node).await?;
        }
    }
    // None should be left, and QEMU's refusal says why one is.
    delete_all(&stack, &[ROOT, FILTER, BASE]).await?;
    stack.remove_idle_groups().await?;
    delete_all(&stack, &RELEASED).await
}

async fn delete_all(stack: &Stack<'_>, prefixes: &[&str]) -> Result<(), HypervisorError> {
    let nodes = graph::nodes(stack.guest, stack.client).await?;
    for node in prefixes.iter().flat_map(|prefix| named(&nodes, prefix)).collect::<Vec<_>>() {
        stack.ask(command::blockdev_del(node)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::hypervisor::qemu::disk_key::DiskKey;

    #[test]
    fn names_fit_into_qemu_and_no_prefix_contains_another() {
        let prefixes = [ROOT, FILTER, BASE, SCRATCH, VIEW];
        let key = DiskKey::of(Uuid::nil());
        let nodes =
            prefixes.map(|prefix| BlockNode { node_name: format!("{prefix}{key}"), ..BlockNode::default() });
        assert_eq!(named(&nodes, PREFIX).len(), prefixes.len());
        for prefix in prefixes {
            let found = named(&nodes, prefix);
            assert!(found.len() == 1 && found[0].len() <= 31, "{found:?}");
        }
    }
}
