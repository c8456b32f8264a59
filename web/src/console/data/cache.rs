//! A cache for slow queries. A refresh runs in the background, once for all pages; a page waits for it briefly, and
//! otherwise shows the previous result.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use http::StatusCode;
use muster_host::lock;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

use crate::answer::Refusal;

/// Keys in one cache; the least recently used one is evicted.
const KEYS_MAX: usize = 64;
/// After a query there is a pause of this many times its duration, within limits.
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A result that is overdue by more than this is not shown during its refresh: it would pass for the present state.
const OVERDUE_MAX: Duration = Duration::from_secs(120);
/// A refresh that no page waits for starts this much later, so that it does not slow down the page that caused it.
const START_DELAY: Duration = Duration::from_millis(300);

/// The latest result of a query; `None` while there is no recent one.
pub(crate) type Cached<T> = Option<Result<Arc<T>, Refusal>>;

/// The caller's demands on a result.
#[derive(Clone, Copy)]
pub(super) struct Freshness {
    pub(super) age_max: Duration,
    /// A result that was fetched for a lower version is out of date.
    pub(super) version: u64,
    /// The longest wait for a refresh, from its start.
    pub(super) wait_max: Duration,
}

pub(super) struct Cache<T> {
    entries: Mutex<HashMap<String, Entry<T>>>,
    refreshed: watch::Sender<()>,
}

struct Entry<T> {
    used: Instant,
    state: watch::Sender<State<T>>,
}

struct State<T> {
    last: Option<Fetched<T>>,
    /// The start of the running refresh.
    refreshing: Option<Instant>,
}

struct Fetched<T> {
    result: Result<Arc<T>, Refusal>,
    version: u64,
    ended: Instant,
    took: Duration,
}

impl<T> Fetched<T> {
    fn is_due(&self, wanted: Freshness) -> bool {
        let age = self.ended.elapsed();
        age >= (self.took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)
            && (self.result.is_err() || age >= wanted.age_max || self.version < wanted.version)
    }
}

impl<T: Send + Sync + 'static> Cache<T> {
    pub(super) fn new(refreshed: &watch::Sender<()>) -> Self {
        Self { entries: Mutex::default(), refreshed: refreshed.clone() }
    }

    /// Returns the result for a key, and runs `fetch` if it is due. That must have a timeout of its own.
    pub(super) async fn get(
        &self,
        key: &str,
        wanted: Freshness,
        fetch: impl Future<Output = Result<T, Refusal>> + Send + 'static,
    ) -> Cached<T> {
        let Some(state) = self.entry(key) else {
            return Some(Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "too many queries are running")));
        };
        let began = Instant::now();
        let is_due = state.send_if_modified(|state| {
            let is_due = state.refreshing.is_none() && state.last.as_ref().is_none_or(|it| it.is_due(wanted));
            state.refreshing = state.refreshing.or(is_due.then_some(began));
            is_due
        });
        let mut current = state.subscribe();
        if is_due {
            let refreshed = self.refreshed.clone();
            tokio::spawn(async move {
                if wanted.wait_max.is_zero() {
                    sleep(START_DELAY).await;
                }
                let result = fetch.await.map(Arc::new);
                let last =
                    Fetched { result, version: wanted.version, ended: Instant::now(), took: began.elapsed() };
                state.send_replace(State { last: Some(last), refreshing: None });
                refreshed.send_replace(());
            });
        }
        let worth_waiting = {
            let state = current.borrow();
            state.refreshing.filter(|_| state.last.as_ref().is_none_or(|last| last.took <= wanted.wait_max))
        };
        if let Some(since) = worth_waiting {
            drop(timeout_at(since + wanted.wait_max, current.wait_for(|it| it.refreshing.is_none())).await);
        }
        let is_recent =
            |last: &&Fetched<T>| last.ended.elapsed().saturating_sub(wanted.age_max) <= OVERDUE_MAX;
        current.borrow().last.as_ref().filter(is_recent).map(|last| last.result.clone())
    }

    /// Searches the results that are cached.
    pub(super) fn find(&self, is_wanted: impl Fn(&T) -> bool) -> Option<Arc<T>> {
        let result = |entry: &Entry<T>| entry.state.borrow().last.as_ref()?.result.clone().ok();
        lock(&self.entries).values().filter_map(result).find(|result| is_wanted(result))
    }

    /// Returns the state of a key; `None` if the cache is full of running queries.
    fn entry(&self, key: &str) -> Option<watch::Sender<State<T>>> {
        let (mut entries, used) = (lock(&self.entries), Instant::now());
        if entries.len() >= KEYS_MAX && !entries.contains_key(key) {
            let idle = entries.iter().filter(|(_, entry)| entry.state.borrow().refreshing.is_none());
            let oldest = idle.min_by_key(|(_, entry)| entry.used)?.0.clone();
            entries.remove(&oldest);
        }
        let empty = || Entry { used, state: watch::Sender::new(State { last: None, refreshing: None }) };
        let entry = entries.entry(key.to_owned()).or_insert_with(empty);
        entry.used = used;
        Some(entry.state.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    const PATIENT: Freshness =
        Freshness { age_max: Duration::MAX, version: 1, wait_max: Duration::from_secs(60) };
    const HASTY: Freshness = Freshness { wait_max: Duration::ZERO, ..PATIENT };

    fn skip_pause(cache: &Cache<u8>) {
        cache.entry("").unwrap().send_modify(|state| state.last.as_mut().unwrap().ended -= PAUSE_MAX);
    }

    #[tokio::test]
    async fn a_result_is_kept_until_a_newer_one_arrives() {
        let cache = Cache::new(&watch::Sender::new(()));
        assert!(cache.get("", PATIENT, ready(Err(Refusal::bad("no")))).await.unwrap().is_err());
        for (version, fetched, expected) in [(1, 10, 10), (1, 11, 10), (2, 12, 12)] {
            skip_pause(&cache);
            let found = cache.get("", Freshness { version, ..PATIENT }, ready(Ok(fetched))).await;
            assert_eq!(found, Some(Ok(Arc::new(expected))));
        }
        skip_pause(&cache);
        assert_eq!(cache.get("", Freshness { version: 3, ..HASTY }, pending()).await, Some(Ok(Arc::new(12))));
        (0..2).for_each(|_| skip_pause(&cache));
        assert_eq!(cache.get("", Freshness { age_max: Duration::ZERO, ..HASTY }, pending()).await, None);
    }

    #[tokio::test]
    async fn keys_and_running_queries_are_bounded() {
        let cache = Cache::new(&watch::Sender::new(()));
        cache.get("", PATIENT, ready(Ok(1))).await;
        for key in 0..KEYS_MAX {
            assert!(cache.find(|_| true).is_some());
            assert_eq!(cache.get(&key.to_string(), HASTY, pending()).await, None);
        }
        assert_eq!(cache.find(|_| true), None);
        assert!(cache.get("", PATIENT, ready(Ok(1))).await.unwrap().is_err());
    }
}
