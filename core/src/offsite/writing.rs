//! Decides from a remote's catalog whether a cluster may write to it, and what it may delete.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Catalog, Claim, Label, RemoteBackup, SnapshotId, Upload,
    claim::{self, Head},
};
use crate::{
    backup_state,
    hooks::timestamp,
    retention::Retention,
    time_zone::{DAY_MS, TimeZone},
};

/// The phrases by which the master knows these errors of a node from an outage.
pub const REMOTE_DAMAGED: &str = "the repository is damaged";
pub const LOST: &str = "the remote lacks uploaded backups";
pub const SUPERSEDED: &str = "this cluster is no longer the remote's writer";
/// Pruning spares the data of an unfinished upload until its generation has this age.
const UNFINISHED_MS_MAX: u64 = 30 * DAY_MS;
/// The most lost uploads that an error names.
const NAMED_MAX: usize = 5;

/// A cluster's request to become the writer of a remote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOver {
    pub cluster: Uuid,
    /// The ID of the new claim.
    pub claim: Uuid,
    /// Whether the cluster takes the remote back, and so continues its own last claim instead of the newest.
    pub is_reversal: bool,
    pub last_claim: Option<Uuid>,
    /// The backups that were the newest when the cluster restored their instances. It continues those, and no later ones.
    pub restored: Vec<Upload>,
    pub now_ms: u64,
}

impl Catalog {
    /// Refuses a cluster that does not have the newest claim.
    ///
    /// # Errors
    /// Says when the remote was taken over.
    pub fn require_writer(&self, cluster: Uuid, own: Option<Uuid>) -> Result<(), String> {
        match claim::newest(&self.claims, cluster) {
            newest if newest.map(|it| it.id) == own => Ok(()),
            Some(newest) => Err(format!("{} since {}", SUPERSEDED, timestamp(newest.created_ms))),
            None => Err(format!("{}: the record of its take-over is gone", SUPERSEDED)),
        }
    }

    /// Returns the claim that a take-over must add, unless it is there already.
    pub fn claim_for(&self, request: &TakeOver) -> Option<Claim> {
        if self.claims.iter().any(|it| it.id == request.claim) {
            return None;
        }
        let newest = claim::newest(&self.claims, request.cluster);
        let parent = if request.is_reversal { request.last_claim } else { newest.map(|it| it.id) };
        let mut heads = BTreeMap::<Uuid, Head>::new();
        for RemoteBackup { label, .. } in &self.backups {
            if label.cluster == request.cluster && label.claim == parent {
                let head = heads.entry(label.owner).or_default();
                head.generation = head.generation.max(label.generation);
                head.sequence = head.sequence.max(label.raw_sequence());
            }
        }
        for upload in &request.restored {
            if let Some(head) = heads.get_mut(&upload.owner) {
                head.generation = head.generation.min(upload.generation);
            }
        }
        let epoch = newest.map_or(0, |it| it.epoch).saturating_add(1);
        Some(Claim {
            id: request.claim,
            cluster: request.cluster,
            epoch,
            created_ms: request.now_ms,
            parent,
            heads,
        })
    }

    /// Returns the highest sequence number among the backups of a cluster.
    pub fn highest_sequence(&self, cluster: Uuid) -> u64 {
        let own = self.backups.iter().filter(|it| it.label.cluster == cluster);
        own.map(|it| it.label.raw_sequence()).max().unwrap_or(0)
    }

