//! The binary encoding of log entries, votes, positions and messages.
//!
//! Only types of this file are serialised, with postcard, and openraft is built without its `serde` feature: an update of the
//! library can break the conversions here, but can't change what is on disk. Postcard has no field names, so a layout never
//! changes. To change one, raise [`VERSION`] and keep the old layout's reader.
//!
//! Version 1 is the layout that release 8560023 got from openraft 0.10.0-alpha.37, including its unused fields.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use muster_host::NewerFormat;
use openraft::{
    EntryPayload,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
        TransferLeaderRequest, VoteRequest, VoteResponse,
    },
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use uuid::Uuid;

use crate::types::{
    Contact, Data, Entry, LogId, MemberId, Membership, Position, SnapshotMeta, Types, Vote, leader_of,
};

/// The version of the layouts in this file.
pub(crate) const VERSION: u32 = 1;
/// Precedes the version of messages and positions. Release 8560023 wrote them without a version. None of its values begins like
/// this, so it refuses every one that has a version.
const MAGIC: &[u8] = b"MR";

/// A value with a fixed layout.
pub(crate) trait Encoded: Sized {
    type Layout: Serialize + DeserializeOwned;

    fn to_layout(&self) -> Self::Layout;

    fn from_layout(layout: Self::Layout) -> io::Result<Self>;
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

pub(crate) fn encode(value: &impl Encoded) -> Vec<u8> {
    postcard::to_vec(&value.to_layout()).expect("layouts are plain data")
}

/// Decodes the layout at the start of `bytes`, and returns the rest with it.
pub(crate) fn take<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<(T, &[u8])> {
    postcard::take_from_bytes(bytes)
        .map_err(|error| invalid(format!("a value is cut off or damaged: {error:?}")))
}

/// Decodes a value that must fill all of `bytes`.
pub(crate) fn decode<T: Encoded>(bytes: &[u8]) -> io::Result<T> {
    match take(bytes)? {
        (layout, []) => T::from_layout(layout),
        (_, rest) => Err(invalid(format!("{} unknown bytes follow the value", rest.len()))),
    }
}

/// Encodes a value behind its version.
pub(crate) fn encode_versioned(value: &impl Encoded) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    postcard::to_extend(&(VERSION, value.to_layout()), &mut bytes).expect("layouts are plain data");
    bytes
}

/// Checks the version and returns the bytes behind it; `None` for a value of release 8560023, which has none.
pub(crate) fn after_version<'a>(what: &str, bytes: &'a [u8]) -> io::Result<Option<&'a [u8]>> {
    let Some(bytes) = bytes.strip_prefix(MAGIC) else { return Ok(None) };
    let (version, rest) = take(bytes)?;
    NewerFormat::check(what, version, VERSION).map_err(io::Error::other)?;
    Ok(Some(rest))
}

pub(crate) fn decode_position(bytes: &[u8]) -> io::Result<Position> {
    decode(after_version("the store's position in the Raft log", bytes)?.unwrap_or(bytes))
}

/// Implements [`Encoded`] for types that are their own layout.
macro_rules! plain {
    ($($plain:ty),+) => {$(
        impl Encoded for $plain {
            type Layout = Self;

            fn to_layout(&self) -> Self {
                Clone::clone(self)
            }

            fn from_layout(layout: Self) -> io::Result<Self> {
                Ok(layout)
            }
        }
    )+};
}

plain!((), u32, u64, String, Uuid);

impl<T: Encoded> Encoded for Option<T> {
    type Layout = Option<T::Layout>;

    fn to_layout(&self) -> Self::Layout {
        self.as_ref().map(T::to_layout)
    }

    fn from_layout(layout: Self::Layout) -> io::Result<Self> {
        layout.map(T::from_layout).transpose()
    }
}

impl<T: Encoded, E: Encoded> Encoded for Result<T, E> {
    type Layout = Result<T::Layout, E::Layout>;

    fn to_layout(&self) -> Self::Layout {
        self.as_ref().map(T::to_layout).map_err(E::to_layout)
    }

    fn from_layout(layout: Self::Layout) -> io::Result<Self> {
        match layout {
            Ok(value) => T::from_layout(value).map(Ok),
            Err(error) => E::from_layout(error).map(Err),
        }
    }
}

impl<A: Encoded, B: Encoded> Encoded for (A, B) {
    type Layout = (A::Layout, B::Layout);

