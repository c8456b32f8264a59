//! Learns which entries of the trash the nodes have freed, and tells them which entries are gone.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream};
use muster_core::{
    engine::{Input, TrashNews},
    model::TrashEntry,
    names::NodeName,
};
use muster_host::{Level, tasks};
use tokio::time::sleep;
use uuid::Uuid;

use super::submit::is_reachable;
use crate::{
    driver::Command,
    leader::state::LeaderState,
    nodes::CallError,
    store::audit::{Entry, Ring},
};

const PERIOD: Duration = Duration::from_secs(3);
const NODES_AT_ONCE: usize = 32;

/// Runs until it is dropped.
pub(crate) async fn run(term: Arc<LeaderState>) {
    // Whether each node had records when it was last asked. After a restore of the configuration, any node may have some.
    let mut has_records = BTreeMap::<NodeName, bool>::new();
    loop {
        tasks::idle(sleep(PERIOD)).await;
        let Some(cluster) = term.handle.view.cluster() else { continue };
        if term.candidate.level.get() != Level::CURRENT {
            continue;
        }
        has_records.retain(|node, _| cluster.nodes.contains_key(node));
        let holders = BTreeSet::from_iter(cluster.trash.values().map(|entry| &entry.node));
        let mut asked = Vec::new();
        for node in cluster.nodes.values().filter(|node| !node.hooks_only).map(|node| &node.name) {
            if (holders.contains(node) || has_records.get(node) != Some(&false))
                && is_reachable(&term, &cluster, node)
            {
                asked.push(async { (node.clone(), sync(&term, node).await) });
            }
        }
        for (node, answer) in
            tasks::idle(stream::iter(asked).buffer_unordered(NODES_AT_ONCE).collect::<Vec<_>>()).await
        {
            match answer {
                Ok(answer) => drop(has_records.insert(node, answer)),
                Err(error) => tracing::debug!(%node, %error, "could not ask a node about its trash"),
            }
        }
    }
}

/// Returns whether the node has any records.
async fn sync(term: &LeaderState, node: &NodeName) -> Result<bool, CallError> {
    let client = term.handle.nodes.node(node)?;
    let listed = client.sync_trash(Vec::new()).await?;
    // It is read after the answer, so it has each entry that the node has been told of, unless that has ended.
    let Some(cluster) = term.handle.view.cluster() else { return Ok(true) };
    let known =
        |text: &String| cluster.trash.get(&Uuid::try_parse(text).ok()?).filter(|entry| !entry.is_pinned());
    let freed = Vec::from_iter(listed.freed.iter().filter_map(known));
    if !freed.is_empty() {
        let news =
            TrashNews { freed: freed.iter().map(|entry| entry.uuid).collect(), ..TrashNews::default() };
        term.handle.answer(Input::Trash(news)).await;
    }
    for entry in freed {
        audit(term, entry).await;
    }
    let all = || listed.kept.iter().chain(&listed.freed);
    let ended = Vec::from_iter(all().filter(|text| known(text).is_none()).cloned());
    if !ended.is_empty() {
        client.sync_trash(ended).await?;
    }
    Ok(all().next().is_some())
}

async fn audit(term: &LeaderState, freed: &TrashEntry) {
    let entry = Entry {
        action: "FreeTrash".to_owned(),
        target: freed.name.to_string(),
        result: "success".to_owned(),
        detail: format!("{} needed the space of {}", freed.node, freed.describe()),
        ..Entry::default()
    };
    let commit =
        term.handle.ask(|reply| Command::Audit(Ring::Actions, Box::new(entry), Box::new(move || reply(()))));
    let _a_master_that_cannot_commit_ends = commit.await;
}
