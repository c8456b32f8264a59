//! Calls to a node's image service.
//!
//! Each transfer has its own connection, so that gigabytes of data never delay the calls and pings of the node's link.

mod copy;
mod upload;

use std::time::Duration;

use muster_core::os_image::OsImage;
use muster_proto::{
    transport::{ClientTls, ExpectedPeer, FirstByte, connect_tls_once, connect_unix_once},
    v1::{self, node_image_service_client::NodeImageServiceClient},
};
use tokio::time::timeout;
use tonic::{Response, Status, transport::Channel};
use uuid::Uuid;

pub(crate) use self::{
    copy::copy_image_file,
    upload::{ImageSink, UploadChecks},
};
pub(crate) use super::transfer::CopyFailure;
use super::{
    client::{Attempts, NodeClient},
    error::CallError,
    limits::words,
    link::Target,
};

/// The time that a node gets to delete a file, or to send or take one chunk.
const STEP_LIMIT: Duration = Duration::from_secs(120);

/// Returns the time that a node gets to verify a file. It is longer than the node's own limits for `qemu-img`.
fn verify_limit(file_bytes: u64) -> Duration {
    Duration::from_secs(1800 + 3 * (file_bytes >> 20))
}

fn timed_out(limit: Duration) -> CallError {
    CallError::NotReached(format!("no response within {}", words(limit)))
}

impl NodeClient {
    async fn image_service(&self) -> Result<NodeImageServiceClient<Channel>, CallError> {
        // The node takes calls only after the handshake on the link.
        self.ready(&mut Attempts::new(false)).await?;
        self.own_connection().await.map(NodeImageServiceClient::new)
    }

    /// Opens a connection apart from the link, for the data of one transfer.
    pub(super) async fn own_connection(&self) -> Result<Channel, CallError> {
        let (keepalive, heard) = (self.inner.shared.limits().keepalive, FirstByte::default());
        let channel = match &self.inner.target {
            Target::Unix(path) => connect_unix_once(path, keepalive, &heard).await,
            Target::Tls { address, node, accepted } => {
                let certificates = self.inner.shared.tls.load_full();
                let none = || CallError::NotReached("this master has no certificate".to_owned());
                let peer = ExpectedPeer::Node { node: *node, accepted: accepted.clone() };
                let tls = ClientTls::new(certificates.first().ok_or_else(none)?, peer);
                connect_tls_once(*address, &tls, keepalive, &heard).await
            }
        };
        channel.map_err(|error| CallError::NotReached(error.to_string()))
    }

    async fn image_response<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, CallError> {
        let response = timeout(limit, call).await.map_err(|_| timed_out(limit))?;
        response.map(Response::into_inner).map_err(|status| self.inner.shared.error(&status))
    }

    fn image_request(&self, job: u64, image: &OsImage) -> v1::NodeImageRequest {
        v1::NodeImageRequest {
            context: Some(self.inner.shared.context()),
            job_id: job,
            image: Some(image.clone().into()),
        }
    }

    /// Verifies the node's copy of an image. The node deletes a damaged one.
    pub(crate) async fn check_image(
        &self,
        job: u64,
        image: &OsImage,
    ) -> Result<v1::CheckImageResponse, CallError> {
        let mut service = self.image_service().await?;
        let call = service.check_image(self.image_request(job, image));
        self.image_response(verify_limit(image.content.file_bytes), call).await
    }

    /// Deletes an image or an upload, if the node has it.
    pub(crate) async fn delete_image(&self, uuid: Uuid) -> Result<(), CallError> {
        let mut service = match self.image_service().await {
            // A release without images has no files to delete.
            Err(CallError::Incompatible(_)) => return Ok(()),
            service => service?,
        };
        let request =
            v1::DeleteImageRequest { context: Some(self.inner.shared.context()), uuid: uuid.to_string() };
        self.image_response(STEP_LIMIT, service.delete_image(request)).await.map(drop)
    }
}
