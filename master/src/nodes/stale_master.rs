//! Handling of nodes that report a newer master than this one, or commits that its store lacks.
//!
//! A single node may lie or have a damaged record: it is reported, and the master continues without it. A majority of
//! the nodes that are not marked offline is trusted: a master does not start against it, and accepts no jobs while it
//! is rejected.

use std::collections::BTreeMap;

use muster_core::{model::Cluster, names::NodeName};

use super::{CallError, NodeInfo, NodeRegistry, TRUST_COMMAND, epoch::generation_above};

/// How often a starting master that may pass the nodes' epochs tries: once it knows one, and once more for a node that is
/// heard only then.
const EPOCH_TRIES: u32 = 3;
/// Nobody restores a cluster so often: an epoch that is so many generations away is not followed.
const GENERATIONS_MAX: u64 = 1_000;

/// The reason why a master must not start from its store.
#[derive(Debug, thiserror::Error)]
pub enum StaleStore {
    #[error(
        "more than half of the nodes have seen newer commits ({claims}) than the store {path} has (serial \
         {serial}): it is out of date or damaged. Restore a newer backup (muster-masterd --restore FILE). To \
         continue with the older configuration, stop the daemon, run muster-masterd --accept-loss, and start it"
    )]
    Serial { claims: String, serial: u64, path: String },
    #[error(
        "more than half of the nodes reject this master because they have seen a newer one ({claims}), and the \
         store {path} is in epoch {epoch}: it is out of date or damaged, or another master has taken over. Restore \
         a newer backup (muster-masterd --restore FILE). If no other master runs, you can continue with the older \
         configuration: stop the daemon, run muster-masterd --accept-loss, and start it"
    )]
    Epoch { claims: String, epoch: u64, path: String },
}

/// What nodes claim to have seen: epochs, or serials.
type Claims = BTreeMap<NodeName, u64>;

/// The claims of nodes that are not marked offline.
fn claims(cluster: &Cluster, claim: impl Fn(&NodeName) -> Option<u64>) -> Claims {
    let online = cluster.nodes.values().filter(|node| !node.offline);
    online.filter_map(|node| Some((node.name.clone(), claim(&node.name)?))).collect()
}

fn are_believed(cluster: &Cluster, claims: &Claims) -> bool {
    claims.len() * 2 > online_count(cluster)
}

fn online_count(cluster: &Cluster) -> usize {
    cluster.nodes.values().filter(|node| !node.offline).count()
}

/// Groups the nodes by the value that they claim: `node1, node2: epoch 7; node3: epoch 9`.
fn listed(claims: &Claims, what: &str) -> String {
    let mut by_value: BTreeMap<u64, Vec<&str>> = BTreeMap::new();
    for (node, seen) in claims {
        by_value.entry(*seen).or_default().push(node.as_str());
    }
    let each = by_value.iter().map(|(seen, nodes)| format!("{}: {what} {seen}", nodes.join(", ")));
    each.collect::<Vec<_>>().join("; ")
}

/// Whether more than half of the nodes obey a newer master.
pub(crate) fn is_refused(nodes: &NodeRegistry, cluster: &Cluster) -> bool {
    are_believed(cluster, &claims(cluster, |node| nodes.newer_epoch(node)))
}

/// Why this master takes no jobs, if it takes none.
pub(crate) fn why_no_jobs(nodes: &NodeRegistry, cluster: &Cluster) -> Option<String> {
    is_refused(nodes, cluster).then(|| {
        format!(
            "this master accepts no jobs because more than half of the nodes have accepted a newer one ({}); if another \
             master runs, this host's configuration is out of date: to replace it, run on that master: gnt-node \
             modify --master-candidate yes {}; if no other master runs, run as root on each of these hosts: \
             {TRUST_COMMAND}",
            listed(&claims(cluster, |node| nodes.newer_epoch(node)), "epoch"),
            nodes.local().name()
        )
    })
}

