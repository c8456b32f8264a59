//! Runs the program nft, for the spoof filter and the firewall.

use std::{
    fs::File,
    io::{self, Write},
    os::fd::{AsRawFd, OwnedFd},
    path::Path,
    time::Duration,
};

use muster_host::{Command, Process};
use rustix::{
    fs::{MemfdFlags, memfd_create},
    net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink},
    process::{Signal, pidfd_send_signal},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    net::unix::pipe::Receiver,
    time::timeout,
};

use super::program::execute;

const PROGRAM: &str = "nft";
/// Leaves time to wait for another program's large transaction.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Room for the errors of a transaction.
const OUTPUT_BYTES_MAX: u64 = 1024 * 1024;
/// A command without effect, and the start of its output, which shows that the earlier commands have ended.
const MARKER: (&str, &str) = ("describe meta length", "meta expression, datatype");
/// `NFT_MSG_GETGEN` and `NFT_MSG_NEWGEN` in the subsystem `NFNL_SUBSYS_NFTABLES`.
const GET_GENERATION: u16 = 0x0a10;
const NEW_GENERATION: u16 = 0x0a0f;

/// A failure of nft.
#[derive(Debug, thiserror::Error)]
#[error("`nft` {0}")]
pub(crate) struct NftError(String);

impl NftError {
    pub(super) fn unexpected(error: impl std::fmt::Display) -> Self {
        NftError(format!("printed unexpected output: {error}"))
    }
}

impl From<io::Error> for NftError {
    fn from(error: io::Error) -> Self {
        NftError(format!("cannot be executed: {error}"))
    }
}

pub(super) async fn run(arguments: &[&str]) -> Result<String, NftError> {
    let arguments = Vec::from_iter(arguments.iter().map(ToString::to_string));
    execute(Path::new(PROGRAM), &arguments, &[], TIMEOUT).await.map_err(NftError)
}

/// Returns a file in memory with the path by which nft opens it. A full disk must not keep rules from being restored.
fn script(text: &str) -> io::Result<(File, String)> {
    let mut file = File::from(memfd_create("rules", MemfdFlags::CLOEXEC)?);
    file.write_all(text.as_bytes())?;
    let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
    Ok((file, path))
}

/// Runs commands as one transaction.
pub(super) async fn load(commands: &str) -> Result<(), NftError> {
    let (_file, path) = script(commands)?;
    run(&["--file", &path]).await.map(drop)
}

/// Returns a number that changes with each transaction on the host's ruleset. Unlike a listing, it costs no process.
pub(super) fn generation() -> Option<u32> {
    let socket = net::socket_with(
        AddressFamily::NETLINK,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(netlink::NETFILTER),
    )
    .ok()?;
    // An `nlmsghdr` with its length, its type and `NLM_F_REQUEST`, and an empty `nfgenmsg`.
    let request =
        [&20_u32.to_ne_bytes()[..], &GET_GENERATION.to_ne_bytes(), &1_u16.to_ne_bytes(), &[0; 12]].concat();
    net::send(&socket, &request, SendFlags::DONTWAIT).ok()?;
    // The kernel has replied by now. The number is the first attribute after the same headers.
    let mut reply = [0_u8; 28];
    net::recv(&socket, &mut reply[..], RecvFlags::DONTWAIT).ok()?;
    let [.., a, b, c, d] = reply;
    (reply[4..6] == NEW_GENERATION.to_ne_bytes()).then_some(u32::from_be_bytes([a, b, c, d]))
}

/// An interactive nft. It owns the tables that it creates with the flag `owner`: nobody else can change them, and they go when
/// it exits. It exits at the end of its input, which is when this is dropped or the daemon dies.
pub(super) struct Session {
    process: Process,
    input: io::PipeWriter,
    output: BufReader<Receiver>,
    has_exited: bool,
}

impl Session {
    /// Runs commands as one transaction, and returns when they apply. After a failure the session must run no others.
    pub(super) async fn run(&mut self, commands: &str) -> Result<(), NftError> {
        let (_file, path) = script(&format!("{commands}\n"))?;
        // If it has exited already, its output says why.
        let _sent = self.input.write_all(format!("include \"{path}\"\n{}\n", MARKER.0).as_bytes());
        let ended = timeout(TIMEOUT, self.wait_for_marker()).await;
        ended.map_err(|_| NftError(format!("timed out after {} s", TIMEOUT.as_secs())))?
    }

    pub(super) fn start() -> io::Result<Self> {
        let ((stdin, input), (output, log)) = (io::pipe()?, io::pipe()?);
        let (stdin, log) = (File::from(OwnedFd::from(stdin)), File::from(OwnedFd::from(log)));
        let output = Receiver::from_owned_fd(output.into())?;
        let command = Command {
            program: Path::new(PROGRAM),
            arguments: &["--interactive".to_owned()],
            // It would save a history file.
            env: &[("HOME".to_owned(), "/dev/null".to_owned())],
            directory: Path::new("/"),
            log: &log,
        };
        let process = command.spawn_reading(&stdin)?;
        Ok(Session { process, input, output: BufReader::new(output), has_exited: false })
    }

    /// Reads the output up to the marker or the first error, after which an interactive nft keeps running.
    async fn wait_for_marker(&mut self) -> Result<(), NftError> {
        let mut lines = (&mut self.output).take(OUTPUT_BYTES_MAX).lines();
        let mut last = "it exited without output".to_owned();
        while let Some(line) = lines.next_line().await? {
            if line.contains(MARKER.1) {
                return Ok(());
            }
            last = line;
            if let Some((_, error)) = last.split_once("Error: ") {
                return Err(NftError(format!("failed: {error}")));
            }
        }
        Err(NftError(format!("failed: {last}")))
    }

    pub(super) fn is_running(&mut self) -> bool {
        self.has_exited = self.has_exited || !matches!(self.process.reap(), Ok(None));
        !self.has_exited
    }

    /// Removes its tables, and waits until their rules no longer apply.
    pub(super) async fn end(self) {
        self.kill();
        if timeout(TIMEOUT, self.process.exited()).await.is_err() {
            tracing::warn!("nft has not exited, so outdated rules still apply");
        }
    }

    fn kill(&self) {
        let _exited_before = pidfd_send_signal(self.process.pidfd(), Signal::KILL);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.kill();
    }
}
