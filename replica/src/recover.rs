//! Recovery: creates a new Raft group from one member's data after the quorum is lost, and a new member from a damaged
//! one.

use std::{collections::BTreeMap, io, path::Path};

use muster_host::{remove_file, sync_dir};
use openraft::{EntryPayload, RaftLogReader, entry::RaftEntry};
use uuid::Uuid;

use crate::{
    encoding::encode_versioned,
    log::Log,
    machine::Machine,
    replica::{LOG_FILE, ReplicaError, files, refused},
    store::Store,
    types::{Contact, Entry, LogId, MemberId, Membership, Position, Vote, leader_of},
};

/// Makes of one member's files a new group of that member alone, under a new id, and returns the number of the last entry that
/// it has. The member must not be running. Can be repeated until it succeeds.
///
/// All of the log counts as committed: an entry that was answered may be here and nowhere else, and one that was not does no
/// harm. The old members must not reach the new group; telling the groups apart is the caller's part.
pub async fn recover(directory: &Path, machine: Box<dyn Machine>, own: Contact) -> Result<u64, ReplicaError> {
    let log = Log::open_remains(&directory.join(LOG_FILE))?;
    let store = Store::new(machine);
    let recovered = begin_anew(&log, &store, own).await;
    store.close();
    log.close().await;
    recovered
}

/// Returns the position for a store that has content but never had a log, so that [`recover`] can make a group of it.
pub fn first_position() -> Vec<u8> {
    encode_versioned(&(Some(LogId::new(leader_of(1, Uuid::nil()), 1)), Membership::default()))
}

async fn begin_anew(log: &Log, store: &Store, own: Contact) -> Result<u64, ReplicaError> {
    let (applied, _) = store.position().map_err(files("read the store's position"))?;
    let next = applied.map_or(0, |applied| applied.index() + 1);
    let rest = log.clone().try_get_log_entries(next..).await.map_err(files("read the log"))?;
    let missing = rest.first().is_some_and(|first| first.index() != next);
    let Some(last) = rest.last().map(|entry| entry.log_id).or(applied).filter(|_| !missing) else {
        let reason = match missing {
            true => {
                format!("the store ends before entry {next}, but the log starts later: entries are missing")
            }
            false => "there is no configuration on this host to recover".to_owned(),
        };
        return Err(refused("recover the Raft group")(reason));
    };
    let id = Uuid::new_v4();
    let members =
        openraft::Membership::new(vec![[MemberId(id)].into()], BTreeMap::from([(MemberId(id), own)]));
    let members = members.map_err(refused("create a single-member Raft group"))?;
    let position: Position = (Some(last), Membership::new(Some(last), members));
    let data: Vec<Vec<u8>> = rest.into_iter().filter_map(data_of).collect();
    store.apply(data, &position).map_err(files("apply the rest of the log"))?;
    // The log is cut next, so the store has to be on the disk.
    store.snapshot().map_err(files("flush the store"))?;
    let voted = log.clone().read_vote().await.map_err(files("read the vote"))?;
    let term = voted.map_or(0, |vote| vote.leader_id.term).max(last.committed_leader_id().term);
    log.begin_anew(id, Vote::new(term, MemberId(id)), last).await.map_err(files("truncate the log"))?;
    Ok(last.index())
}

fn data_of(entry: Entry) -> Option<Vec<u8>> {
    match entry.payload {
        EntryPayload::Normal(data) if !data.0.is_empty() => Some(data.0.to_vec()),
        EntryPayload::Normal(_) | EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

/// Removes a log that can't be used any more. The next [`Replica::open`](crate::Replica::open) makes a new member, with a new
/// id, of the store: it has to be added to the group, and the old one removed. The member must not be running.
pub fn forget_log(directory: &Path) -> io::Result<()> {
    // The database goes first: what is left of the others has no meaning without it.
    for name in [LOG_FILE, "log.db-wal", "log.db-shm", "log.witness"] {
        remove_file(&directory.join(name)).map_err(io::Error::other)?;
    }
    sync_dir(directory).map_err(io::Error::other)
}
