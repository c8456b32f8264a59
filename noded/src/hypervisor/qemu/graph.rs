//! A guest's block graph: the node of each disk, and the nodes stacked on top of it.

use serde_json::{Value, json};
use uuid::Uuid;

use super::{super::HypervisorError, argv::disk_node, ask, guest::Guest};
use crate::qmp::Qmp;

/// A disk of a guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DiskNode {
    /// Its place in the guest.
    pub(super) index: usize,
    /// What QEMU has opened.
    address: String,
}

impl DiskNode {
    /// Whether it is this disk: an address has the disk's uuid in it.
    pub(super) fn is(&self, disk: Uuid) -> bool {
        self.address.contains(&disk.to_string())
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

/// The disks that a guest has.
pub(super) async fn disks(guest: &Guest, client: &Qmp) -> Result<Vec<DiskNode>, HypervisorError> {
    Ok(parse_disks(&nodes(guest, client).await?))
}

fn parse_disks(nodes: &Value) -> Vec<DiskNode> {
    let disk = |node: &Value| {
        let name = node["node-name"].as_str()?.strip_prefix("disk")?.strip_suffix("-file")?;
        Some(DiskNode { index: name.parse().ok()?, address: node["file"].as_str()?.to_owned() })
    };
    let mut disks: Vec<DiskNode> = items(nodes).filter_map(disk).collect();
    disks.sort_by_key(|disk| disk.index);
    disks
}

fn drive(index: usize) -> Value {
    json!({ "path": format!("/machine/peripheral/vd-{}", disk_node(index)), "property": "drive" })
}

/// The node that the guest's device uses.
pub(super) async fn top(guest: &Guest, client: &Qmp, index: usize) -> Result<String, HypervisorError> {
    let top = ask(guest, client, "qom-get", drive(index)).await?;
    Ok(top.as_str().unwrap_or_default().to_owned())
}

async fn set_top(guest: &Guest, client: &Qmp, index: usize, node: &str) -> Result<(), HypervisorError> {
    let mut arguments = drive(index);
    arguments["value"] = json!(node);
    ask(guest, client, "qom-set", arguments).await.map(drop)
}

/// Puts a root on top of all that a disk has, so that another job can use it; the root does nothing.
pub(super) async fn raise(
    guest: &Guest,
    client: &Qmp,
    index: usize,
    root: &str,
    group: &str,
) -> Result<(), HypervisorError> {
    let below = top(guest, client, index).await?;
    ask(guest, client, "object-add", json!({ "qom-type": "throttle-group", "id": group })).await?;
    let node = json!({ "driver": "throttle", "node-name": root, "throttle-group": group, "file": below });
    ask(guest, client, "blockdev-add", node).await?;
    set_top(guest, client, index, root).await
}

/// Gives the guest's device what is below a root that is on top, and removes the root.
pub(super) async fn lower(
    guest: &Guest,
    client: &Qmp,
    index: usize,
    root: &str,
) -> Result<(), HypervisorError> {
    // A mirror that failed meanwhile has taken its filter with it: so what is below now is asked for.
    let graph = ask(guest, client, "x-debug-query-block-graph", Value::Null).await?;
    let Some(below) = below(&graph, root) else {
        let words = format!("cannot remove block node {root}: the node below it is unknown");
        return Err(HypervisorError::Control { instance: guest.record.instance, words });
    };
    set_top(guest, client, index, &below).await?;
    ask(guest, client, "blockdev-del", json!({ "node-name": root })).await.map(drop)
}

/// The node below another.
fn below(graph: &Value, name: &str) -> Option<String> {
    let parent = items(&graph["nodes"]).find(|node| node["name"] == name)?["id"].as_u64()?;
    let edge = items(&graph["edges"]).find(|edge| edge["parent"] == parent && edge["name"] == "file")?;
    let child = items(&graph["nodes"]).find(|node| node["id"] == edge["child"])?;
    child["name"].as_str().map(str::to_owned)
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
            { "node-name": "disk10-file", "file": format!("/s/{other}.raw") },
            { "node-name": "disk1-file", "file": format!("/s/{one}.raw") },
        ]);
        let disks = parse_disks(&nodes);
        assert_eq!(disks.iter().map(|disk| disk.index).collect::<Vec<_>>(), [1, 10]);
        assert!(disks[0].is(one) && disks[1].is(other) && !disks[0].is(other));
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
