//! The state machine adapter that openraft requires: it applies committed entries to the store in order, and provides
//! snapshots for members that are too far behind for the log.
//!
//! Entries are already durable in the log, so they are applied in batches. That costs much less than one transaction
//! each, and after a crash the missing ones are replayed from the log.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{Stream, StreamExt};
use muster_host::{error_chain, lock, tasks};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder, alias,
    storage::{EntryResponder, RaftStateMachine},
};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::watch,
};

use crate::{
    encoding::{decode_position, encode_versioned},
    machine::{Machine, StoreCopy},
    snapshot_files::SnapshotFiles,
    types::{Membership, Position, SnapshotMeta, Types},
};

/// Entries that are taken from the library at once.
const GROUP_MAX: usize = 256;
/// Entries wait so long for others to be written with.
const WRITE_PAUSE: Duration = Duration::from_millis(250);
/// Bytes of entries that wait; who brings more writes them.
const WAITING_MAX: usize = 8 << 20;

/// A snapshot in transit to or from another member.
pub(crate) enum SnapshotSource {
    Made(Box<dyn StoreCopy>),
    Received(PathBuf),
}

pub(crate) type Raft = openraft::Raft<Types, StateMachine>;
pub(crate) type Snapshot = alias::SnapshotOf<Types, SnapshotSource>;

/// Runs what may block for long without holding up other tasks.
fn block<T>(run: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(run),
        _ => run(),
    }
}

/// Entries that are applied, as far as others are concerned, and not written yet.
#[derive(Default)]
struct Waiting {
    entries: Vec<Vec<u8>>,
    bytes: usize,
    /// That of the last one; there may be a new position without entries.
    position: Option<Position>,
}

/// The store, until it is closed or fails.
#[derive(Clone)]
pub(crate) struct Store(Arc<Shared>);

struct Shared {
    machine: Mutex<Option<Box<dyn Machine>>>,
    /// Taken out only by who has the machine, so that they are written in their order.
    waiting: Mutex<Waiting>,
    /// Whether any wait.
    any_waits: watch::Sender<bool>,
    failed: watch::Sender<Option<String>>,
}

impl Store {
    pub(crate) fn new(machine: Box<dyn Machine>) -> Self {
        Self(Arc::new(Shared {
            machine: Mutex::new(Some(machine)),
            waiting: Mutex::default(),
            any_waits: watch::Sender::default(),
            failed: watch::Sender::default(),
        }))
    }

    /// Gives the machine, which has all that was applied.
    fn with<T>(&self, run: impl FnOnce(&mut dyn Machine) -> io::Result<T>) -> io::Result<T> {
        block(|| {
            let mut machine = lock(&self.0.machine);
            let present = machine.as_mut().ok_or_else(|| self.is_gone())?;
            if let Err(error) = self.write_waiting(present.as_mut()) {
                // What comes later must not be written without what is lost here.
                *machine = None;
                self.0.failed.send_replace(Some(error_chain(&error)));
                return Err(error);
            }
            run(present.as_mut())
        })
    }

    fn write_waiting(&self, machine: &mut dyn Machine) -> io::Result<()> {
        self.0.any_waits.send_replace(false);
        let Waiting { entries, position, .. } = std::mem::take(&mut *lock(&self.0.waiting));
        let Some(position) = position else { return Ok(()) };
        let applied =
            catch_unwind(AssertUnwindSafe(|| machine.apply(&entries, &encode_versioned(&position))));
        applied.unwrap_or_else(|_| {
            Err(io::Error::other("the store panicked; see the log above for the location"))
        })
    }

    fn is_gone(&self) -> io::Error {
        io::Error::other(self.0.failed.borrow().as_deref().unwrap_or("the store is closed").to_owned())
    }

    /// Tells why nothing can be written any more.
    pub(crate) fn failure(&self) -> watch::Receiver<Option<String>> {
        self.0.failed.subscribe()
    }

    /// Returns when the machine has all that was applied. Blocks.
    pub(crate) fn write_out(&self) -> io::Result<()> {
        self.with(|_| Ok(()))
    }

