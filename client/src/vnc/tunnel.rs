//! The connection to a guest's VNC server through the master, and the relay between it and a viewer.

use std::time::Duration;

use futures::{SinkExt, StreamExt, channel::mpsc, stream};
use muster_proto::v1::{ConsoleOutput, InstanceConsoleInput, instance_console_input::Input};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::timeout,
};
use tonic::{Status, Streaming};

use super::{
    handshake::{Handshake, Version},
    listener::Viewer,
};
use crate::{Error, Master, answer};

/// The security type None.
const NO_AUTHENTICATION: u8 = 1;
/// Longest handshake with the guest's VNC server.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// Longest wait for a viewer to take a message.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest wait for the guest to receive the last keys of a viewer that has left.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes read from the viewer at once; the master takes 64 KiB in a message.
const INPUT_BYTES: usize = 16 * 1024;
/// Messages to the master that may wait.
const INPUTS_WAITING_MAX: usize = 16;

/// An RFB connection after the security handshake. The server waits for ClientInit.
#[derive(Debug)]
pub struct Tunnel {
    input: mpsc::Sender<Vec<u8>>,
    output: Streaming<ConsoleOutput>,
    /// Received, but not yet consumed.
    unread: Vec<u8>,
}

/// The side that ended a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClosedBy {
    Viewer,
    /// The guest's VNC server, its node, or the master.
    Cluster,
}

impl Tunnel {
    /// Connects to the screen of an instance. Hooks see `reason`, which may be empty.
    ///
    /// # Errors
    /// When the instance does not run or has no screen, or the caller may not use it.
    pub async fn open(master: &Master, instance: &str, reason: &str) -> Result<Self, Error> {
        let (input, waiting) = mpsc::channel(INPUTS_WAITING_MAX);
        let first = InstanceConsoleInput {
            input: Some(Input::Instance(instance.to_owned())),
            reason: reason.to_owned(),
        };
        let typed = waiting
            .map(|data| InstanceConsoleInput { input: Some(Input::Data(data)), reason: String::new() });
        let inputs = stream::iter([first]).chain(typed);
        let output = answer(master.queries().instance_screen(inputs)).await?;
        let mut tunnel = Tunnel { input, output, unread: Vec::new() };
        let why = match timeout(HANDSHAKE_TIMEOUT, tunnel.handshake()).await {
            Ok(Ok(())) => return Ok(tunnel),
            Ok(Err(status)) => muster_core::text::visible_line(status.message()),
            Err(_) => format!("its VNC server did not answer within {} s", HANDSHAKE_TIMEOUT.as_secs()),
        };
        Err(Error::Refused(format!("cannot open the screen of {instance}: {why}")))
    }

    async fn handshake(&mut self) -> Result<(), Status> {
        if Version::parse(&self.read(Handshake::GREETING.len()).await?) != Some(Version::V3_8) {
            return Err(Status::unknown("its VNC server does not speak RFB 3.8"));
        }
        self.write(Handshake::GREETING).await;
        let count = self.read(1).await?[0];
        if !self.read(count.into()).await?.contains(&NO_AUTHENTICATION) {
            return Err(Status::unknown("its VNC server demands a password of its own"));
        }
        self.write(&[NO_AUTHENTICATION]).await;
        if self.read(4).await? != [0; 4] {
            return Err(Status::unknown("its VNC server refused the connection"));
        }
        Ok(())
    }

    async fn read(&mut self, length: usize) -> Result<Vec<u8>, Status> {
        while self.unread.len() < length {
            let closed = || Status::unknown("its VNC server closed the connection");
            self.unread.extend(self.output.message().await?.ok_or_else(closed)?.data);
        }
        Ok(self.unread.drain(..length).collect())
    }

    async fn write(&mut self, data: &[u8]) {
        // If the call has ended, the next read says why.
        drop(self.input.send(data.to_vec()).await);
    }

    /// Lets a viewer in, and copies bytes in both directions until one side closes its connection.
    ///
    /// # Errors
    /// When the connection through the master breaks, or the viewer stops reading.
    pub async fn relay(self, viewer: Viewer) -> Result<ClosedBy, Error> {
        let Tunnel { input, mut output, unread } = self;
        let Ok(mut stream) = viewer.accept().await else { return Ok(ClosedBy::Viewer) };
        let (from_viewer, to_viewer) = stream.split();
        tokio::select! {
            () = copy_input(from_viewer, input) => {}
            ended = copy_output(unread, &mut output, to_viewer) => return ended,
        }
        // The input has ended, so the node closes the output once it has delivered everything.
        drop(timeout(CLOSE_TIMEOUT, async { while let Ok(Some(_)) = output.message().await {} }).await);
        Ok(ClosedBy::Viewer)
    }
}

/// Returns when the viewer has left.
async fn copy_input(mut viewer: impl AsyncRead + Unpin, mut input: mpsc::Sender<Vec<u8>>) {
    let mut buffer = vec![0; INPUT_BYTES];
    while let Ok(length @ 1..) = viewer.read(&mut buffer).await {
        // If the call has ended, its output says why.
        drop(input.send(buffer[..length].to_vec()).await);
    }
}

async fn copy_output(
    mut data: Vec<u8>,
    output: &mut Streaming<ConsoleOutput>,
    mut viewer: impl AsyncWrite + Unpin,
) -> Result<ClosedBy, Error> {
    let stalled = |_| Error::Refused(format!("the viewer read nothing for {} s", WRITE_TIMEOUT.as_secs()));
    loop {
        if timeout(WRITE_TIMEOUT, viewer.write_all(&data)).await.map_err(stalled)?.is_err() {
            return Ok(ClosedBy::Viewer);
        }
        match output.message().await? {
            Some(message) => data = message.data,
            None => return Ok(ClosedBy::Cluster),
        }
    }
}
