//! The list of targets, and the state of the delivery to each.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Mutex,
    time::{Duration, Instant},
};

use muster_core::{model::Cluster, problems::Finding, refusal::Refusal, verify::VerifyCode};
use muster_host::{lock, wall_clock_ms};
use muster_proto::{transport::refusal_status, v1};
use tonic::Status;
use uuid::Uuid;

use super::target::{Kind, Target};
use crate::{
    leader::{
        cluster_handle::ClusterHandle,
        events::durable::Durable,
        reconcile::{Backoff, RetryPolicy},
    },
    store::{Records, ValueError, audit::Ring, keys},
};

const TARGETS_MAX: usize = 500;
const NAME_CHARS_MAX: usize = 63;
const HOOKS: &str = "hooks";
const RETRIES: RetryPolicy = RetryPolicy { first: Duration::from_secs(2), max: Duration::from_secs(300) };
/// From this many failures in a row, a target is a problem.
const FAILURES_MIN: u32 = 2;

#[derive(Clone, Default)]
struct Attempts {
    last: Option<Instant>,
    delivered_ms: Option<u64>,
    failure: Option<(Backoff, String)>,
}

pub(crate) struct Notifier {
    pub(super) store: PathBuf,
    targets: Durable<BTreeMap<String, Target>>,
    positions: Durable<BTreeMap<Uuid, u64>>,
    attempts: Mutex<BTreeMap<Uuid, Attempts>>,
}

fn unknown(name: &str, all: &BTreeMap<String, Target>) -> Status {
    refusal_status(
        tonic::Code::NotFound,
        Refusal::unknown("notification target", &format!("{name:.80}"), all.keys().map(String::as_str)),
    )
}

fn check_new_name(name: &str, all: &BTreeMap<String, Target>) -> Result<(), String> {
    let is_label = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    if !is_label || name.len() > NAME_CHARS_MAX {
        Err(format!("its name must be up to {NAME_CHARS_MAX} letters, digits, '-', '_' and '.'"))
    } else if name == HOOKS || all.contains_key(name) {
        Err("the name is taken".to_owned())
    } else if all.len() >= TARGETS_MAX {
        Err(format!("there are already {TARGETS_MAX} targets"))
    } else {
        Ok(())
    }
}

/// Applies a request to a new target, or to a copy of the one that it names.
fn requested(
    handle: &ClusterHandle,
    all: &BTreeMap<String, Target>,
    request: &v1::SetTargetRequest,
) -> Result<Target, Status> {
    let (cluster, v1::SetTargetRequest { name, kind, settings }) = (handle.cluster()?, request);
    let (verb, base) = if kind.is_empty() {
        ("modify", Ok(all.get(name).cloned().ok_or_else(|| unknown(name, all))?))
    } else {
        ("add", check_new_name(name, all).and_then(|()| Target::new(kind, events(handle))))
    };
    let target = base.and_then(|it| it.with(&cluster, settings.clone()));
    target.map_err(|why| Status::invalid_argument(format!("cannot {verb} target {name:.80}: {why}")))
}

impl Notifier {
    pub(crate) fn load(records: &Records, store: PathBuf) -> Result<Self, ValueError> {
        let (targets, positions) =
            (Durable::load(records, keys::TARGETS)?, Durable::load(records, keys::DELIVERED)?);
        Ok(Notifier { store, targets, positions, attempts: Mutex::default() })
    }

    pub(crate) fn clear(&self) {
        self.targets.clear();
        self.positions.clear();
        lock(&self.attempts).clear();
    }

    pub(crate) fn get(&self, name: &str) -> Result<Target, Status> {
        let all = self.targets.get();
        all.get(name).cloned().ok_or_else(|| unknown(name, &all))
    }

    /// Maps all targets, the built-in one included.
    fn each<T>(&self, map: impl Fn(&str, &Target, Attempts) -> Option<T>) -> Vec<T> {
        let (stored, hooks) = (self.targets.get(), Target::default());
        let all = stored.iter().map(|(name, target)| (name.as_str(), target)).chain([(HOOKS, &hooks)]);
        all.filter_map(|(name, target)| map(name, target, self.attempts(target))).collect()
    }

    fn attempts(&self, target: &Target) -> Attempts {
        lock(&self.attempts).get(&target.uuid).cloned().unwrap_or_default()
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.each(|name, _, _| Some(name.to_owned()))
    }

    pub(crate) fn list(&self, cluster: &Cluster) -> Vec<v1::TargetInfo> {
        self.targets.get().iter().map(|(name, target)| self.info(cluster, name, target)).collect()
    }