    /// Returns the recorded uploads that it has neither, nor a successor of.
    pub fn lost<'a>(&self, uploads: &'a [Upload]) -> Vec<&'a Upload> {
        let mut by_owner = BTreeMap::<_, Vec<_>>::new();
        for backup in &self.backups {
            by_owner.entry(backup.label.owner).or_default().push(backup);
        }
        let is_met = |upload: &Upload| {
            by_owner.get(&upload.owner).into_iter().flatten().any(|it| upload.is_met_by(it))
        };
        uploads.iter().filter(|it| !is_met(it)).collect()
    }

    /// Returns the owners whose recorded upload it would lose with these backups.
    pub fn dropped_with(&self, forget: &[Uuid], uploads: &[Upload]) -> Vec<Uuid> {
        let is_dropped = |upload: &&Upload| {
            let mut labels =
                self.backups.iter().map(|it| &it.label).chain(self.broken.iter().map(|(_, label)| label));
            labels.any(|it| {
                forget.contains(&it.id) && (it.owner, it.created_ms) == (upload.owner, upload.created_ms)
            })
        };
        uploads.iter().filter(is_dropped).map(|it| it.owner).collect()
    }

    /// Refuses a remote that lacks a recorded upload.
    ///
    /// # Errors
    /// Names the first of them.
    pub fn require_uploads(&self, uploads: &[Upload]) -> Result<(), String> {
        let lost = self.lost(uploads);
        if lost.is_empty() {
            return Ok(());
        }
        let names = Vec::from_iter(lost.iter().take(NAMED_MAX).map(|it| it.describe()));
        let more = if lost.len() > NAMED_MAX {
            format!(" and {} more", lost.len() - NAMED_MAX)
        } else {
            String::new()
        };
        Err(format!("{}: {}{more}", LOST, names.join(", ")))
    }

    /// Refuses a remote on which a record of a cluster, or of any, has lost its data.
    ///
    /// # Errors
    /// Names the first of them.
    pub fn require_data(&self, cluster: Option<Uuid>) -> Result<(), String> {
        for (_, label) in self.broken.iter().filter(|(_, it)| cluster.is_none_or(|own| it.cluster == own)) {
            if self.backups.iter().all(|it| it.label.id != label.id) {
                return Err(format!(
                    "{}: the disks of generation {} of {} are gone: upload it again, or run gnt-backup remote prune \
                     --forget={}",
                    REMOTE_DAMAGED, label.generation, label.name, label.id
                ));
            }
        }
        Ok(())
    }

    /// See [`RemoteBackup::expired`].
    pub fn expired(&self, cluster: Uuid, retention: Retention, uploads: &[Upload]) -> BTreeSet<Uuid> {
        RemoteBackup::expired(&self.backups, cluster, retention, uploads)
    }

    /// Whether any snapshot belongs to a backup.
    pub fn knows(&self, id: Uuid) -> bool {
        let parts = self.broken.iter().chain(&self.data).map(|(_, label)| label);
        self.backups.iter().map(|it| &it.label).chain(parts).any(|it| it.id == id)
    }

    /// Lists the snapshots that have only these labels: the records, and then the data, which must be deleted in this order.
    pub fn snapshots(&self, is_meant: impl Fn(&Label) -> bool) -> [BTreeSet<&SnapshotId>; 2] {
        let complete = self.backups.iter().map(|it| (&it.snapshot, &it.label));
        let [broken, data] = [&self.broken, &self.data].map(|all| all.iter().map(|(id, it)| (id, it)));
        [wholly(complete.chain(broken), &is_meant), wholly(data, &is_meant)]
    }

    /// Lists a cluster's checkpoints from which no upload will continue, and the snapshots that a prune has rewritten.
    pub fn abandoned(&self, cluster: Uuid, now_ms: u64) -> Vec<&SnapshotId> {
        let used = BTreeSet::from_iter(self.backups.iter().filter_map(|it| it.data.as_ref()));
        let newest = BTreeMap::from_iter(self.backups.iter().map(|it| (it.label.owner, it.sequence)));
        let is_over = |it: &Label| {
            newest.get(&it.owner) >= Some(&it.raw_sequence())
                || now_ms.saturating_sub(it.created_ms) > UNFINISHED_MS_MAX
        };
        let unused = self.data.iter().filter(|(id, _)| !used.contains(id)).map(|(id, it)| (id, it));
        let replaced =
            BTreeSet::from_iter(self.backups.iter().filter_map(|it| self.replaces.get(&it.snapshot)));
        let own = wholly(unused.clone(), |it| it.cluster == cluster);
        let over = wholly(unused, is_over);
        own.into_iter().filter(|id| over.contains(id) || replaced.contains(id)).collect()
    }
}

impl RemoteBackup {
    /// Returns the backups of one cluster that its retention does not keep. The recorded uploads stay in any case.
    ///
    /// Superseded backups have a retention of their own, so that they neither displace the others nor go when a take-over is
    /// about to be reversed.
    pub fn expired(
        sorted: &[Self],
        cluster: Uuid,
        retention: Retention,
        uploads: &[Upload],
    ) -> BTreeSet<Uuid> {
        let mut lineages = BTreeMap::<_, Vec<&Label>>::new();
        for backup in sorted.iter().rev() {
            if backup.label.cluster != cluster {
                continue;
            }
            let branch = if backup.is_superseded { Some(backup.label.claim) } else { None };
            lineages.entry((backup.label.owner, branch)).or_default().push(&backup.label);
        }
        let recorded = BTreeSet::from_iter(uploads.iter().map(|it| (it.owner, it.created_ms)));
        let mut expired = BTreeSet::new();
        for mut labels in lineages.into_values() {
            labels.dedup_by_key(|it| it.id);
            let facts = Vec::from_iter(labels.iter().map(|it| (it.created_ms, it.state)));
            for index in backup_state::expired(&facts, retention, &TimeZone::default()) {
                if !recorded.contains(&(labels[index].owner, labels[index].created_ms)) {
                    expired.insert(labels[index].id);
                }
            }
        }
        expired
    }
}

/// Returns the snapshots all of whose members meet a condition.
fn wholly<'a>(
    members: impl Iterator<Item = (&'a SnapshotId, &'a Label)>,
    condition: impl Fn(&Label) -> bool,
) -> BTreeSet<&'a SnapshotId> {
    let mut verdicts = BTreeMap::new();
    for (id, label) in members {
        *verdicts.entry(id).or_insert(true) &= condition(label);
    }
    verdicts.into_iter().filter_map(|(id, is_met)| is_met.then_some(id)).collect()
}
