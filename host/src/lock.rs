//! File locks between processes, and mutex helpers for threads.

use std::{
    fs::File,
    io,
    sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
    thread,
    time::{Duration, Instant},
};

use rustix::{
    fs::{FlockOperation, flock},
    io::Errno,
};

/// How long a lock is waited for. What a process was starting when it was killed has its files, the locked ones too, until it is
/// another program: a moment, on a busy host a longer one.
const LOCK_WAIT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(50);

/// Locks a value. A thread that panicked while it held the lock has released it: what it guards is changed in single steps, so
/// it is whole.
pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Locks a value to read it, beside others who do; as [`lock`].
pub fn lock_read<T: ?Sized>(value: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    value.read().unwrap_or_else(PoisonError::into_inner)
}

/// Locks a value to change it; as [`lock`].
pub fn lock_write<T: ?Sized>(value: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    value.write().unwrap_or_else(PoisonError::into_inner)
}

/// The lock of a file or directory, held until this is dropped or the process ends.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Locks it for this holder alone; `None` while another has it.
    ///
    /// # Errors
    /// When the filesystem has no locks.
    pub fn exclusive(file: File) -> io::Result<Option<Self>> {
        Self::take(file, FlockOperation::NonBlockingLockExclusive)
    }

    /// Locks it beside other holders who share it; `None` while one has it alone.
    ///
    /// # Errors
    /// When the filesystem has no locks.
    pub fn shared(file: File) -> io::Result<Option<Self>> {
        Self::take(file, FlockOperation::NonBlockingLockShared)
    }

    fn take(file: File, how: FlockOperation) -> io::Result<Option<Self>> {
        match flock(&file, how) {
            Ok(()) => Ok(Some(FileLock(file))),
            Err(Errno::WOULDBLOCK) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// What is locked.
    pub fn file(&self) -> &File {
        &self.0
    }
}

/// Takes a lock, and tries again for 2 s while another has it. Blocks.
///
/// # Errors
/// What `take` says in the end; at once where the lock is not the reason.
pub fn take_lock<T, E>(
    mut take: impl FnMut() -> Result<T, E>,
    is_in_use: impl Fn(&E) -> bool,
) -> Result<T, E> {
    let began = Instant::now();
    loop {
        match take() {
            Err(error) if is_in_use(&error) && began.elapsed() < LOCK_WAIT => thread::sleep(PAUSE),
            taken => return taken,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_that_is_held_for_a_moment_is_waited_for_and_another_error_is_not() {
        let mut tries = 0;
        let taken = take_lock(
            || {
                tries += 1;
                if tries < 3 { Err("in use") } else { Ok(tries) }
            },
            |error| *error == "in use",
        );
        assert_eq!(taken, Ok(3));
        let mut tries = 0;
        let failed: Result<(), &str> = take_lock(
            || {
                tries += 1;
                Err("no such directory")
            },
            |error| *error == "in use",
        );
        assert_eq!((failed, tries), (Err("no such directory"), 1));
        assert_eq!(take_lock(|| Err::<(), _>("in use"), |error| *error == "in use"), Err("in use"));
    }
}
