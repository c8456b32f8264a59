//! Tracks which guest consoles are in use, allowing one user per console.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
};

use muster_host::lock;
use uuid::Uuid;

/// The consoles that are in use.
#[derive(Debug, Default)]
pub(crate) struct ConsoleSessions(Mutex<BTreeSet<Uuid>>);

/// A user's exclusive session on a console, released on drop.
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
