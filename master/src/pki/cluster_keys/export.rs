//! Export of the keys (`gnt-cluster export-keys`), and tracking of whether the last export is current.

use super::{error::KeyError, manager::KeyManager, record::Saved};
use crate::store::encode;

impl KeyManager {
    /// The record's text, private keys and all, for an admin who saves it.
    pub async fn export(&self) -> Result<String, KeyError> {
        let saved = self.change(|keys| {
            keys.saved = Saved::Now;
            Ok(())
        });
        saved.await?;
        Ok(encode(&self.held()?.keys))
    }

    /// Whether an admin has saved keys that have changed since.
    pub fn changed_since_saved(&self) -> bool {
        self.held().is_ok_and(|held| held.keys.saved == Saved::Before)
    }
}
