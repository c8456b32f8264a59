//! Keeps the trash out of the way of calls, and reports it to the master.

use std::sync::Arc;

use muster_core::calls::{NodeCall, Output};
use muster_host::error_chain;
use muster_proto::v1;
use tokio::task::spawn_blocking;
use tonic::Status;
use uuid::Uuid;

use super::pressure;
use crate::{
    node::Node,
    storage::PoolSet,
    trash_records::{Record, State},
};

/// Runs a call, and once more if it has failed for space that the trash then gives up.
pub(crate) fn with_trash(
    call: &NodeCall,
    on: &Arc<Node>,
    pools: &PoolSet,
    run: impl Fn() -> Result<Output, String>,
) -> Result<Output, String> {
    if matches!(call, NodeCall::Trash(_)) {
        return run();
    }
    // After a restore of the configuration, a volume in the trash can be a disk again.
    let volumes = call.volumes();
    let is_used = |record: &Record| {
        record.data.volumes.iter().any(|kept| volumes.iter().any(|used| used.name == kept.name))
    };
    for entry in on.trash.collect(|record| is_used(record).then_some(record.data.entry)) {
        on.trash.reclaim(entry).map_err(|error| error_chain(&error))?;
    }
    // Each round frees an entry, so it ends. Another job may take the space first.
    loop {
        let result = run();
        if result.is_ok() || !pressure::make_room(on, call, pools) {
            return result;
        }
    }
}

/// Forgets entries, and lists the others.
pub(crate) async fn sync(node: Arc<Node>, forget: Vec<Uuid>) -> Result<v1::SyncTrashResponse, Status> {
    let synced = spawn_blocking(move || {
        for entry in forget {
            node.trash.forget(entry).map_err(|error| Status::internal(error_chain(&error)))?;
        }
        let list = |is_kept: bool| {
            node.trash.collect(|record| {
                ((record.state == State::Kept) == is_kept).then(|| record.data.entry.to_string())
            })
        };
        Ok(v1::SyncTrashResponse { kept: list(true), freed: list(false) })
    });
    synced.await.map_err(|error| Status::internal(format!("cannot list the trash: {error}")))?
}
