//! The type configuration of openraft, and the checksum of log rows.

use std::{fmt, sync::Arc};

use openraft::{alias, impls::leader_id_std, vote::RaftLeaderIdExt};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest, Sha256};
use uuid::Uuid;

/// A member's address and identity, stored in the group's membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contact {
    /// The cluster node that it runs on.
    pub node: String,
    /// `ip:port`
    pub address: String,
    /// Fingerprint of its public key.
    pub key: String,
}

/// A member's id in the form that openraft requires.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct MemberId(pub(crate) Uuid);

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The library's tests of the storage number their members.
#[cfg(test)]
impl From<u64> for MemberId {
    fn from(number: u64) -> Self {
        Self(Uuid::from_u128(number.into()))
    }
}

/// An entry of the caller's; empty where only the commit matters. Cheap to copy, since each entry is in the log, on its way to
/// the others and about to be applied at once.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Data(pub(crate) Arc<Vec<u8>>);

impl fmt::Debug for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

// By hand: derived, each byte would be a call of its own.
impl Serialize for Data {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes: &[u8] = Deserialize::deserialize(deserializer)?;
        Ok(Self(Arc::new(bytes.to_vec())))
    }
}

// `leader_id_std`: one leader a term, as in the Raft paper. The default allows several, and a term would say too little.
openraft::declare_raft_types!(
    pub(crate) Types:
        D = Data,
        R = (),
        NodeId = MemberId,
        Node = Contact,
        LeaderId = leader_id_std::LeaderId<Self::Term, Self::NodeId>,
);

pub(crate) type Entry = alias::EntryOf<Types>;
pub(crate) type LogId = alias::LogIdOf<Types>;
pub(crate) type Vote = alias::VoteOf<Types>;
pub(crate) type Membership = alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<Types>;
/// The last entry that the store has. The last membership belongs to it, since the log may be cut behind it.
pub(crate) type Position = (Option<LogId>, Membership);

/// What the library asks of a write that only the leader of `term` may do.
pub(crate) fn leader_of(term: u64, id: Uuid) -> alias::CommittedLeaderIdOf<Types> {
    alias::LeaderIdOf::<Types>::new_committed(term, MemberId(id))
}

/// Bytes of a digest that is kept with what it is of: enough to tell it from damage.
const DIGEST_BYTES: usize = 8;

pub(crate) fn digest(number: u64, bytes: &[u8]) -> [u8; DIGEST_BYTES] {
    let whole = Sha256::new().chain_update(number.to_be_bytes()).chain_update(bytes).finalize();
    std::array::from_fn(|at| whole[at])
}
