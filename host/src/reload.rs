//! Reloading a daemon's configuration, on SIGHUP or on request of `DAEMON --reload PID`.
//!
//! A signal has no reply, so `systemctl reload` runs the second form. It connects to an abstract Unix socket that is named
//! after the daemon's process ID, and so does not depend on the configuration that is being changed. The reply is `+` or `-`
//! and a message.

use std::{
    error::Error,
    io::{self, Read, Write},
    os::{
        linux::net::SocketAddrExt,
        unix::net::{self, SocketAddr},
    },
    path::{Path, PathBuf},
    process::{self, ExitCode},
    thread,
    time::{Duration, Instant},
};

use rustix::{net::sockopt::socket_peercred, process::geteuid};
use tokio::{
    io::AsyncWriteExt,
    net::{UnixListener, UnixStream},
    signal::unix::{Signal, SignalKind, signal},
    time::{sleep, timeout},
};

use crate::{
    error_chain,
    systemd::notify_status,
    tasks::{self, Task},
};

/// The time for which a missing socket is retried: a master that loses leadership re-executes itself.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const REPLY_LIMIT: Duration = Duration::from_secs(30);
const REPLY_BYTES_MAX: u64 = 64 * 1024;

/// The result of reading a configuration again. After an error the daemon keeps its settings.
pub type ReloadResult = Result<Changes, Box<dyn Error + Send + Sync>>;

/// The effect that a reload has on a changed setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Applied,
    NeedsRestart,
    /// None, even after a restart; with the reason.
    Ignored(&'static str),
}

/// The differences between a daemon's settings and its configuration file.
#[derive(Debug)]
pub struct Changes {
    file: PathBuf,
    changed: Vec<(&'static str, Effect)>,
}

impl Changes {
    /// Creates an empty list for a configuration file.
    pub fn new(file: &Path) -> Self {
        Self { file: file.to_owned(), changed: Vec::new() }
    }

    /// Returns the value to run with, and records the key if `new` differs. A value that needs a restart is not taken, so
    /// every later reload reports it again.
    pub fn merge<T: PartialEq + Clone>(
        &mut self,
        key: &'static str,
        effect: Effect,
        running: &T,
        new: T,
    ) -> T {
        if *running != new {
            self.changed.push((key, effect));
        }
        if effect == Effect::NeedsRestart { running.clone() } else { new }
    }

    /// Describes the reload, as an error unless every change was applied.
    pub fn summary(&self) -> Result<String, String> {
        let mut parts = vec![format!("reloaded {}", self.file.display())];
        for (effect, label) in
            [(Effect::Applied, "applied"), (Effect::NeedsRestart, "a restart is needed to apply")]
        {
            let keys = self.changed.iter().filter(|(_, own)| *own == effect);
            let keys: Vec<&str> = keys.map(|(key, _)| *key).collect();
            if !keys.is_empty() {
                parts.push(format!("{label}: {}", keys.join(", ")));
            }
        }
        for (key, effect) in &self.changed {
            if let Effect::Ignored(why) = effect {
                parts.push(format!("{key} has no effect: {why}"));
            }
        }
        let is_complete = self.changed.iter().all(|(_, effect)| *effect == Effect::Applied);
        if is_complete { Ok(parts.join("; ")) } else { Err(parts.join("; ")) }
    }
}

fn socket_of(pid: u32) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("muster-reload-{pid}"))
}

/// The source of a daemon's reload requests.
#[derive(Debug)]
pub struct Reloads {
    hangup: Signal,
    listener: Option<UnixListener>,
}

impl Reloads {
    /// Starts to queue requests. Must be called within a runtime.
    ///
    /// # Errors
    /// When the signal handler cannot be installed.
    pub fn listen() -> io::Result<Self> {
        let bind = || {
            let listener = net::UnixListener::bind_addr(&socket_of(process::id())?)?;
            listener.set_nonblocking(true)?;
            UnixListener::from_std(listener)
        };
        // Any user can take an abstract name, which must not keep the daemon from starting.
        let listener = bind().inspect_err(|error| {
            tracing::warn!(%error, "cannot listen for reload requests; only SIGHUP reloads the configuration");
        });
        Ok(Self { hangup: signal(SignalKind::hangup())?, listener: listener.ok() })
    }

