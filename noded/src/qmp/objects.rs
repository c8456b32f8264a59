//! The descriptions of disks and of other nodes that QEMU's programs receive, on command lines and through QMP.

use std::path::Path;

use muster_core::params::DiskAio;
use serde_json::{Value, json};

use crate::storage::DiskAddress;

/// The block node that opens a disk where its store has it.
pub(crate) fn disk(name: &str, address: &DiskAddress) -> Value {
    let mut node = match address {
        DiskAddress::File(path) => json!({ "driver": "file", "filename": path.display().to_string() }),
        DiskAddress::Device(path) => {
            json!({ "driver": "host_device", "filename": path.display().to_string() })
        }
        DiskAddress::Network { options, .. } => options.clone(),
    };
    (node["node-name"], node["discard"]) = (json!(name), json!("unmap"));
    node
}

/// Describes a node above one with `detect-zeroes=unmap`. It turns the zeros that QEMU copies into ordinary writes, which then
/// become holes instead of being allocated.
pub(crate) fn unmapping(below: Value) -> Value {
    let mut node = json!({ "driver": "blkdebug", "opt-write-zero": 1 << 30 });
    node["image"] = below;
    node
}

/// Sets the asynchronous I/O interface of such a node. Only files and devices have one.
pub(crate) fn set_aio(node: &mut Value, aio: DiskAio) {
    if node.get("filename").is_some() {
        node["aio"] = json!(aio.as_str());
    }
}

/// The side of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Client,
    Server,
}

/// This node's certificate, in a directory, for connections whose other end must have one, too.
pub(crate) fn credentials(id: &str, certificates: &Path, end: End) -> Value {
    let end = match end {
        End::Client => "client",
        End::Server => "server",
    };
    json!({
        "qom-type": "tls-creds-x509", "id": id, "dir": certificates.display().to_string(), "endpoint": end,
        "verify-peer": true,
    })
}

/// A list that lets one node in, by the name in its certificate.
pub(crate) fn only_peer(id: &str, peer: &str) -> Value {
    let rule = json!({ "match": format!("CN={peer}"), "policy": "allow", "format": "exact" });
    json!({ "qom-type": "authz-list", "id": id, "policy": "deny", "rules": [rule] })
}
