//! The watcher's state, which the services read: the restart histories, what each guest waits for, and the pause.
//!
//! A history changes in memory first, and the reconciler stores it at the end of its pass. The pause is stored first.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use muster_core::{
    edit::ConfigPart,
    model::{Cluster, Instance},
    names::InstanceName,
};
use muster_host::lock;
use muster_proto::v1;
use tokio::sync::Notify;
use tonic::Status;

use super::{
    attempts::{Attempts, Phase},
    decide::Wait,
};
use crate::{
    driver::Command,
    leader::{
        cluster_handle::ClusterHandle,
        reconcile::{Timer, millis},
    },
    store::{Batch, Records, ValueError, decode, encode, keys, with_prefix},
};

/// The shared state of automatic restarts.
#[derive(Default)]
pub(crate) struct Watcher {
    restarts: Mutex<Restarts>,
    pause: Arc<Mutex<Option<Timer>>>,
    /// Held while the pause is written, so that removing an expired one cannot remove its successor.
    writing_pause: tokio::sync::Mutex<()>,
    /// Wakes the reconciler.
    pub(super) changed: Notify,
}

/// The instances that have failed.
#[derive(Default)]
pub(super) struct Restarts {
    histories: BTreeMap<InstanceName, Attempts>,
    /// The histories that have changed since they were last stored.
    unwritten: BTreeSet<InstanceName>,
    /// The guests that were down and not started in the last pass.
    pub(super) waits: BTreeMap<InstanceName, Wait>,
}

impl Restarts {
    pub(super) fn histories(&self) -> &BTreeMap<InstanceName, Attempts> {
        &self.histories
    }

    /// Replaces or removes an instance's history.
    pub(super) fn change(
        &mut self,
        name: &InstanceName,
        change: impl FnOnce(Option<Attempts>) -> Option<Attempts>,
    ) {
        let before = self.histories.remove(name);
        let existed = before.is_some();
        self.histories.extend(change(before).map(|after| (name.clone(), after)));
        if existed || self.histories.contains_key(name) {
            self.unwritten.insert(name.clone());
        }
    }

    /// Changes an instance's history, if it has one.
    pub(super) fn update(&mut self, name: &InstanceName, update: impl FnOnce(&mut Attempts)) {
        if let Some(history) = self.histories.get_mut(name) {
            update(history);
            self.unwritten.insert(name.clone());
        }
    }

    pub(super) fn forget(&mut self, name: &InstanceName) {
        self.change(name, |_| None);
        self.waits.remove(name);
    }
}

/// Whether a history's instance still exists and is marked up.
pub(super) fn is_current(cluster: &Cluster, name: &InstanceName, history: &Attempts) -> bool {
    cluster.instances.get(name).is_some_and(|instance| instance.up && instance.uuid == history.instance)
}

impl Watcher {
    /// Loads the pause and the histories. The reconciler's first pass removes those that are obsolete.
    ///
    /// # Errors
    /// When a record can't be read.
    pub(crate) fn load(records: &Records) -> Result<Self, ValueError> {
        let mut restarts = Restarts::default();
        for (key, text) in with_prefix(records, keys::RESTART) {
            let history = decode(key, text)?;
            let name = InstanceName::parse(&key[keys::RESTART.len()..]).ok();
            restarts.histories.extend(name.map(|name| (name, history)));
        }
        let pause =
            records.get(keys::WATCHER_PAUSE).map(|text| decode(keys::WATCHER_PAUSE, text)).transpose()?;
        Ok(Watcher {
            restarts: Mutex::new(restarts),
            pause: Arc::new(Mutex::new(pause)),
            ..Watcher::default()
        })
    }

    /// Forgets everything, because the cluster is gone, and its records with it.
    pub(crate) fn clear(&self) {
        *self.restarts() = Restarts::default();
        *lock(&self.pause) = None;
    }

    /// Forgets the instances that a commit has shut down or removed. A pass could miss a shutdown that a start follows at once.
    pub(crate) fn follow(&self, cluster: &Cluster, touched: &BTreeSet<ConfigPart>) {
        let mut restarts = self.restarts();
        for part in touched {
            if let ConfigPart::Instance(name) = part
                && cluster.instances.get(name).is_none_or(|instance| !instance.up)
            {
                restarts.forget(name);
            }
        }
    }

    /// Returns the rest of the pause, if restarts are paused.
    pub(crate) fn paused_for(&self) -> Option<Duration> {
        lock(&self.pause).map(|pause| pause.remaining(Instant::now())).filter(|rest| !rest.is_zero())
    }

    /// Pauses restarts from now on, or continues them if `length` is zero. Returns when that is durable.
    ///
    /// # Errors
    /// When this daemon cannot commit.
    pub(crate) async fn set_pause(&self, handle: &ClusterHandle, length: Duration) -> Result<(), Status> {
        let _turn = self.writing_pause.lock().await;
        self.write_pause(handle, (!length.is_zero()).then(|| Timer::start(length, Instant::now()))).await?;
        self.changed.notify_one();
        Ok(())
    }