    fn to_layout(&self) -> Self::Layout {
        (self.0.to_layout(), self.1.to_layout())
    }

    fn from_layout((first, second): Self::Layout) -> io::Result<Self> {
        Ok((A::from_layout(first)?, B::from_layout(second)?))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LogIdLayout {
    term: u64,
    index: u64,
}

impl Encoded for LogId {
    type Layout = LogIdLayout;

    fn to_layout(&self) -> LogIdLayout {
        LogIdLayout { term: self.committed_leader_id().term, index: self.index() }
    }

    fn from_layout(LogIdLayout { term, index }: LogIdLayout) -> io::Result<Self> {
        Ok(LogId::new(leader_of(term, Uuid::nil()), index))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteLayout {
    term: u64,
    /// Never `None`.
    voted_for: Option<Uuid>,
    committed: bool,
}

impl Encoded for Vote {
    type Layout = VoteLayout;

    fn to_layout(&self) -> VoteLayout {
        let Vote { leader_id, committed } = *self;
        VoteLayout { term: leader_id.term, voted_for: Some(leader_id.voted_for.0), committed }
    }

    fn from_layout(VoteLayout { term, voted_for, committed }: VoteLayout) -> io::Result<Self> {
        let voted_for = MemberId(voted_for.ok_or_else(|| invalid("a vote names no member"))?);
        Ok(Vote { committed, ..Vote::new(term, voted_for) })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct MembersLayout {
    /// Two sets while the voters change.
    voters: Vec<BTreeSet<Uuid>>,
    /// Node, address and key.
    contacts: BTreeMap<Uuid, (String, String, String)>,
}

impl Encoded for openraft::Membership<MemberId, Contact> {
    type Layout = MembersLayout;

    fn to_layout(&self) -> MembersLayout {
        let voters = self.get_joint_config().iter().map(|set| set.iter().map(|id| id.0).collect());
        let contacts = self.nodes().map(|(id, contact)| {
            let Contact { node, address, key } = contact.clone();
            (id.0, (node, address, key))
        });
        MembersLayout { voters: voters.collect(), contacts: contacts.collect() }
    }

    fn from_layout(MembersLayout { voters, contacts }: MembersLayout) -> io::Result<Self> {
        if voters.is_empty() && contacts.is_empty() {
            return Ok(Self::default());
        }
        let voters = voters.into_iter().map(|set| set.into_iter().map(MemberId).collect());
        let contacts = contacts
            .into_iter()
            .map(|(id, (node, address, key))| (MemberId(id), Contact { node, address, key }));
        Self::new(voters.collect(), contacts.collect::<BTreeMap<_, _>>()).map_err(invalid)
    }
}

impl Encoded for Membership {
    /// The entry that set the members, and the members.
    type Layout = (Option<LogIdLayout>, MembersLayout);

    fn to_layout(&self) -> Self::Layout {
        (self.log_id().to_layout(), self.membership().to_layout())
    }

    fn from_layout(layout: Self::Layout) -> io::Result<Self> {
        let (log_id, members) = Encoded::from_layout(layout)?;
        Ok(Membership::new(log_id, members))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum PayloadLayout {
    Blank,
    Data(Data),
    Members(MembersLayout),
}

impl Encoded for Entry {
    type Layout = (LogIdLayout, PayloadLayout);

    fn to_layout(&self) -> Self::Layout {
        let payload = match &self.payload {
            EntryPayload::Blank => PayloadLayout::Blank,
            EntryPayload::Normal(data) => PayloadLayout::Data(data.clone()),
            EntryPayload::Membership(members) => PayloadLayout::Members(members.to_layout()),
        };
        (self.log_id.to_layout(), payload)
    }

    fn from_layout((log_id, payload): Self::Layout) -> io::Result<Self> {
        let payload = match payload {
            PayloadLayout::Blank => EntryPayload::Blank,
            PayloadLayout::Data(data) => EntryPayload::Normal(data),
            PayloadLayout::Members(members) => EntryPayload::Membership(Encoded::from_layout(members)?),
        };
        Ok(Entry { log_id: LogId::from_layout(log_id)?, payload })
    }
}

impl Encoded for SnapshotMeta {
    /// The position, and a text that is always empty.
    type Layout = (<Position as Encoded>::Layout, String);

    fn to_layout(&self) -> Self::Layout {
        ((self.last_log_id.to_layout(), self.last_membership.to_layout()), String::new())
    }

    fn from_layout((position, _): Self::Layout) -> io::Result<Self> {
        let (last_log_id, last_membership) = Position::from_layout(position)?;
        Ok(SnapshotMeta { last_log_id, last_membership })
    }
}

/// A request from one member to another, other than a snapshot.
pub(crate) enum Message {
    Append(AppendEntriesRequest<Types>),
    Vote(Candidacy),
    PreVote(Candidacy),
    TransferLeader(TransferLeaderRequest<Types>),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum MessageLayout {
    Append {
        vote: VoteLayout,
        previous: Option<LogIdLayout>,
        entries: Vec<(LogIdLayout, PayloadLayout)>,
        committed: Option<LogIdLayout>,
    },
    Vote(VoteRequestLayout),
    PreVote(VoteRequestLayout),
    TransferLeader {
        from: VoteLayout,
        to: Uuid,
        last: Option<LogIdLayout>,
    },
}

impl Encoded for Message {
    type Layout = MessageLayout;

    fn to_layout(&self) -> MessageLayout {
        match self {
            Message::Append(request) => MessageLayout::Append {
                vote: request.vote.to_layout(),
                previous: request.prev_log_id.to_layout(),
                entries: request.entries.iter().map(Entry::to_layout).collect(),
                committed: request.leader_commit.to_layout(),
            },
            Message::Vote(request) => MessageLayout::Vote(request.to_layout()),
            Message::PreVote(request) => MessageLayout::PreVote(request.to_layout()),
            Message::TransferLeader(request) => MessageLayout::TransferLeader {
                from: request.from_leader().to_layout(),
                to: request.to_node_id().0,
                last: request.last_log_id().map(LogId::to_layout),
            },
        }
    }

    fn from_layout(layout: MessageLayout) -> io::Result<Self> {
        Ok(match layout {
            MessageLayout::Append { vote, previous, entries, committed } => {
                Message::Append(AppendEntriesRequest {
                    vote: Encoded::from_layout(vote)?,
                    prev_log_id: Encoded::from_layout(previous)?,
                    entries: entries.into_iter().map(Entry::from_layout).collect::<io::Result<_>>()?,
                    leader_commit: Encoded::from_layout(committed)?,
                })
            }
            MessageLayout::Vote(request) => Message::Vote(Encoded::from_layout(request)?),
            MessageLayout::PreVote(request) => Message::PreVote(Encoded::from_layout(request)?),
            MessageLayout::TransferLeader { from, to, last } => {
                let (from, last) = Encoded::from_layout((from, last))?;
                Message::TransferLeader(TransferLeaderRequest::new(from, MemberId(to), last))
            }
        })
    }
}

/// A request for a vote. Unlike the library's, it does not name the leader that transfers its leadership.
pub(crate) struct Candidacy {
    pub(crate) vote: Vote,
    pub(crate) last: Option<LogId>,
    /// Whether the leader of the previous term asked for this election.
    pub(crate) is_transfer: bool,
}

impl From<VoteRequest<Types>> for Candidacy {
    fn from(VoteRequest { vote, last_log_id, leadership_transfer_from }: VoteRequest<Types>) -> Self {
        Self { vote, last: last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

impl Candidacy {
    /// Makes the library's request for a receiver whose vote is `own`.
    ///
    /// The target of a transfer campaigns in the term after its leader's, and a term has one leader. So a receiver that follows
    /// the leader of that term follows the one that asked, and need not wait for its lease. Any other receiver waits.
    pub(crate) fn into_request(self, own: Vote) -> VoteRequest<Types> {
        let is_next_term = own.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        let is_from_own_leader = self.is_transfer && own.committed && is_next_term;
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last,
            leadership_transfer_from: is_from_own_leader.then_some(own),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteRequestLayout {
    vote: VoteLayout,
    last: Option<LogIdLayout>,
    is_transfer: bool,
}

impl Encoded for Candidacy {
    type Layout = VoteRequestLayout;

    fn to_layout(&self) -> VoteRequestLayout {
        let Self { vote, last, is_transfer } = *self;
        VoteRequestLayout { vote: vote.to_layout(), last: last.to_layout(), is_transfer }
    }

    fn from_layout(VoteRequestLayout { vote, last, is_transfer }: VoteRequestLayout) -> io::Result<Self> {
        let (vote, last) = Encoded::from_layout((vote, last))?;
        Ok(Self { vote, last, is_transfer })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteResponseLayout {
    vote: VoteLayout,
    is_granted: bool,
    last: Option<LogIdLayout>,
}

impl Encoded for VoteResponse<Types> {
    type Layout = VoteResponseLayout;

    fn to_layout(&self) -> VoteResponseLayout {
        let VoteResponse { vote, vote_granted, last_log_id } = self;
        VoteResponseLayout {
            vote: vote.to_layout(),
            is_granted: *vote_granted,
            last: last_log_id.to_layout(),
        }
    }

    fn from_layout(VoteResponseLayout { vote, is_granted, last }: VoteResponseLayout) -> io::Result<Self> {
        let (vote, last_log_id) = Encoded::from_layout((vote, last))?;
        Ok(VoteResponse { vote, vote_granted: is_granted, last_log_id })
    }
}

/// The answer to entries or a heartbeat. Unlike the library's, it does not repeat the positions of its request.
pub(crate) enum AppendResponse {
    Success,
    /// The last entry that was accepted. No release sends this.
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<Types>> for AppendResponse {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            // The library accepts all entries of a request or none.
            Ok(_) => Self::Success,
            // Without the hint, the leader finds the last common entry by bisection.
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendResponse {
    /// Makes the library's answer to a request whose entries follow `previous` and end with `last`.
    pub(crate) fn into_result(
        self,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> io::Result<AppendResult<Types>> {
        Ok(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(accepted) => Ok(accepted),
            Self::Conflict => {
                let log_id =
                    previous.ok_or_else(|| invalid("a member reports a conflict before the first entry"))?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum AppendResponseLayout {
    Success,
    PartialSuccess(Option<LogIdLayout>),
    Conflict,
    HigherVote(VoteLayout),
}

impl Encoded for AppendResponse {
    type Layout = AppendResponseLayout;

    fn to_layout(&self) -> AppendResponseLayout {
        match self {
            Self::Success => AppendResponseLayout::Success,
            Self::PartialSuccess(matched) => AppendResponseLayout::PartialSuccess(matched.to_layout()),
            Self::Conflict => AppendResponseLayout::Conflict,
            Self::HigherVote(vote) => AppendResponseLayout::HigherVote(vote.to_layout()),
        }
    }

    fn from_layout(layout: AppendResponseLayout) -> io::Result<Self> {
        Ok(match layout {
            AppendResponseLayout::Success => Self::Success,
            AppendResponseLayout::PartialSuccess(matched) => {
                Self::PartialSuccess(Encoded::from_layout(matched)?)
            }
            AppendResponseLayout::Conflict => Self::Conflict,
            AppendResponseLayout::HigherVote(vote) => Self::HigherVote(Encoded::from_layout(vote)?),
        })
    }
}

/// The layout of a leadership transfer error. Each variant has the expected value, then the actual one.
#[derive(Serialize, Deserialize)]
pub(crate) enum TransferErrorLayout {
    VoteChanged((VoteLayout, VoteLayout)),
    LogNotFlushed((Option<LogIdLayout>, Option<LogIdLayout>)),
}

impl Encoded for TransferLeaderError<Types> {
    type Layout = TransferErrorLayout;

    fn to_layout(&self) -> TransferErrorLayout {
        match *self {
            Self::VoteChanged { expected, actual } => {
                TransferErrorLayout::VoteChanged((expected, actual).to_layout())
            }
            Self::LogNotFlushed { expected, actual } => {
                TransferErrorLayout::LogNotFlushed((expected, actual).to_layout())
            }
        }
    }

    fn from_layout(layout: TransferErrorLayout) -> io::Result<Self> {
        match layout {
            TransferErrorLayout::VoteChanged(both) => {
                Encoded::from_layout(both).map(|(expected, actual)| Self::VoteChanged { expected, actual })
            }
            TransferErrorLayout::LogNotFlushed(both) => {
                Encoded::from_layout(both).map(|(expected, actual)| Self::LogNotFlushed { expected, actual })
            }
        }
    }
}

impl Encoded for SnapshotResponse<Types> {
    type Layout = VoteLayout;

    fn to_layout(&self) -> VoteLayout {
        self.vote.to_layout()
    }

    fn from_layout(vote: VoteLayout) -> io::Result<Self> {
        Ok(SnapshotResponse { vote: Vote::from_layout(vote)? })
    }
}
