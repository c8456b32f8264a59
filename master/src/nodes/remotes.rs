//! Asks a node about a backup remote, sends it configuration backups, and has it read files from backups.

use std::{sync::Arc, time::Duration};

use muster_proto::v1::{self, node_backup_file_service_client::NodeBackupFileServiceClient};
use tokio::time::timeout;
use tonic::{Response, Status, Streaming};

use super::{CallError, NodeClient, link::Link};

/// A client waits for 60 s.
const LIMIT: Duration = Duration::from_secs(50);

impl NodeClient {
    /// Starts to read files from a backup. The inner error is the node's answer.
    pub(crate) async fn read_backup_files(
        &self,
        request: v1::ReadBackupFilesRequest,
    ) -> Result<Result<Streaming<v1::BackupFileEvent>, Status>, CallError> {
        // The node takes calls only after the handshake on the link.
        self.link().await?;
        let mut service = NodeBackupFileServiceClient::new(self.own_connection().await?);
        let read = service
            .read(v1::ReadBackupFilesRequest { context: Some(self.inner.shared.context()), ..request });
        let silent = |_| CallError::NotReached(format!("no response within {} s", LIMIT.as_secs()));
        Ok(timeout(LIMIT, read).await.map_err(silent)?.map(Response::into_inner))
    }

    pub(crate) async fn query_remote(
        &self,
        request: v1::QueryRemoteRequest,
    ) -> Result<v1::QueryRemoteResponse, CallError> {
        let query = |link: Arc<Link>, context| async move {
            link.node().query_remote(v1::QueryRemoteRequest { context, ..request }).await
        };
        self.ask_within(LIMIT, query).await
    }

    pub(crate) async fn stage_configuration(
        &self,
        request: v1::StageConfigurationRequest,
    ) -> Result<(), CallError> {
        let stage = |link: Arc<Link>, context| async move {
            link.node().stage_configuration(v1::StageConfigurationRequest { context, ..request }).await
        };
        self.ask_within(LIMIT, stage).await.map(drop)
    }
}
