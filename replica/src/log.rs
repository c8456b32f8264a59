//! The Raft log storage that openraft requires. One thread writes its file: writes queued during a flush share the next
//! one, so a commit costs one flush however many callers wait for it.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, mpsc},
    thread,
};

use muster_host::lock;
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    entry::RaftEntry,
    storage::{IOFlushed, RaftLogStorage},
};
use rusqlite::Connection;
use tokio::sync::oneshot;
use uuid::Uuid;

use crate::{
    encoding::encode,
    log_file::{self, Done, LogContents, LogError, PORTION_BYTES, Request, Write},
    types::{Entry, LogId, Types, Vote},
    write_counter::WriteCounter,
};

#[derive(Clone)]
pub(crate) struct Log(Arc<Shared>);

struct Shared {
    path: PathBuf,
    requests: mpsc::Sender<Request>,
    recent: Mutex<Recent>,
    found: Mutex<LogContents>,
    /// `None` once the log is closed.
    reader: Mutex<Option<Connection>>,
}

/// Entries that are not in the file yet, and the last of those that are: nearly all reads are of these.
#[derive(Default)]
struct Recent {
    entries: BTreeMap<u64, (Entry, usize)>,
    bytes: usize,
}

impl Recent {
    fn insert(&mut self, entry: Entry, bytes: usize) {
        self.bytes += bytes;
        self.entries.insert(entry.index(), (entry, bytes));
    }

    /// Forgets the oldest that are in the file.
    fn cut(&mut self, flushed: u64) {
        while self.bytes > PORTION_BYTES {
            let Some(first) = self.entries.first_entry().filter(|first| *first.key() <= flushed) else {
                return;
            };
            self.bytes -= first.remove().1;
        }
    }

    fn remove(&mut self, numbers: impl RangeBounds<u64>) {
        self.entries.retain(|number, _| !numbers.contains(number));
        self.bytes = self.entries.values().map(|(_, bytes)| bytes).sum();
    }

    fn read(&self, (from, to): (u64, u64), bytes_max: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let within = self.entries.range(from..to).take_while(|(_, (_, size))| {
            let first = bytes == 0;
            bytes += size;
            first || bytes <= bytes_max
        });
        within.map(|(_, (entry, _))| entry.clone()).collect()
    }
}

impl Log {
    /// Opens the log of a member that takes part in votes, so nothing of it may be missing.
    pub(crate) fn open(path: &Path) -> Result<Self, LogError> {
        Self::open_checked(path, log_file::check)
    }

    /// Opens what is left of a log.
    pub(crate) fn open_remains(path: &Path) -> Result<Self, LogError> {
        Self::open_checked(path, |_, _, _| Ok(()))
    }

