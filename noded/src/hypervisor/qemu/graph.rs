//! A guest's block graph: the node of each disk, and the nodes stacked on top of it.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    super::HypervisorError,
    ask, file_error,
    guest::Guest,
    record::{read_record, write_record},
};
use crate::qmp::Qmp;

/// The QOM path of the devices that have an id.
const DEVICES: &str = "/machine/peripheral";
/// The QOM path of the flash chip with the UEFI variables, which is a part of the machine.
const FLASH_DEVICE: &str = "/machine/system.flash1";
/// The key of the volume in that chip.
const FLASH_KEY: &str = "efivars";
/// The name of a block node has at most 31 characters, which leaves this many for a [`DiskKey`].
const KEY_DIGITS: usize = 20;

/// The part that the names of a disk's block nodes, device and jobs have in common: the end of its volume's UUID, or
/// its index in a guest that a release before 0.2.0 started, or [`FLASH_KEY`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DiskKey(String);

impl DiskKey {
    pub(super) fn of(volume: Uuid) -> Self {
        let digits = volume.simple().to_string();
        DiskKey(digits[digits.len() - KEY_DIGITS..].to_owned())
    }

    /// Returns the key of a UEFI variable store that the guest uses.
    pub(super) fn flash() -> Self {
        DiskKey(FLASH_KEY.to_owned())
    }

    pub(super) fn is_flash(&self) -> bool {
        self.0 == FLASH_KEY
    }

    pub(super) fn node(&self) -> String {
        format!("disk{self}")
    }

    pub(super) fn file_node(&self) -> String {
        format!("disk{self}-file")
    }

    pub(super) fn device(&self) -> String {
        format!("vd-disk{self}")
    }
}

impl fmt::Display for DiskKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A disk that QEMU has open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DiskNode {
    pub(super) key: DiskKey,
    /// False for a disk that was added while the guest runs, and for the variable store of a BIOS guest. The guest cannot
    /// write to it.
    pub(super) has_device: bool,
    /// The key of its device. After a move, that is still the one of the disk's first volume.
    pub(super) device: DiskKey,
    /// The file that QEMU has opened, or the UUID of the volume in the flash chip.
    address: String,
}

impl DiskNode {
    /// Whether it is this volume.
    pub(super) fn is(&self, disk: Uuid) -> bool {
        self.key.0 == DiskKey::of(disk).0
            || (self.key.0.len() < KEY_DIGITS && self.address.contains(&disk.to_string()))
    }
}

/// The items of a list.
pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// All block nodes.
pub(super) async fn nodes(guest: &Guest, client: &Qmp) -> Result<Value, HypervisorError> {
    ask(guest, client, "query-named-block-nodes", json!({ "flat": true })).await
}

/// Returns the size of a block node, in bytes. It is that of the last resize, even if the file has grown since.
pub(super) async fn size(guest: &Guest, client: &Qmp, name: &str) -> Result<u64, HypervisorError> {
    let nodes = nodes(guest, client).await?;
    let node = items(&nodes).find(|node| node["node-name"] == name);
    node.and_then(|node| node["image"]["virtual-size"].as_u64()).ok_or_else(|| HypervisorError::Control {
        instance: guest.instance,
        words: format!("QEMU does not report the size of block node {name}"),
    })
}

/// Lists the disks that QEMU has open.
pub(super) async fn disks(guest: &Guest, client: &Qmp) -> Result<Vec<DiskNode>, HypervisorError> {
    let devices = ask(guest, client, "qom-list", json!({ "path": DEVICES })).await?;
    let mut disks = parse_disks(
        &nodes(guest, client).await?,
        &devices,
        &read_record(&guest.files.moved)?.unwrap_or_default(),
    );
    // The name of a block device need not contain its volume's UUID.
    if let Some(store) = guest.spec().and_then(|spec| Some(spec.firmware_store()?.volume.name)) {
        disks.iter_mut().filter(|disk| disk.key.is_flash()).for_each(|disk| disk.address = store.to_string());
    }
    Ok(disks)
}

