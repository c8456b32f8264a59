//! Probes an NBD server by its handshake.
//!
//! QEMU counts connections before TLS and accepts no more at its limit. A server that sends no handshake is therefore
//! either hung or saturated by idle connections, in which case it still serves its existing clients.

use std::{io, net::SocketAddr, time::Duration};

use tokio::{io::AsyncReadExt, net::TcpStream, time::timeout};

/// How long a new connection may wait for its greeting.
const GREETING_LIMIT: Duration = Duration::from_secs(3);
/// The start of an NBD server's greeting, which precedes TLS.
const GREETING: &[u8; 8] = b"NBDMAGIC";

/// Waits for the greeting without a limit. Returns false if the connection fails or something else answers.
pub(crate) async fn greeting(at: SocketAddr) -> bool {
    read_greeting(at).await.is_ok()
}

async fn read_greeting(at: SocketAddr) -> io::Result<()> {
    let mut said = [0; GREETING.len()];
    TcpStream::connect(at).await?.read_exact(&mut said).await?;
    if said == *GREETING { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Checks that the server accepts a new client in time.
pub(crate) async fn probe(at: SocketAddr) -> io::Result<()> {
    timeout(GREETING_LIMIT, read_greeting(at)).await?
}

/// Tells whether the server accepts a new client in time.
pub(crate) async fn greets(at: SocketAddr) -> bool {
    probe(at).await.is_ok()
}
