//! The parameter `iallocator`. The master chooses the nodes, when the job starts.

use muster_client::{ask as ask_master, request::new_instance::allocator};
use muster_proto::v1::{self, ExplainRequest, PlacementOptions, operation::Operation};

use crate::{
    answer::Refusal,
    rapi::{ApiRequest, params::Params},
};

/// Takes `iallocator`, and returns the options if it is there. The choice follows the cluster's enforcement of capacity:
/// without it, even an overcommitted cluster yields a node.
pub(super) fn take(params: &mut Params) -> Result<Option<PlacementOptions>, Refusal> {
    Ok(allocator(params)?.map(|name| PlacementOptions {
        allocator: Some(name.into()),
        best_effort: true,
        ..PlacementOptions::default()
    }))
}

/// Runs an operation's check on the master, without a job and without hooks.
pub(super) async fn is_allowed(ask: &ApiRequest, operation: &Operation) -> Result<bool, Refusal> {
    let explain = |master: muster_client::Master| {
        let operation = Some(v1::Operation { operation: Some(operation.clone()) });
        async move { master.queries().explain(ExplainRequest { operation, ..ExplainRequest::default() }).await }
    };
    match ask_master(&ask.master, explain).await.map_err(Refusal::from) {
        Ok(_) => Ok(true),
        Err(refusal) if refusal.status == http::StatusCode::CONFLICT => Ok(false),
        Err(refusal) => Err(refusal),
    }
}
