//! A record outside the configuration, which changes without a job.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{sync::Mutex, time::timeout};
use tonic::Status;

use super::event_log;
use crate::{
    leader::cluster_handle::ClusterHandle,
    store::{Batch, Records, ValueError, decode, encode},
};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A value that readers see only once it is committed.
pub(crate) struct Durable<T> {
    key: &'static str,
    value: Arc<ArcSwap<T>>,
    turn: Arc<Mutex<()>>,
}

impl<T: Serialize + DeserializeOwned + Default + Clone + Send + Sync + 'static> Durable<T> {
    pub(crate) fn load(records: &Records, key: &'static str) -> Result<Self, ValueError> {
        let value = records.get(key).map(|text| decode(key, text)).transpose()?.unwrap_or_default();
        Ok(Durable { key, value: Arc::new(ArcSwap::from_pointee(value)), turn: Arc::default() })
    }

    pub(crate) fn get(&self) -> Arc<T> {
        self.value.load_full()
    }

    pub(crate) fn clear(&self) {
        self.value.store(Arc::default());
    }

    pub(crate) async fn update<R>(
        &self,
        handle: &ClusterHandle,
        change: impl FnOnce(&mut T) -> Result<R, Status>,
    ) -> Result<R, Status> {
        let late = |outlook: &str| {
            let why = (handle.no_majority)().unwrap_or_else(|| "the store is slow".to_owned());
            Status::failed_precondition(format!("{why}; {outlook}"))
        };
        let cluster = handle.cluster()?.uuid;
        let turn = timeout(COMMIT_TIMEOUT, self.turn.clone().lock_owned())
            .await
            .map_err(|_| late("nothing was changed"))?;
        let mut next = T::clone(&self.get());
        let result = change(&mut next)?;
        let batch = Batch { puts: vec![(self.key.to_owned(), encode(&next))], ..Batch::default() };
        let (value, writer) = (self.value.clone(), handle.clone());
        // The task outlives a caller who leaves, so that the value always follows the store.
        let written = tokio::spawn(async move {
            let _turn = turn;
            event_log::record(&writer, cluster, batch, Vec::new()).await.map(|()| value.store(Arc::new(next)))
        });
        let written =
            timeout(COMMIT_TIMEOUT, written).await.map_err(|_| late("the change may still be made"))?;
        written.map_err(|error| Status::internal(error.to_string()))?.map(|()| result)
    }
}
