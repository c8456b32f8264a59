//! The Unix socket for local callers. It stays open while the daemon restarts, so a client that connects meanwhile is
//! served by the next process.

use std::{
    io,
    os::{fd::AsRawFd, unix::net},
    path::PathBuf,
    process::Command,
};

use muster_host::Config;
use muster_proto::transport::bind_unix;
use rustix::io::{FdFlags, fcntl_setfd};
use tokio::net::UnixListener;

use super::start_error::{StartError, system};

/// Who may connect; what a caller may do is decided by its credentials.
const MODE: u32 = 0o660;

/// The listening Unix socket. It is open as long as this value exists, whether or not anything accepts.
#[derive(Debug)]
pub struct LocalSocket {
    path: PathBuf,
    listener: net::UnixListener,
}

impl LocalSocket {
    /// The one that the daemon before left, or a new one. Must be called within a tokio runtime.
    pub(crate) fn open(config: &Config, left: Option<net::UnixListener>) -> Result<Self, StartError> {
        let path = config.run_dir.join("master.sock");
        let listener = match left {
            Some(listener) => listener,
            None => bind_unix(&path, MODE)
                .map_err(|error| system("create the local socket", error))?
                .into_std()
                .map_err(|error| system("use the local socket", error))?,
        };
        Ok(Self { path, listener })
    }

    pub(crate) fn listener(&self) -> io::Result<UnixListener> {
        let listener = self.listener.try_clone()?;
        listener.set_nonblocking(true)?;
        UnixListener::from_std(listener)
    }

    /// Makes the program that takes this process's place find the socket: as systemd hands one over, read by the crate `listenfd`.
    ///
    /// # Errors
    /// When the kernel refuses it.
    pub fn leave_to(&self, program: &mut Command) -> io::Result<()> {
        fcntl_setfd(&self.listener, FdFlags::empty())?;
        program
            .env("LISTEN_FDS", "1")
            .env("LISTEN_PID", std::process::id().to_string())
            .env("LISTEN_FDS_FIRST_FD", self.listener.as_raw_fd().to_string());
        Ok(())
    }

    /// Nobody can connect any more.
    pub(crate) fn remove(self) {
        std::fs::remove_file(&self.path).unwrap_or_default();
    }
}