/// The keys of the devices that moved disks have kept, by the keys of their new volumes.
#[derive(Default, Serialize, Deserialize)]
struct Moved {
    devices: BTreeMap<String, String>,
}

/// Records that a new volume takes over the device of a disk.
pub(super) fn inherit_device(guest: &Guest, from: &DiskNode, to: Uuid) -> Result<(), HypervisorError> {
    let mut moved: Moved = read_record(&guest.files.moved)?.unwrap_or_default();
    moved.devices.insert(DiskKey::of(to).0, from.device.0.clone());
    write_record(&guest.files.moved, &moved).map_err(|source| file_error("write", &guest.files.moved, source))
}

fn parse_disks(nodes: &Value, devices: &Value, moved: &Moved) -> Vec<DiskNode> {
    let disk = |node: &Value| {
        let key =
            DiskKey(node["node-name"].as_str()?.strip_prefix("disk")?.strip_suffix("-file")?.to_owned());
        let exists =
            |key: &DiskKey| key.is_flash() || items(devices).any(|device| device["name"] == key.device());
        let device = moved
            .devices
            .get(&key.0)
            .cloned()
            .map(DiskKey)
            .filter(exists)
            .unwrap_or_else(|| DiskKey(key.0.clone()));
        Some(DiskNode {
            key,
            has_device: exists(&device),
            device,
            address: node["file"].as_str()?.to_owned(),
        })
    };
    items(nodes).filter_map(disk).collect()
}

fn drive(disk: &DiskNode) -> Value {
    let path = if disk.device.is_flash() {
        FLASH_DEVICE.to_owned()
    } else {
        format!("{DEVICES}/{}", disk.device.device())
    };
    json!({ "path": path, "property": "drive" })
}

async fn graph(guest: &Guest, client: &Qmp) -> Result<Value, HypervisorError> {
    ask(guest, client, "x-debug-query-block-graph", Value::Null).await
}

/// Returns the node that a disk's device uses, or the topmost node if it has no device.
pub(super) async fn top(guest: &Guest, client: &Qmp, disk: &DiskNode) -> Result<String, HypervisorError> {
    if !disk.has_device {
        return Ok(topmost(&graph(guest, client).await?, disk.key.node()));
    }
    let top = ask(guest, client, "qom-get", drive(disk)).await?;
    Ok(top.as_str().unwrap_or_default().to_owned())
}

/// Connects a disk's device, if it has one, to a node.
pub(super) async fn set_top(
    guest: &Guest,
    client: &Qmp,
    disk: &DiskNode,
    node: &str,
) -> Result<(), HypervisorError> {
    // QEMU aborts if a device is given the node that it has.
    if !disk.has_device || top(guest, client, disk).await? == node {
        return Ok(());
    }
    let mut arguments = drive(disk);
    arguments["value"] = json!(node);
    ask(guest, client, "qom-set", arguments).await.map(drop)
}

/// Puts a root on top of all that a disk has, so that another job can use it; the root does nothing.
pub(super) async fn raise(
    guest: &Guest,
    client: &Qmp,
    disk: &DiskNode,
    root: &str,
    group: &str,
) -> Result<(), HypervisorError> {
    let below = top(guest, client, disk).await?;
    ask(guest, client, "object-add", json!({ "qom-type": "throttle-group", "id": group })).await?;
    let node = json!({
        "driver": "throttle", "node-name": root, "throttle-group": group, "file": below, "discard": "unmap",
    });
    ask(guest, client, "blockdev-add", node).await?;
    set_top(guest, client, disk, root).await
}

/// Gives the guest's device what is below a root that is on top, and removes the root.
pub(super) async fn lower(
    guest: &Guest,
    client: &Qmp,
    disk: &DiskNode,
    root: &str,
) -> Result<(), HypervisorError> {
    // A mirror that failed meanwhile has taken its filter with it: so what is below now is asked for.
    let Some(below) = below(&graph(guest, client).await?, root) else {
        let words = format!("cannot remove block node {root}: the node below it is unknown");
        return Err(HypervisorError::Control { instance: guest.instance, words });
    };
    set_top(guest, client, disk, &below).await?;
    ask(guest, client, "blockdev-del", json!({ "node-name": root })).await.map(drop)
}