    async fn write_pause(&self, handle: &ClusterHandle, pause: Option<Timer>) -> Result<(), Status> {
        let mut batch = Batch::default();
        match &pause {
            Some(pause) => batch.put(keys::WATCHER_PAUSE.to_owned(), encode(pause)),
            None => batch.deletes.push(keys::WATCHER_PAUSE.to_owned()),
        }
        let shared = self.pause.clone();
        // The driver sets it, because the commit may happen after the caller has gone.
        let write = |reply: Box<dyn FnOnce(()) + Send>| {
            let committed = move || {
                *lock(&shared) = pause;
                reply(());
            };
            Command::Write(batch, Box::new(committed))
        };
        handle.ask(write).await
    }

    /// Stores the changed histories, and removes an expired pause, which a master with a slower clock would resume.
    pub(super) async fn store(&self, handle: &ClusterHandle) -> Result<(), Status> {
        let mut batch = Batch::default();
        {
            let mut restarts = self.restarts();
            for name in std::mem::take(&mut restarts.unwritten) {
                match restarts.histories.get(&name) {
                    Some(history) => batch.put(keys::restart(&name), encode(history)),
                    None => batch.deletes.push(keys::restart(&name)),
                }
            }
        }
        if !batch.is_empty() {
            handle.ask(|reply| Command::Write(batch, Box::new(move || reply(())))).await?;
        }
        let _turn = self.writing_pause.lock().await;
        let has_expired = lock(&self.pause).is_some_and(|pause| pause.is_over(Instant::now()));
        if has_expired { self.write_pause(handle, None).await } else { Ok(()) }
    }

    /// Whether an instance has crashed so recently that its replicas must not be overwritten yet.
    pub(crate) fn holds_resync(&self, name: &InstanceName) -> bool {
        self.restarts().histories.get(name).is_some_and(|history| history.holds_resync(Instant::now()))
    }

    /// Returns the names of the instances whose guests are down and are to be restarted.
    pub(crate) fn waiting(&self) -> BTreeSet<InstanceName> {
        let restarts = self.restarts();
        let failed =
            restarts.histories.iter().filter(|(_, history)| !matches!(history.phase, Phase::Running(_)));
        restarts.waits.keys().chain(failed.map(|(name, _)| name)).cloned().collect()
    }

    /// Describes the restarts of an instance whose guest is down or was recently restarted.
    pub(crate) fn restart_info(
        &self,
        handle: &ClusterHandle,
        cluster: &Cluster,
        instance: &Instance,
    ) -> Option<v1::RestartInfo> {
        let (history, wait) = {
            let restarts = self.restarts();
            let history = restarts.histories.get(&instance.name).filter(|it| it.instance == instance.uuid);
            (history.cloned(), restarts.waits.get(&instance.name).cloned())
        };
        if !instance.up || (history.is_none() && wait.is_none()) {
            return None;
        }
        let wait = match history.as_ref().map(|history| (history.phase, history.last_job)) {
            Some((Phase::Starting, job)) => Some(Wait::Starting(job)),
            Some((Phase::Down, _)) => Some(wait_of_failed(handle, cluster, instance, wait)),
            Some((Phase::Running(_), _)) => {
                wait.filter(|wait| !matches!(wait, Wait::Starting(_) | Wait::Backoff))
            }
            None => wait,
        };
        let now = Instant::now();
        let next_attempt = match (&wait, &history) {
            (Some(Wait::Backoff), Some(history)) => Some(history.backoff.remaining(now)),
            (Some(Wait::Secondary(_, timer)), _) => Some(timer.remaining(now)),
            (Some(_) | None, _) => None,
        };
        Some(v1::RestartInfo {
            attempts: history.as_ref().map_or(0, |history| history.backoff.attempts()),
            last_job: history.as_ref().map(|history| history.last_job),
            last_failure: history.and_then(|history| history.last_failure),
            next_attempt_in_ms: next_attempt.map(millis),
            waiting_for: wait.filter(|wait| *wait != Wait::Backoff).map(|wait| wait.to_string()),
        })
    }

    pub(super) fn restarts(&self) -> MutexGuard<'_, Restarts> {
        lock(&self.restarts)
    }
}

/// Returns what a failed instance waits for. The last pass has no verdict for it if its primary has not reported to this
/// master, and an outdated one just after its job has failed.
fn wait_of_failed(
    handle: &ClusterHandle,
    cluster: &Cluster,
    instance: &Instance,
    wait: Option<Wait>,
) -> Wait {
    let primary = &instance.primary;
    match wait.filter(|wait| !matches!(wait, Wait::Starting(_))) {
        Some(wait) => wait,
        None if cluster.nodes.get(primary).is_some_and(|node| node.offline) => Wait::Offline(primary.clone()),
        None if handle.nodes.state(primary).is_none() => Wait::Unreachable(primary.clone()),
        None => Wait::Backoff,
    }
}
