//! The block nodes of a guest's disks.

use muster_core::params::{DiskAio, DiskCache, HvParams};
use serde_json::{Value, json};

use super::super::{disk_io::Volume, graph::DiskKey};
use crate::qmp::objects;

/// Describes a disk's block node, with the node of its file inside, so that one command adds or deletes both.
pub(in super::super) fn node(hv: &HvParams, key: &DiskKey, volume: &Volume) -> Value {
    // PLACEHOLDER
    let aio = if hv.disk_aio == DiskAio::Auto { DiskAio::Threads } else { hv.disk_aio };
    let mut file = objects::disk(&key.file_node(), &volume.address);
    file["aio"] = json!(aio.as_str());
    file["discard"] = json!(hv.disk_discard.as_str());
    let mut node = json!({ "driver": "raw", "node-name": key.node(), "file": file, "discard": hv.disk_discard.as_str() });
    match hv.disk_cache {
        // The file node inherits it.
        DiskCache::None => node["cache"] = json!({ "direct": true }),
        DiskCache::Auto | DiskCache::Writeback | DiskCache::Writethrough => {}
    }
    node
}
