//! The list of targets, and the state of the delivery to each.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Mutex,
    time::Instant,
};

use muster_core::{model::Cluster, problems::Finding, refusal::Refusal, verify::VerifyCode};
use muster_host::lock;
use muster_proto::{transport::refusal_status, v1};
use tonic::Status;
use uuid::Uuid;

use super::{
    attempts::Attempts,
    failure::Failure,
    send::Outcome,
    target::{Kind, Target},
};
use crate::{
    leader::{cluster_handle::ClusterHandle, events::durable::Durable},
    store::{Records, ValueError, audit::Ring, keys},
};

const TARGETS_MAX: usize = 500;
const NAME_CHARS_MAX: usize = 63;
const HOOKS: &str = "hooks";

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
    let (cluster, v1::SetTargetRequest { name, kind, settings, .. }) = (handle.cluster()?, request);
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

    pub(super) fn attempts(&self, target: &Target) -> Attempts {
        lock(&self.attempts).get(&target.uuid).cloned().unwrap_or_default()
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.each(|name, _, _| Some(name.to_owned()))
    }

    pub(crate) fn list(&self, cluster: &Cluster) -> Vec<v1::TargetInfo> {
        self.targets.get().iter().map(|(name, target)| self.info(cluster, name, target)).collect()
    }

    pub(super) fn info(&self, cluster: &Cluster, name: &str, target: &Target) -> v1::TargetInfo {
        let attempts = self.attempts(target);
        let (delivered_ms, failures) = (attempts.delivered_ms, attempts.failures());
        let error = attempts.error(Instant::now()).unwrap_or_default().to_owned();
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
            let (text, error) = attempts.problem(Instant::now())?;
            let depends_on = (target.kind == Kind::Hooks).then(|| cluster.master.clone());
            Some(Finding {
                error,
                depends_on,
                ..Finding::warning("target", name.to_owned(), VerifyCode::Notification, text)
            })
        })
    }

    /// Returns the targets that have something to get, and are not in back-off.
    pub(super) fn due(&self, handle: &ClusterHandle) -> Vec<(String, Target)> {
        let (now, events) = (Instant::now(), events(handle));
        self.each(|name, target, attempts| {
            let is_due = if target.kind == Kind::Heartbeat {
                target.interval().is_ok_and(|interval| attempts.is_heartbeat_due(interval, now))
            } else {
                let may_remind =
                    target.repeat().is_ok_and(|it| it.is_some_and(|it| attempts.is_search_due(it, now)));
                attempts.is_due(may_remind || self.position(target) < events, now)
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

    /// Notes the result of an attempt, which is `None` if there was nothing to send.
    pub(super) fn note(&self, name: &str, target: &Target, result: Option<Result<Outcome, Failure>>) {
        match &result {
            None | Some(Ok(Outcome::Delivered)) => {}
            Some(Ok(Outcome::Shortened(reason))) => tracing::warn!(name, reason, "shortened a notification"),
            Some(Ok(Outcome::Lost(error)) | Err(Failure { reason: error, .. })) => {
                tracing::warn!(name, error, "could not deliver a notification");
            }
        }
        lock(&self.attempts).entry(target.uuid).or_default().note(result, Instant::now());
    }

    pub(super) fn note_reminder(&self, target: &Target) {
        lock(&self.attempts).entry(target.uuid).or_default().reminded = Some(Instant::now());
    }

    pub(super) fn retry_now(&self, target: &Target) {
        if let Some(attempts) = lock(&self.attempts).get_mut(&target.uuid) {
            attempts.reset(Instant::now());
        }
    }
}

/// Returns the number of problem events so far.
fn events(handle: &ClusterHandle) -> u64 {
    handle.view.log().borrow().kept(Ring::Problems).end
}