    /// Calls `reload` for each request, and reports the result to the log, to systemd and to the caller. Never returns.
    pub async fn serve(self, reload: impl FnMut() -> ReloadResult + Send) {
        Task::essential("reload").run(self.answer_all(reload)).await;
    }

    async fn answer_all(mut self, mut reload: impl FnMut() -> ReloadResult) {
        loop {
            let caller = tokio::select! {
                _ = tasks::idle(self.hangup.recv()) => None,
                caller = accept(self.listener.as_ref()) => Some(caller),
            };
            let summary = match reload() {
                Ok(changes) => changes.summary(),
                Err(error) => {
                    Err(format!("reload failed, and nothing was changed: {}", error_chain(&*error)))
                }
            };
            let (sign, text) = match &summary {
                Ok(text) => ('+', text),
                Err(text) => ('-', text),
            };
            if summary.is_ok() {
                tracing::info!("{text}");
            } else {
                tracing::warn!("{text}");
            }
            notify_status(text);
            if let Some(mut caller) = caller {
                drop(timeout(REPLY_LIMIT, caller.write_all(format!("{sign}{text}").as_bytes())).await);
            }
        }
    }
}

/// Waits for a connection from root or the daemon's own user.
async fn accept(listener: Option<&UnixListener>) -> UnixStream {
    let Some(listener) = listener else { return std::future::pending().await };
    let is_allowed = |stream: &UnixStream| {
        stream.peer_cred().is_ok_and(|peer| [0, geteuid().as_raw()].contains(&peer.uid()))
    };
    loop {
        match listener.accept().await {
            Ok((stream, _)) if is_allowed(&stream) => return stream,
            Ok(_) => {}
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

/// Runs `PROGRAM --reload PID`: prints the daemon's reply, and fails unless every change was applied.
pub fn request(program: &str, pid: u32) -> ExitCode {
    let failure = match exchange(pid) {
        Ok(reply) => match reply.split_at_checked(1) {
            Some(("+", text)) => {
                drop(writeln!(io::stdout(), "{text}"));
                return ExitCode::SUCCESS;
            }
            Some((_, text)) => text.to_owned(),
            None => format!("process {pid} did not reply; only root and the daemon's user may reload it"),
        },
        Err(error) => format!("cannot reach a Muster daemon with process ID {pid}: {error}"),
    };
    drop(writeln!(io::stderr(), "{program}: {failure}"));
    ExitCode::FAILURE
}

fn exchange(pid: u32) -> io::Result<String> {
    let (socket, began) = (socket_of(pid)?, Instant::now());
    let stream = loop {
        match net::UnixStream::connect_addr(&socket) {
            Err(_) if began.elapsed() < CONNECT_LIMIT => thread::sleep(RETRY_PAUSE),
            connected => break connected?,
        }
    };
    let peer = socket_peercred(&stream)?.pid.as_raw_nonzero();
    if u32::try_from(peer.get()) != Ok(pid) {
        return Err(io::Error::other(format!("its socket belongs to process {peer}")));
    }
    stream.set_read_timeout(Some(REPLY_LIMIT))?;
    let mut reply = String::new();
    stream.take(REPLY_BYTES_MAX).read_to_string(&mut reply)?;
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reload_that_applies_every_change_succeeds() {
        let mut changes = Changes::new(Path::new("a.toml"));
        assert_eq!(changes.merge("same", Effect::NeedsRestart, &1, 1), 1);
        assert_eq!(changes.summary().unwrap(), "reloaded a.toml");
        assert_eq!(changes.merge("log", Effect::Applied, &1, 2), 2);
        assert_eq!(changes.summary().unwrap(), "reloaded a.toml; applied: log");
        assert_eq!(changes.merge("listen", Effect::NeedsRestart, &1, 2), 1);
        changes.merge("other", Effect::Ignored("it belongs in b.toml"), &1, 2);
        assert_eq!(
            changes.summary().unwrap_err(),
            "reloaded a.toml; applied: log; a restart is needed to apply: listen; other has no effect: it belongs in b.toml"
        );
    }
}
