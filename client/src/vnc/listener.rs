//! The loopback port for a VNC viewer. Any local user can connect to it, so handshakes run side by side, and only the
//! first that proves the password gets further.

use std::{
    collections::VecDeque,
    io,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use muster_core::text::duration;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::{AbortHandle, JoinSet},
    time::timeout,
};

use super::{
    handshake::{Handshake, Step, Version},
    password::{Password, random_challenge},
};
use crate::Error;

/// Longest wait for a viewer with the password. A single handshake may take as long, because the viewer prompts for the
/// password in the middle of it.
pub const VIEWER_TIMEOUT: Duration = Duration::from_secs(300);
/// Wrong passwords after which the port closes.
const WRONG_PASSWORDS_MAX: usize = 10;
/// Unfinished handshakes. A further connection displaces the oldest.
const HANDSHAKES_MAX: usize = 64;

/// An open port and its password.
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    password: Password,
}

/// A viewer that has proved the password, and waits for the result of its handshake.
#[derive(Debug)]
pub struct Viewer {
    stream: TcpStream,
    version: Version,
}

/// The end of a handshake.
enum Outcome {
    Authenticated(Viewer),
    WrongPassword,
    Invalid,
}

impl Listener {
    /// Listens on 127.0.0.1, with a new password. Port 0 is any free one.
    ///
    /// # Errors
    /// When the port is in use or privileged.
    pub async fn bind(port: u16) -> Result<Self, Error> {
        let wanted = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let failed = |error| Error::Refused(format!("cannot listen on {wanted}: {error}"));
        let socket = TcpListener::bind(wanted).await.map_err(failed)?;
        Ok(Listener { address: socket.local_addr().map_err(failed)?, socket, password: Password::random() })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn password(&self) -> &Password {
        &self.password
    }

    /// Waits for a viewer with the password, and then closes the port and all other connections.
    ///
    /// # Errors
    /// After `limit`, or after too many wrong passwords.
    pub async fn admit(self, limit: Duration, on_wrong_password: impl FnMut()) -> Result<Viewer, Error> {
        timeout(limit, self.first_authenticated(on_wrong_password)).await.map_err(|_| {
            let limit = duration(u64::try_from(limit.as_millis()).unwrap_or(u64::MAX));
            Error::Refused(format!("no VNC viewer gave the password within {limit}; run the command again"))
        })?
    }

    async fn first_authenticated(&self, mut on_wrong_password: impl FnMut()) -> Result<Viewer, Error> {
        let (mut handshakes, mut by_age) = (JoinSet::new(), VecDeque::<AbortHandle>::new());
        let mut wrong_passwords = 0;
        while wrong_passwords < WRONG_PASSWORDS_MAX {
            tokio::select! {
                // Results come first, so that a flood of connections cannot delay the count.
                biased;
                Some(ended) = handshakes.join_next() => match ended {
                    Ok(Ok(Outcome::Authenticated(viewer))) => return Ok(viewer),
                    Ok(Ok(Outcome::WrongPassword)) => {
                        wrong_passwords += 1;
                        on_wrong_password();
                    }
                    Ok(Ok(Outcome::Invalid) | Err(_)) | Err(_) => {}
                },
                accepted = self.socket.accept() => match accepted {
                    Ok((stream, _)) => {
                        by_age.retain(|handshake| !handshake.is_finished());
                        by_age.push_back(handshakes.spawn(authenticate(stream, self.password.clone())));
                        let excess = by_age.len().saturating_sub(HANDSHAKES_MAX);
                        by_age.drain(..excess).for_each(|oldest| oldest.abort());
                    }
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(error) => {
                        return Err(Error::Refused(format!("cannot accept a viewer on {}: {error}", self.address)));
                    }
                },
            }
        }
        Err(Error::Refused(format!(
            "closed {} after {WRONG_PASSWORDS_MAX} wrong passwords; run the command again",
            self.address
        )))
    }
}

async fn authenticate(mut stream: TcpStream, password: Password) -> io::Result<Outcome> {
    stream.set_nodelay(true)?;
    let mut handshake = Handshake::new(password, random_challenge());
    stream.write_all(Handshake::GREETING).await?;
    loop {
        let mut message = vec![0; handshake.bytes_wanted()];
        stream.read_exact(&mut message).await?;
        let (reply, outcome) = match handshake.advance(&message) {
            Step::Continue(reply) => {
                stream.write_all(&reply).await?;
                continue;
            }
            Step::Authenticated(version) => return Ok(Outcome::Authenticated(Viewer { stream, version })),
            Step::WrongPassword(reply) => (reply, Outcome::WrongPassword),
            Step::Invalid(reply) => (reply, Outcome::Invalid),
        };
        // A wrong password counts even if its sender has left.
        drop(stream.write_all(&reply).await);
        return Ok(outcome);
    }
}

impl Viewer {
    /// Ends the handshake with a failure. The few bytes fit the socket's buffer, and a viewer that has left needs none.
    pub async fn refuse(mut self, reason: &str) {
        drop(self.stream.write_all(&self.version.failure(reason)).await);
    }

