//! The gRPC service of the backends: journaled calls, and images as streams.

mod backup_files;
mod console;
mod firewall;
mod guest_queries;
mod host_shutdown;
mod inspections;
mod labels;
mod manifests;
mod pools;
mod recovery;
mod remotes;
mod transfer;

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use muster_core::calls::{NodeCall, Output};
use muster_host::error_chain;
use muster_node::{
    Access, Agent, Call, CallContext, CallId, CallItem, Events, MasterContext, OnLost, RequestDigest,
    call_status, forward,
};
use muster_proto::{
    convert::repeat_key,
    progress::DATA_BYTES_HEADER,
    transport::Peer,
    v1::{self, execute_event, node_service_server::NodeService, write_image_request::Part},
};
use tokio::{runtime::Handle, sync::mpsc, task::spawn_blocking, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::{
    backup::streams::Reader,
    calls,
    cancel::{Cancel, ENDED},
    copying::{
        end_sessions,
        endpoint::{Image, image_status},
        relay,
    },
    jobs::{
        call_registry::{NodeAnswer, NodeProgress},
        job_locks::JobLock,
        transfers::Transfer,
    },
    node::{Node, console_sessions::Device, faults, label_calls::with_labels},
    os::OsReport,
    progress::Progress,
    storage::{PoolSet, Task},
    trash,
};

pub(crate) use self::{
    backup_files::BackupFileGrpc, firewall::FirewallGrpc, host_shutdown::HostShutdownGrpc,
    transfer::TransferGrpc,
};

/// Pieces of an image on their way: enough to keep disk and network busy, few enough to be small.
const PIECES_WAITING_MAX: usize = 4;
/// A sender of an image that says nothing for so long is gone. (Its source may have to read much before it finds data.)
const PIECE_LIMIT: Duration = Duration::from_secs(60);

/// The implementation of the node service.
pub(crate) struct NodeGrpc {
    agent: Arc<Agent>,
    node: Arc<Node>,
}

fn task_status(error: &tokio::task::JoinError) -> Status {
    Status::internal(format!("a background task failed: {error}"))
}

impl NodeGrpc {
    pub(crate) fn new(agent: Arc<Agent>, node: Arc<Node>) -> Self {
        NodeGrpc { agent, node }
    }
}

/// Lets an injected fault of an image call happen.
async fn image_fault(node: &Node, name: &str, transfer: &Transfer) -> Result<(), Status> {
    tokio::select! {
        biased;
        status = transfer.told_to_end() => Err(status),
        injected = node.faults.inject(name) => injected.map_err(Status::internal),
    }
}

/// The work of a call: by the registry's own task, so that a lost connection does not end it.
async fn work(
    agent: Arc<Agent>,
    node: Arc<Node>,
    turn: BoxFuture<'static, JobLock>,
    job: u64,
    call: NodeCall,
    surroundings: (PoolSet, u32),
    context: CallContext<NodeProgress>,
) -> NodeAnswer {
    let context = Arc::new(context);
    let answer = carry_out(&node, turn, job, call, surroundings, &context).await;
    agent.changed();
    match answer {
        Ok(output) => NodeAnswer::Done(output),
        Err(words) => {
            tracing::warn!(call = %context.id(), words, "a call failed");
            NodeAnswer::Failed { words }
        }
    }
}

/// Carries a call out when it is its turn. Once it is cancelled nothing of it is begun, and what was begun ends soon.
async fn carry_out(
    node: &Arc<Node>,
    turn: BoxFuture<'static, JobLock>,
    job: u64,
    call: NodeCall,
    (pools, bandwidth): (PoolSet, u32),
    context: &Arc<CallContext<NodeProgress>>,
) -> Result<Output, String> {
    let cancelled = context.cancel();
    // Until the end, however that comes.
    let _turn = tokio::select! {
        biased;
        () = cancelled.cancelled() => return Err(ENDED.to_owned()),
        turn = turn => turn,
    };
    end_sessions(node, job).await.map_err(|status| status.message().to_owned())?;
    let name = faults::name_of(&call);
    tokio::select! {
        biased;
        () = cancelled.cancelled() => return Err(ENDED.to_owned()),
        injected = node.faults.inject(&name) => injected?,
    }
    let cancel = Cancel::default();
    let mut performed = spawn_blocking({
        let (node, cancel, context) = (Arc::clone(node), cancel.clone(), Arc::clone(context));
        move || {
            let tell = |progress: Progress| {
                let Progress { text, percent, copy } = progress;
                context.progress(NodeProgress(v1::Progress { text, percent, copy }));
            };
            node.guest_calls.run(&call, &cancel, || {
                with_labels(&call, &context.id().to_string(), &node, || {
                    let task = Task { tell: &tell, cancel: &cancel, bandwidth };
                    trash::with_trash(&call, &node, &pools, || {
                        calls::perform(&call, &node, job, &pools, task)
                    })
                })
            })
        }
    });
    let performed = tokio::select! {
        performed = &mut performed => performed,
        () = cancelled.cancelled() => {
            cancel.cancel();
            // It may also have succeeded just now; its own word is the truth.
            performed.await
        }
    };
    performed.unwrap_or_else(|error| Err(format!("the task of the call failed: {error}")))
}

fn execute_event(item: CallItem<NodeProgress, NodeAnswer>) -> v1::ExecuteEvent {
    use v1::answer::Answer;
    let answer = |answer| execute_event::Event::Answer(v1::Answer { answer: Some(answer) });
    let event = match item {
        CallItem::Event(NodeProgress(progress)) => execute_event::Event::Progress(progress),
        CallItem::Answer(NodeAnswer::Done(output)) => answer(Answer::Done(output.into())),
        CallItem::Answer(NodeAnswer::Failed { words }) => answer(Answer::Failed(words)),
        CallItem::Lost => answer(Answer::Lost(v1::ExecuteGoing {})),
    };
    v1::ExecuteEvent { event: Some(event) }
}

fn going() -> v1::ExecuteEvent {
    v1::ExecuteEvent { event: Some(execute_event::Event::Going(v1::ExecuteGoing {})) }
}

impl NodeService for NodeGrpc {
    type ExecuteStream = Events<v1::ExecuteEvent>;
    type ReadImageStream = Events<v1::ImageChunk>;
    type ConsoleStream = Events<v1::ConsoleOutput>;
    type ScreenStream = Events<v1::ConsoleOutput>;

    async fn execute(
        &self,
        request: Request<v1::ExecuteRequest>,
    ) -> Result<Response<Self::ExecuteStream>, Status> {
        let peer = Peer::of(&request)?.clone();
        let mut request = request.into_inner();
        let pools = pools::parse(request.context.as_ref(), std::mem::take(&mut request.pools))?;
        let context = MasterContext::parse(request.context.take())?;
        let id =
            CallId::parse(&request.call_id).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let digest = RequestDigest::versioned(repeat_key::VERSION, &repeat_key::encode(&request));
        let (node_call, bandwidth) = (calls::parse(request.call)?, request.copy_bandwidth);
        let _turn = self.agent.admit_greeted(&peer, context, Access::Write).await?;
        // A call that was begun and not answered before a crash is carried out again: each may come twice.
        let call = Call { id, digest, job: request.job_id, output_dir: None, on_lost: OnLost::Repeat };
        let (agent, node, job) = (Arc::clone(&self.agent), Arc::clone(&self.node), request.job_id);
        let started = self
            .node
            .calls
            .start_or_join(call, move |context| {
                let turn = node.turns.enqueue(job);
                work(agent, node, turn, job, node_call, (pools, bandwidth), context)
            })
            .await;
        let stream = started.map_err(|error| call_status(&error))?;
        Ok(Response::new(forward(stream, self.agent.stopping().clone(), going, execute_event)))
    }

    async fn read_image(
        &self,
        request: Request<v1::ReadImageRequest>,
    ) -> Result<Response<Self::ReadImageStream>, Status> {
        let peer = Peer::of(&request)?.clone();
        let request = request.into_inner();
        let pools = pools::parse(request.context.as_ref(), request.pools)?;
        let context = MasterContext::parse(request.context)?;
        let turn = self.agent.admit_greeted(&peer, context, Access::Write).await?;
        let image = Image::parse(&self.node, &pools, request.image)?;
        let transfer = self.node.transfers.begin(request.job_id);
        drop(turn);
        end_sessions(&self.node, request.job_id).await?;
        image_fault(&self.node, faults::READ_IMAGE, &transfer).await?;
        let node = Arc::clone(&self.node);
        let opened =
            spawn_blocking(move || Ok::<_, Status>((image.open_read(&node, &Cancel::default())?, image)));
        let (reader, image) = opened.await.map_err(|error| task_status(&error))??;
        // The master counts what is sent, which for a backup is less than what is read.
        let is_raw = !matches!(image, Image::Backup(..));
        let data_bytes = reader.data_bytes.filter(|_| is_raw);
        let (sender, receiver) = mpsc::channel(PIECES_WAITING_MAX);
        let (agent, node) = (Arc::clone(&self.agent), Arc::clone(&self.node));
        spawn_blocking(move || {
            send_image(&agent, &context, transfer, reader, &sender);
            image.close(&node);
        });
        let mut response = Response::new(ReceiverStream::new(receiver));
        if let Some(bytes) = data_bytes {
            response.metadata_mut().insert(DATA_BYTES_HEADER, bytes.into());
        }
        Ok(response)
    }

    async fn write_image(
        &self,
        request: Request<Streaming<v1::WriteImageRequest>>,
    ) -> Result<Response<v1::WriteImageResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let mut parts = request.into_inner();
        let Some(Part::Start(start)) = next_part(&self.agent, &mut parts).await? else {
            return Err(Status::invalid_argument("the first message must name the image"));
        };
        let pools = pools::parse(start.context.as_ref(), start.pools)?;
        let context = MasterContext::parse(start.context)?;
        let turn = self.agent.admit_greeted(&peer, context, Access::Write).await?;
        let image = Image::parse(&self.node, &pools, start.image)?;
        // Shared with the writing thread, which a caller that goes away leaves behind.
        let transfer = Arc::new(self.node.transfers.begin(start.job_id));
        drop(turn);
        end_sessions(&self.node, start.job_id).await?;
        image_fault(&self.node, faults::WRITE_IMAGE, &transfer).await?;
        let first = tokio::select! {
            biased;
            status = transfer.told_to_end() => return Err(status),
            first = next_part(&self.agent, &mut parts) => first?,
        };
        let Some(Part::Chunk(v1::ImageChunk { length: Some(length), data, .. })) = first else {
            return Err(Status::invalid_argument("the first chunk must contain the image's length"));
        };
        if !data.is_empty() {
            return Err(Status::invalid_argument("the first chunk must not contain data"));
        }
        let (sender, receiver) = mpsc::channel(PIECES_WAITING_MAX);
        let (node, of_writer) = (Arc::clone(&self.node), Arc::clone(&transfer));
        let writing = spawn_blocking(move || {
            let written = write_image(&node, &of_writer, &image, length, receiver);
            image.close(&node);
            written
        });
        // A caller that goes away, or the transfer's end, drops the sender here, which ends the writer.
        let received = tokio::select! {
            biased;
            status = transfer.told_to_end() => Err(status),
            received = receive_image(&self.agent, &context, &mut parts, sender) => received,
        };
        let written = writing.await.map_err(|error| task_status(&error))?;
        self.agent.changed();
        // What ended the receiving is the cause where both failed.
        received?;
        let bytes = written?;
        Ok(Response::new(v1::WriteImageResponse { bytes_written: bytes }))
    }

    async fn list_oses(
        &self,
        request: Request<v1::ListOsesRequest>,
    ) -> Result<Response<v1::ListOsesResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let context = MasterContext::parse(request.into_inner().context)?;
        let _turn = self.agent.admit(&peer, context, Access::Read).await?;
        let node = Arc::clone(&self.node);
        let listed = spawn_blocking(move || (node.oses.list(), node.image_uuids())).await;
        let (listed, image_uuids) = listed.map_err(|error| task_status(&error))?;
        let listed = listed.map_err(|error| Status::internal(error_chain(&error)))?;
        let info = |os: OsReport| v1::OsInfo {
            name: os.name,
            path: os.path.display().to_string(),
            kind: os.kind.to_owned(),
            problem: os.problem,
            variants: os.declared.variants,
            parameters: os.declared.parameters.into_iter().collect(),
            api_versions: os.declared.api_versions,
        };
        Ok(Response::new(v1::ListOsesResponse { oses: listed.into_iter().map(info).collect(), image_uuids }))
    }

    async fn screen(
        &self,
        request: Request<Streaming<v1::ConsoleInput>>,
    ) -> Result<Response<Self::ScreenStream>, Status> {
        console::open(&self.agent, &self.node, Device::Screen, request).await.map(Response::new)
    }

    async fn read_guest_log(
        &self,
        request: Request<v1::ReadGuestLogRequest>,
    ) -> Result<Response<v1::GuestLog>, Status> {
        let peer = Peer::of(&request)?.clone();
        let request = request.into_inner();
        drop(self.agent.admit(&peer, MasterContext::parse(request.context)?, Access::Read).await?);
        guest_queries::read_log(Arc::clone(&self.node), &request.instance_uuid).await.map(Response::new)
    }

    async fn ask_agents(
        &self,
        request: Request<v1::AskAgentsRequest>,
    ) -> Result<Response<v1::AskAgentsResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let request = request.into_inner();
        // Not held while guests are awaited, which would delay a new master.
        drop(self.agent.admit(&peer, MasterContext::parse(request.context)?, Access::Read).await?);
        guest_queries::ask_agents(&self.node, &request.instance_uuids).await.map(Response::new)
    }

    async fn grant_permits(
        &self,
        request: Request<v1::GrantPermitsRequest>,
    ) -> Result<Response<v1::GrantPermitsResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        let _turn = self.agent.admit(Peer::of(&request)?, context, Access::Write).await?;
        recovery::grant(Arc::clone(&self.node), &request.get_ref().permits).await.map(Response::new)
    }

    async fn sync_trash(
        &self,
        request: Request<v1::SyncTrashRequest>,
    ) -> Result<Response<v1::SyncTrashResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit(Peer::of(&request)?, context, Access::Read).await?);
        let forget = request.get_ref().forget.iter().map(|entry| calls::uuid("entry", entry));
        trash::sync(Arc::clone(&self.node), forget.collect::<Result<_, _>>()?).await.map(Response::new)
    }

    async fn list_labels(
        &self,
        request: Request<v1::ListLabelsRequest>,
    ) -> Result<Response<v1::ListLabelsResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit(Peer::of(&request)?, context, Access::Read).await?);
        labels::list(Arc::clone(&self.node)).await.map(Response::new)
    }

    async fn check_restart(
        &self,
        request: Request<v1::CheckRestartRequest>,
    ) -> Result<Response<v1::CheckRestartResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit(Peer::of(&request)?, context, Access::Read).await?);
        inspections::check_restart(Arc::clone(&self.node), request.into_inner()).await.map(Response::new)
    }

    async fn inspect_firmware(
        &self,
        request: Request<v1::InspectFirmwareRequest>,
    ) -> Result<Response<v1::InspectFirmwareResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit(Peer::of(&request)?, context, Access::Read).await?);
        inspections::inspect_firmware(Arc::clone(&self.node), request.into_inner()).await.map(Response::new)
    }

    async fn query_pool(
        &self,
        request: Request<v1::QueryPoolRequest>,
    ) -> Result<Response<v1::PoolReport>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit(Peer::of(&request)?, context, Access::Read).await?);
        pools::query(Arc::clone(&self.node), request.into_inner()).await.map(Response::new)
    }

    async fn list_backups(
        &self,
        request: Request<v1::ListBackupsRequest>,
    ) -> Result<Response<v1::ListBackupsResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit(Peer::of(&request)?, context, Access::Read).await?);
        manifests::list(self.node.export_dir.clone(), request.into_inner()).await.map(Response::new)
    }

    async fn read_manifest(
        &self,
        request: Request<v1::ReadManifestRequest>,
    ) -> Result<Response<v1::ReadManifestResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit(Peer::of(&request)?, context, Access::Read).await?);
        manifests::read(request.into_inner()).await.map(Response::new)
    }

    async fn query_remote(
        &self,
        request: Request<v1::QueryRemoteRequest>,
    ) -> Result<Response<v1::QueryRemoteResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit(Peer::of(&request)?, context, Access::Read).await?);
        remotes::query(self.node.restic.clone(), request.into_inner()).await.map(Response::new)
    }

    async fn stage_configuration(
        &self,
        request: Request<v1::StageConfigurationRequest>,
    ) -> Result<Response<v1::StageConfigurationResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit_greeted(Peer::of(&request)?, context, Access::Write).await?);
        remotes::stage(self.node.restic.clone(), request.into_inner()).await?;
        Ok(Response::new(v1::StageConfigurationResponse {}))
    }

    async fn read_ganeti(
        &self,
        request: Request<v1::ReadGanetiRequest>,
    ) -> Result<Response<v1::ReadGanetiResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit(Peer::of(&request)?, context, Access::Read).await?);
        crate::ganeti::read(self.node.ganeti.clone(), request.into_inner()).await.map(Response::new)
    }

    async fn probe_host(
        &self,
        request: Request<v1::ProbeHostRequest>,
    ) -> Result<Response<v1::ProbeHostResponse>, Status> {
        let context = MasterContext::parse(request.get_ref().context.clone())?;
        drop(self.agent.admit(Peer::of(&request)?, context, Access::Read).await?);
        recovery::probe(&self.node, request.into_inner()).await.map(Response::new)
    }

    async fn console(
        &self,
        request: Request<Streaming<v1::ConsoleInput>>,
    ) -> Result<Response<Self::ConsoleStream>, Status> {
        console::open(&self.agent, &self.node, Device::Serial, request).await.map(Response::new)
    }
}

