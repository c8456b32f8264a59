//! Asks a node about a backup remote, sends it configuration backups, and has it read files from backups.

use std::{sync::Arc, time::Duration};

use muster_core::calls::Feature;
use muster_proto::v1::{self, node_backup_file_service_client::NodeBackupFileServiceClient};
use tokio::time::timeout;
use tonic::{Response, Status, Streaming};

use super::{CallError, NodeClient, link::Link};

const PROTOCOL: u32 = 4;
/// An older node does not tell which backups a take-over has superseded.
const LINEAGE_PROTOCOL: u32 = 5;
const SHARING_PROTOCOL: u32 = 5;
const FILES_PROTOCOL: u32 = 5;
/// A client waits for 60 s.
const LIMIT: Duration = Duration::from_secs(50);

impl NodeClient {
    async fn require(&self, protocol: u32, feature: &str) -> Result<(), CallError> {
        match &self.link().await?.info {
            info if info.protocol < protocol => {
                Err(CallError::Incompatible(info.needs_upgrade(self.name(), feature)))
            }
            _ => Ok(()),
        }
    }

    /// Whether it is connected, and of a release that writes and reads shared snapshots.
    pub(crate) fn shares_snapshots(&self) -> bool {
        self.up().is_some_and(|link| link.info.protocol >= SHARING_PROTOCOL)
    }

    /// Starts to read files from a backup. The inner error is the node's answer.
    pub(crate) async fn read_backup_files(
        &self,
        request: v1::ReadBackupFilesRequest,
    ) -> Result<Result<Streaming<v1::BackupFileEvent>, Status>, CallError> {
        self.require(FILES_PROTOCOL, "single files of backups").await?;
        let mut service = NodeBackupFileServiceClient::new(self.own_connection().await?);
        let read = service
            .read(v1::ReadBackupFilesRequest { context: Some(self.inner.shared.context()), ..request });
        let silent = |_| CallError::NotReached(format!("no response within {} s", LIMIT.as_secs()));
        Ok(timeout(LIMIT, read).await.map_err(silent)?.map(Response::into_inner))
    }

    pub(crate) async fn query_remote(
        &self,
        request: v1::QueryRemoteRequest,
        needs_lineage: bool,
    ) -> Result<v1::QueryRemoteResponse, CallError> {
        self.require(PROTOCOL, Feature::OFFSITE).await?;
        if needs_lineage {
            self.require(LINEAGE_PROTOCOL, Feature::LINEAGE).await?;
        }
        let query = |link: Arc<Link>, context| async move {
            link.node().query_remote(v1::QueryRemoteRequest { context, ..request }).await
        };
        self.ask_within(LIMIT, Feature::OFFSITE, query).await
    }

    pub(crate) async fn stage_configuration(
        &self,
        request: v1::StageConfigurationRequest,
    ) -> Result<(), CallError> {
        self.require(PROTOCOL, Feature::OFFSITE).await?;
        let stage = |link: Arc<Link>, context| async move {
            link.node().stage_configuration(v1::StageConfigurationRequest { context, ..request }).await
        };
        self.ask_within(LIMIT, Feature::OFFSITE, stage).await.map(drop)
    }
}
