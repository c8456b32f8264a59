//! The source's side of a transfer: it listens for one peer, and sends it one image.

use std::{
    io::{self, BufWriter, Read, Write},
    net::{IpAddr, TcpListener},
    sync::Arc,
    time::{Duration, Instant},
};

use muster_host::{Throttle, error_chain, lock};
use muster_proto::{transport::DataPeer, v1};
use rustix::rand::{GetRandomFlags, getrandom};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use uuid::Uuid;

use super::{
    endpoint::Image,
    socket::{BUFFER_BYTES, Limits, POLL_PERIOD, Socket},
    wire::{self, Header, Message, Piece, SECRET_BYTES, Secret},
};
use crate::{
    backup::{BackupError, streams::Reader},
    cancel::{Cancel, ENDED},
    disk_data::image::bytes_u64,
    jobs::{copy_sessions::Session, transfers::Transfer},
    node::Node,
    progress::REPORT_PERIOD,
};

/// The time that the peer has to connect.
const GRANT_LIFETIME: Duration = Duration::from_secs(60);
/// After an outage, the volume stays attached for so long. Its stamp would not survive a new attachment.
const LINGER: Duration = Duration::from_secs(120);

/// The master's order to offer an image.
pub(crate) struct Offer {
    pub(crate) job: u64,
    pub(crate) image: Image,
    pub(crate) peer: String,
    pub(crate) listen: IpAddr,
    /// In MiB/s; 0 for no limit.
    pub(crate) bandwidth: u32,
}

/// Opens the image and a port, and returns the grant. The rest happens in the background.
pub(crate) async fn offer(
    node: Arc<Node>,
    offer: Offer,
    job: Transfer,
    stopping: CancellationToken,
) -> Result<v1::TransferGrant, Status> {
    let ((reply, grant), session, id) = (oneshot::channel(), Session::default(), offer.job);
    let earlier = lock(&node.sessions.offers).insert(id, session.clone());
    tokio::spawn(async move {
        let on = Arc::clone(&node);
        let work = move |cancel: &Cancel| {
            offer.serve(&on, reply, cancel);
            offer.image.close(&on);
        };
        session.run(earlier, &job, &stopping, work).await;
        lock(&node.sessions.offers).retain(|_, it| !it.has_ended());
    });
    grant.await.unwrap_or_else(|_| Err(Status::aborted(ENDED)))
}

pub(super) fn header_of(reader: &Reader) -> Header {
    let stamp = reader
        .stamp
        .as_ref()
        .map(|text| Uuid::new_v5(&Uuid::nil(), format!("{} {text}", reader.length).as_bytes()));
    Header { length: reader.length, data_bytes: reader.data_bytes, stamp }
}

