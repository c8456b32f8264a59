//! Sends the definitions of storage pools to a node, and asks it about them and about backup directories.

use std::{future::Future, sync::Arc, time::Duration};

use muster_core::{calls::CopyEndpoint, storage::PoolName};
use muster_proto::v1;
use tokio::time::timeout;
use tonic::{Response, Status};

use super::{CallError, NodeClient, link::Link};

/// A node answers within 20 s, even about a pool that hangs.
const QUERY_LIMIT: Duration = Duration::from_secs(25);

impl NodeClient {
    /// Returns the definitions of the added pools among these. A pool cannot be removed while a call needs it.
    pub(super) fn definitions(&self, names: impl IntoIterator<Item = PoolName>) -> Vec<v1::StoragePool> {
        let definition = |name| Some(self.inner.shared.settings.view.cluster()?.pools.get(&name)?.into());
        names.into_iter().filter(|name| !name.is_built_in()).filter_map(definition).collect()
    }

    pub(super) fn definitions_for(&self, image: &CopyEndpoint) -> Vec<v1::StoragePool> {
        match image {
            CopyEndpoint::Disk { disk } => self.definitions([disk.pool.clone()]),
            CopyEndpoint::Export { .. } => Vec::new(),
            CopyEndpoint::Backup(image) => self.definitions(image.volume().map(|it| it.pool.clone())),
        }
    }

    /// Asks about a pool. A late answer does not cost the connection.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn query_pool(&self, request: v1::QueryPoolRequest) -> Result<v1::PoolReport, CallError> {
        let query = |link: Arc<Link>, context| async move {
            link.node().query_pool(v1::QueryPoolRequest { context, ..request }).await
        };
        self.ask_within(QUERY_LIMIT, query).await
    }

    /// Lists the node's volume labels.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn list_labels(&self) -> Result<v1::ListLabelsResponse, CallError> {
        let list = |link: Arc<Link>, context| async move {
            link.node().list_labels(v1::ListLabelsRequest { context }).await
        };
        self.ask_within(QUERY_LIMIT, list).await
    }

    /// Has the node forget entries of the trash, and returns the others.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn sync_trash(&self, forget: Vec<String>) -> Result<v1::SyncTrashResponse, CallError> {
        let list = |link: Arc<Link>, context| async move {
            link.node().sync_trash(v1::SyncTrashRequest { context, forget }).await
        };
        self.ask_within(QUERY_LIMIT, list).await
    }

    /// Reads the manifest of an export in a directory.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn read_manifest(
        &self,
        request: v1::ReadManifestRequest,
    ) -> Result<v1::ReadManifestResponse, CallError> {
        let read = |link: Arc<Link>, context| async move {
            link.node().read_manifest(v1::ReadManifestRequest { context, ..request }).await
        };
        self.ask_within(QUERY_LIMIT, read).await
    }

    /// Lists a page of the export directory.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn list_backups(
        &self,
        request: v1::ListBackupsRequest,
    ) -> Result<v1::ListBackupsResponse, CallError> {
        let list = |link: Arc<Link>, context| async move {
            link.node().list_backups(v1::ListBackupsRequest { context, ..request }).await
        };
        self.ask_within(QUERY_LIMIT, list).await
    }

    /// Reads a part of Ganeti's files, as JSON.
    ///
    /// # Errors
    /// If the node is unreachable, or cannot read them.
    pub async fn read_ganeti(
        &self,
        part: Option<v1::read_ganeti_request::Part>,
    ) -> Result<String, CallError> {
        let read = |link: Arc<Link>, context| async move {
            link.node().read_ganeti(v1::ReadGanetiRequest { context, part }).await
        };
        Ok(self.ask_within(QUERY_LIMIT, read).await?.json)
    }

    pub(super) async fn ask_within<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        limit: Duration,
        call: impl FnOnce(Arc<Link>, Option<v1::CallContext>) -> F,
    ) -> Result<T, CallError> {
        let ask = async {
            let (link, shared) = (self.link().await?, &self.inner.shared);
            let answer = async {
                call(Arc::clone(&link), Some(shared.context())).await.map_err(|status| shared.error(&status))
            };
            Ok(link.watched(shared, answer).await?.into_inner())
        };
        timeout(limit, ask).await.unwrap_or_else(|_| {
            Err(CallError::NotReached(format!("no response within {} s", limit.as_secs())))
        })
    }
}
