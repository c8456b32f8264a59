//! [`KeyManager`]: holds the record in memory and stores each change before it takes effect.

use std::sync::{Arc, Mutex, RwLock};

use muster_host::{lock_read, lock_write};
use muster_proto::{
    transport::{PkiError, PrivateKeyPem},
    v1,
};
use uuid::Uuid;

use super::{
    error::KeyError,
    record::{ClusterKeys, LoadedKeys, Saved},
    rotation::Seen,
};
use crate::store::{Batch, RecordWriter, Records, encode, keys};

/// The owner of the key record, through which all changes go.
pub struct KeyManager {
    writer: Arc<dyn RecordWriter>,
    held: RwLock<Option<Arc<LoadedKeys>>>,
    pub(super) seen: Mutex<Option<Seen>>,
    /// Held during a change.
    changing: tokio::sync::Mutex<()>,
}

impl KeyManager {
    /// There are no keys yet.
    pub fn new(writer: Arc<dyn RecordWriter>) -> Self {
        Self {
            writer,
            held: RwLock::default(),
            seen: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        }
    }

    /// Takes over what a store holds.
    pub fn load(&self, records: &Records) -> Result<(), KeyError> {
        let keys = records.get(keys::CLUSTER_KEYS).map(|text| ClusterKeys::read(text)).transpose()?;
        self.hold(keys)
    }

    /// Forgets the keys; their record is the caller's business.
    pub fn forget(&self) {
        *lock_write(&self.held) = None;
    }

    pub(super) fn hold(&self, keys: Option<ClusterKeys>) -> Result<(), KeyError> {
        *lock_write(&self.held) = keys.map(LoadedKeys::read).transpose()?.map(Arc::new);
        Ok(())
    }

    pub(crate) fn held(&self) -> Result<Arc<LoadedKeys>, KeyError> {
        lock_read(&self.held).clone().ok_or(KeyError::None)
    }

    /// Makes the keys of a new cluster; those that were made for this cluster already stay.
    pub async fn create(&self, cluster: Uuid, now_ms: u64) -> Result<(), KeyError> {
        let _turn = self.changing.lock().await;
        if self.held().is_ok_and(|held| held.keys.cluster == cluster) {
            return Ok(());
        }
        self.keep(ClusterKeys::create(cluster, now_ms)?).await
    }

    /// Removes the keys; that there are none is no error.
    pub async fn remove(&self) -> Result<(), KeyError> {
        let _turn = self.changing.lock().await;
        let deletes = vec![keys::CLUSTER_KEYS.to_owned()];
        self.writer.write(Batch { deletes, ..Batch::default() }).await?;
        self.forget();
        Ok(())
    }

    async fn keep(&self, keys: ClusterKeys) -> Result<(), KeyError> {
        let puts = vec![(keys::CLUSTER_KEYS.to_owned(), encode(&keys))];
        self.writer.write(Batch { puts, ..Batch::default() }).await?;
        self.hold(Some(keys))
    }

    /// Makes a change durable, then uses it. Gives whether nodes have to hear of it.
    pub(super) async fn change(
        &self,
        change: impl FnOnce(&mut ClusterKeys) -> Result<(), PkiError>,
    ) -> Result<bool, KeyError> {
        let _turn = self.changing.lock().await;
        let held = self.held()?;
        let mut next = held.keys.clone();
        change(&mut next)?;
        if next == held.keys {
            return Ok(false);
        }
        let is_news = next.trust()? != held.keys.trust()?;
        if is_news && next.saved == Saved::Now {
            next.saved = Saved::Before;
        }
        self.keep(next).await?;
        Ok(is_news)
    }

    /// Whom nodes are to go by.
    pub fn trust(&self) -> Result<v1::Trust, KeyError> {
        Ok(self.held()?.keys.trust()?)
    }

    /// The certificates of the CAs that are believed, PEM.
    pub fn certificate_pem(&self) -> Result<String, KeyError> {
        Ok(self.held()?.keys.believed())
    }

    /// The master key, and those that nodes may still obey: the newest first.
    pub(crate) fn master_keys(&self) -> Result<Vec<PrivateKeyPem>, KeyError> {
        let held = self.held()?;
        let old = held.keys.old_master_keys.iter().rev();
        Ok([&held.keys.master_key].into_iter().chain(old).cloned().map(PrivateKeyPem::new).collect())
    }
}
