//! The block nodes of a guest's disks.

use muster_core::params::{DiskDiscard, HvParams};
use serde_json::{Value, json};

use crate::{
    hypervisor::qemu::{disk_key::DiskKey, host::disk_io::Volume},
    qmp::objects,
};

/// Describes a disk's block node, with the node of its file inside, so that one command adds or deletes both.
pub(in super::super) fn node(hv: &HvParams, key: &DiskKey, volume: &Volume) -> Value {
    let discard = hv.disk_discard.as_str();
    let mut file = objects::disk(&key.file_node(), &volume.address);
    objects::set_aio(&mut file, volume.aio(hv));
    file["discard"] = json!(discard);
    let mut node = json!({ "driver": "raw", "node-name": key.node(), "file": file, "discard": discard });
    if let Some(bytes) = volume.limit {
        node["size"] = json!(bytes);
    }
    if volume.is_direct(hv) {
        // The file node inherits it.
        node["cache"] = json!({ "direct": true });
    }
    match hv.disk_discard {
        // A mirror's filter drops TRIM requests, so writing zeros is the only way to free space below one.
        DiskDiscard::Unmap => node["detect-zeroes"] = json!("unmap"),
        DiskDiscard::Ignore => {}
    }
    node
}
