//! Messages between members: their encoding, the connection that each uses, and their timeouts.
//!
//! A request carries its sender's store format. A member refuses a format that it does not support, so it never gets an entry or a
//! copy that it can't read. Once a leader has raised the format, it therefore needs a majority of upgraded voters. To Raft the
//! refusals are lost messages: they can delay a commit, but never undo one.

use std::{future::Future, io, path::Path, sync::Arc, time::Duration};

use muster_host::{ClusterLevel, NewerFormat, VERSION};
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use uuid::Uuid;

use crate::{
    encoding::{
        AppendResponse, Candidacy, Encoded, Message, after_version, decode, encode, encode_versioned, take,
    },
    machine::Formats,
    snapshot_files::SnapshotFiles,
    store::{Raft, Snapshot, SnapshotSource},
    types::{Contact, LogId, MemberId, SnapshotMeta, Types, Vote},
};

/// A portion of entries has arrived and is flushed by then, or the member counts as gone. The library's own limit is the
/// heartbeat's interval: a long entry would be sent again for ever.
const ENTRIES_LIMIT: Duration = Duration::from_secs(10);

/// A class of messages that share a connection. Long messages must not delay heartbeats, or a healthy leader is
/// replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Heartbeats, votes and what else is short.
    Heartbeats,
    Entries,
    Copies,
}

/// The transport to the other members. This crate applies a timeout to each call and drops those that exceed it. An
/// error of the kind `ConnectionRefused` means that nothing is listening, so the member is not contacted for a while.
#[async_trait::async_trait]
pub trait Wire: Send + Sync + 'static {
    /// Hands `message` to [`Replica::receive`](crate::Replica::receive) of member `to`, and returns what that returned.
    async fn send(&self, to: Uuid, contact: &Contact, lane: Lane, message: Vec<u8>) -> io::Result<Vec<u8>>;

    /// The same for [`Replica::receive_copy`](crate::Replica::receive_copy), with a file. Should end when nothing moves any
    /// more: the limit for a whole copy is a long one.
    async fn send_copy(
        &self,
        to: Uuid,
        contact: &Contact,
        message: Vec<u8>,
        file: &Path,
    ) -> io::Result<Vec<u8>>;
}

/// Encodes a request of a member whose store has this format.
pub(crate) fn request<T: Encoded>(format: u32, message: T) -> Vec<u8> {
    encode_versioned(&(format, message))
}

/// Decodes a request, unless it is of a member with a newer encoding or an unsupported store format.
fn accept<T: Encoded>(formats: &Formats, bytes: &[u8]) -> io::Result<T> {
    let what = "the store of the calling master candidate";
    let (theirs, rest) = match after_version("the message of another master candidate", bytes)? {
        Some(bytes) => take(bytes)?,
        None => (0, bytes),
    };
    let (oldest, newest) = (*formats.accepted.start(), *formats.accepted.end());
    NewerFormat::check(what, theirs, newest).map_err(io::Error::other)?;
    if theirs < oldest {
        return Err(io::Error::other(format!(
            "{what} is older than format {oldest}, which Muster {VERSION} needs: upgrade that host"
        )));
    }
    decode(rest)
}

/// Encodes an answer, in the encoding of its request. Errors travel as text.
fn answer_of<T: Encoded>(result: Result<T, impl std::fmt::Display>) -> Vec<u8> {
    encode(&result.map_err(|error| error.to_string()))
}

fn decode_answer<T: Encoded>(bytes: &[u8]) -> io::Result<T> {
    decode::<Result<T, String>>(bytes)?.map_err(io::Error::other)
}

/// Asks a member for the last entry of its log, by asking whether it would vote. It does not vote, and nothing changes there.
/// Without a store format the question has no version, and members of every release answer it.
pub(crate) async fn last_entry_of(
    wire: &dyn Wire,
    (to, contact): (Uuid, &Contact),
    format: Option<u32>,
) -> io::Result<Option<LogId>> {
    let question = Message::PreVote(VoteRequest::new(Vote::new(0, MemberId::default()), None).into());
    let question = match format {
        Some(format) => request(format, question),
        None => encode(&question),
    };
    let answer = wire.send(to, contact, Lane::Heartbeats, question).await?;
    Ok(decode_answer::<VoteResponse<Types>>(&answer)?.last_log_id)
}

