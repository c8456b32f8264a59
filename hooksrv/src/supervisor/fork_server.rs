//! The fork server, which starts supervisors quickly: a small single-threaded process of the daemon's executable that
//! forks each of them. It exits with the daemon; the supervisors keep running.
//!
//! A request is one message on a socket: the run's directory with two file descriptors, one for the run's request and
//! one that wakes the daemon. The reply is a pidfd of the supervisor.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::Duration;

use muster_host::{Fork, PreparedProcess, fork, has_living_children, lock};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
};
use rustix::process::{PidfdFlags, pidfd_open};

use super::program::run_supervisor;
use super::request::SupervisorProgram;

/// A fork takes less than a thousandth of this.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// A supervisor that has ended is fetched within this.
const FETCH_INTERVAL: Duration = Duration::from_secs(1);
/// Room for the longest path.
const ORDER_BYTES_MAX: usize = 4096;
/// The argument that makes a starter: blanks, over which each supervisor writes its run's directory, so that one sees in a list of
/// processes what it is for.
pub(super) const PLACE_FOR_DIRECTORY: &str = match std::str::from_utf8(&[b' '; 300]) {
    Ok(blanks) => blanks,
    Err(_) => panic!("blanks are text"),
};

/// The daemon's handle to the fork server.
#[derive(Debug)]
pub(super) struct ForkServer {
    program: SupervisorProgram,
    /// None until the first run, or when the process was killed.
    socket: Mutex<Option<OwnedFd>>,
}

impl ForkServer {
    pub(super) fn new(program: SupervisorProgram) -> Self {
        ForkServer { program, socket: Mutex::default() }
    }

    /// Starts a supervisor; its process. Blocks.
    ///
    /// # Errors
    /// When that fails; a supervisor may be there all the same.
    pub(super) fn start(&self, dir: &Path, request: &File, wake: &File) -> io::Result<OwnedFd> {
        let mut socket = lock(&self.socket);
        let order = |socket: &OwnedFd| {
            send(socket.as_fd(), dir.as_os_str().as_bytes(), &[request.as_fd(), wake.as_fd()])
        };
        let is_ordered = socket.as_ref().is_some_and(|socket| order(socket).is_ok());
        if !is_ordered {
            let launched = self.launch()?;
            order(&launched)?;
            *socket = Some(launched);
        }
        let answer = receive(socket.as_ref().expect("it is set above").as_fd());
        if answer.is_err() {
            *socket = None;
        }
        let (_, mut process) = answer?;
        process.pop().ok_or_else(|| io::Error::other("the fork server could not create a process"))
    }

    fn launch(&self) -> io::Result<OwnedFd> {
        let kind = (AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC);
        let (own, other) = socketpair(kind.0, kind.1, kind.2, None)?;
        set_socket_timeout(&own, Timeout::Recv, Some(ANSWER_LIMIT))?;
        let nowhere = OpenOptions::new().write(true).open("/dev/null")?;
        // It ends when the socket is closed, and is reaped in the background then.
        drop(self.program.spawn(PLACE_FOR_DIRECTORY.as_ref(), &File::from(other), &nowhere)?);
        Ok(own)
    }
}

/// The starter's process: until the daemon is gone.
pub(super) fn serve(process: PreparedProcess) -> ExitCode {
    loop {
        let limit = has_living_children().then_some(FETCH_INTERVAL);
        if set_socket_timeout(io::stdin(), Timeout::Recv, limit).is_err() {
            return ExitCode::FAILURE;
        }
        let (dir, descriptors) = match receive(io::stdin().as_fd()) {
            Ok(order) => order,
            Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
            Err(_) => return ExitCode::SUCCESS,
        };
        let Ok([request, wake]) = <[OwnedFd; 2]>::try_from(descriptors) else { return ExitCode::FAILURE };
        match fork() {
            Ok(Fork::Child) => {
                let dir = PathBuf::from(OsString::from_vec(dir));
                return match become_supervisor(&dir, request, wake) {
                    Ok(()) => run_supervisor(process, &dir),
                    // Nobody has the run: the daemon says that its supervisor has ended.
                    Err(_) => ExitCode::FAILURE,
                };
            }
            Ok(Fork::Parent(pid)) => {
                let supervisor = pidfd_open(pid, PidfdFlags::empty());
                let supervisor: Vec<BorrowedFd<'_>> = supervisor.iter().map(AsFd::as_fd).collect();
                // These bytes keep the old name: a running older daemon uses them.
                if send(io::stdin().as_fd(), b"keeper", &supervisor).is_err() {
                    return ExitCode::SUCCESS;
                }
            }
            Err(_) => {
                if send(io::stdin().as_fd(), b"none", &[]).is_err() {
                    return ExitCode::SUCCESS;
                }
            }
        }
    }
}

/// What a new program would have found: a session of its own, the request as its standard input, its name.
fn become_supervisor(dir: &Path, request: OwnedFd, wake: OwnedFd) -> io::Result<()> {
    rustix::process::setsid()?;
    rustix::stdio::dup2_stdin(request)?;
    rustix::stdio::dup2_stdout(wake)?;
    let _only_a_name = write_command_line(dir);
    Ok(())
}

/// Writes the directory into the place that the starter's command line has for it.
fn write_command_line(dir: &Path) -> io::Result<()> {
    let line = fs::read("/proc/self/cmdline")?;
    let place =
        line.windows(PLACE_FOR_DIRECTORY.len()).position(|part| part == PLACE_FOR_DIRECTORY.as_bytes());
    let stat = fs::read_to_string("/proc/self/stat")?;
    // `arg_start`, the 48th field; the third one follows the name in parentheses.
    let begin = stat.rsplit_once(')').and_then(|(_, fields)| fields.split_ascii_whitespace().nth(45));
    let begin: Option<u64> = begin.and_then(|begin| begin.parse().ok());
    let (Some(place), Some(begin)) = (place, begin) else { return Err(ErrorKind::NotFound.into()) };
    let mut text = dir.as_os_str().as_bytes().to_vec();
    text.resize(PLACE_FOR_DIRECTORY.len(), 0);
    let place = begin + u64::try_from(place).map_err(io::Error::other)?;
    OpenOptions::new().write(true).open("/proc/self/mem")?.write_all_at(&text, place)
}

fn send(socket: BorrowedFd<'_>, text: &[u8], descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() && !control.push(SendAncillaryMessage::ScmRights(descriptors)) {
        return Err(ErrorKind::InvalidInput.into());
    }
    sendmsg(socket, &[IoSlice::new(text)], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// The next message and its descriptors.
fn receive(socket: BorrowedFd<'_>) -> io::Result<(Vec<u8>, Vec<OwnedFd>)> {
    let mut text = vec![0; ORDER_BYTES_MAX];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let message = recvmsg(socket, &mut [IoSliceMut::new(&mut text)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let mut descriptors = Vec::new();
    for part in control.drain() {
        if let RecvAncillaryMessage::ScmRights(sent) = part {
            descriptors.extend(sent);
        }
    }
    if message.bytes == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    text.truncate(message.bytes);
    Ok((text, descriptors))
}
