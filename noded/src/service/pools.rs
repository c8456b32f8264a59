//! The definitions of pools in requests, and the master's queries about a pool.

use std::{sync::Arc, time::Duration};

use muster_core::storage::{Pool, VolumeRef};
use muster_host::error_chain;
use muster_proto::v1;
use tonic::Status;

use crate::{
    calls::uuid,
    images::foreign_format,
    node::Node,
    storage::{PoolQuery, PoolSet},
};

/// A person waits for the answer, with `gnt-cluster verify` or `gnt-storage list`.
const QUERY_LIMIT: Duration = Duration::from_secs(15);

pub(super) fn parse(
    context: Option<&v1::CallContext>,
    pools: Vec<v1::StoragePool>,
) -> Result<PoolSet, Status> {
    let Some(context) = context.filter(|_| !pools.is_empty()) else { return Ok(PoolSet::default()) };
    Ok(PoolSet {
        cluster: uuid("cluster", &context.cluster_uuid)?,
        pools: pools.into_iter().map(Pool::try_from).collect::<Result<_, _>>()?,
    })
}

pub(super) async fn query(node: Arc<Node>, request: v1::QueryPoolRequest) -> Result<v1::PoolReport, Status> {
    let set = parse(request.context.as_ref(), Vec::from_iter(request.pool))?;
    let pool = set.pools.first().ok_or_else(|| Status::invalid_argument("the pool is missing"))?.name.clone();
    let inspect = request.inspect.into_iter().map(VolumeRef::try_from).collect::<Result<_, _>>()?;
    let query = PoolQuery {
        set,
        pool,
        list: request.list,
        identify: Some(foreign_format),
        inspect,
        limit: QUERY_LIMIT,
    };
    let report = node.disks.clone().query(query, move |volume| node.uses(volume)).await;
    Ok(report.unwrap_or_else(|error| v1::PoolReport {
        problem: Some(error_chain(&error)),
        ..v1::PoolReport::default()
    }))
}
