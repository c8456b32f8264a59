//! Sends a file to a node's image store, chunk by chunk.

use std::time::Duration;

use futures::future::BoxFuture;
use muster_core::os_image::ImageContent;
use muster_proto::{
    image_limits::UnpackLimit,
    v1::{self, store_image_request::Part, store_image_start::Target},
};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Response, Status};

use super::{STEP_LIMIT, timed_out, verify_limit};
use crate::nodes::{client::NodeClient, error::CallError};

const CHUNKS_WAITING_MAX: usize = 4;

/// A file that a node is receiving. If this is dropped before [`ImageSink::finish`], the node deletes the file.
pub(crate) struct ImageSink {
    client: NodeClient,
    parts: mpsc::Sender<v1::StoreImageRequest>,
    response: BoxFuture<'static, Result<Response<v1::StoreImageResponse>, Status>>,
    unpack_time: Duration,
}

/// The user's conditions on an upload, as in [`v1::UploadImageStart`]. A copy has none.
#[derive(Default)]
pub(crate) struct UploadChecks {
    pub(crate) sha256: String,
    pub(crate) bytes_max: u64,
}

impl ImageSink {
    pub(crate) async fn open(
        client: &NodeClient,
        job: u64,
        target: Target,
        UploadChecks { sha256, bytes_max }: UploadChecks,
    ) -> Result<Self, CallError> {
        let mut service = client.image_service().await?;
        let (parts, stream) = mpsc::channel(CHUNKS_WAITING_MAX);
        let response = Box::pin(async move { service.store_image(ReceiverStream::new(stream)).await });
        let unpack_time = match target {
            Target::UploadUuid(_) => UnpackLimit::from_wire(bytes_max).time(),
            Target::Image(_) => Duration::ZERO,
        };
        let mut sink = ImageSink { client: client.clone(), parts, response, unpack_time };
        let context = Some(client.inner.shared.context());
        sink.send(Part::Start(v1::StoreImageStart {
            context,
            job_id: job,
            target: Some(target),
            sha256,
            bytes_max,
        }))
        .await?;
        Ok(sink)
    }

    async fn send(&mut self, part: Part) -> Result<(), CallError> {
        let sending = async {
            let early = tokio::select! {
                biased;
                early = &mut self.response => early,
                Ok(()) = self.parts.send(v1::StoreImageRequest { part: Some(part) }) => return Ok(()),
            };
            let too_early = |_| invalid("it responded before the end of the file");
            Err(early.map_or_else(|status| self.client.inner.shared.error(&status), too_early))
        };
        timeout(STEP_LIMIT, sending).await.map_err(|_| timed_out(STEP_LIMIT))?
    }

    /// Sends a chunk. After an error, the sink can only be dropped.
    pub(crate) async fn write(&mut self, chunk: v1::FileChunk) -> Result<(), CallError> {
        self.send(Part::Chunk(chunk)).await
    }

    /// Ends the file, and waits until the node has validated and stored it. Also returns its warnings.
    pub(crate) async fn finish(mut self, file_bytes: u64) -> Result<(ImageContent, Vec<String>), CallError> {
        self.send(Part::End(v1::FileEnd { file_bytes })).await?;
        drop(self.parts);
        let stored =
            self.client.image_response(verify_limit(file_bytes) + self.unpack_time, self.response).await?;
        let content = stored.content.ok_or_else(|| invalid("its response is empty"))?;
        let content =
            content.try_into().map_err(|error| invalid(&format!("its response is invalid: {error}")))?;
        Ok((content, stored.warnings))
    }

    /// Gives up, and waits until the node has deleted the partial file.
    pub(crate) async fn abort(self) {
        drop(self.parts);
        if timeout(self.client.inner.shared.limits().unary, self.response).await.is_err() {
            tracing::warn!(node = %self.client.name(), "no response after aborting the transfer of an image");
        }
    }
}

fn invalid(text: &str) -> CallError {
    CallError::refused(Code::Internal, text.to_owned())
}
