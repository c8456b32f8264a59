//! The QMP connection: one task reads, each caller writes its own commands, and responses are matched to commands by
//! id.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    mem::MaybeUninit,
    os::fd::BorrowedFd,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_host::lock;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, Shutdown, sendmsg, shutdown};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Interest},
    net::{
        UnixStream,
        unix::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{OwnedSemaphorePermit, Semaphore, broadcast, oneshot},
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    COMMAND_LIMIT, CONNECT_LIMIT, Event, FLUSH_LIMIT, QmpError, URGENT_LIMIT,
    command::Command,
    wire::{Failure, Greeting, Line, Request},
};

/// Events that a slow listener may lag behind; it learns that it missed some.
const EVENTS_MAX: usize = 256;
/// With eight unanswered commands QEMU stops reading, and would not see an out-of-band command that could unblock it.
const IN_BAND_MAX: usize = 7;
/// The longest event: a guest that has taken over its QEMU must not fill this daemon's memory with those that wait.
const EVENT_BYTES_MAX: usize = 64 * 1024;
/// The longest line: a listing of all block nodes has some tens of KiB.
const LINE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The name of a passed descriptor. QEMU closes an unused one when the name is taken again, so at most one is left over.
const FD_NAME: &str = "passed";

/// A connection to a QEMU process, closed on drop.
pub struct Qmp {
    writer: tokio::sync::Mutex<OwnedWriteHalf>,
    /// Held while a descriptor is passed and used: QEMU keeps only the one that arrived last.
    passing: tokio::sync::Mutex<()>,
    in_band: Arc<Semaphore>,
    shared: Arc<Shared>,
    ended: CancellationToken,
    _reader: DropGuard,
}

struct Shared {
    waiting: Mutex<Waiting>,
    events: broadcast::Sender<Event>,
}

#[derive(Default)]
struct Waiting {
    next: u64,
    /// Gone when the connection has ended: nobody would answer.
    answers: Option<BTreeMap<u64, Pending>>,
    /// When QEMU last answered a command that awaited a flush.
    flushed: Option<Instant>,
}

/// The way in which a command reaches QEMU's main loop.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Ordinary,
    AwaitsFlush,
    OutOfBand,
}

/// A command that QEMU has not answered. An in-band command keeps its slot even after its caller has given up.
struct Pending {
    answer: oneshot::Sender<Result<Value, Failure>>,
    slot: Option<OwnedSemaphorePermit>,
    /// When it was sent, if it awaits a flush.
    flushing_since: Option<Instant>,
}

impl Shared {
    fn lock(&self) -> std::sync::MutexGuard<'_, Waiting> {
        lock(&self.waiting)
    }

    /// Whether QEMU still owes the answer to an in-band command whose caller has given up.
    fn is_overdue(&self) -> bool {
        let waiting = self.lock();
        waiting.answers.iter().flatten().any(|(_, it)| it.slot.is_some() && it.answer.is_closed())
    }

    /// Whether a flush explains why a command has had no answer.
    fn is_flushing(&self) -> bool {
        let waiting = self.lock();
        let oldest = waiting.answers.iter().flatten().find_map(|(_, it)| it.flushing_since);
        oldest.map_or(waiting.flushed.is_some_and(|at| at.elapsed() < COMMAND_LIMIT), |since| {
            since.elapsed() < FLUSH_LIMIT
        })
    }

    /// A new id, and where its answer will come; `None` when the connection has ended.
    fn expect(
        &self,
        slot: Option<OwnedSemaphorePermit>,
        mode: Mode,
    ) -> Option<(u64, oneshot::Receiver<Result<Value, Failure>>)> {
        let mut waiting = self.lock();
        waiting.next += 1;
        let id = waiting.next;
        let (sender, receiver) = oneshot::channel();
        let answers = waiting.answers.as_mut()?;
        answers.retain(|_, pending| pending.slot.is_some() || !pending.answer.is_closed());
        answers.insert(
            id,
            Pending { answer: sender, slot, flushing_since: (mode == Mode::AwaitsFlush).then(Instant::now) },
        );
        Some((id, receiver))
    }
}

impl Qmp {
    /// Connects, and asks for out-of-band commands where there are some.
    ///
    /// # Errors
    /// When the socket can't be reached, or does not greet within [`CONNECT_LIMIT`]: another client has it.
    pub async fn connect(path: &Path) -> Result<Self, QmpError> {
        let connecting = async {
            let stream = UnixStream::connect(path)
                .await
                .map_err(|source| QmpError::Connect { path: path.to_owned(), source })?;
            Self::greet(stream).await
        };
        let silent = |_| QmpError::Silent { what: "the handshake".to_owned(), limit: CONNECT_LIMIT };
        timeout(CONNECT_LIMIT, connecting).await.map_err(silent)?
    }

