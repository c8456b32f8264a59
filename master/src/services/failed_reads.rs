//! Records the damage that a reader of single files has found. Such a read is no job, so the engine does not see it.

use muster_core::{
    backup_health::evidence, calls::BackupImage, edit::Edit, engine::Input, model::Cluster, names::NodeName,
    offsite::Selection,
};
use uuid::Uuid;

use crate::leader::{offsite, state::LeaderState};

/// A read that a node has failed.
pub(crate) struct FailedRead<'a> {
    pub(crate) node: &'a NodeName,
    pub(crate) backup: Uuid,
    /// Any of the backup's disks.
    pub(crate) image: &'a BackupImage,
    pub(crate) error: &'a str,
}

impl FailedRead<'_> {
    /// Whether a remote has dropped the backup meanwhile. A read locks nothing, and restic takes pruned data for damage.
    async fn was_pruned(&self, term: &LeaderState, cluster: &Cluster) -> bool {
        let BackupImage::Remote { remote, snapshot, .. } = self.image else { return false };
        let Some(remote) = cluster.offsite.remotes.get(&remote.name) else { return true };
        let selection = Selection::named(&self.backup.to_string(), None);
        let listing = offsite::list(term, remote, self.node, selection).await;
        listing.is_ok_and(|it| it.backups.iter().all(|backup| backup.data.as_ref() != Some(snapshot)))
    }

    /// Commits what its error proves.
    pub(crate) async fn record(&self, term: &LeaderState) {
        let Some(cluster) = term.handle.view.cluster() else { return };
        let edits = evidence::of_failed_read(&cluster, self.node, self.image, self.error);
        if edits.is_empty() || self.was_pruned(term, &cluster).await {
            return;
        }
        for edit in edits {
            if let Edit::ExportChange { export, change } = edit {
                term.handle.answer(Input::ExportsChecked(vec![(export, change)])).await;
            } else if let Edit::Offsite { change } = edit {
                term.handle.answer(Input::RemoteListed(Box::new(change))).await;
            }
        }
        if let Err(error) = term.handle.confirm().await {
            tracing::warn!(backup = %self.backup, ?error, "could not record the damage of a backup");
        }
    }
}
