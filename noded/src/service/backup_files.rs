//! The gRPC service that reads single files from backups.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::BoxStream};
use muster_core::{calls::BackupImage, guest_path::unescape};
use muster_node::{Access, Agent, MasterContext};
use muster_proto::{
    convert::backup_files::path,
    transport::Peer,
    v1::{self, backup_file_event::Event, node_backup_file_service_server::NodeBackupFileService},
};
use tokio::{sync::mpsc, time::timeout};
use tonic::{Request, Response, Status};

use crate::backup::files::{self, Action, Readers};

const EVENTS_WAITING_MAX: usize = 4;
/// A stream is never silent for longer.
const WAITING_PERIOD: Duration = Duration::from_secs(3);

pub(crate) struct BackupFileGrpc {
    pub(crate) agent: Arc<Agent>,
    pub(crate) readers: Arc<Readers>,
}

impl NodeBackupFileService for BackupFileGrpc {
    type ReadStream = BoxStream<'static, Result<v1::BackupFileEvent, Status>>;

    async fn read(
        &self,
        request: Request<v1::ReadBackupFilesRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let (peer, wire) = (Peer::of(&request)?.clone(), request.into_inner());
        drop(self.agent.admit_greeted(&peer, MasterContext::parse(wire.context)?, Access::Read).await?);
        let disks = wire.disks.into_iter().map(BackupImage::try_from).collect::<Result<Vec<_>, _>>()?;
        if disks.is_empty() {
            return Err(Status::failed_precondition("the backup has no disks"));
        }
        let action = if wire.gets {
            Action::Get
        } else {
            let after = unescape(&wire.after).map_err(Status::invalid_argument)?;
            Action::List { after, limit: wire.limit.try_into().unwrap_or(usize::MAX) }
        };
        let (events, receiver) = mpsc::channel(EVENTS_WAITING_MAX);
        self.readers.submit(disks, files::Request { path: path("path", &wire.path)?, action, events })?;

        let stream = futures::stream::unfold(receiver, async |mut receiver| {
            let waiting = |_| Some(Ok(Event::Waiting("libguestfs is reading the backup".to_owned())));
            let event = timeout(WAITING_PERIOD, receiver.recv()).await.unwrap_or_else(waiting)?;
            Some((event.map(|event| v1::BackupFileEvent { event: Some(event) }), receiver))
        });
        Ok(Response::new(stream.take_until(self.agent.stopping().clone().cancelled_owned()).boxed()))
    }
}
