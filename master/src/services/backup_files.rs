//! The service for single files of backups. It authorizes a request, asks the guards, and relays the node's answer.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::BoxStream};
use muster_core::{
    calls::BackupImage,
    catalogue::Purpose,
    engine::DirectChange,
    ops::{FileAccess, FileRequest},
    text::visible_line,
};
use muster_proto::{
    convert::{backup_files, operation},
    v1::{
        self,
        backup_file_event::{Chosen, Event},
        backup_file_service_server::BackupFileService,
    },
};
use tokio::{
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use super::access::{ClientRequest, change_hooks, denied};
use super::failed_reads::FailedRead;
use crate::leader::{offsite, state::LeaderState};

/// The requests at a time, for all nodes.
const REQUESTS_MAX: usize = 32;
static REQUESTS: Semaphore = Semaphore::const_new(REQUESTS_MAX);
const EVENTS_WAITING_MAX: usize = 4;
/// A node says every few seconds that it is working.
const SILENCE_LIMIT: Duration = Duration::from_secs(60);
/// As long as the node waits for its caller.
const SEND_LIMIT: Duration = Duration::from_secs(120);

type Events = BoxStream<'static, Result<v1::BackupFileEvent, Status>>;
type Sender = mpsc::Sender<Result<v1::BackupFileEvent, Status>>;

pub(super) struct BackupFiles(pub(super) Arc<LeaderState>);

fn for_guards(request: &FileRequest, access: &FileAccess, gets: bool, reason: &str) -> DirectChange {
    let fields = [
        ("instance", request.instance.to_string()),
        ("backup", access.backup.to_string()),
        ("path", request.path.to_string()),
    ];
    DirectChange {
        op_id: if gets { "OP_BACKUP_GET_FILE" } else { "OP_BACKUP_LIST_FILES" },
        target: request.instance.to_string(),
        request: fields.map(|(name, value)| (name.to_owned(), value)).into(),
        reason: reason.to_owned(),
        project: access.project.clone(),
        effects: access.effects.clone(),
    }
}

/// Passes on a node's messages up to `end`.
async fn relay(mut from: Streaming<v1::BackupFileEvent>, to: &Sender) -> Result<(), Status> {
    loop {
        let silent =
            |_| Status::deadline_exceeded(format!("no response within {} s", SILENCE_LIMIT.as_secs()));
        let message = timeout(SILENCE_LIMIT, from.message()).await.map_err(silent)??;
        let message = message.ok_or_else(|| Status::aborted("its daemon has stopped"))?;
        let is_last = matches!(message.event, Some(Event::End(_)));
        if !matches!(timeout(SEND_LIMIT, to.send(Ok(message))).await, Ok(Ok(()))) {
            return Err(Status::cancelled("the caller has stopped reading"));
        }
        if is_last {
            return Ok(());
        }
    }
}

impl BackupFiles {
    /// Returns the backup that a request means, if the caller and the guards allow it.
    async fn admit(
        &self,
        call: &ClientRequest,
        request: &mut FileRequest,
        gets: bool,
        reason: &str,
    ) -> Result<FileAccess, Status> {
        call.audit(|entry| {
            (entry.target, entry.detail) = (request.instance.to_string(), request.path.to_string())
        });
        call.audit_reason(reason);
        let cluster = self.0.handle.cluster()?;
        let mut source = request.source(&cluster, &call.who).map_err(denied)?;
        offsite::read_backup(&self.0, &cluster, &mut source, Purpose::Read).await?;
        let mut access = request.access(&cluster, &call.who, &source).map_err(denied)?;
        call.audit(|entry| {
            (entry.target, entry.project) =
                (request.instance.to_string(), access.project.clone().unwrap_or_default());
            entry.detail = format!("backup {}: {}", access.backup, request.path);
        });
        call.audit_reason(reason);
        change_hooks::ask_as(call, &access.caller, &for_guards(request, &access, gets, reason)).await?;
        for disk in &mut access.disks {
            if let BackupImage::Remote { remote, .. } = disk {
                offsite::unlock(&self.0, remote).map_err(Status::failed_precondition)?;
            }
        }
        Ok(access)
    }

    async fn read(
        &self,
        request: Request<v1::BackupFileRequest>,
        gets: bool,
    ) -> Result<Response<Events>, Status> {
        let (call, wire) = (ClientRequest::of(&request)?, request.into_inner());
        let mut request = backup_files::request(&wire)?;
        let reason = operation::reason(wire.reason)?;
        let permit = REQUESTS.try_acquire().map_err(|_| {
            Status::resource_exhausted(format!(
                "{REQUESTS_MAX} requests for files are running: try again later"
            ))
        })?;
        let FileAccess { backup, chosen, warnings, node, disks, .. } =
            self.admit(&call, &mut request, gets, &reason).await?;

        let (term, image) = (self.0.clone(), disks.first().cloned());
        let (path, disks) = (request.path.to_string(), disks.into_iter().map(Into::into).collect());
        let start = format!("cannot read {path} on {node}");
        let failed = move |status: Status| {
            // A client would take these for the state of the master, or for a refusal of its own credential.
            let is_kept = [Code::NotFound, Code::ResourceExhausted, Code::DataLoss].contains(&status.code());
            let code = if is_kept { status.code() } else { Code::FailedPrecondition };
            Status::new(code, format!("{start}: {}", visible_line(status.message())))
        };
        let asked = v1::ReadBackupFilesRequest {
            context: None,
            disks,
            path,
            gets,
            after: wire.after,
            limit: wire.limit,
        };
        let opened = async { self.0.handle.nodes.node(&node)?.read_backup_files(asked).await }.await;
        let from = opened
            .unwrap_or_else(|error| Err(Status::failed_precondition(error.to_string())))
            .map_err(&failed)?;

        let (sender, receiver) = mpsc::channel(EVENTS_WAITING_MAX);
        tokio::spawn(async move {
            let _permit = permit;
            let mut disk_error = None;
            let ended = tokio::select! {
                relayed = relay(from, &sender) => relayed.map_err(|status| {
                    // Other errors, and the prefix, have a path that the caller has chosen.
                    disk_error = (status.code() == Code::DataLoss).then(|| status.message().to_owned());
                    failed(status)
                }),
                status = call.revoked(|_| true) => Err(status),
                () = sender.closed() => Ok(()),
            };
            if let (Some(image), Some(error)) = (&image, &disk_error) {
                FailedRead { node: &node, backup, image, error }.record(&term).await;
            }
            if let Err(status) = ended {
                let _the_caller_may_be_gone = timeout(SEND_LIMIT, sender.send(Err(status))).await;
            }
        });
        let first = Event::Chosen(Chosen { id: backup.to_string(), text: chosen, warnings });
        let first = futures::stream::iter([Ok(v1::BackupFileEvent { event: Some(first) })]);
        Ok(Response::new(first.chain(ReceiverStream::new(receiver)).boxed()))
    }
}

impl BackupFileService for BackupFiles {
    type ListBackupFilesStream = Events;
    type GetBackupFileStream = Events;

    async fn list_backup_files(
        &self,
        request: Request<v1::BackupFileRequest>,
    ) -> Result<Response<Events>, Status> {
        self.read(request, false).await
    }

    async fn get_backup_file(
        &self,
        request: Request<v1::BackupFileRequest>,
    ) -> Result<Response<Events>, Status> {
        self.read(request, true).await
    }
}
