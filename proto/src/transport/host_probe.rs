//! Detects whether a host is alive by the reaction of its kernel to a TCP connection attempt.

use std::{io::ErrorKind, net::SocketAddr, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use tokio::{net::TcpStream, time::timeout};

/// How long a witness tries. The kernel repeats a lost SYN after 1 s.
pub const WITNESS_LIMIT: Duration = Duration::from_secs(2);

/// Returns the first sign of life from any of a host's addresses, in words.
pub async fn probe_host(addresses: &[SocketAddr], ignore_refusals: bool, limit: Duration) -> Option<String> {
    let attempt =
        |address: SocketAddr| async move { (address, timeout(limit, TcpStream::connect(address)).await) };
    let mut attempts: FuturesUnordered<_> = addresses.iter().copied().map(attempt).collect();
    while let Some((address, result)) = attempts.next().await {
        match result {
            Ok(Ok(_)) => return Some(format!("{address} accepts connections")),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused && !ignore_refusals => {
                return Some(format!("{address} refuses connections"));
            }
            Ok(Err(_)) | Err(_) => {}
        }
    }
    None
}
