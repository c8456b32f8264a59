//! The process between QEMU and `swtpm`.
//!
//! Its standard input is QEMU's control channel for the TPM, its standard output a QMP monitor, and its working directory
//! holds the state. QEMU's first control message brings the socket for TPM commands. The relay keeps that, and leaves the
//! control channel to `swtpm`.

use std::{
    convert::Infallible,
    ffi::OsString,
    fs::File,
    io::{self, IoSliceMut},
    mem::MaybeUninit,
    os::{
        fd::{AsFd, OwnedFd, RawFd},
        unix::{self, fs::OpenOptionsExt},
    },
    path::Path,
    process::ExitCode,
    time::Duration,
};

use muster_host::{Command, LogFormat, OpenFiles, Process, init_logging};
use rustix::{
    net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg},
    process::{Gid, Resource, Rlimit, Signal, Uid, pidfd_send_signal, setrlimit},
    thread,
};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    time::timeout,
};

use super::writer::Writer;

pub(super) const ARGUMENT: &str = "tpm-relay";
pub(super) const EMULATOR: &str = "swtpm";
/// `CMD_SET_DATAFD` of the control protocol.
const SET_DATA_FD: u32 = 16;
/// A command or a response has a tag, its length and a code, and fits into the TPM's buffer.
const MESSAGE_BYTES: std::ops::RangeInclusive<usize> = 10..=4096;
/// The response `TPM_RC_NV_UNAVAILABLE`.
const NOT_STORED: [u8; 10] = [0x80, 0x01, 0, 0, 0, 10, 0, 0, 0x09, 0x23];
/// The longest that an answer waits for its write. It outlasts the wait for a write guard's permit.
const STORE_LIMIT: Duration = Duration::from_secs(60);
/// The size limit of the state and of QEMU's log, which `swtpm` shares.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The argument of the relay.
#[derive(Serialize, Deserialize)]
pub(super) struct Setup {
    pub(super) uid: Option<u32>,
    /// The index of the copy to overwrite first.
    pub(super) first_copy: usize,
    /// The file from which QEMU reads what it is to write.
    pub(super) staging: RawFd,
    pub(super) staging_in_qemu: RawFd,
    pub(super) qemu_output: RawFd,
}

/// Runs as a relay, if the arguments say so.
pub fn tpm_relay_main(arguments: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    let [word, setup] = <[OsString; 2]>::try_from(Vec::from_iter(arguments)).ok()?;
    let setup = serde_json::from_str(setup.to_str().filter(|_| word == ARGUMENT)?).ok()?;
    let _only_a_name = std::fs::write("/proc/self/comm", ARGUMENT);
    let confined = open_writer(&setup).and_then(|writer| confine(setup.uid).map(|()| writer));
    let _without_log = init_logging(LogFormat::default(), None);
    match confined.and_then(|writer| run(&writer)) {
        Ok(()) => Some(ExitCode::SUCCESS),
        Err(error) => {
            tracing::error!(%error, "the guest's TPM has failed until its next start");
            Some(ExitCode::FAILURE)
        }
    }
}

fn open_writer(setup: &Setup) -> io::Result<Writer> {
    let path = |fd| format!("/proc/self/fd/{fd}");
    let staging = File::options().write(true).open(path(setup.staging))?;
    let output = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path(setup.qemu_output))?;
    Writer::new((staging, path(setup.staging_in_qemu)), output, setup.first_copy)
}

/// Becomes the guest's user. The calls affect one thread, so no other may exist yet.
fn confine(uid: Option<u32>) -> io::Result<()> {
    setrlimit(Resource::Fsize, Rlimit { current: Some(FILE_BYTES_MAX), maximum: Some(FILE_BYTES_MAX) })?;
    thread::set_no_new_privs(true)?;
    if let Some((uid, gid)) = uid.map(|id| (Uid::from_raw(id), Gid::from_raw(id))) {
        thread::set_thread_groups(&[])?;
        thread::set_thread_res_gid(gid, gid, gid)?;
        thread::set_thread_res_uid(uid, uid, uid)?;
    }
    Ok(())
}

