//! The log behind the audit trail and the event stream: rings of records in the archive, which no start reads.
//!
//! A ring overwrites only its own oldest entries, so failed logins and refusals cannot push out what was done.

use std::ops::Range;

use muster_core::access::Caller;
use serde::{Deserialize, Serialize};

use super::{Batch, Reader, StoreError, decode, encode, event::Event, keys};

/// The longest text in an entry.
const TEXT_CHARS_MAX: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ring {
    /// The ends of clients' jobs, which are both audited and events.
    Jobs,
    /// The same for the master's own jobs, which are most of a large cluster's.
    Automatic,
    /// Logins, consoles, cancellations, and other actions that are not jobs.
    Actions,
    Refusals,
    FailedLogins,
    Submissions,
    Problems,
    Guests,
    Masters,
}

impl Ring {
    const AUDITED: [Self; 5] =
        [Self::Jobs, Self::Automatic, Self::Actions, Self::Refusals, Self::FailedLogins];
    pub const EVENTS: [Self; 6] =
        [Self::Jobs, Self::Automatic, Self::Submissions, Self::Problems, Self::Guests, Self::Masters];
    /// The rings whose entries expire with the jobs. What clients did is only ever overwritten.
    pub const EXPIRING: [Self; 5] =
        [Self::Automatic, Self::Submissions, Self::Problems, Self::Guests, Self::Masters];

    fn all() -> impl Iterator<Item = Self> {
        Self::EVENTS.into_iter().filter(|ring| !Self::AUDITED.contains(ring)).chain(Self::AUDITED)
    }

    /// Returns its index and its capacity. Both are part of the store's format.
    fn layout(self) -> (usize, u64) {
        match self {
            Self::Jobs => (0, 200_000),
            Self::Actions => (1, 50_000),
            Self::Refusals => (2, 10_000),
            Self::FailedLogins => (3, 10_000),
            Self::Submissions => (4, 50_000),
            Self::Problems => (5, 20_000),
            Self::Guests => (6, 100_000),
            Self::Masters => (7, 1_000),
            Self::Automatic => (8, 100_000),
        }
    }

    /// Reads the entry at a position, or a later one that has overwritten it.
    pub(super) fn read(self, store: &Reader, position: u64) -> Result<Option<Entry>, StoreError> {
        let key = self.key(position);
        Ok(store.archived(&key)?.map(|text| decode(&key, &text)).transpose()?)
    }

    fn key(self, position: u64) -> String {
        let (index, capacity) = self.layout();
        format!("{}/{index}/{:06}", keys::AUDIT, position % capacity)
    }
}

/// See `AuditEntry` in `access.proto`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub number: u64,
    pub time_ms: u64,
    pub caller: Option<Caller>,
    /// The origin of a request that has no authenticated caller.
    pub address: String,
    pub action: String,
    pub target: String,
    pub project: String,
    pub result: String,
    pub detail: String,
    pub job: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<Event>,
}

/// The number of entries that each ring has received, and how many of them have expired.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredCounts", into = "StoredCounts")]
pub struct Counts {
    received: Vec<u64>,
    expired: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredCounts {
    /// The only form before format 5.
    Received(Vec<u64>),
    WithExpired {
        received: Vec<u64>,
        expired: Vec<u64>,
    },
}

impl From<StoredCounts> for Counts {
    fn from(stored: StoredCounts) -> Self {
        match stored {
            StoredCounts::Received(received) => Counts { received, expired: Vec::new() },
            StoredCounts::WithExpired { received, expired } => Counts { received, expired },
        }
    }
}

impl From<Counts> for StoredCounts {
    fn from(Counts { received, expired }: Counts) -> Self {
        if expired.is_empty() { Self::Received(received) } else { Self::WithExpired { received, expired } }
    }
}

impl Counts {
    /// Returns how many records of the archive are entries.
    pub fn stored(&self) -> u64 {
        Ring::all().map(|ring| self.kept(ring)).map(|kept| kept.end - kept.start).sum()
    }

    /// Returns the number of the next entry.
    pub fn next_number(&self) -> u64 {
        self.received.iter().sum::<u64>() + 1
    }