/// The node below another.
fn below(graph: &Value, name: &str) -> Option<String> {
    let parent = items(&graph["nodes"]).find(|node| node["name"] == name)?["id"].as_u64()?;
    let edge = items(&graph["edges"]).find(|edge| edge["parent"] == parent && edge["name"] == "file")?;
    let child = items(&graph["nodes"]).find(|node| node["id"] == edge["child"])?;
    child["name"].as_str().map(str::to_owned)
}

/// Returns the last of the nodes that are stacked on one.
fn topmost(graph: &Value, name: String) -> String {
    let drivers = || items(&graph["nodes"]).filter(|node| node["type"] == "block-driver");
    let above = |name: &String| {
        let child = &drivers().find(|node| node["name"] == *name)?["id"];
        let mut edges = items(&graph["edges"]).filter(|edge| edge["child"] == *child);
        let parent = edges.find_map(|edge| drivers().find(|node| node["id"] == edge["parent"]))?;
        parent["name"].as_str().map(str::to_owned)
    };
    std::iter::successors(Some(name.clone()), above).take(drivers().count()).last().unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_are_found_by_their_nodes() {
        let (one, other) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let nodes = json!([
            { "node-name": "snap-file0", "file": "/s/x.raw" },
            { "node-name": "disk1", "file": format!("/s/{one}.raw") },
            { "node-name": DiskKey::of(other).file_node(), "file": format!("/s/{other}.raw") },
            { "node-name": "disk1-file", "file": format!("/s/{one}.raw") },
        ]);
        let disks =
            parse_disks(&nodes, &json!([{ "name": "vd-disk1" }, { "name": "rp0" }]), &Moved::default());
        let found: Vec<_> = disks.iter().map(|disk| (disk.key.node(), disk.has_device)).collect();
        assert_eq!(found, [("disk00000000000000000002".to_owned(), false), ("disk1".to_owned(), true)]);
        assert!(disks[0].is(other) && disks[1].is(one) && !disks[1].is(other));
    }

    #[test]
    fn the_variable_store_is_a_disk_and_media_are_not() {
        let nodes = ["seed", "cdrom0", "ovmf-code", "ovmf-vars", "#block123", "diskefivars-file"]
            .map(|name| json!({ "node-name": name, "file": "/s/x" }));
        let disks = parse_disks(&json!(nodes), &json!([]), &Moved::default());
        assert_eq!((disks.len(), disks[0].has_device), (1, true));
        assert_eq!(drive(&disks[0])["path"], FLASH_DEVICE);
    }

    #[test]
    fn the_topmost_node_is_neither_a_job_nor_a_back_end() {
        let node = |id: u8, name: &str, kind: &str| json!({ "id": id, "name": name, "type": kind });
        let edges = [(4, 1), (2, 1), (3, 2), (5, 3)]
            .map(|(parent, child)| json!({ "parent": parent, "child": child }));
        let nodes = [
            node(1, "disk0", "block-driver"),
            node(2, "filter", "block-driver"),
            node(3, "root", "block-driver"),
            node(4, "job", "block-job"),
            node(5, "", "block-backend"),
            node(6, "disk1", "block-driver"),
        ];
        let graph = json!({ "nodes": nodes, "edges": edges });
        assert_eq!(topmost(&graph, "disk0".to_owned()), "root");
        assert_eq!(topmost(&graph, "disk1".to_owned()), "disk1");
    }

    #[test]
    fn what_is_below_a_root() {
        let graph = json!({
            "nodes": [{ "id": 1, "name": "snap-root0" }, { "id": 2, "name": "filter" }, { "id": 3, "name": "disk0" }],
            "edges": [
                { "parent": 2, "child": 3, "name": "file" },
                { "parent": 1, "child": 2, "name": "file" },
                { "parent": 9, "child": 1, "name": "root" },
            ],
        });
        assert_eq!(below(&graph, "snap-root0").as_deref(), Some("filter"));
        assert_eq!(below(&graph, "disk0"), None);
    }
}