    pub(super) fn info(&self, cluster: &Cluster, name: &str, target: &Target) -> v1::TargetInfo {
        let Attempts { delivered_ms, failure, .. } = self.attempts(target);
        let (failures, error) =
            failure.map(|(backoff, error)| (backoff.attempts(), error)).unwrap_or_default();
        let (kind, settings) = (target.kind.as_str().to_owned(), target.shown(cluster).into_iter().collect());
        v1::TargetInfo { name: name.to_owned(), kind, settings, delivered_ms, failures, error }
    }

    /// Returns the target that a request would leave.
    pub(crate) fn preview(
        &self,
        handle: &ClusterHandle,
        request: &v1::SetTargetRequest,
    ) -> Result<Target, Status> {
        requested(handle, &self.targets.get(), request)
    }

    /// Carries out a request, provided that it still leaves the target that the guards have seen.
    pub(crate) async fn set(
        &self,
        handle: &ClusterHandle,
        request: v1::SetTargetRequest,
        approved: &Target,
    ) -> Result<v1::TargetInfo, Status> {
        let (cluster, name) = (handle.cluster()?, &request.name);
        let change = |all: &mut BTreeMap<String, Target>| {
            let target = requested(handle, all, &request)?;
            if target.shown(&cluster) != approved.shown(&cluster) {
                return Err(Status::aborted(format!(
                    "target {name} was changed while the hooks ran; try again"
                )));
            }
            all.insert(name.clone(), target.clone());
            Ok(target)
        };
        let target = self.targets.update(handle, change).await?;
        self.retry_now(&target);
        Ok(self.info(&cluster, name, &target))
    }

    pub(crate) async fn remove(&self, handle: &ClusterHandle, name: &str) -> Result<v1::TargetInfo, Status> {
        let target =
            self.targets.update(handle, |all| all.remove(name).ok_or_else(|| unknown(name, all))).await?;
        lock(&self.attempts).remove(&target.uuid);
        Ok(self.info(&*handle.cluster()?, name, &target))
    }

    pub(crate) fn findings(&self, cluster: &Cluster) -> Vec<Finding> {
        self.each(|name, target, attempts| {
            let (_, error) = attempts.failure.filter(|(backoff, _)| backoff.attempts() >= FAILURES_MIN)?;
            let text = format!("delivery keeps failing: {error}");
            let depends_on = (target.kind == Kind::Hooks).then(|| cluster.master.clone());
            Some(Finding {
                error: true,
                depends_on,
                ..Finding::warning("target", name.to_owned(), VerifyCode::Notification, text)
            })
        })
    }

    /// Returns the targets that have something to get, and are not in back-off.
    pub(super) fn due(&self, handle: &ClusterHandle) -> Vec<(String, Target)> {
        let (now, events) = (Instant::now(), events(handle));
        self.each(|name, target, Attempts { last, failure, .. }| {
            let may_retry = failure.map(|(backoff, _)| backoff.is_over(now));
            let is_due = if target.kind == Kind::Heartbeat {
                may_retry == Some(true)
                    || last.is_none_or(|last| target.interval().is_ok_and(|it| now - last >= it))
            } else {
                may_retry.unwrap_or_else(|| self.position(target) < events)
            };
            is_due.then(|| (name.to_owned(), target.clone()))
        })
    }

    pub(super) fn position(&self, target: &Target) -> u64 {
        self.positions.get().get(&target.uuid).copied().unwrap_or(target.first_position)
    }

    pub(super) async fn advance(
        &self,
        handle: &ClusterHandle,
        target: &Target,
        position: u64,
    ) -> Result<(), Status> {
        let change = |all: &mut BTreeMap<Uuid, u64>| {
            let known = BTreeSet::from_iter(self.each(|_, target, _| Some(target.uuid)));
            all.insert(target.uuid, position);
            all.retain(|uuid, _| known.contains(uuid));
            Ok(())
        };
        self.positions.update(handle, change).await
    }

    /// Notes the result of an attempt: the number of messages sent, or an error.
    pub(super) fn note(&self, name: &str, target: &Target, result: &Result<usize, String>) {
        let (mut all, now) = (lock(&self.attempts), Instant::now());
        let attempts = all.entry(target.uuid).or_default();
        let before = attempts.failure.take().map(|(backoff, _)| backoff);
        attempts.last = Some(now);
        match result {
            Ok(0) => {}
            Ok(_) => attempts.delivered_ms = Some(wall_clock_ms()),
            Err(error) => {
                tracing::warn!(name, error, "could not deliver a notification");
                attempts.failure = Some((Backoff::after(RETRIES, before, now), error.clone()));
            }
        }
    }

    pub(super) fn retry_now(&self, target: &Target) {
        if let Some((backoff, _)) =
            lock(&self.attempts).get_mut(&target.uuid).and_then(|it| it.failure.as_mut())
        {
            *backoff = backoff.without_pause(Instant::now());
        }
    }
}

/// Returns the number of problem events so far.
fn events(handle: &ClusterHandle) -> u64 {
    handle.view.log().borrow().kept(Ring::Problems).end
}
