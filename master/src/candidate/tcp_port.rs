//! The TCP port for other hosts: the certificate presented there, and whether the port is open. Its server is notified
//! when it opens.

use std::{io, net::SocketAddr, sync::Mutex, time::SystemTime};

use muster_host::lock;
use muster_proto::transport::TlsState;
use tokio::{net::TcpListener, sync::mpsc};
use tokio_util::sync::CancellationToken;

/// An error in opening the TCP port.
#[derive(Debug, thiserror::Error)]
#[error("could not listen on {address}")]
pub struct ListenError {
    address: SocketAddr,
    #[source]
    source: io::Error,
}

pub(crate) struct OpenPort {
    pub(crate) listener: TcpListener,
    pub(crate) tls: TlsState,
    pub(crate) closed: CancellationToken,
}

pub(crate) struct TcpPort {
    address: SocketAddr,
    /// The daemon's end, which closes the port as well.
    stop: CancellationToken,
    /// What is shown there.
    pub(crate) tls: TlsState,
    /// While it is open.
    closed: Mutex<Option<CancellationToken>>,
    opened: mpsc::Sender<OpenPort>,
}

impl TcpPort {
    /// A port that is closed; what comes by the receiver is to be served.
    pub(crate) fn new(
        address: SocketAddr,
        tls: TlsState,
        stop: CancellationToken,
    ) -> (Self, mpsc::Receiver<OpenPort>) {
        let (opened, receiver) = mpsc::channel(1);
        (TcpPort { address, stop, tls, closed: Mutex::default(), opened }, receiver)
    }

    /// Opens it; one that is open stays.
    pub(crate) async fn open(&self) -> Result<(), ListenError> {
        let closed = {
            let mut slot = lock(&self.closed);
            if slot.is_some() {
                return Ok(());
            }
            slot.insert(self.stop.child_token()).clone()
        };
        let address = self.address;
        let listener = TcpListener::bind(address).await.map_err(|source| ListenError { address, source })?;
        // Nobody serves any more when the daemon ends.
        drop(self.opened.send(OpenPort { listener, tls: self.tls.clone(), closed }).await);
        Ok(())
    }

    pub(crate) fn close(&self) {
        if let Some(closed) = lock(&self.closed).take() {
            closed.cancel();
        }
    }

    /// Whether the certificate that is shown is to be renewed; it has a wrong date if the clock was wrong when it was made.
    pub(crate) fn is_renewal_due(&self) -> bool {
        self.tls.validity().renewal_due(SystemTime::now().into())
    }
}
