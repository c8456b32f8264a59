//! Sends the definitions of storage pools to a node, and asks it about them.

use std::time::Duration;

use muster_core::{calls::Image, storage::PoolName};
use muster_proto::{convert::protocol2, v1};
use tokio::time::timeout;

use super::{CallError, NodeClient};

/// A node answers within 20 s, even about a pool that hangs.
const QUERY_LIMIT: Duration = Duration::from_secs(25);

impl NodeClient {
    /// Returns the definitions of the added pools among these. A pool cannot be removed while a call needs it.
    pub(super) fn definitions(&self, names: impl IntoIterator<Item = PoolName>) -> Vec<v1::StoragePool> {
        let definition = |name| Some(self.inner.shared.settings.view.cluster()?.pools.get(&name)?.into());
        names.into_iter().filter(|name| !name.is_built_in()).filter_map(definition).collect()
    }

    pub(super) fn definitions_for(&self, image: &Image) -> Vec<v1::StoragePool> {
        match image {
            Image::Disk { disk } => self.definitions([disk.pool.clone()]),
            Image::Export { .. } => Vec::new(),
        }
    }

    /// Asks about a pool. A late answer does not cost the connection.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn query_pool(&self, request: v1::QueryPoolRequest) -> Result<v1::PoolReport, CallError> {
        let ask = async {
            let (link, shared) = (self.link().await?, &self.inner.shared);
            if link.info.is_protocol_2() {
                return Err(CallError::Incompatible(link.info.needs_upgrade(self.name(), protocol2::POOLS)));
            }
            let request = v1::QueryPoolRequest { context: Some(shared.context()), ..request };
            let answer =
                async { link.node().query_pool(request).await.map_err(|status| shared.error(&status)) };
            Ok(link.watched(shared, answer).await?.into_inner())
        };
        timeout(QUERY_LIMIT, ask).await.unwrap_or_else(|_| {
            Err(CallError::NotReached(format!("no response within {} s", QUERY_LIMIT.as_secs())))
        })
    }
}
