//! The gRPC service that transfers, verifies and deletes a node's uploaded images.

use std::{fs::File, sync::Arc, time::Duration};

use muster_core::os_image::{OsImage, Sha256Hex};
use muster_host::{error_chain, failed};
use muster_node::{Access, Agent, Events, MasterContext};
use muster_proto::{
    transport::Peer,
    v1::{
        self, node_image_service_server::NodeImageService, store_image_request::Part,
        store_image_start::Target,
    },
};
use tokio::{runtime::Handle, sync::mpsc, task::spawn_blocking, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

use super::{
    error::{ImageFileError, Refusal},
    receive::{Incoming, Receiver, Stored},
    store::{CopyState, ImageStore},
};
use crate::{
    cancel::Cancel,
    jobs::transfers::{Transfer, Transfers},
    storage::file_uuid,
};

/// Longer than a client waits for a stalled download, so that its more precise error comes first.
const CHUNK_LIMIT: Duration = Duration::from_secs(120);
const CHUNKS_WAITING_MAX: usize = 4;

/// The implementation of the node's image service.
pub(crate) struct ImageGrpc {
    pub(crate) agent: Arc<Agent>,
    pub(crate) store: Arc<ImageStore>,
    pub(crate) transfers: Arc<Transfers>,
}

impl From<ImageFileError> for Status {
    fn from(error: ImageFileError) -> Self {
        let text = error_chain(&error);
        if matches!(error, ImageFileError::Digest { .. } | ImageFileError::Transfer(_)) {
            Status::data_loss(text)
        } else {
            Status::failed_precondition(text)
        }
    }
}

/// Cancels blocking work whose caller has gone.
struct CancelOnDrop(Cancel);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

fn parse_uuid(text: &str) -> Result<Uuid, Status> {
    file_uuid(text).ok_or_else(|| Status::invalid_argument(format!("{text:?} is not a UUID")))
}

fn parse_image(wire: Option<v1::OsImage>) -> Result<OsImage, Status> {
    Ok(wire.ok_or_else(|| Status::invalid_argument("the image is missing"))?.try_into()?)
}

fn parse_incoming(start: v1::StoreImageStart) -> Result<Incoming, Status> {
    let v1::StoreImageStart { target, sha256, bytes_max, .. } = start;
    match target.ok_or_else(|| Status::invalid_argument("the target is missing"))? {
        Target::Image(image) => parse_image(Some(image)).map(Incoming::Copy),
        Target::UploadUuid(upload) => {
            let parsed = Sha256Hex::parse(&sha256);
            if parsed.is_none() && !sha256.is_empty() {
                return Err(Status::invalid_argument("sha256 must have 64 hexadecimal digits"));
            }
            Ok(Incoming::Upload { upload: parse_uuid(&upload)?, sha256: parsed, bytes_max })
        }
    }
}

async fn next_part(parts: &mut Streaming<v1::StoreImageRequest>) -> Result<Option<Part>, Status> {
    let silent = |_| Status::aborted(format!("no data arrived for {} s", CHUNK_LIMIT.as_secs()));
    Ok(timeout(CHUNK_LIMIT, parts.message()).await.map_err(silent)??.and_then(|message| message.part))
}

impl ImageGrpc {
    /// Admits the master, and registers a transfer that ends with its job.
    async fn begin(
        &self,
        peer: &Peer,
        context: Option<v1::CallContext>,
        job: u64,
    ) -> Result<(MasterContext, Transfer), Status> {
        let context = MasterContext::parse(context)?;
        let _turn = self.agent.admit_greeted(peer, context, Access::Write).await?;
        Ok((context, self.transfers.begin(job)))
    }

    /// Runs blocking work, which is canceled when its job ends, the caller disconnects or the daemon stops.
    async fn run<T: Send + 'static>(
        &self,
        transfer: Transfer,
        work: impl FnOnce(&ImageStore, &Cancel) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let (transfer, guard) = (Arc::new(transfer), CancelOnDrop(Cancel::default()));
        let (store, cancel, held) = (self.store.clone(), guard.0.clone(), transfer.clone());
        let working = spawn_blocking(move || {
            // The job must not count as ended while the thread still writes.
            let _held = held;
            work(&store, &cancel)
        });
        tokio::select! {
            done = working => done.map_err(|error| Status::internal(error.to_string()))?,
            status = transfer.told_to_end() => Err(status),
            () = self.agent.stopping().cancelled() => Err(Status::unavailable("the node daemon is stopping")),
        }
    }
}

