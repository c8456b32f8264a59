//! The calls that carry copies of hook scripts between master candidates.
//!
//! They use the connection that exists, and are not repeated. The master polls with them every second, which must not change
//! how long a job waits for a silent node (hook rule R3).

use std::collections::BTreeMap;

use muster_core::hooks::{Digest, HookOrigin, SET_BYTES_MAX};
use muster_proto::{
    convert::hook_copies::COPY_MESSAGE_BYTES_MAX,
    v1::{self, node_hook_copy_service_client::NodeHookCopyServiceClient},
};
use tokio::time::timeout;
use tonic::{Code, Response, Status};
use uuid::Uuid;

use super::{client::NodeClient, error::CallError, limits::words, paced_channel::PacedChannel};

/// The copies that a node has.
#[derive(Debug)]
pub(crate) struct HeldVersions {
    /// The node's own ID as an origin.
    pub(crate) id: Uuid,
    /// By the IDs of their origins.
    pub(crate) versions: BTreeMap<Uuid, Digest>,
}

fn unreadable(error: impl std::fmt::Display) -> CallError {
    CallError::refused(Code::Internal, format!("cannot decode the node's response: {error}"))
}

impl NodeClient {
    /// Tells whether there is a connection. It waits briefly for a node that has not been tried yet.
    pub(crate) async fn is_connected(&self) -> bool {
        if self.up().is_some() {
            return true;
        }
        self.not_reached().is_none() && self.probed(self.inner.shared.limits().again).await.is_ok()
    }

    fn copy_service(&self) -> Result<NodeHookCopyServiceClient<PacedChannel>, CallError> {
        let link = self.up().ok_or_else(|| CallError::NotReached("not connected".to_owned()))?;
        Ok(link.hook_copies().max_decoding_message_size(COPY_MESSAGE_BYTES_MAX))
    }

    fn copy_context(&self) -> Option<v1::CallContext> {
        Some(self.inner.shared.context())
    }

    async fn copy_answer<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, CallError> {
        let limit = self.inner.shared.limits().unary;
        match timeout(limit, call).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(self.inner.shared.error(&status)),
            Err(_) => Err(CallError::NotReached(format!("no answer within {}", words(limit)))),
        }
    }

    /// Has the node take a snapshot of its scripts and data files. Returns it with the omitted files.
    pub(crate) async fn read_hook_origin(&self) -> Result<(HookOrigin, Vec<String>), CallError> {
        let mut service = self.copy_service()?;
        let request = v1::ReadHookOriginRequest { context: self.copy_context() };
        let answer = self.copy_answer(service.read_hook_origin(request)).await?;
        let origin = HookOrigin::try_from(answer.origin.unwrap_or_default()).map_err(unreadable)?;
        Ok((HookOrigin { name: self.name().clone(), ..origin }, answer.omitted))
    }

    /// Makes the node keep the copies of these origins, and delete all others.
    pub(crate) async fn set_hook_origins(&self, origins: &[HookOrigin]) -> Result<HeldVersions, CallError> {
        let mut service = self.copy_service()?;
        let origins = origins.iter().cloned().map(v1::HookOrigin::from).collect();
        let request = v1::SetHookOriginsRequest { context: self.copy_context(), origins };
        let answer = self.copy_answer(service.set_hook_origins(request)).await?;
        let mut versions = BTreeMap::new();
        for (origin, digest) in &answer.versions {
            let origin = Uuid::parse_str(origin).map_err(unreadable)?;
            versions.insert(origin, digest.parse::<Digest>().map_err(unreadable)?);
        }
        Ok(HeldVersions { id: Uuid::parse_str(&answer.id).map_err(unreadable)?, versions })
    }

    /// Gives this node the version of an origin that `source` has.
    pub(crate) async fn fetch_hook_copy(&self, source: &NodeClient, origin: Uuid) -> Result<(), CallError> {
        let (mut from, mut to) = (source.copy_service()?, self.copy_service()?);
        let origin_id = origin.to_string();
        let get = v1::GetHookCopyRequest { context: self.copy_context(), origin_id: origin_id.clone() };
        let list = Some(source.copy_answer(from.get_hook_copy(get)).await?);
        let put = v1::PutHookCopyRequest { context: self.copy_context(), origin_id, list };
        let lacking = self.copy_answer(to.put_hook_copy(put.clone())).await?.sha256;
        if lacking.is_empty() {
            return Ok(());
        }
        for sha256 in lacking {
            self.fetch_hook_file(source, sha256).await?;
        }
        let lacking = self.copy_answer(to.put_hook_copy(put)).await?.sha256;
        if !lacking.is_empty() {
            return Err(CallError::refused(
                Code::DataLoss,
                "the node has lost files that it was sent".to_owned(),
            ));
        }
        Ok(())
    }

    async fn fetch_hook_file(&self, source: &NodeClient, sha256: Vec<u8>) -> Result<(), CallError> {
        let (mut from, mut to) = (source.copy_service()?, self.copy_service()?);
        let mut offset = 0_u64;
        loop {
            let get =
                v1::GetHookCopyFileRequest { context: self.copy_context(), sha256: sha256.clone(), offset };
            let piece = source.copy_answer(from.get_hook_copy_file(get)).await?;
            let (size, is_last) = (u64::try_from(piece.data.len()).unwrap_or(u64::MAX), piece.last);
            if !is_last && (size == 0 || offset >= SET_BYTES_MAX) {
                return Err(unreadable("a file has no end"));
            }
            let put = v1::PutHookCopyFileRequest { context: self.copy_context(), piece: Some(piece), offset };
            self.copy_answer(to.put_hook_copy_file(put)).await?;
            if is_last {
                return Ok(());
            }
            offset += size;
        }
    }

    /// Asks what would keep the node's copies from working.
    pub(crate) async fn check_hook_copies(&self) -> Result<v1::CheckHookCopiesResponse, CallError> {
        let mut service = self.copy_service()?;
        let request = v1::CheckHookCopiesRequest { context: self.copy_context() };
        self.copy_answer(service.check_hook_copies(request)).await
    }
}
