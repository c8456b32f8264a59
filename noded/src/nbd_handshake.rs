//! Probes an NBD server by its handshake.
//!
//! QEMU counts connections before TLS and accepts no more at its limit. A server that sends no handshake is therefore
//! either hung or saturated by idle connections, in which case it still serves its existing clients.

use std::{net::SocketAddr, time::Duration};

use tokio::{io::AsyncReadExt, net::TcpStream, time::timeout};

/// How long a new connection may wait for its greeting.
const GREETING_LIMIT: Duration = Duration::from_secs(3);
/// The start of an NBD server's greeting, which precedes TLS.
const GREETING: &[u8; 8] = b"NBDMAGIC";

/// Waits for the greeting without a limit. Returns false if the connection fails or something else answers.
pub(crate) async fn greeting(at: SocketAddr) -> bool {
    let Ok(mut stream) = TcpStream::connect(at).await else { return false };
    let mut said = [0; GREETING.len()];
    stream.read_exact(&mut said).await.is_ok() && said == *GREETING
}

/// Tells whether the server accepts a new client in time.
pub(crate) async fn greets(at: SocketAddr) -> bool {
    timeout(GREETING_LIMIT, greeting(at)).await.unwrap_or(false)
}