    /// Writes what waits, again and again, until the store is closed or fails.
    pub(crate) async fn run_writer(self) {
        let mut any_waits = self.0.any_waits.subscribe();
        while tasks::idle(any_waits.wait_for(|any| *any)).await.is_ok() {
            tokio::time::sleep(WRITE_PAUSE).await;
            if self.write_out().is_err() {
                return;
            }
        }
    }

    /// Writes what waits; nothing is written after it.
    pub(crate) fn close(&self) {
        // Why it can't be written is told by then, and the log has it.
        self.write_out().unwrap_or_default();
        block(|| drop(lock(&self.0.machine).take()));
    }

    pub(crate) fn position(&self) -> io::Result<Position> {
        self.with(|machine| {
            machine.position()?.map_or_else(|| Ok(Position::default()), |bytes| decode_position(&bytes))
        })
    }

    /// Has entries written soon.
    pub(crate) fn apply(&self, entries: Vec<Vec<u8>>, position: &Position) -> io::Result<()> {
        if self.0.failed.borrow().is_some() {
            return Err(self.is_gone());
        }
        let mut waiting = lock(&self.0.waiting);
        waiting.bytes += entries.iter().map(Vec::len).sum::<usize>();
        waiting.entries.extend(entries);
        waiting.position = Some(position.clone());
        let is_full = waiting.bytes > WAITING_MAX;
        drop(waiting);
        self.0.any_waits.send_if_modified(|any| !std::mem::replace(any, true));
        if is_full { self.write_out() } else { Ok(()) }
    }

    pub(crate) fn snapshot(&self) -> io::Result<Snapshot> {
        self.with(|machine| {
            if machine.position()?.is_none() {
                machine.apply(&[], &encode_versioned(&Position::default()))?;
            }
            let copy = machine.snapshot()?;
            let (last_log_id, last_membership) = decode_position(&copy.position())?;
            let meta = SnapshotMeta { last_log_id, last_membership };
            Ok(Snapshot { meta, snapshot: SnapshotSource::Made(copy) })
        })
    }
}

/// The store's adapter to openraft's state machine interface.
pub(crate) struct StateMachine {
    store: Store,
    copies: SnapshotFiles,
    position: Position,
}

impl StateMachine {
    pub(crate) fn new(store: Store, copies: SnapshotFiles) -> io::Result<Self> {
        Ok(Self { position: store.position()?, store, copies })
    }

    fn apply_group(&mut self, group: Vec<EntryResponder<Types>>) -> io::Result<()> {
        let mut data = Vec::with_capacity(group.len());
        let mut waiting = Vec::with_capacity(group.len());
        for (entry, responder) in group {
            self.position.0 = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(entry) if entry.0.is_empty() => {}
                EntryPayload::Normal(entry) => data.push(Arc::unwrap_or_clone(entry.0)),
                EntryPayload::Membership(new) => {
                    self.position.1 = Membership::new(Some(entry.log_id), new);
                }
            }
            waiting.extend(responder);
        }
        self.store.apply(data, &self.position)?;
        waiting.into_iter().for_each(|responder| responder.send(()));
        Ok(())
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = SnapshotSource;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        self.snapshot()
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotSource;
    type SnapshotBuilder = Store;

    async fn applied_state(&mut self) -> Result<Position, io::Error> {
        Ok(self.position.clone())
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut groups = entries.ready_chunks(GROUP_MAX);
        while let Some(group) = groups.next().await {
            self.apply_group(group.into_iter().collect::<Result<_, _>>()?)?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Store {
        self.store.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, copy: SnapshotSource) -> Result<(), io::Error> {
        let position = (meta.last_log_id, meta.last_membership.clone());
        let install =
            |file: &Path| self.store.with(|machine| machine.install(file, &encode_versioned(&position)));
        match copy {
            SnapshotSource::Received(file) => install(&file)?,
            SnapshotSource::Made(copy) => install(self.copies.write(copy).await?.path())?,
        }
        self.position = position;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        self.position.0.map(|_| self.store.snapshot()).transpose()
    }
}
