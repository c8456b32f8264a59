//! The secrets of backup remotes. As a part of the cluster's keys, they are exported with those and left out of backups.

use muster_core::offsite::Secrets;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{error::KeyError, manager::KeyManager, record::Saved};

/// The time that a client has to submit the job that uses them.
const UNUSED_MS_MAX: u64 = 600_000;
/// Four times the number of remotes.
const STORED_MAX: usize = 64;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredSecrets {
    secrets: Secrets,
    stored_ms: u64,
}

impl KeyManager {
    pub(crate) fn remote_secrets(&self, id: Uuid) -> Option<Secrets> {
        Some(self.held().ok()?.keys.remotes.get(&id)?.secrets.clone())
    }

    /// Stores secrets, and returns their ID; `None` if too many are unused.
    pub(crate) async fn store_remote_secrets(
        &self,
        secrets: Secrets,
        now_ms: u64,
    ) -> Result<Option<Uuid>, KeyError> {
        let mut id = None;
        let stored = self.change(|keys| {
            id = keys.remotes.iter().find(|(_, it)| it.secrets == secrets).map(|(id, _)| *id);
            if id.is_none() && keys.remotes.len() < STORED_MAX {
                id = Some(Uuid::new_v4());
                keys.saved = if keys.saved == Saved::Never { Saved::Never } else { Saved::Before };
            }
            keys.remotes.extend(id.map(|id| (id, StoredSecrets { secrets, stored_ms: now_ms })));
            Ok(())
        });
        stored.await.map(|_| id)
    }

    /// Deletes the secrets that have no use and are not new.
    pub(crate) async fn drop_remote_secrets(
        &self,
        is_used: impl Fn(Uuid) -> bool,
        now_ms: u64,
    ) -> Result<(), KeyError> {
        let dropped = self.change(|keys| {
            keys.remotes.retain(|id, it| is_used(*id) || it.stored_ms.abs_diff(now_ms) < UNUSED_MS_MAX);
            Ok(())
        });
        dropped.await.map(drop)
    }
}
