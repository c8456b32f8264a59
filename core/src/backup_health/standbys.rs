//! Derives the updates of standby instances from the configuration and the master's last listing of each followed remote.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::tasks::{BackupTask, Next};
use crate::{
    model::{Cluster, Instance},
    names::{InstanceName, RemoteName},
    offsite::{Following, Interest, Offer, REMOTE_FAILURES_MAX, Remote, StandbyState, TaskKey, TaskKind},
    ops::{SiteRestore, StandbyUpdate},
    text::duration,
};

/// The result of listing a followed remote. Only the master's memory has it.
#[derive(Debug, Clone, Default)]
pub struct Poll {
    /// The start of the last listing that has succeeded.
    pub listed_ms: Option<u64>,
    /// By the UUID of the source.
    pub offers: BTreeMap<Uuid, Offer>,
    /// Why the last listing has failed.
    pub error: Option<String>,
}

struct Survey<'a> {
    cluster: &'a Cluster,
    remote: &'a Remote,
    poll: &'a Poll,
    now_ms: u64,
}

/// Lists the listing of each followed remote, and the update or creation of each standby instance.
pub fn tasks(cluster: &Cluster, polls: &BTreeMap<RemoteName, Poll>, now_ms: u64) -> Vec<BackupTask> {
    let (mut tasks, unlisted) = (Vec::new(), Poll::default());
    for remote in cluster.offsite.remotes.values() {
        let poll = polls.get(&remote.name).filter(|_| remote.following().is_some());
        let survey = Survey { cluster, remote, poll: poll.unwrap_or(&unlisted), now_ms };
        if remote.following().is_some() {
            let task = survey.task(TaskKind::Follow, None, survey.poll.listed_ms);
            tasks.push(BackupTask { fault: survey.poll.error.clone(), ..task });
        }
        for instance in cluster.instances.values() {
            if let Some(held) = instance.standby.as_deref().filter(|it| it.remote == remote.name) {
                tasks.push(survey.update(instance, held));
            }
        }
        tasks.extend(
            missing(cluster, remote, survey.poll, Interest::Wanted, now_ms).map(|it| survey.creation(it)),
        );
    }
    tasks
}

/// Iterates over the offers of one kind whose sources have no standby instance.
pub fn missing<'a>(
    cluster: &Cluster,
    remote: &'a Remote,
    poll: &'a Poll,
    interest: Interest,
    now_ms: u64,
) -> impl Iterator<Item = &'a Offer> + use<'a> {
    let mut followed = BTreeSet::new();
    if !poll.offers.is_empty() {
        followed.extend(cluster.instances.values().filter_map(|it| Some(it.standby.as_ref()?.source)));
    }
    poll.offers
        .values()
        .filter(move |it| !followed.contains(&it.source) && remote.interest_in(it, now_ms) == interest)
}

impl Survey<'_> {
    /// Returns a task that is not due.
    fn task(
        &self,
        kind: TaskKind,
        instance: Option<(Uuid, &InstanceName)>,
        last_ms: Option<u64>,
    ) -> BackupTask {
        BackupTask {
            key: TaskKey::new(kind, &self.remote.name, instance.map(|(uuid, _)| uuid)),
            instance: instance.map(|(_, name)| name.clone()),
            remote: Some(self.remote.name.clone()),
            last_ms,
            due_ms: None,
            next: None,
            fault: None,
        }
    }

    fn due(&self, mut task: BackupTask, op: StandbyUpdate, instance: Option<&Instance>) -> BackupTask {
        let failure =
            self.cluster.offsite.failure(&task.key).map(|it| format!("job {}: {}", it.job, it.error));
        task.fault = failure.or(task.fault);
        task.due_ms = Some(self.now_ms);
        task.next = Some(Box::new(Next {
            op: op.into(),
            node: SiteRestore::reader(self.cluster, self.remote).clone(),
            primary: instance.map(|it| it.primary.clone()),
            // The age of the data tells when an update is overdue.
            window_ms: u64::MAX,
            parallel: self.remote.parallel,
            cohort: None,
            may_wait: false,
        }));
        task
    }

    fn update(&self, instance: &Instance, held: &StandbyState) -> BackupTask {
        let mut task =
            self.task(TaskKind::Standby, Some((instance.uuid, &instance.name)), Some(held.data_ms));
        let offer = self.poll.offers.get(&held.source);
        let limit_ms = self.remote.following().map_or(Following::default().max_age_ms, |it| it.max_age_ms);
        if held.age_ms(self.now_ms) > limit_ms {
            let cause = offer.and_then(|it| it.passed_over.as_ref()).map(|why| format!("; {why}"));
            task.fault = Some(format!(
                "it has {}, and the limit is {}{}",
                held.describe(self.now_ms),
                duration(limit_ms),
                cause.unwrap_or_default()
            ));
        }
        let Some(offer) = offer else { return task };
        // An update that was submitted after the listing knows the remote better.
        let is_news = Some(held.checked_ms) < self.poll.listed_ms || held.checked_ms > self.now_ms;
        if held.is_applied && !(is_news && offer.replaces(held)) {
            return task;
        }
        self.due(task, StandbyUpdate::of(&self.remote.name, offer, Some(&instance.name)), Some(instance))
    }

    fn creation(&self, offer: &Offer) -> BackupTask {
        let task = self.task(TaskKind::Standby, Some((offer.source, &offer.name)), None);
        // A further failure would displace another, whose task would then be repeated without a pause.
        if self.remote.state.failures.len() >= REMOTE_FAILURES_MAX
            && self.cluster.offsite.failure(&task.key).is_none()
        {
            let fault =
                "too many others have failed: remove the cause, and run gnt-backup standby follow again";
            return BackupTask { fault: Some(fault.to_owned()), ..task };
        }
        self.due(task, StandbyUpdate::of(&self.remote.name, offer, None), None)
    }
}