    /// Takes over a connected socket, and waits until QEMU serves it or exits.
    pub(crate) async fn greet(stream: UnixStream) -> Result<Self, QmpError> {
        let (reader, writer) = stream.into_split();
        let mut reader = BufReader::new(reader);
        let ended = || QmpError::Ended { what: "the handshake".to_owned() };
        let text = read_line(&mut reader).await.ok_or_else(ended)?;
        let greeting: Greeting =
            serde_json::from_str(&text).map_err(|error| QmpError::Protocol(error.to_string()))?;
        let waiting = Waiting { answers: Some(BTreeMap::new()), ..Waiting::default() };
        let (events, _) = broadcast::channel(EVENTS_MAX);
        let shared = Arc::new(Shared { waiting: Mutex::new(waiting), events });
        let (stop, ended) = (CancellationToken::new(), CancellationToken::new());
        tokio::spawn(read(reader, shared.clone(), stop.clone(), ended.clone()));
        let (writer, passing) = (tokio::sync::Mutex::new(writer), tokio::sync::Mutex::new(()));
        let in_band = Arc::new(Semaphore::new(IN_BAND_MAX));
        let client = Qmp { writer, passing, in_band, shared, ended, _reader: stop.drop_guard() };
        let out_of_band = greeting.qmp.capabilities.iter().any(|capability| capability == "oob");
        let enable = if out_of_band { json!({ "enable": ["oob"] }) } else { Value::Null };
        client.exchange("qmp_capabilities", &enable, Mode::Ordinary, None).await?;
        Ok(client)
    }

    /// Executes a command, and decodes its reply. [`COMMAND_LIMIT`] does not count while a live QEMU awaits a flush.
    pub(crate) async fn run<R>(&self, mut command: Command<R>) -> Result<R, QmpError> {
        let mode = if command.awaits_flush { Mode::AwaitsFlush } else { Mode::Ordinary };
        let reply = self.send(command.name, command.arguments.take(), mode, None).await?;
        command.decode(reply)
    }

    /// Executes a command whose outcome must be known before the next, and waits until QEMU answers or exits.
    pub(crate) async fn run_patiently<R>(&self, command: Command<R>) -> Result<R, QmpError> {
        command.decode(self.exchange(command.name, &command.arguments, Mode::Ordinary, None).await?)
    }

    /// Executes a command by name within [`COMMAND_LIMIT`], and returns its raw reply.
    ///
    /// # Errors
    /// When QEMU refuses it, or does not answer.
    pub async fn execute(&self, command: &str, arguments: Value) -> Result<Value, QmpError> {
        self.send(command, arguments, Mode::Ordinary, None).await
    }

    /// Executes a command that overtakes those which wait, also where the main loop hangs.
    ///
    /// # Errors
    /// As [`Qmp::execute`].
    pub(crate) async fn run_out_of_band(&self, command: Command) -> Result<(), QmpError> {
        self.send(command.name, command.arguments, Mode::OutOfBand, None).await.map(drop)
    }

    /// Executes a command in the main loop if that responds, and otherwise out of band. It may run twice.
    ///
    /// # Errors
    /// As [`Qmp::execute`].
    pub(crate) async fn run_urgently(&self, command: Command) -> Result<(), QmpError> {
        if !self.shared.is_overdue()
            && let Ok(answer) =
                timeout(URGENT_LIMIT, self.execute(command.name, command.arguments.clone())).await
        {
            return answer.map(drop);
        }
        self.run_out_of_band(command).await
    }

    /// Passes QEMU a descriptor, and executes a command that takes it as the argument `fdname`.
    ///
    /// # Errors
    /// As [`Qmp::execute`].
    pub(crate) async fn run_with_fd(&self, mut command: Command, fd: BorrowedFd<'_>) -> Result<(), QmpError> {
        let silent = |_| QmpError::Silent { what: command.name.to_owned(), limit: COMMAND_LIMIT };
        let _passing = timeout(COMMAND_LIMIT, self.passing.lock()).await.map_err(silent)?;
        self.send("getfd", json!({ "fdname": FD_NAME }), Mode::Ordinary, Some(fd)).await?;
        command.arguments["fdname"] = FD_NAME.into();
        self.run(command).await
    }

    /// Passes QEMU a descriptor that it can open as `/dev/fdset/N`, and returns N.
    pub(crate) async fn add_fd(&self, fd: BorrowedFd<'_>) -> Result<u64, QmpError> {
        let silent = |_| QmpError::Silent { what: "add-fd".to_owned(), limit: COMMAND_LIMIT };
        let _passing = timeout(COMMAND_LIMIT, self.passing.lock()).await.map_err(silent)?;
        let added = self.send("add-fd", json!({}), Mode::Ordinary, Some(fd)).await?;
        Ok(added["fdset-id"].as_u64().unwrap_or_default())
    }

    /// Passes QEMU a descriptor, which it keeps under this name until a command uses it or `closefd` closes it.
    ///
    /// # Errors
    /// As [`Qmp::execute`].
    pub async fn pass_fd(&self, name: &str, fd: BorrowedFd<'_>) -> Result<(), QmpError> {
        let silent = |_| QmpError::Silent { what: "getfd".to_owned(), limit: COMMAND_LIMIT };
        let _passing = timeout(COMMAND_LIMIT, self.passing.lock()).await.map_err(silent)?;
        self.send("getfd", json!({ "fdname": name }), Mode::Ordinary, Some(fd)).await.map(drop)
    }

