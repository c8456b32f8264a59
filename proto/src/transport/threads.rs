//! Separate server threads for rate-limited callers. The daemon's own work runs on other threads, so it never waits behind
//! their requests or handshakes, however many there are.
use std::{io, thread::available_parallelism};

use tokio::runtime::{Builder, Handle, Runtime};

/// So much nicer they are than the daemon's own threads: of a busy processor they get a tenth of what those get.
const NICE: i32 = 10;
/// Handlers that wait for a disk, at a time; more wait for their turn.
const BLOCKING_MAX: usize = 16;

/// A thread pool with half as many threads as there are CPUs. What runs on them ends with this.
pub(super) struct Threads {
    pub(super) handle: Handle,
    /// Until the end.
    runtime: Option<Runtime>,
}

impl Threads {
    pub(super) fn new() -> io::Result<Self> {
        let count = available_parallelism().map_or(1, |processors| processors.get().div_ceil(2));
        // Not by an addition in each thread: one that another of them starts would add to what it inherits.
        let priority = rustix::process::getpriority_process(None)? + NICE;
        let mut runtime = Builder::new_multi_thread();
        runtime.worker_threads(count).max_blocking_threads(BLOCKING_MAX).thread_name("callers");
        runtime.on_thread_start(move || {
            // Without it they are as fast as the others.
            rustix::process::setpriority_process(None, priority).ok();
        });
        let runtime = runtime.enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
