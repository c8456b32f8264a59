//! Deletes the generations of removed instances, on nodes and on remotes, once their retention is over.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use muster_core::{
    model::{Cluster, backup::DAY_MS},
    offsite::{Remote, Selection},
    ops::RemotePrune,
    upkeep::{RemovedOwners, removal, removed_generations},
};
use muster_host::tasks;
use tokio::time::sleep;
use tonic::Status;
use uuid::Uuid;

use super::submit::{is_held, is_reachable, submit};
use crate::leader::{offsite, reconcile::Submitter, state::LeaderState};

const PERIOD: Duration = Duration::from_secs(5);
const PARAMETER: &str = "delete_removed_backups_after";
/// The most backups that one job deletes from a remote. The others follow on the next day.
const FORGET_MAX: usize = 1_000;
const SUBMIT_ATTEMPTS: usize = 120;

#[derive(Default)]
struct Deleter {
    submitter: Submitter,
    /// The running time of the last attempt on each remote and generation. One that a hook denies is repeated daily.
    tried_ms: BTreeMap<Uuid, u64>,
}

/// Runs until it is dropped.
pub(crate) async fn run(term: Arc<LeaderState>) {
    let mut deleter = Deleter::default();
    loop {
        tasks::idle(sleep(PERIOD)).await;
        let Some(cluster) = term.handle.view.cluster() else { continue };
        let passed = match cluster.defaults.upkeep().delete_removed_backups_after.0 {
            // When it is set again, the time starts again.
            None => change(&term, |owners| *owners = RemovedOwners::default()).await,
            Some(_) if is_held(&term, &cluster) => Ok(()),
            Some(retention_ms) => deleter.pass(&term, &cluster, retention_ms).await,
        };
        if let Err(status) = passed {
            tracing::debug!(why = status.message(), "could not look after the backups of removed instances");
        }
    }
}

/// Changes the record, and commits it only if it then differs.
async fn change(term: &LeaderState, change: impl FnOnce(&mut RemovedOwners)) -> Result<(), Status> {
    let mut owners = Arc::unwrap_or_clone(term.upkeep.removed.get());
    change(&mut owners);
    if owners == *term.upkeep.removed.get() {
        return Ok(());
    }
    let stored = term.upkeep.removed.update(&term.handle, |stored| {
        *stored = owners;
        Ok(())
    });
    stored.await
}

impl Deleter {
    async fn pass(&mut self, term: &LeaderState, cluster: &Cluster, retention_ms: u64) -> Result<(), Status> {
        let running_ms = term.upkeep.calendar.get().running_ms();
        self.tried_ms.retain(|_, ms| ms.abs_diff(running_ms) < DAY_MS);
        let generations = removed_generations(cluster);
        let observed = change(term, |owners| {
            owners.retain(cluster);
            owners.observe(cluster.uuid, generations.iter().filter_map(|it| it.owner), running_ms);
        });
        observed.await?;
        let expired = term.upkeep.removed.get().expired(cluster.uuid, retention_ms, running_ms);
        for generation in
            generations.iter().filter(|it| it.owner.is_some_and(|owner| expired.contains(&owner)))
        {
            let op = removal(cluster, generation);
            let newest = op.uuid.unwrap_or(generation.uuid);
            if !self.tried_ms.contains_key(&newest)
                && is_reachable(term, cluster, &generation.node)
                && submit(term, cluster, &mut self.submitter, op.into(), PARAMETER).await
            {
                self.tried_ms.insert(newest, running_ms);
            }
        }
        for remote in cluster.offsite.remotes.values() {
            // Of a damaged remote, nobody knows which backups are whole.
            let may_delete = !remote.is_read_only && !remote.is_append_only && remote.state.damage.is_none();
            if may_delete
                && !self.tried_ms.contains_key(&remote.uuid)
                && is_reachable(term, cluster, &remote.node)
            {
                self.tried_ms.insert(remote.uuid, running_ms);
                if let Err(status) = self.prune(term, remote, retention_ms, running_ms).await {
                    let (remote, why) = (remote.name.as_str(), status.message());
                    tracing::warn!(remote, why, "could not look for the backups of removed instances");
                }
            }
        }
        Ok(())
    }

    async fn prune(
        &mut self,
        term: &LeaderState,
        remote: &Remote,
        retention_ms: u64,
        running_ms: u64,
    ) -> Result<(), Status> {
        let listing = tasks::idle(offsite::list(term, remote, &remote.node, Selection::default())).await?;
        if listing.unreadable > 0 {
            return Err(Status::data_loss("some of its snapshots cannot be read"));
        }
        // After the listing, in which a restore may have brought an instance back.
        let cluster = term.handle.cluster()?;
        let present = cluster.restorable_instances();
        let of_cluster =
            listing.backups.iter().filter(|it| it.data.is_some() && it.label.cluster == cluster.uuid);
        let removed =
            Vec::from_iter(of_cluster.map(|it| &it.label).filter(|it| !present.contains(&it.owner)));
        change(term, |owners| owners.observe(remote.uuid, removed.iter().map(|it| it.owner), running_ms))
            .await?;
        let expired = term.upkeep.removed.get().expired(remote.uuid, retention_ms, running_ms);
        let forget = removed.iter().filter(|it| expired.contains(&it.owner)).map(|it| it.id);
        let op = RemotePrune::new(remote.name.clone(), forget.take(FORGET_MAX).collect());
        if !op.forget.is_empty()
            && cluster.defaults.upkeep().delete_removed_backups_after.0 == Some(retention_ms)
        {
            self.submit_prune(term, &cluster, op).await;
        }
        Ok(())
    }

    /// Waits for the remote's other jobs, such as its daily pruning, for ten minutes at most.
    async fn submit_prune(&mut self, term: &LeaderState, before: &Cluster, op: RemotePrune) {
        let instances = |cluster: &Cluster| Vec::from_iter(cluster.instances.values().map(|it| it.uuid));
        for _ in 0..SUBMIT_ATTEMPTS {
            let Some(cluster) = term.handle.view.cluster() else { return };
            let is_unchanged =
                cluster.defaults.upkeep == before.defaults.upkeep && instances(&cluster) == instances(before);
            if !is_unchanged
                || submit(term, &cluster, &mut self.submitter, op.clone().into(), PARAMETER).await
            {
                return;
            }
            tasks::idle(sleep(PERIOD)).await;
        }
    }
}