    /// Returns the positions of a ring that are neither overwritten nor expired.
    pub fn kept(&self, ring: Ring) -> Range<u64> {
        let (index, capacity) = ring.layout();
        let [count, expired] =
            [&self.received, &self.expired].map(|all| all.get(index).copied().unwrap_or(0));
        count.saturating_sub(capacity).max(expired)..count
    }

    /// Deletes the entries of a ring before a position.
    pub fn expire(&mut self, batch: &mut Batch, ring: Ring, position: u64) {
        let kept = self.kept(ring);
        if position <= kept.start || position >= kept.end {
            return;
        }
        batch.purges.extend((kept.start..position).map(|old| ring.key(old)));
        self.set_expired(ring, position);
        batch.put(keys::AUDIT.to_owned(), encode(self));
    }

    fn set_expired(&mut self, ring: Ring, position: u64) {
        let index = ring.layout().0;
        self.expired.resize(self.expired.len().max(index + 1), 0);
        self.expired[index] = position;
    }

    /// Forgets all but the newest entry of each ring, which tells a follower that it has missed nothing. Returns their keys.
    pub(super) fn keep_newest(&mut self) -> Vec<String> {
        let mut keys = Vec::new();
        for ring in Ring::all() {
            if let Some(newest) = self.kept(ring).next_back() {
                self.set_expired(ring, newest);
                keys.push(ring.key(newest));
            }
        }
        keys
    }

    pub(super) fn read(store: &Reader) -> Result<Self, StoreError> {
        Ok(store.record(keys::AUDIT)?.map(|text| decode(keys::AUDIT, &text)).transpose()?.unwrap_or_default())
    }

    /// Numbers the entries, and adds their records to a batch.
    pub fn append(&mut self, batch: &mut Batch, time_ms: u64, entries: Vec<(Ring, Entry)>) {
        if entries.is_empty() {
            return;
        }
        for (ring, mut entry) in entries {
            let index = ring.layout().0;
            let number = self.next_number();
            self.received.resize(self.received.len().max(index + 1), 0);
            let count = &mut self.received[index];
            let key = ring.key(*count);
            *count += 1;
            for text in [&mut entry.target, &mut entry.detail] {
                *text =
                    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(TEXT_CHARS_MAX).collect();
            }
            // They can be hundreds. A job's own record has them.
            entry.caller.iter_mut().for_each(|caller| caller.groups.clear());
            batch.put(key.clone(), encode(&Entry { number, time_ms, ..entry }));
            batch.archive(key);
        }
        batch.put(keys::AUDIT.to_owned(), encode(self));
    }
}

/// A cursor over the audited rings, from the newest entry backwards.
pub struct Trail<'a> {
    store: &'a Reader,
    counts: Counts,
    /// The next entry of each ring that has more, with its position.
    heads: Vec<(Ring, u64, Entry)>,
}

impl<'a> Trail<'a> {
    pub fn open(store: &'a Reader) -> Result<Self, StoreError> {
        Self::over(store, &Ring::AUDITED)
    }

    pub(super) fn over(store: &'a Reader, rings: &[Ring]) -> Result<Self, StoreError> {
        let mut trail = Trail { store, counts: Counts::read(store)?, heads: Vec::new() };
        for &ring in rings {
            trail.load_before(ring, trail.counts.kept(ring).end, u64::MAX)?;
        }
        Ok(trail)
    }

    pub fn next_entry(&mut self) -> Result<Option<Entry>, StoreError> {
        self.heads.sort_by_key(|(.., entry)| entry.number);
        let Some((ring, position, entry)) = self.heads.pop() else { return Ok(None) };
        self.load_before(ring, position, entry.number)?;
        Ok(Some(entry))
    }

    fn load_before(&mut self, ring: Ring, position: u64, number: u64) -> Result<(), StoreError> {
        let Some(position) = position.checked_sub(1) else { return Ok(()) };
        let entry = ring.read(self.store, position)?;
        // A higher number means that the ring has wrapped around.
        self.heads.extend(entry.filter(|it| it.number < number).map(|entry| (ring, position, entry)));
        Ok(())
    }
}
