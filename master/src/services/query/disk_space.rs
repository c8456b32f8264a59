//! The space in each node's main pool.

use std::time::Duration;

use futures::{StreamExt, stream};
use muster_core::model::{Cluster, MainPools, Node};
use muster_proto::v1;
use tokio::time::timeout;

use crate::leader::{
    health::pools::{self, Detail},
    state::LeaderState,
};

/// A listing waits no longer for pools that hang.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
const QUERIES_AT_ONCE: usize = 32;

/// Asks for the reports that the next poll has yet to bring, or for all if the listing is `live`.
pub(super) async fn refresh(term: &LeaderState, cluster: &Cluster, nodes: &[&Node], live: bool) {
    let (main, mut queries) = (MainPools::new(cluster), Vec::new());
    for node in nodes {
        let Some(pool) = main.added(node) else { continue };
        let is_known = term.host_facts.host(&node.name).is_some_and(|it| it.pools.contains_key(&pool.name));
        if (live || !is_known) && !node.offline && term.handle.nodes.not_reached(&node.name).is_none() {
            queries.push(pools::query(term, pool, &node.name, Detail::Space));
        }
    }
    let all = stream::iter(queries).buffer_unordered(QUERIES_AT_ONCE).count();
    if timeout(REFRESH_TIMEOUT, all).await.is_err() {
        tracing::debug!("listing nodes without waiting for all pools");
    }
}

pub(in crate::services) fn main_pool(
    term: &LeaderState,
    main: &MainPools<'_>,
    node: &Node,
) -> Option<v1::MainPool> {
    let name = &main.added(node)?.name;
    Some(v1::MainPool { name: name.to_string(), space: term.host_facts.space(&node.name, name) })
}