    async fn send(
        &self,
        command: &str,
        arguments: Value,
        mode: Mode,
        fd: Option<BorrowedFd<'_>>,
    ) -> Result<Value, QmpError> {
        let late = async {
            let mut limit = Duration::ZERO;
            loop {
                sleep(COMMAND_LIMIT).await;
                limit += COMMAND_LIMIT;
                let may_flush = mode != Mode::OutOfBand && limit < FLUSH_LIMIT && self.shared.is_flushing();
                if !may_flush || !self.is_alive().await {
                    return QmpError::Silent { what: command.to_owned(), limit };
                }
            }
        };
        tokio::select! {
            biased;
            answer = self.exchange(command, &arguments, mode, fd) => answer,
            error = late => Err(error),
        }
    }

    /// Whether QEMU's monitor thread answers, which needs no main loop.
    async fn is_alive(&self) -> bool {
        let asked = self.exchange("query-yank", &Value::Null, Mode::OutOfBand, None);
        matches!(timeout(CONNECT_LIMIT, asked).await, Ok(Ok(_)))
    }

    /// Sends a command, and awaits its answer without a limit.
    async fn exchange(
        &self,
        command: &str,
        arguments: &Value,
        mode: Mode,
        fd: Option<BorrowedFd<'_>>,
    ) -> Result<Value, QmpError> {
        let (ended, out_of_band) = (|| QmpError::Ended { what: command.to_owned() }, mode == Mode::OutOfBand);
        let slot = if out_of_band { None } else { self.in_band.clone().acquire_owned().await.ok() };
        let mut writer = self.writer.lock().await;
        let (id, answer) = self.shared.expect(slot, mode).ok_or_else(ended)?;
        let request = Request::new(command, arguments, out_of_band, id);
        let mut line = serde_json::to_vec(&request).map_err(|error| QmpError::Protocol(error.to_string()))?;
        line.push(b'\n');
        write(&mut writer, &line, fd).await.map_err(|_| ended())?;
        drop(writer);
        answer.await.map_err(|_| ended())?.map_err(|Failure { class, description }| QmpError::Refused {
            command: command.to_owned(),
            class,
            description,
        })
    }

    /// What happens from now on.
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.shared.events.subscribe()
    }

    /// Ends the connection for all tasks that share it. QEMU accepts no other while it is open.
    pub async fn close(&self) {
        let _closed_already = shutdown(self.writer.lock().await.as_ref(), Shutdown::Both);
    }

    /// Waits until the connection has ended.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }
}

/// Writes a line, with a descriptor attached to its first byte.
async fn write(writer: &mut OwnedWriteHalf, line: &[u8], fd: Option<BorrowedFd<'_>>) -> io::Result<()> {
    let Some(fd) = fd else { return writer.write_all(line).await };
    let stream: &UnixStream = writer.as_ref();
    let send = || {
        let fds = [fd];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&fds));
        Ok(sendmsg(stream, &[IoSlice::new(line)], &mut control, SendFlags::NOSIGNAL)?)
    };
    let sent = stream.async_io(Interest::WRITABLE, send).await?;
    writer.write_all(&line[sent..]).await
}

/// Reads until the connection ends; then all who wait for answers learn that none will come.
async fn read(
    mut reader: BufReader<OwnedReadHalf>,
    shared: Arc<Shared>,
    stop: CancellationToken,
    ended: CancellationToken,
) {
    loop {
        let text = tokio::select! {
            text = read_line(&mut reader) => text,
            () = stop.cancelled() => None,
        };
        let Some(text) = text else { break };
        match Line::parse(&text) {
            Ok(Line::Event(event)) if text.len() <= EVENT_BYTES_MAX => drop(shared.events.send(event)),
            Ok(Line::Answer { id, result }) => {
                let mut waiting = shared.lock();
                if let Some(asked) = waiting.answers.as_mut().and_then(|answers| answers.remove(&id)) {
                    waiting.flushed = asked.flushing_since.map(|_| Instant::now()).or(waiting.flushed);
                    // Whoever asked may have given up.
                    let _given_up = asked.answer.send(result);
                }
            }
            Ok(Line::Event(_) | Line::Other) => {}
            // Whoever says such a thing is not listened to: a log of all of it would fill the disk.
            Err(error) => {
                tracing::debug!(%error, "closing a connection to QEMU: received a line that is not valid QMP");
                break;
            }
        }
    }
    shared.lock().answers = None;
    ended.cancel();
}

/// A line, or `None` at the end or where it is too long to be one.
async fn read_line(reader: &mut BufReader<OwnedReadHalf>) -> Option<String> {
    let mut line = String::new();
    let read = reader.take(LINE_BYTES_MAX).read_line(&mut line).await.ok()?;
    (read > 0 && line.ends_with('\n')).then_some(line)
}