/// Answers another member's message.
pub(crate) async fn answer(
    raft: &Raft,
    formats: &Formats,
    message: &[u8],
    on_append: impl FnOnce(),
) -> io::Result<Vec<u8>> {
    let message = match decode(message) {
        // The question of `last_entry_of` changes nothing, so it needs no format.
        Ok(question @ Message::PreVote(_)) => question,
        Ok(_) | Err(_) => accept(formats, message)?,
    };
    Ok(match message {
        Message::Append(request) => {
            on_append();
            answer_of(raft.append_entries(request).await.map(AppendResponse::from))
        }
        Message::Vote(candidacy) => answer_of(vote(raft, candidacy).await),
        Message::PreVote(Candidacy { vote, last, is_transfer: _ }) => {
            answer_of(raft.pre_vote(VoteRequest::new(vote, last)).await)
        }
        Message::TransferLeader(request) => answer_of(raft.handle_transfer_leader(request).await),
    })
}

async fn vote(raft: &Raft, candidacy: Candidacy) -> Result<VoteResponse<Types>, RaftError<Types>> {
    // If the vote changes in between, the library sees an ordinary election.
    let own = raft.with_raft_state(|state| *state.vote_ref()).await?;
    raft.vote(candidacy.into_request(own)).await
}

pub(crate) async fn answer_copy(
    raft: &Raft,
    formats: &Formats,
    message: &[u8],
    file: &Path,
) -> io::Result<Vec<u8>> {
    let (vote, meta): (Vote, SnapshotMeta) = accept(formats, message)?;
    let snapshot = Snapshot { meta, snapshot: SnapshotSource::Received(file.to_owned()) };
    Ok(answer_of(raft.install_full_snapshot(vote, snapshot).await))
}

/// The factory of links to the other members.
pub(crate) struct Network {
    /// The format of this member's store.
    pub(crate) format: ClusterLevel,
    pub(crate) wire: Arc<dyn Wire>,
    pub(crate) copies: SnapshotFiles,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = MemberLink;

    async fn new_client(&mut self, MemberId(to): MemberId, contact: &Contact) -> MemberLink {
        let (format, contact) = (self.format.clone(), contact.clone());
        MemberLink { to, format, contact, wire: self.wire.clone(), copies: self.copies.clone() }
    }
}

/// The link to one member. The library makes a new one when the member's contact changes.
pub(crate) struct MemberLink {
    to: Uuid,
    format: ClusterLevel,
    contact: Contact,
    wire: Arc<dyn Wire>,
    copies: SnapshotFiles,
}

fn error_of(error: &io::Error) -> RPCError<Types> {
    if error.kind() == io::ErrorKind::ConnectionRefused {
        return Unreachable::new(error).into();
    }
    NetworkError::new(error).into()
}

impl MemberLink {
    async fn ask<T: Encoded>(
        &self,
        lane: Lane,
        limit: Duration,
        message: Message,
    ) -> Result<T, RPCError<Types>> {
        let answer = tokio::time::timeout(
            limit,
            self.wire.send(self.to, &self.contact, lane, request(self.format.number(), message)),
        );
        let answer = answer.await.map_err(|elapsed| NetworkError::new(&elapsed))?;
        answer.and_then(|answer| decode_answer(&answer)).map_err(|error| error_of(&error))
    }

    async fn send_copy(&self, vote: Vote, snapshot: Snapshot) -> io::Result<SnapshotResponse<Types>> {
        let SnapshotSource::Made(copy) = snapshot.snapshot else {
            return Err(io::Error::other("cannot forward a received snapshot"));
        };
        // An older member would refuse the copy only after receiving all of it, again and again.
        last_entry_of(&*self.wire, (self.to, &self.contact), Some(self.format.number())).await?;
        let file = self.copies.write(copy).await?;
        let message = request(self.format.number(), (vote, snapshot.meta));
        let answer = self.wire.send_copy(self.to, &self.contact, message, file.path()).await?;
        decode_answer(&answer)
    }
}

impl RaftNetworkV2<Types> for MemberLink {
    type SnapshotData = SnapshotSource;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let (lane, limit) = match request.entries.is_empty() {
            true => (Lane::Heartbeats, option.hard_ttl()),
            false => (Lane::Entries, ENTRIES_LIMIT),
        };
        let previous = request.prev_log_id;
        let last = request.last_log_id();
        let response: AppendResponse = self.ask(lane, limit, Message::Append(request)).await?;
        response.into_result(previous, last).map_err(|error| error_of(&error))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask(Lane::Heartbeats, option.hard_ttl(), Message::Vote(request.into())).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask(Lane::Heartbeats, option.hard_ttl(), Message::PreVote(request.into())).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.ask(Lane::Heartbeats, option.hard_ttl(), Message::TransferLeader(request)).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sent = tokio::time::timeout(option.hard_ttl(), self.send_copy(vote, snapshot));
        tokio::select! {
            sent = sent => match sent {
                Ok(sent) => sent.map_err(|error| NetworkError::new(&error).into()),
                Err(elapsed) => Err(NetworkError::new(&elapsed).into()),
            },
            closed = cancel => Err(closed.into()),
        }
    }
}