/// Sends an image's length and data until the caller goes away, the transfer is told to end, or a newer master has called.
/// Blocks.
fn send_image(
    agent: &Agent,
    context: &MasterContext,
    transfer: Transfer,
    reader: Reader,
    sender: &mpsc::Sender<Result<v1::ImageChunk, Status>>,
) {
    let runtime = Handle::current();
    // An error where the image ends before its time; the caller hears it, if there is still one.
    let send = |chunk: v1::ImageChunk| {
        agent.ensure_current_master(context)?;
        runtime.block_on(async {
            tokio::select! {
                biased;
                status = transfer.told_to_end() => Err(status),
                sent = sender.send(Ok(chunk)) => sent.map_err(|_| Status::cancelled("the caller disconnected")),
            }
        })
    };
    let first = v1::ImageChunk { offset: 0, data: Vec::new(), length: Some(reader.length) };
    let mut stopped = send(first).err();
    if stopped.is_none() {
        let read =
            relay::read(reader, |offset, data| match send(v1::ImageChunk { offset, data, length: None }) {
                Ok(()) => ControlFlow::Continue(()),
                Err(status) => {
                    stopped = Some(status);
                    ControlFlow::Break(())
                }
            });
        stopped = stopped.or(read.err().map(|error| image_status(&error)));
    }
    // Nothing is read any more. The caller may take long to hear of it, but it must: without an error the image would
    // seem to be whole.
    drop(transfer);
    if let Some(status) = stopped {
        drop(sender.blocking_send(Err(status)));
    }
}