    /// Ends the handshake with success. The viewer's next message is ClientInit.
    pub(super) async fn accept(mut self) -> io::Result<TcpStream> {
        self.stream.write_u32(0).await?;
        Ok(self.stream)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Connects as a viewer of version 3.3, and sends the response for a password.
    async fn log_in(address: SocketAddr, password: &Password) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"RFB 003.003\n").await.unwrap();
        let mut received = [0; 32];
        stream.read_exact(&mut received).await.unwrap();
        stream.write_all(&password.response(received.last_chunk().unwrap())).await.unwrap();
        stream
    }

    #[tokio::test]
    async fn idle_and_wrong_connections_do_not_block_the_right_one() {
        let listener = Listener::bind(0).await.unwrap();
        let (address, password) = (listener.address(), listener.password().clone());
        let viewers = async {
            let mut idle = Vec::new();
            for _ in 0..=HANDSHAKES_MAX {
                let mut stream = TcpStream::connect(address).await.unwrap();
                stream.read_exact(&mut [0; 12]).await.unwrap();
                idle.push(stream);
            }
            assert_eq!(idle[0].read(&mut [0]).await.unwrap(), 0, "the oldest is displaced");
            assert_eq!(log_in(address, &Password::new("wrong")).await.read_u32().await.unwrap(), 1);
            (log_in(address, &password).await, idle.pop().unwrap())
        };
        let mut wrong = 0;
        let (viewer, (mut right, mut idle)) =
            tokio::join!(listener.admit(VIEWER_TIMEOUT, || wrong += 1), viewers);
        let _session = viewer.unwrap().accept().await.unwrap();
        assert_eq!((right.read_u32().await.unwrap(), wrong), (0, 1));
        assert_eq!(idle.read(&mut [0]).await.unwrap(), 0, "no second handshake can finish");
    }

    #[tokio::test]
    async fn guessing_closes_the_port() {
        let listener = Listener::bind(0).await.unwrap();
        let address = listener.address();
        let guesses = async {
            for _ in 0..WRONG_PASSWORDS_MAX {
                log_in(address, &Password::new("wrong")).await;
            }
        };
        let (viewer, ()) = tokio::join!(listener.admit(VIEWER_TIMEOUT, || ()), guesses);
        assert!(viewer.unwrap_err().to_string().contains("after 10 wrong passwords"));
    }

    #[tokio::test]
    async fn the_wait_for_a_viewer_ends() {
        let listener = Listener::bind(0).await.unwrap();
        let taken = Listener::bind(listener.address().port()).await.err().unwrap();
        assert!(taken.to_string().starts_with("cannot listen on 127.0.0.1:"), "{taken}");
        let late = listener.admit(Duration::from_millis(5), || ()).await.unwrap_err();
        assert!(late.to_string().contains("within 5 ms"), "{late}");
    }
}