/// Writes chunks until their end arrives. Blocks.
fn receive(
    mut receiver: Receiver<'_>,
    mut parts: Streaming<v1::StoreImageRequest>,
    may_continue: impl Fn() -> Result<(), Status>,
    cancel: &Cancel,
) -> Result<Stored, Status> {
    loop {
        let part = Handle::current().block_on(async {
            tokio::select! {
                biased;
                () = cancel.told() => Err(ImageFileError::Cancelled.into()),
                part = next_part(&mut parts) => part,
            }
        })?;
        may_continue()?;
        match part {
            Some(Part::Chunk(chunk)) => receiver.append(&chunk)?,
            Some(Part::End(end)) => return Ok(receiver.finish(end.file_bytes, cancel)?),
            Some(Part::Start(_)) | None => return Err(Status::aborted("the transfer was interrupted")),
        }
    }
}

/// Sends a file until it ends or the caller disconnects. Blocks.
fn send(
    mut file: File,
    transfer: &Transfer,
    chunks: &mpsc::Sender<Result<v1::FileChunk, Status>>,
) -> Result<(), Status> {
    while let Some(chunk) =
        v1::FileChunk::read(&mut file).map_err(|error| ImageFileError::from(Refusal::Read(error)))?
    {
        Handle::current().block_on(async {
            tokio::select! {
                biased;
                status = transfer.told_to_end() => Err(status),
                sent = chunks.send(Ok(chunk)) => sent.map_err(|_| Status::cancelled("the caller disconnected")),
            }
        })?;
    }
    Ok(())
}

impl NodeImageService for ImageGrpc {
    type SendImageStream = Events<v1::FileChunk>;

    async fn store_image(
        &self,
        request: Request<Streaming<v1::StoreImageRequest>>,
    ) -> Result<Response<v1::StoreImageResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let mut parts = request.into_inner();
        let Some(Part::Start(mut start)) = next_part(&mut parts).await? else {
            return Err(Status::invalid_argument("the first message must name the image"));
        };
        let (context, transfer) = self.begin(&peer, start.context.take(), start.job_id).await?;
        let (incoming, agent) = (parse_incoming(start)?, self.agent.clone());
        let stored = self.run(transfer, move |store, cancel| {
            receive(
                Receiver::begin(store, incoming)?,
                parts,
                || agent.ensure_current_master(&context),
                cancel,
            )
        });
        let Stored { content, warnings } = stored.await?;
        Ok(Response::new(v1::StoreImageResponse { content: Some(content.into()), warnings }))
    }

    async fn send_image(
        &self,
        request: Request<v1::NodeImageRequest>,
    ) -> Result<Response<Self::SendImageStream>, Status> {
        let (peer, request) = (Peer::of(&request)?.clone(), request.into_inner());
        let (_, transfer) = self.begin(&peer, request.context, request.job_id).await?;
        let (image, store) = (parse_image(request.image)?, self.store.clone());
        let (chunks, stream) = mpsc::channel(CHUNKS_WAITING_MAX);
        spawn_blocking(move || {
            let opened =
                store.find(image.uuid).and_then(|path| Ok(File::open(&path).map_err(failed("open", &path))?));
            let sent = opened.map_err(Status::from).and_then(|file| send(file, &transfer, &chunks));
            // The caller may be slow to take the error, and the job must not wait for that.
            drop(transfer);
            if let Err(status) = sent {
                drop(chunks.blocking_send(Err(status)));
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn check_image(
        &self,
        request: Request<v1::NodeImageRequest>,
    ) -> Result<Response<v1::CheckImageResponse>, Status> {
        let (peer, request) = (Peer::of(&request)?.clone(), request.into_inner());
        let (_, transfer) = self.begin(&peer, request.context, request.job_id).await?;
        let image = parse_image(request.image)?;
        let state = self.run(transfer, move |store, cancel| Ok(store.check(&image, cancel)?)).await?;
        let (intact, was_damaged) = (state == CopyState::Intact, state == CopyState::Damaged);
        Ok(Response::new(v1::CheckImageResponse { intact, was_damaged }))
    }

    async fn delete_image(
        &self,
        request: Request<v1::DeleteImageRequest>,
    ) -> Result<Response<v1::DeleteImageResponse>, Status> {
        let (peer, request) = (Peer::of(&request)?.clone(), request.into_inner());
        let (_, transfer) = self.begin(&peer, request.context, 0).await?;
        let uuid = parse_uuid(&request.uuid)?;
        self.run(transfer, move |store, _| Ok(store.remove(uuid)?)).await?;
        Ok(Response::new(v1::DeleteImageResponse {}))
    }
}
