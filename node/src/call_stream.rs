//! The events of a running call, and their subscribers.
//!
//! Events are stored once, in the call, and each subscriber has a position in them. No event is lost, no subscriber
//! waits for another, and nothing queues up for a subscriber that does not read.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use futures::Stream;
use muster_host::lock;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Most events kept of a run: far more than a directory has scripts. Later ones are in the answer alone.
const EVENTS_KEPT_MAX: usize = 4096;

/// An item that a subscriber receives from a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallItem<E, A> {
    /// Something happened.
    Event(E),
    /// It is done; the last item.
    Answer(A),
    /// Its end is unknown; the last item.
    Lost,
}

/// The outcome of a run.
#[derive(Debug, Clone)]
pub(crate) enum End<A> {
    Answer(A),
    Lost,
}

/// The events of a run.
pub(crate) struct EventLog<E> {
    log: Mutex<Log<E>>,
    changed: watch::Sender<()>,
}

struct Log<E> {
    kept: Vec<E>,
    /// The newest report of progress and how many there were.
    progress: Option<E>,
    progress_count: u64,
}

impl<E> EventLog<E> {
    fn new() -> Self {
        let log = Log { kept: Vec::new(), progress: None, progress_count: 0 };
        EventLog { log: Mutex::new(log), changed: watch::Sender::new(()) }
    }

    pub(crate) fn keep(&self, event: E) {
        let mut log = self.lock();
        if log.kept.len() < EVENTS_KEPT_MAX {
            log.kept.push(event);
        }
        drop(log);
        self.changed.send_replace(());
    }

    pub(crate) fn progress(&self, event: E) {
        let mut log = self.lock();
        log.progress = Some(event);
        log.progress_count += 1;
        drop(log);
        self.changed.send_replace(());
    }

    fn lock(&self) -> MutexGuard<'_, Log<E>> {
        lock(&self.log)
    }
}

/// A running call.
pub(crate) struct Running<E, A> {
    pub(crate) job: u64,
    pub(crate) cancel: CancellationToken,
    pub(crate) events: Arc<EventLog<E>>,
    /// Cancelled when the end was journaled and told.
    pub(crate) ended: CancellationToken,
    end: OnceLock<End<A>>,
}

impl<E, A> Running<E, A> {
    pub(crate) fn new(job: u64) -> Self {
        let events = Arc::new(EventLog::new());
        let (cancel, ended) = (CancellationToken::new(), CancellationToken::new());
        Running { job, cancel, events, ended, end: OnceLock::new() }
    }

    /// Tells the end to all who listen.
    pub(crate) fn finish(&self, end: End<A>) {
        assert!(self.end.set(end).is_ok(), "a run ends once");
        self.events.changed.send_replace(());
        self.ended.cancel();
    }
}

/// A subscriber's view of a call: its past and future events, and its outcome.
pub struct CallStream<E, A> {
    source: Source<E, A>,
}

enum Source<E, A> {
    Running {
        running: Arc<Running<E, A>>,
        changed: watch::Receiver<()>,
        kept_seen: usize,
        progress_seen: u64,
    },
    Ended(Option<CallItem<E, A>>),
}

impl<E, A> CallStream<E, A> {
    /// A call that needs no run.
    pub fn answered(answer: A) -> Self {
        Self::ended(CallItem::Answer(answer))
    }

    pub(crate) fn ended(item: CallItem<E, A>) -> Self {
        CallStream { source: Source::Ended(Some(item)) }
    }

    pub(crate) fn running(running: Arc<Running<E, A>>) -> Self {
        let changed = running.events.changed.subscribe();
        CallStream { source: Source::Running { running, changed, kept_seen: 0, progress_seen: 0 } }
    }
}

impl<E: Clone, A: Clone> CallStream<E, A> {
    /// The last item of a call that was over before; what it told is in its answer.
    pub(crate) fn take_end(&mut self) -> Option<CallItem<E, A>> {
        match &mut self.source {
            Source::Ended(item) => item.take(),
            Source::Running { .. } => None,
        }
    }

    /// The next item; `None` after the last. Nothing is lost if this is not awaited to its end.
    pub async fn next(&mut self) -> Option<CallItem<E, A>> {
        loop {
            let item = match &mut self.source {
                Source::Ended(item) => return item.take(),
                Source::Running { running, changed, kept_seen, progress_seen } => {
                    // First, so that nothing that happens from here on is slept through.
                    changed.borrow_and_update();
                    // Before the log: what happened before the end is in it by then.
                    let end = running.end.get();
                    // By itself, so that the lock is not held while this waits.
                    let event = unseen(&running.events.lock(), kept_seen, progress_seen);
                    match (event, end) {
                        (Some(event), _) => return Some(CallItem::Event(event)),
                        (None, Some(End::Answer(answer))) => CallItem::Answer(answer.clone()),
                        (None, Some(End::Lost)) => CallItem::Lost,
                        (None, None) => {
                            changed.changed().await.expect("the sender lives in the run that is held here");
                            continue;
                        }
                    }
                }
            };
            self.source = Source::Ended(Some(item));
        }
    }

    /// Waits for the last item.
    pub async fn end(mut self) -> CallItem<E, A> {
        loop {
            match self.next().await {
                Some(CallItem::Event(_)) => {}
                Some(last) => return last,
                None => unreachable!("the last item was not taken before"),
            }
        }
    }

    /// The items as a stream.
    pub fn into_stream(self) -> impl Stream<Item = CallItem<E, A>> {
        futures::stream::unfold(self, |mut stream| async { Some((stream.next().await?, stream)) })
    }
}

fn unseen<E: Clone>(log: &Log<E>, kept_seen: &mut usize, progress_seen: &mut u64) -> Option<E> {
    if let Some(event) = log.kept.get(*kept_seen) {
        *kept_seen += 1;
        return Some(event.clone());
    }
    if *progress_seen < log.progress_count {
        *progress_seen = log.progress_count;
        return log.progress.clone();
    }
    None
}

#[cfg(test)]
mod tests {
    use std::{hint::spin_loop, time::Duration};

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn an_end_at_any_moment_is_heard() {
        for round in 0..60_000 {
            let running = Arc::new(Running::<(), u32>::new(1));
            let listener = tokio::spawn(CallStream::running(running.clone()).end());
            // The end comes earlier and later while the listener begins.
            for _ in 0..round % 4_000 {
                spin_loop();
            }
            running.finish(End::Answer(round));
            let heard = timeout(Duration::from_secs(10), listener).await.expect("it is told").unwrap();
            assert_eq!(heard, CallItem::Answer(round));
        }
    }
}