/// Refuses to serve from an older store than most nodes have seen: a restored or damaged file can't go unnoticed. Gives the
/// epoch in which they take this master: with `accept_loss` one above what they have seen, which `pass` enters and gives.
pub(crate) async fn check_at_start<E: From<StaleStore>>(
    nodes: &NodeRegistry,
    cluster: &Cluster,
    path: &str,
    first: u64,
    accept_loss: bool,
    mut pass: impl FnMut(u64) -> Result<u64, E>,
) -> Result<(), E> {
    let mut epoch = first;
    for _ in 0..EPOCH_TRIES {
        let greeted = nodes.hello_all().await;
        let claims = claims(cluster, |node| greeted.get(node)?.as_ref().err()?.newer_epoch());
        if !are_believed(cluster, &claims) {
            let lost = check_serials(&greeted, cluster, path, accept_loss)?;
            if lost && epoch == first {
                // An earlier life of this cluster may have used this epoch: the nodes would hold its serials against us.
                pass(epoch)?;
            }
            break;
        }
        let stale = StaleStore::Epoch { claims: listed(&claims, "epoch"), epoch, path: path.to_owned() };
        if !accept_loss {
            return Err(stale.into());
        }
        tracing::warn!("continuing because of --accept-loss: {stale}");
        let obeying = greeted.values().filter(|answer| answer.is_ok()).count();
        let seen = epoch_to_pass(epoch, &claims, obeying, online_count(cluster));
        if seen.is_some_and(|seen| seen < epoch) {
            // They know another master key: no epoch helps.
            break;
        }
        let Some(seen) = seen else {
            tracing::error!(
                "the nodes report impossibly high epochs: their records are damaged and are ignored"
            );
            break;
        };
        epoch = pass(seen)?;
    }
    Ok(())
}

/// The lowest epoch such that more than half of all nodes take a master above it; `None` where it is absurd.
fn epoch_to_pass(own: u64, claims: &Claims, obeying: usize, online: usize) -> Option<u64> {
    let mut seen: Vec<u64> = claims.values().copied().collect();
    seen.sort_unstable();
    let lacking = (online / 2 + 1).saturating_sub(obeying).max(1);
    let seen = *seen.get(lacking - 1)?;
    (generation_above(seen) <= generation_above(own) + GENERATIONS_MAX).then_some(seen)
}

/// Whether commits were lost that most nodes have seen, and the loss is accepted.
fn check_serials(
    greeted: &BTreeMap<NodeName, Result<NodeInfo, CallError>>,
    cluster: &Cluster,
    path: &str,
    accept_loss: bool,
) -> Result<bool, StaleStore> {
    let claims = claims(cluster, |node| greeted.get(node)?.as_ref().ok()?.newer_serial());
    for (node, seen) in &claims {
        tracing::warn!(%node, seen, serial = cluster.serial, "a node has seen newer commits than the store has: commits may have been lost");
    }
    if !are_believed(cluster, &claims) {
        return Ok(false);
    }
    let stale = StaleStore::Serial {
        claims: listed(&claims, "serial"),
        serial: cluster.serial,
        path: path.to_owned(),
    };
    if !accept_loss {
        return Err(stale);
    }
    tracing::warn!("continuing because of --accept-loss: {stale}");
    Ok(true)
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;
    use crate::nodes::epoch::epoch;

    fn seen(epochs: &[u64]) -> Claims {
        let node = |index: usize| NodeName::parse(&format!("node{}", index + 1)).unwrap();
        epochs.iter().enumerate().map(|(index, epoch)| (node(index), *epoch)).collect()
    }

    #[test]
    fn more_than_half_of_the_nodes_that_are_not_offline_are_believed() {
        let cluster = examples::cluster();
        assert_eq!(cluster.nodes.len(), 3);
        for (count, expected) in [(0, false), (1, false), (2, true), (3, true)] {
            assert_eq!(are_believed(&cluster, &seen(&vec![9; count])), expected, "{count} of 3");
        }
        let two = examples::offline("node3");
        for (count, expected) in [(1, false), (2, true)] {
            assert_eq!(are_believed(&two, &seen(&vec![9; count])), expected, "{count} of 2");
        }
        assert_eq!(claims(&two, |_| Some(9)), seen(&[9, 9]), "what an offline node said does not count");
    }

    #[test]
    fn an_epoch_passes_what_most_nodes_have_seen_and_no_outlier() {
        let far = epoch(GENERATIONS_MAX, 7);
        for (claims, obeying, online, expected) in [
            (&[7, 7, 7][..], 0, 3, Some(7)),
            (&[u64::MAX, 7, 8], 0, 3, Some(8)),
            (&[u64::MAX, 7], 1, 3, Some(7)),
            (&[7], 0, 1, Some(7)),
            // One that was not reached can't be counted on.
            (&[7, 8, 9], 0, 4, Some(9)),
            (&[u64::MAX], 0, 1, None),
            (&[epoch(GENERATIONS_MAX + 1, 0)], 0, 1, None),
            (&[far], 0, 1, Some(far)),
        ] {
            assert_eq!(epoch_to_pass(5, &seen(claims), obeying, online), expected, "{claims:?}");
        }
    }
}
