//! Keeps a restored configuration from reviving the access that was revoked after its backup.
//!
//! This runs once, before the restored master serves a client or sends a node its own register.

use std::collections::BTreeSet;

use muster_core::{
    access_register::{Register, Withdrawal},
    edit::Edit,
    model::Cluster,
};
use tokio::task::block_in_place;

use crate::{
    leader::state::LeaderState,
    store::{MasterStore, Store, StoreError, keys, records_of},
};

/// Returns the newest register of the nodes, if more than half of them have one. Fewer may all have missed a revocation.
async fn newest_register(term: &LeaderState, cluster: &Cluster) -> Option<Register> {
    let greeted = term.handle.nodes.hello_all().await;
    let online = Vec::from_iter(cluster.nodes.values().filter(|node| !node.offline));
    let registers = Vec::from_iter(
        online.iter().filter_map(|node| greeted.get(&node.name)?.as_ref().ok()?.access.as_ref()),
    );
    if registers.len() * 2 <= online.len() {
        return None;
    }
    let newest = registers.into_iter().max_by_key(|it| (it.epoch, it.serial))?;
    Some(Register(newest.digests.iter().copied().collect()))
}

/// Takes from the configuration and from its store what the nodes do not confirm.
pub(super) async fn withdraw(
    term: &LeaderState,
    store: &mut MasterStore,
    cluster: &mut Cluster,
) -> Result<(), StoreError> {
    let (withdrawal, why) = if Register::of(cluster).0.is_empty() {
        (Withdrawal::default(), "")
    } else if let Some(register) = newest_register(term, cluster).await {
        (register.withdraw_from(cluster), "it was revoked after the backup")
    } else {
        (Withdrawal::without_register(cluster), "too few nodes know what was revoked after the backup")
    };
    let mut after = Some(cluster.clone());
    let touched = BTreeSet::from_iter(withdrawal.edits.iter().map(Edit::touched));
    for edit in withdrawal.edits {
        edit.apply(&mut after);
    }
    *cluster = after.expect("no edit destroys the cluster");
    let mut batch = records_of(Some(cluster), &touched);
    batch.deletes.push(keys::ACCESS_UNCONFIRMED.to_owned());
    block_in_place(|| store.commit(&batch))?;

    for line in withdrawal.lines {
        tracing::warn!("{line}, because {why}");
    }
    term.accepted.apply(cluster, &touched);
    let master = term.handle.nodes.local().name().clone();
    term.handle.view.publish_cluster(Some(Cluster { master, ..cluster.clone() }));
    Ok(())
}