async fn next_part(
    agent: &Agent,
    parts: &mut Streaming<v1::WriteImageRequest>,
) -> Result<Option<Part>, Status> {
    let message = tokio::select! {
        message = timeout(PIECE_LIMIT, parts.message()) => message,
        () = agent.stopping().cancelled() => return Err(Status::unavailable("the node daemon is stopping")),
    };
    let message = message
        .map_err(|_| Status::deadline_exceeded("timed out waiting for the next part of the image"))??;
    Ok(message.and_then(|message| message.part))
}

/// A piece of an image, or its end: without an end the image is not whole.
enum Piece {
    Data { offset: u64, data: Vec<u8> },
    End,
}

/// Receives an image to its end.
async fn receive_image(
    agent: &Agent,
    context: &MasterContext,
    parts: &mut Streaming<v1::WriteImageRequest>,
    sender: mpsc::Sender<Piece>,
) -> Result<(), Status> {
    loop {
        let piece = match next_part(agent, parts).await? {
            Some(Part::Chunk(v1::ImageChunk { offset, data, length: None })) => Piece::Data { offset, data },
            Some(Part::Chunk(_) | Part::Start(_)) => {
                return Err(Status::invalid_argument("received a second start of the image"));
            }
            None => Piece::End,
        };
        agent.ensure_current_master(context)?;
        let is_end = matches!(piece, Piece::End);
        // The writer ends early only when it has failed, and then says why.
        if sender.send(piece).await.is_err() || is_end {
            return Ok(());
        }
    }
}

/// Writes an image from its pieces; all is on stable storage when this returns. Blocks.
fn write_image(
    node: &Node,
    transfer: &Transfer,
    image: &Image,
    length: u64,
    mut pieces: mpsc::Receiver<Piece>,
) -> Result<u64, Status> {
    let mut writer = image.open_write(node, length, None, &mut || transfer.ensure_wanted().is_ok())?;
    loop {
        match pieces.blocking_recv() {
            Some(Piece::Data { offset, data }) => {
                transfer.ensure_wanted()?;
                writer.piece(offset, &data).map_err(|error| image_status(&error))?;
            }
            Some(Piece::End) => break,
            None => return Err(Status::cancelled("the image transfer was interrupted")),
        }
    }
    image.finish(node, writer, &Cancel::default())
}
