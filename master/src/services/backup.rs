//! `gnt-cluster backup`: copies the store while the driver keeps working, checks the copy and sends it. Also exports
//! the keys, which backups omit.

use std::{path::PathBuf, pin::Pin, sync::Arc, time::Duration};

use futures::Stream;
use muster_core::model::Cluster;
use muster_host::hex_of;
use muster_proto::{
    transport::Peer,
    v1::{self, BackupChunk, BackupEnd, backup_chunk::Part, backup_service_server::BackupService},
};
use sha2::{Digest, Sha256};
use tokio::{
    fs::File,
    io::AsyncReadExt,
    sync::{Mutex, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::{
    leader::{
        cluster_handle::ClusterHandle,
        offsite::store_copy::{self, internal},
    },
    pki::cluster_keys::KeyManager,
    store::{self, Contents, keys},
};

/// Bytes of a message; far below the limit of one.
const CHUNK_BYTES: usize = 256 * 1024;
/// Messages that wait for the client: a backup holds a megabyte of memory.
const CHUNKS_MAX: usize = 4;
/// A client that takes nothing for so long is given up; another backup may begin then.
const SEND_LIMIT: Duration = Duration::from_secs(60);

pub(crate) struct Backups {
    pub(crate) handle: ClusterHandle,
    pub(crate) keys: Arc<KeyManager>,
    pub(crate) store: PathBuf,
}

/// Held by the backup that is being sent; there is one at a time.
static TURN: Mutex<()> = Mutex::const_new(());

type Chunks = Pin<Box<dyn Stream<Item = Result<BackupChunk, Status>> + Send>>;

impl BackupService for Backups {
    type BackupStream = Chunks;

    async fn backup(&self, _: Request<v1::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        self.handle.cluster()?;
        let turn = TURN.try_lock().map_err(|_| {
            Status::resource_exhausted("another backup is in progress; try again when it has finished")
        })?;
        let (file, contents) = store_copy::take(&self.handle, self.store.clone(), store::snapshot).await?;
        let cluster = store::cluster_from(&contents.records).map_err(internal)?;
        let cluster = cluster.ok_or_else(|| Status::failed_precondition("this host has no cluster"))?;
        let end = end_of(&cluster, &contents);
        let (chunks, receiver) = mpsc::channel(CHUNKS_MAX);
        tokio::spawn(async move {
            if let Err(status) = send(file, end, &chunks).await {
                timeout(SEND_LIMIT, chunks.send(Err(status))).await.ok();
            }
            drop(turn);
        });
        tracing::info!(serial = cluster.serial, "sending a backup");
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn export_keys(
        &self,
        request: Request<v1::ExportKeysRequest>,
    ) -> Result<Response<v1::ExportKeysResponse>, Status> {
        let cluster = self.handle.cluster()?;
        let caller = Peer::of(&request)?;
        let is_itself = super::access::ClientRequest::of(&request)?.who.caller.kind
            == muster_core::access::CallerKind::Local;
        if !is_itself || !matches!(caller, Peer::Unix { .. }) {
            return Err(Status::failed_precondition(format!(
                "the cluster's keys can be exported only on the master's host: run this on {}, as root",
                cluster.master
            )));
        }
        tracing::warn!(%caller, "exporting the cluster's keys");
        let text = self.keys.export().await.map_err(internal)?;
        Ok(Response::new(v1::ExportKeysResponse { text, cluster_name: cluster.name.to_string() }))
    }
}

fn end_of(cluster: &Cluster, contents: &Contents) -> BackupEnd {
    let is_job = |key: &&String| key.starts_with(keys::JOB) || key.starts_with(keys::FINISHED);
    let jobs = contents.records.keys().filter(is_job).count();
    BackupEnd {
        bytes: 0,
        sha256: String::new(),
        cluster_name: cluster.name.to_string(),
        cluster_uuid: cluster.uuid.to_string(),
        serial: cluster.serial,
        jobs: u64::try_from(jobs).unwrap_or(u64::MAX),
        archived_jobs: contents.archived,
    }
}

/// Sends the file and what it is; a client that went away is no error.
async fn send(
    file: std::fs::File,
    mut end: BackupEnd,
    chunks: &mpsc::Sender<Result<BackupChunk, Status>>,
) -> Result<(), Status> {
    let mut file = File::from_std(file);
    let mut digest = Sha256::new();
    loop {
        let mut data = Vec::with_capacity(CHUNK_BYTES);
        let limit = u64::try_from(CHUNK_BYTES).unwrap_or(u64::MAX);
        (&mut file).take(limit).read_to_end(&mut data).await.map_err(internal)?;
        digest.update(&data);
        end.bytes += u64::try_from(data.len()).unwrap_or(u64::MAX);
        let last = data.is_empty();
        let part = match last {
            true => {
                end.sha256 = hex_of(&digest.clone().finalize());
                Part::End(end.clone())
            }
            false => Part::Data(data),
        };
        let sent = timeout(SEND_LIMIT, chunks.send(Ok(BackupChunk { part: Some(part) }))).await;
        match sent {
            Ok(Ok(())) if !last => {}
            Ok(Ok(()) | Err(_)) => return Ok(()),
            Err(_) => return Err(Status::deadline_exceeded("the client stopped reading the backup")),
        }
    }
}
