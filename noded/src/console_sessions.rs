//! Who sits at which guest's console: one user at a time.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
};

use muster_host::lock;
use uuid::Uuid;

/// The consoles that are in use.
#[derive(Debug, Default)]
pub(crate) struct ConsoleSessions(Mutex<BTreeSet<Uuid>>);

/// A user's place at a console; free again when this is dropped.
#[derive(Debug)]
pub(crate) struct ConsoleSession {
    seats: Arc<ConsoleSessions>,
    instance: Uuid,
}

impl ConsoleSessions {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<Uuid>> {
        lock(&self.0)
    }

    pub(crate) fn take(self: &Arc<Self>, instance: Uuid) -> Option<ConsoleSession> {
        self.lock().insert(instance).then(|| ConsoleSession { seats: Arc::clone(self), instance })
    }
}

impl Drop for ConsoleSession {
    fn drop(&mut self) {
        self.seats.lock().remove(&self.instance);
    }
}