fn run(writer: &Writer) -> io::Result<()> {
    let Some(qemu) = receive_data_socket()? else { return Ok(()) };
    let (own, other) = unix::net::UnixStream::pair()?;
    let mut emulator = start_emulator(other.into())?;
    let ended = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (qemu, own) = (asynchronous(qemu)?, asynchronous(own.into())?);
        tokio::select! {
            Err(error) = forward(qemu, own, writer) => is_closed(&error).then_some(()).ok_or(error),
            ended = writer.run(asynchronous(io::stdout().as_fd().try_clone_to_owned()?)?) => ended,
            exited = emulator.exited() => exited,
        }
    });
    let _may_have_exited = pidfd_send_signal(emulator.pidfd(), Signal::KILL);
    let _else_by_init = emulator.reap();
    ended
}

fn is_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
    )
}

fn asynchronous(socket: OwnedFd) -> io::Result<UnixStream> {
    let socket = unix::net::UnixStream::from(socket);
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

/// Answers QEMU's first control message; `None` if QEMU has exited without one.
fn receive_data_socket() -> io::Result<Option<OwnedFd>> {
    let (mut code, mut space) = ([0; 4], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
    let mut passed = RecvAncillaryBuffer::new(&mut space);
    if recvmsg(io::stdin(), &mut [IoSliceMut::new(&mut code)], &mut passed, RecvFlags::CMSG_CLOEXEC)?.bytes
        == 0
    {
        return Ok(None);
    }
    let code = u32::from_be_bytes(code);
    let (SET_DATA_FD, Some(RecvAncillaryMessage::ScmRights(mut sockets))) = (code, passed.drain().next())
    else {
        return Err(io::Error::other(format!(
            "QEMU began with control command {code}, not with its data socket"
        )));
    };
    rustix::io::write(io::stdin(), &[0; 4])?;
    Ok(sockets.next())
}

fn start_emulator(data: OwnedFd) -> io::Result<Process> {
    let mut files = OpenFiles::default();
    let (control, data) = (files.add(io::stdin().as_fd().try_clone_to_owned()?), files.add(data));
    // The directory is relative, so that a late write cannot reach that of the instance's next guest.
    let line =
        format!("socket --tpm2 --tpmstate dir=.,mode=0600 --ctrl type=unixio,clientfd={control} --fd {data}");
    let arguments = &Vec::from_iter(line.split(' ').map(str::to_owned));
    let log = &File::from(io::stderr().as_fd().try_clone_to_owned()?);
    Command { program: Path::new(EMULATOR), arguments, env: &[], directory: Path::new("."), log }
        .spawn_to(log, &files)
}

async fn forward(mut qemu: UnixStream, mut emulator: UnixStream, writer: &Writer) -> io::Result<Infallible> {
    let mut command = vec![0; *MESSAGE_BYTES.end()];
    loop {
        // QEMU sends a command in one piece. The length in its header is the guest's, and may be wrong.
        match qemu.read(&mut command).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            length => emulator.write_all(&command[..length]).await?,
        }
        let response = read_response(&mut emulator).await?;
        let stored = timeout(STORE_LIMIT, writer.store()).await.ok().transpose()?;
        qemu.write_all(if stored.is_some() { &response } else { &NOT_STORED }).await?;
    }
}

async fn read_response(emulator: &mut UnixStream) -> io::Result<Vec<u8>> {
    let (tag, length) = (emulator.read_u16().await?, emulator.read_u32().await?);
    let mut response = [&tag.to_be_bytes()[..], &length.to_be_bytes()].concat();
    let bytes = usize::try_from(length).ok().filter(|bytes| MESSAGE_BYTES.contains(bytes));
    let header = response.len();
    response.resize(
        bytes.ok_or_else(|| io::Error::other(format!("{EMULATOR} sent a response of {length} bytes")))?,
        0,
    );
    emulator.read_exact(&mut response[header..]).await?;
    Ok(response)
}
