//! The audit trail: rings of records in the archive, which no start reads.
//!
//! A ring overwrites only its own oldest entries, so failed logins and refusals cannot push out what was done.

use muster_core::access::Caller;
use serde::{Deserialize, Serialize};

use super::{Batch, Reader, StoreError, decode, encode, keys};

/// The longest text in an entry.
const TEXT_CHARS_MAX: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ring {
    Jobs,
    /// Logins, consoles, cancellations, and other actions that are not jobs.
    Actions,
    Refusals,
    FailedLogins,
}

impl Ring {
    const ALL: [Self; 4] = [Self::Jobs, Self::Actions, Self::Refusals, Self::FailedLogins];

    /// Returns its index and its capacity. Both are part of the store's format.
    fn layout(self) -> (usize, u64) {
        match self {
            Self::Jobs => (0, 200_000),
            Self::Actions => (1, 50_000),
            Self::Refusals => (2, 10_000),
            Self::FailedLogins => (3, 10_000),
        }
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
}

/// The number of entries that each ring has received.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts([u64; 4]);

impl Counts {
    /// Returns how many records of the archive are entries.
    pub fn stored(self) -> u64 {
        Ring::ALL.map(Ring::layout).into_iter().map(|(index, capacity)| self.0[index].min(capacity)).sum()
    }

    /// Numbers the entries, and adds their records to a batch.
    pub fn append(&mut self, batch: &mut Batch, time_ms: u64, entries: Vec<(Ring, Entry)>) {
        if entries.is_empty() {
            return;
        }
        for (ring, mut entry) in entries {
            let count = &mut self.0[ring.layout().0];
            let key = ring.key(*count);
            *count += 1;
            for text in [&mut entry.target, &mut entry.detail] {
                *text =
                    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(TEXT_CHARS_MAX).collect();
            }
            // They can be hundreds. A job's own record has them.
            entry.caller.iter_mut().for_each(|caller| caller.groups.clear());
            batch.put(key.clone(), encode(&Entry { number: self.0.iter().sum(), time_ms, ..entry }));
            batch.archive(key);
        }
        batch.put(keys::AUDIT.to_owned(), encode(self));
    }
}

/// A cursor over all rings, from the newest entry backwards.
pub struct Trail<'a> {
    store: &'a Reader,
    counts: Counts,
    /// The next entry of each ring that has more, with its position.
    heads: Vec<(Ring, u64, Entry)>,
}

impl<'a> Trail<'a> {
    pub fn open(store: &'a Reader) -> Result<Self, StoreError> {
        let counts = store.record(keys::AUDIT)?.map(|text| decode(keys::AUDIT, &text)).transpose()?;
        let mut trail = Trail { store, counts: counts.unwrap_or_default(), heads: Vec::new() };
        for ring in Ring::ALL {
            trail.load_before(ring, trail.counts.0[ring.layout().0], u64::MAX)?;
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
        let key = ring.key(position);
        let entry: Option<Entry> = self.store.archived(&key)?.map(|text| decode(&key, &text)).transpose()?;
        // A higher number means that the ring has wrapped around.
        self.heads.extend(entry.filter(|it| it.number < number).map(|entry| (ring, position, entry)));
        Ok(())
    }
}
