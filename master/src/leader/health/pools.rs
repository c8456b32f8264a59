//! Polls the nodes for the state of the added storage pools, which placement uses. It is kept only in memory: a pool without
//! a report objects to nothing. The same task tells the nodes of new remotes whose space they must report.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use muster_core::{
    engine::Input,
    model::Cluster,
    names::NodeName,
    placement::PoolState,
    storage::{Pool, VolumeRef},
    text::visible,
};
use muster_host::tasks;
use muster_proto::v1;
use tokio::time::{Instant, sleep};

use crate::{
    leader::{
        cluster_handle::ClusterHandle,
        reconcile::{ask_again, fresh_states},
        state::LeaderState,
    },
    nodes::space::remote_directories,
};

/// Between two polls of all pools, and of those that fail or are full.
const POLL_PERIOD: Duration = Duration::from_secs(60);
const RETRY_PERIOD: Duration = Duration::from_secs(10);
/// All nodes may share one storage cluster.
const POLLS_AT_ONCE: usize = 32;
const PROBLEM_CHARS_MAX: usize = 1000;

/// The information that is wanted beside a pool's space.
pub(crate) enum Detail {
    Space,
    Listing,
    Volumes(Vec<VolumeRef>),
}

/// Asks a node about a pool, and notes the answer for placement. A node that does not answer is the report's problem.
pub(crate) async fn query(
    term: &LeaderState,
    pool: &Pool,
    node: &NodeName,
    detail: Detail,
) -> v1::PoolReport {
    let list = matches!(detail, Detail::Listing);
    let inspect = if let Detail::Volumes(volumes) = detail {
        volumes.into_iter().map(Into::into).collect()
    } else {
        Vec::new()
    };
    let request = v1::QueryPoolRequest { context: None, pool: Some(pool.into()), list, inspect };
    let mut report = match async { term.handle.nodes.node(node)?.query_pool(request).await }.await {
        Ok(report) => v1::PoolReport { node: node.to_string(), ..report },
        Err(error) => {
            return v1::PoolReport {
                node: node.to_string(),
                problem: Some(error.to_string()),
                ..v1::PoolReport::default()
            };
        }
    };
    report.problem = report.problem.map(|text| visible(&text).chars().take(PROBLEM_CHARS_MAX).collect());
    if !pool.name.is_built_in() {
        let space = report.space.as_ref();
        let state = PoolState {
            capacity_mib: space.map(|it| it.capacity_mib),
            is_thin: space.is_some_and(|it| it.thin),
            is_full: space.is_some_and(|it| it.full.is_some()),
            is_too_full_for_trash: space.is_some_and(|it| it.too_full_for_trash),
            problem: report.problem.clone(),
        };
        term.host_facts.set_report(node, &pool.name, &report);
        term.host_facts.set_pool(node, &pool.name, state);
    }
    report
}

fn all<'a>(term: &LeaderState, cluster: &'a Cluster) -> Vec<(&'a Pool, &'a NodeName)> {
    let added = cluster.pools.iter().filter(|pool| !pool.name.is_built_in());
    let pairs = added.flat_map(|pool| cluster.nodes_of(pool).map(move |node| (pool, node)));
    pairs.filter(|(_, node)| term.handle.nodes.not_reached(node).is_none()).collect()
}

/// Lists the pools and nodes whose last report is missing or bad.
pub(crate) fn doubtful<'a>(term: &LeaderState, cluster: &'a Cluster) -> Vec<(&'a Pool, &'a NodeName)> {
    let mut pairs = all(term, cluster);
    pairs.retain(|(pool, node)| {
        let host = term.host_facts.host(node);
        host.as_ref()
            .and_then(|host| host.pools.get(&pool.name))
            .is_none_or(|it| it.is_full || it.problem.is_some())
    });
    pairs
}

/// Asks again the nodes that report the space of other remotes than they should. The request names the right ones.
async fn announce_remotes(handle: &ClusterHandle) {
    let Some(cluster) = handle.view.cluster() else { return };
    let mut outdated = BTreeSet::new();
    for (node, state) in fresh_states(&handle.nodes, &cluster) {
        let reported = state.directories.iter().filter(|it| it.kind() == v1::DirectoryKind::Remote);
        let wanted = remote_directories(&cluster, &node).map(|it| it.location.as_str());
        if !wanted.eq(reported.map(|it| it.path.as_str())) {
            outdated.insert(node);
        }
    }
    ask_again(&handle.nodes, &outdated).await;
}

/// Polls until it is dropped.
pub(crate) async fn run(term: Arc<LeaderState>) {
    let mut polled = Instant::now();
    loop {
        tasks::pass();
        sleep(RETRY_PERIOD).await;
        announce_remotes(&term.handle).await;
        let Some(cluster) = term.handle.view.cluster().filter(|cluster| !cluster.pools.is_empty()) else {
            continue;
        };
        let due = if polled.elapsed() < POLL_PERIOD {
            doubtful(&term, &cluster)
        } else {
            polled = Instant::now();
            all(&term, &cluster)
        };
        let queries =
            Vec::from_iter(due.into_iter().map(|(pool, node)| query(&term, pool, node, Detail::Space)));
        stream::iter(queries).buffer_unordered(POLLS_AT_ONCE).count().await;
        term.handle.answer(Input::Hosts(term.hosts())).await;
    }
}
