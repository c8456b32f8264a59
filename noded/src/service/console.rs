//! A guest's serial console or screen as a stream: input goes to a socket of its hypervisor, and output comes from it.
//!
//! Only data in transit is buffered. For a user who does not read, QEMU drops the serial output that does not fit into the
//! socket, and postpones screen updates.

use std::{io, sync::Arc, time::Duration};

use muster_host::error_chain;
use muster_node::{Access, Agent, Events, MasterContext};
use muster_proto::{
    transport::Peer,
    v1::{self, console_input::Input},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        UnixStream,
        unix::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::mpsc,
    task::spawn_blocking,
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};
use uuid::Uuid;

use crate::{
    calls::uuid,
    node::{
        Node,
        console_sessions::{ConsoleSession, Device},
    },
};

/// Who opens a console says within this which one.
const START_LIMIT: Duration = Duration::from_secs(10);
/// The longest piece of output in one message: a screen update has megabytes.
const OUTPUT_BYTES_MAX: usize = 64 * 1024;
/// The longest piece of input in one message: far more than a paste of some pages.
const INPUT_BYTES_MAX: usize = 64 * 1024;
/// Pieces of output on their way to the user.
const OUTPUTS_WAITING_MAX: usize = 16;

/// Opens a serial console or a screen. The stream ends when the guest does, or when the user ends the input.
pub(crate) async fn open(
    agent: &Arc<Agent>,
    node: &Arc<Node>,
    device: Device,
    request: Request<Streaming<v1::ConsoleInput>>,
) -> Result<Events<v1::ConsoleOutput>, Status> {
    let peer = Peer::of(&request)?.clone();
    let mut typed = request.into_inner();
    let first = timeout(START_LIMIT, typed.message()).await;
    let first = first.map_err(|_| {
        Status::deadline_exceeded("timed out waiting for the message that names the instance")
    })??;
    let Some(Input::Start(start)) = first.and_then(|first| first.input) else {
        return Err(Status::invalid_argument("the first message must name the instance"));
    };
    let context = MasterContext::parse(start.context)?;
    let instance = uuid("instance", &start.instance_uuid)?;
    let turn = agent.admit_greeted(&peer, context, Access::Write).await?;
    let seat = node.consoles.take(device, instance).map_err(|limit| refusal(&limit))?;
    drop(turn);
    let socket = match device {
        Device::Serial => connect_serial(node, instance).await?,
        Device::Screen => connect_screen(Arc::clone(node), instance).await?,
    };
    let (sender, receiver) = mpsc::channel(OUTPUTS_WAITING_MAX);
    tokio::spawn(carry(Arc::clone(agent), context, seat, socket, typed, sender));
    Ok(ReceiverStream::new(receiver))
}

fn refusal(error: &dyn std::error::Error) -> Status {
    Status::failed_precondition(error_chain(error))
}

async fn connect_serial(node: &Node, instance: Uuid) -> Result<UnixStream, Status> {
    let socket = node.hypervisors.console(instance).map_err(|error| refusal(&error))?;
    let failed =
        |error| Status::failed_precondition(format!("cannot connect to the guest's console: {error}"));
    UnixStream::connect(&socket).await.map_err(failed)
}

async fn connect_screen(node: Arc<Node>, instance: Uuid) -> Result<UnixStream, Status> {
    let failed =
        |error: io::Error| Status::internal(format!("cannot connect to the guest's screen: {error}"));
    let socket = spawn_blocking(move || node.hypervisors.screen(instance)).await;
    let socket = socket.map_err(|error| failed(error.into()))?.map_err(|error| refusal(&error))?;
    socket.set_nonblocking(true).and_then(|()| UnixStream::from_std(socket)).map_err(failed)
}

/// Carries both directions until one ends.
async fn carry(
    agent: Arc<Agent>,
    context: MasterContext,
    seat: ConsoleSession,
    socket: UnixStream,
    typed: Streaming<v1::ConsoleInput>,
    sender: mpsc::Sender<Result<v1::ConsoleOutput, Status>>,
) {
    let (from_guest, to_guest) = socket.into_split();
    let stopped = tokio::select! {
        ended = output(&agent, &context, from_guest, &sender) => ended,
        ended = input(&agent, &context, typed, to_guest) => ended,
        () = agent.stopping().cancelled() => Err(Status::unavailable("the node daemon is stopping")),
        () = sender.closed() => Ok(()),
    };
    // The socket is closed by now: the next user finds it free.
    drop(seat);
    if let Err(status) = stopped {
        // One who does not read hears of the end all the same.
        drop(sender.try_send(Err(status)));
    }
}

async fn output(
    agent: &Agent,
    context: &MasterContext,
    mut from_guest: OwnedReadHalf,
    sender: &mpsc::Sender<Result<v1::ConsoleOutput, Status>>,
) -> Result<(), Status> {
    let mut buffer = vec![0; OUTPUT_BYTES_MAX];
    loop {
        // Where the guest's process was killed there may be an error instead of an end.
        let Ok(length @ 1..) = from_guest.read(&mut buffer).await else { return Ok(()) };
        agent.ensure_current_master(context)?;
        if sender.send(Ok(v1::ConsoleOutput { data: buffer[..length].to_vec() })).await.is_err() {
            return Ok(());
        }
    }
}

async fn input(
    agent: &Agent,
    context: &MasterContext,
    mut typed: Streaming<v1::ConsoleInput>,
    mut to_guest: OwnedWriteHalf,
) -> Result<(), Status> {
    loop {
        // A user whose connection is lost has no use for an error.
        let Ok(Some(message)) = typed.message().await else { return Ok(()) };
        agent.ensure_current_master(context)?;
        match message.input {
            Some(Input::Data(data)) if data.len() <= INPUT_BYTES_MAX => {
                if to_guest.write_all(&data).await.is_err() {
                    return Ok(());
                }
            }
            Some(Input::Data(_)) => {
                return Err(Status::invalid_argument("a message may contain at most 64 KiB of input"));
            }
            Some(Input::Start(_)) | None => {
                return Err(Status::invalid_argument(
                    "only the first message may name the instance; the others must contain input",
                ));
            }
        }
    }
}