    fn open_checked(
        path: &Path,
        check: impl FnOnce(&Connection, &Path, &LogContents) -> Result<(), LogError>,
    ) -> Result<Self, LogError> {
        let failed = |source| LogError::of(path, source);
        let writer = log_file::connect(path).map_err(failed)?;
        let found = log_file::look(&writer, path).map_err(failed)?;
        check(&writer, path, &found)?;
        let reader = log_file::connect(path).map_err(failed)?;
        let (sender, requests) = mpsc::channel();
        let (writes, witness) = (found.writes, WriteCounter::of(path));
        thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || log_file::write_all(writer, requests, writes, witness))
            .map_err(failed)?;
        Ok(Self(Arc::new(Shared {
            path: path.to_owned(),
            requests: sender,
            recent: Mutex::default(),
            found: Mutex::new(found),
            reader: Mutex::new(Some(reader)),
        })))
    }

    pub(crate) fn id(&self) -> Uuid {
        lock(&self.0.found).id
    }

    /// The last entry, or the last one that was cut.
    pub(crate) fn last(&self) -> Option<LogId> {
        lock(&self.0.found).last
    }

    /// Returns when the file is closed: nothing is written to it any more.
    pub(crate) async fn close(&self) {
        drop(lock(&self.0.reader).take());
        let (sender, done) = oneshot::channel();
        let done_sender = Box::new(move |closed| sender.send(closed).unwrap_or_default());
        // An error says that the thread has ended before.
        if self.0.requests.send(Request::Close(done_sender)).is_ok() {
            done.await.map(drop).unwrap_or_default();
        }
    }

    fn send(&self, write: Write, done: Done) -> io::Result<()> {
        let sent = self.0.requests.send(Request::Write(write, done));
        sent.map_err(|_| io::Error::other(format!("log {} is closed", self.0.path.display())))
    }

    async fn write(&self, write: Write) -> io::Result<()> {
        let (sender, done) = oneshot::channel();
        self.send(write, Box::new(move |written| sender.send(written).unwrap_or_default()))?;
        done.await.map_err(io::Error::other)?
    }

    /// Makes the file that of another member, which is alone in its group: the log is cut up to `applied`, so whoever joins
    /// gets a copy of the store first, and the next term is a new one. All or nothing.
    pub(crate) async fn begin_anew(&self, id: Uuid, vote: Vote, applied: LogId) -> io::Result<()> {
        self.write(Box::new(move |log, write| {
            log.execute("DELETE FROM log", [])?;
            log_file::set_state(log, write, "purged", &applied)?;
            log_file::set_state(log, write, "vote", &vote)?;
            log_file::set_state(log, write, "id", &id)
        }))
        .await
    }

    /// At most so many bytes, but at least one entry.
    fn read(&self, range: impl RangeBounds<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => i64::MAX.cast_unsigned(),
        };
        if from >= to {
            return Ok(Vec::new());
        }
        // First what is recent: what leaves it meanwhile is in the file when that is read.
        let recent = lock(&self.0.recent).read((from, to), bytes_max);
        let to = recent.first().map_or(to, |entry| entry.index());
        if to == from {
            return Ok(recent);
        }
        let reader = lock(&self.0.reader);
        let reader = reader.as_ref().ok_or_else(|| io::Error::other("the log is closed"))?;
        let mut entries = log_file::read(reader, &self.0.path, (from, to), bytes_max)?;
        // It ends before them if it is a portion.
        if entries.last().is_none_or(|last| last.index() + 1 == to) {
            entries.extend(recent);
        }
        Ok(entries)
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(range, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.read(start..end, PORTION_BYTES)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(lock(&self.0.found).vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let found = lock(&self.0.found);
        Ok(LogState { last_purged_log_id: found.purged, last_log_id: found.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let saved = *vote;
        self.write(Box::new(move |log, write| log_file::set_state(log, write, "vote", &saved))).await?;
        lock(&self.0.found).vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let Some(last) = entries.last() else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        let last_number = last.index();
        lock(&self.0.found).last = Some(last.log_id);
        let rows: Vec<_> = entries.iter().map(|entry| (entry.index(), encode(entry))).collect();
        {
            let mut recent = lock(&self.0.recent);
            for (entry, (_, bytes)) in entries.into_iter().zip(&rows) {
                recent.insert(entry, bytes.len());
            }
        }
        let write = move |log: &Connection, write| {
            rows.iter().try_for_each(|(number, entry)| log_file::insert(log, write, *number, entry))
        };
        let shared = self.0.clone();
        let done = move |written: io::Result<()>| {
            if written.is_ok() {
                lock(&shared.recent).cut(last_number);
            }
            callback.io_completed(written);
        };
        self.send(Box::new(write), Box::new(done))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |last| last.index() + 1);
        self.write(Box::new(move |log, write| {
            log.execute("DELETE FROM log WHERE number >= ?1", [from.cast_signed()])?;
            // The rows that had the number of the last write may be gone.
            log_file::set_state(log, write, "truncated", &from)
        }))
        .await?;
        lock(&self.0.recent).remove(from..);
        let mut found = lock(&self.0.found);
        found.last = last.or(found.purged).min(found.last);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.write(Box::new(move |log, write| {
            log.execute("DELETE FROM log WHERE number <= ?1", [upto.index().cast_signed()])?;
            log_file::set_state(log, write, "purged", &upto)
        }))
        .await?;
        lock(&self.0.recent).remove(..=upto.index());
        let mut found = lock(&self.0.found);
        found.purged = Some(upto);
        found.last = found.last.max(Some(upto));
        Ok(())
    }
}