/// Reads an image from an offset on, within a bandwidth limit. `send` gets its data, and a report at least twice a second. It
/// is also told whether a pause or a report is due, for which it must not hold anything back.
pub(super) fn read(
    reader: Reader,
    from: u64,
    (bandwidth, cancel): (u32, &Cancel),
    send: &mut dyn FnMut(Piece<'_>, bool) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let (mut throttle, mut done, mut reported) = (Throttle::new(bandwidth), 0, Instant::now());
    (reader.read)(from, &mut |offset, data, read| {
        done += bytes_u64(read);
        let is_due = reported.elapsed() > REPORT_PERIOD;
        if is_due {
            reported = Instant::now();
        }
        if is_due || !data.is_empty() {
            send(Piece { offset, data, done }, is_due)?;
        }
        Ok(cancel.wait(throttle.charge(read).unwrap_or_default())?)
    })
}

impl Offer {
    fn serve(&self, node: &Node, reply: oneshot::Sender<Result<v1::TransferGrant, Status>>, cancel: &Cancel) {
        let opened = self.image.open_read(node, cancel).map(|reader| (reader, self.listen(node)));
        let grant = match &opened {
            Ok((_, Ok((_, _, secret, port)))) => {
                Ok(v1::TransferGrant { port: (*port).into(), secret: secret.0.to_vec(), unavailable: None })
            }
            Ok((_, Err(why))) => {
                Ok(v1::TransferGrant { unavailable: Some(why.clone()), ..Default::default() })
            }
            Err(status) => Err(status.clone()),
        };
        let (Ok(()), Ok((reader, Ok((listener, peer, secret, _))))) = (reply.send(grant), opened) else {
            return;
        };
        if let Err(error) = self.accept(listener, (&peer, &secret), reader, cancel) {
            tracing::warn!(job = self.job, peer = self.peer, %error, "a transfer was interrupted");
            let _ends_with_the_job_or_the_next_offer = cancel.wait(LINGER);
        }
    }

    fn listen(&self, node: &Node) -> Result<(TcpListener, DataPeer, Secret, u16), String> {
        let peer = DataPeer::new(&node.data_certificates, &self.peer);
        let peer = peer.map_err(|error| format!("cannot load its data certificate: {error}"))?;
        let bind = || {
            let (listener, mut secret) = (TcpListener::bind((self.listen, 0))?, [0; SECRET_BYTES]);
            // This limits `accept` too.
            socket2::SockRef::from(&listener).set_read_timeout(Some(POLL_PERIOD))?;
            // The kernel fills up to 256 bytes at once.
            getrandom(&mut secret[..], GetRandomFlags::empty())?;
            let port = listener.local_addr()?.port();
            Ok::<_, io::Error>((listener, peer, Secret(secret), port))
        };
        bind().map_err(|error| format!("cannot listen on {}: {error}", self.listen))
    }

    /// Sends the image over the first connection that has the grant, which is then used up.
    fn accept(
        &self,
        listener: TcpListener,
        (peer, secret): (&DataPeer, &Secret),
        reader: Reader,
        cancel: &Cancel,
    ) -> io::Result<()> {
        let begun = Instant::now();
        while begun.elapsed() < GRANT_LIFETIME && !cancel.is_cancelled() {
            let (stream, address) = match listener.accept() {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                Err(_) => {
                    std::thread::sleep(POLL_PERIOD);
                    continue;
                }
            };
            let limits = Limits::new(cancel);
            let admitted = peer.accept_blocking(Socket::new(stream, &limits)?).map_err(io::Error::other);
            match admitted.and_then(|mut stream| secret.admit(&mut stream).map(|()| stream)) {
                Ok(stream) => {
                    drop(listener);
                    limits.end_handshake();
                    return self.send(stream, reader, cancel);
                }
                Err(error) => {
                    tracing::warn!(job = self.job, %address, %error, "refused a connection to a transfer")
                }
            }
        }
        if cancel.is_cancelled() { Ok(()) } else { Err(io::Error::other("the peer did not connect")) }
    }

    fn send(&self, mut stream: impl Read + Write, reader: Reader, cancel: &Cancel) -> io::Result<()> {
        header_of(&reader).write(&mut stream)?;
        let from = wire::read_start(&mut stream, reader.length)?;
        let (mut stream, mut lost, mut sent_bytes) =
            (BufWriter::with_capacity(BUFFER_BYTES, stream), Ok(()), 0);
        let read = read(reader, from, (self.bandwidth, cancel), &mut |piece, is_due| {
            sent_bytes += bytes_u64(piece.data.len());
            lost = Message::Piece(piece)
                .write(&mut stream)
                .and_then(|()| if is_due { stream.flush() } else { Ok(()) });
            if lost.is_ok() { Ok(()) } else { Err(BackupError::Cancelled) }
        });
        tracing::info!(
            job = self.job,
            peer = self.peer,
            from,
            sent_bytes,
            is_complete = read.is_ok(),
            "sent an image"
        );
        let last = read.map_or_else(|error| Message::Failed(error_chain(&error)), |()| Message::End);
        // After a cancellation the socket refuses this, so the peer sees an outage and not a defect.
        let sent = lost.and_then(|()| last.write(&mut stream)).and_then(|()| stream.flush());
        // Without this, dropping the buffer would wait for a silent peer once more.
        let (mut stream, _unsent) = stream.into_parts();
        sent.and_then(|()| Message::read(&mut stream, &mut Vec::new()).map(drop))
    }
}
