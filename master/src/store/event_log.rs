//! Reads events from the rings, oldest first.

use std::{fmt, ops::Range, path::Path, str::FromStr};

use muster_core::upkeep::Horizon;

use super::{
    Reader, StoreError,
    audit::{Counts, Entry, Ring, Trail},
    tables::read_error,
};

/// An event's ID. A restored store reuses numbers, and the time tells the two histories apart.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cursor {
    number: u64,
    time_ms: u64,
}

impl Cursor {
    pub fn of(entry: &Entry) -> Self {
        Cursor { number: entry.number, time_ms: entry.time_ms }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.number == 0 { f.write_str("0") } else { write!(f, "{}-{:x}", self.number, self.time_ms) }
    }
}

impl FromStr for Cursor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.split_once('-').and_then(|(number, time)| {
            Some(Cursor { number: number.parse().ok()?, time_ms: u64::from_str_radix(time, 16).ok()? })
        });
        Some(parsed.unwrap_or_default())
            .filter(|cursor| cursor.to_string() == text)
            .ok_or_else(|| format!("'{text:.80}' is not a cursor: expected an event's ID, or 0"))
    }
}

/// A snapshot of the log.
pub struct EventLog {
    store: Reader,
    counts: Counts,
}

impl EventLog {
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let store = Reader::open(path)?;
        store.connection().execute_batch("BEGIN").map_err(|source| read_error(path, source))?;
        Ok(EventLog { counts: Counts::read(&store)?, store })
    }

    pub fn kept(&self, ring: Ring) -> Range<u64> {
        self.counts.kept(ring)
    }

    pub fn get(&self, ring: Ring, position: u64) -> Result<Option<Entry>, StoreError> {
        if self.kept(ring).contains(&position) { ring.read(&self.store, position) } else { Ok(None) }
    }

    /// Returns the first position whose entry is not earlier.
    fn seek(&self, ring: Ring, is_earlier: impl Fn(&Entry) -> bool) -> Result<u64, StoreError> {
        let Range { mut start, mut end } = self.kept(ring);
        // A follower is usually at the end.
        let mut probe = end.saturating_sub(1);
        while start < end {
            if self.get(ring, probe)?.is_none_or(|entry| is_earlier(&entry)) {
                start = probe + 1;
            } else {
                end = probe;
            }
            probe = start.midpoint(end);
        }
        Ok(start)
    }

    /// Returns the position of a ring's newest expired entry, if there are older ones, but at most `step` ahead.
    ///
    /// That entry stays. Without it, a follower could not tell that it has missed nothing.
    pub fn last_expired(&self, ring: Ring, horizon: Horizon, step: u64) -> Result<Option<u64>, StoreError> {
        let is_old = |entry: &Entry| {
            entry.number < horizon.next_entry && horizon.before_ms.is_none_or(|ms| entry.time_ms < ms)
        };
        let (start, young) = (self.kept(ring).start, self.seek(ring, is_old)?);
        Ok((young > start + 1).then(|| (young - 1).min(start + step)))
    }

    /// Returns the last event from before a cursor's time, if the cursor is from another history.
    pub fn diverges(&self, cursor: Cursor) -> Result<Option<Cursor>, StoreError> {
        let (mut is_possible, mut last) = (cursor.number == 0, Cursor::default());
        for ring in Ring::EVENTS {
            let position = self.seek(ring, |it| it.number < cursor.number)?;
            let next = self.get(ring, position)?;
            let is_oldest = position > 0 && position == self.kept(ring).start;
            is_possible |= next
                .is_some_and(|it| Cursor::of(&it) == cursor || (is_oldest && it.time_ms >= cursor.time_ms));
            if let Some(position) = self.seek(ring, |it| it.time_ms <= cursor.time_ms)?.checked_sub(1) {
                let entry = self.get(ring, position)?.filter(|it| it.number > last.number);
                last = entry.as_ref().map_or(last, Cursor::of);
            }
        }
        Ok((!is_possible).then_some(last))
    }

    /// Returns the next entries, and whether any after the cursor may have been overwritten.
    pub fn after(
        &self,
        rings: &[Ring],
        cursor: Cursor,
        limit: usize,
    ) -> Result<(Vec<Entry>, bool), StoreError> {
        let (mut heads, mut expired) = (Vec::new(), false);
        for &ring in rings {
            let position = self.seek(ring, |it| it.number <= cursor.number)?;
            expired |= position > 0 && position == self.kept(ring).start;
            heads.extend(self.get(ring, position)?.map(|entry| (ring, position, entry)));
        }
        let mut entries = Vec::new();
        while entries.len() < limit {
            heads.sort_by_key(|(.., entry)| std::cmp::Reverse(entry.number));
            let Some((ring, position, entry)) = heads.pop() else { break };
            heads.extend(self.get(ring, position + 1)?.map(|entry| (ring, position + 1, entry)));
            entries.push(entry);
        }
        Ok((entries, expired))
    }

    /// Returns the cursor before the last `count` entries that are wanted.
    pub fn tail(
        &self,
        rings: &[Ring],
        count: usize,
        is_wanted: impl Fn(&Entry) -> bool,
    ) -> Result<Cursor, StoreError> {
        let (mut trail, mut found) = (Trail::over(&self.store, rings)?, 0);
        let (mut start, mut is_next) = (Cursor::default(), true);
        while let Some(entry) = trail.next_entry()? {
            if is_next {
                start = Cursor::of(&entry);
            }
            if found == count {
                return Ok(start);
            }
            is_next = is_wanted(&entry);
            found += usize::from(is_next);
        }
        Ok(if is_next { Cursor::default() } else { start })
    }
}
