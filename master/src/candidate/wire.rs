//! The client for messages to other master candidates.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    path::Path,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use muster_host::lock;
use muster_proto::{
    transport::{
        ClientTls, DialCause, DialError, ExpectedPeer, Keepalive, TlsState, channel_tls_watched, describe,
        dial_error,
    },
    v1::{self, copy_part::Part, master_service_client::MasterServiceClient},
};
use muster_replica::{Contact, Lane, Wire};
use tokio::{fs::File, io::AsyncReadExt, sync::watch};
use tonic::{Status, transport::Channel};
use uuid::Uuid;

use crate::nodes::epoch_seen;

/// Bytes of a copy in one message.
const PART_BYTES: usize = 1 << 20;
/// While something is waited for, a daemon that is frozen or cut off is found so soon.
const KEEPALIVE: Keepalive = Keepalive { interval: Duration::from_secs(1), limit: Duration::from_secs(2) };
/// A connection on which nothing was answered for so long is made anew: its other end may be gone without a word.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// A connection for each member and lane.
pub(crate) struct Connections {
    own: TlsState,
    open: Mutex<HashMap<(Uuid, Lane), Open>>,
    /// The newest epoch of a candidate that refuses this one.
    pub(super) epoch_heard: watch::Sender<u64>,
}

struct Open {
    contact: Contact,
    channel: Channel,
    made: Instant,
    answered: Option<Instant>,
}

/// What is known of a connection when a call on it ends, be it because nobody waits any more.
struct Call<'a> {
    connections: &'a Connections,
    key: (Uuid, Lane),
    is_answered: bool,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let mut open = lock(&self.connections.open);
        let Some(connection) = open.get_mut(&self.key) else { return };
        if self.is_answered {
            connection.answered = Some(Instant::now());
        } else if connection.answered.unwrap_or(connection.made).elapsed() > SILENCE_MAX {
            open.remove(&self.key);
        }
    }
}

/// A client for the daemon that holds this key. It connects at its first call.
pub(crate) fn client(own: &TlsState, contact: &Contact) -> io::Result<Channel> {
    let address: SocketAddr = contact.address.parse().map_err(io::Error::other)?;
    let key = contact.key.parse().map_err(io::Error::other)?;
    Ok(channel_tls_watched(address, &ClientTls::new(own, ExpectedPeer::Key { key }), KEEPALIVE))
}

impl Connections {
    pub(crate) fn new(own: &TlsState) -> Arc<Self> {
        Arc::new(Self { own: own.clone(), open: Mutex::default(), epoch_heard: watch::Sender::default() })
    }

    /// Whether a member has answered a moment ago.
    pub(super) fn answers(&self, member: Uuid) -> bool {
        let open = lock(&self.open);
        let connections = open.iter().filter(|((to, _), _)| *to == member);
        connections.into_iter().any(|(_, open)| open.answered.is_some_and(|at| at.elapsed() < SILENCE_MAX))
    }

    fn client(&self, to: Uuid, contact: &Contact, lane: Lane) -> io::Result<MasterServiceClient<Channel>> {
        let mut open = lock(&self.open);
        let known = open.get(&(to, lane)).filter(|open| open.contact == *contact);
        let channel = match known {
            Some(open) => open.channel.clone(),
            None => {
                let channel = client(&self.own, contact)?;
                let (contact, own) = (contact.clone(), channel.clone());
                let new = Open { contact, channel: own, made: Instant::now(), answered: None };
                open.insert((to, lane), new);
                channel
            }
        };
        // Entries hold jobs with all that their scripts said; who may send them may do anything here.
        Ok(MasterServiceClient::new(channel)
            .max_decoding_message_size(usize::MAX)
            .max_encoding_message_size(usize::MAX))
    }

    async fn answered<T>(
        &self,
        key: (Uuid, Lane),
        call: impl Future<Output = Result<T, Status>>,
    ) -> io::Result<T> {
        let mut guard = Call { connections: self, key, is_answered: false };
        let answer = call.await.map_err(|status| {
            if let Some(epoch) = epoch_seen(&status).filter(|epoch| *epoch > *self.epoch_heard.borrow()) {
                self.epoch_heard.send_replace(epoch);
            }
            error_of(&status)
        });
        guard.is_answered = answer.is_ok();
        answer
    }
}

fn error_of(status: &Status) -> io::Error {
    let refused = matches!(dial_error(status), Some(DialError { cause: DialCause::Refused, .. }));
    let kind = if refused { io::ErrorKind::ConnectionRefused } else { io::ErrorKind::Other };
    io::Error::new(kind, describe(status))
}

/// The next bytes of a copy. A file that can't be read to its end is too short, which the receiver finds.
async fn next_part(mut file: File) -> Option<(Part, File)> {
    let mut data = Vec::with_capacity(PART_BYTES);
    let limit = u64::try_from(PART_BYTES).unwrap_or(u64::MAX);
    let read = (&mut file).take(limit).read_to_end(&mut data).await;
    matches!(read, Ok(1..)).then_some((Part::Data(data), file))
}

#[async_trait::async_trait]
impl Wire for Connections {
    async fn send(&self, to: Uuid, contact: &Contact, lane: Lane, message: Vec<u8>) -> io::Result<Vec<u8>> {
        let mut client = self.client(to, contact, lane)?;
        let message = v1::GroupMessage { to: to.to_string(), body: message };
        let answer = self.answered((to, lane), client.exchange(message)).await?;
        Ok(answer.into_inner().body)
    }

    async fn send_copy(
        &self,
        to: Uuid,
        contact: &Contact,
        message: Vec<u8>,
        file: &Path,
    ) -> io::Result<Vec<u8>> {
        let mut client = self.client(to, contact, Lane::Copies)?;
        let first = Part::Message(v1::GroupMessage { to: to.to_string(), body: message });
        let data = stream::unfold(File::open(file).await?, next_part);
        let parts = stream::iter([first]).chain(data).map(|part| v1::CopyPart { part: Some(part) });
        let answer = self.answered((to, Lane::Copies), client.take_copy(parts)).await?;
        Ok(answer.into_inner().body)
    }
}
