//! The checkers on jobs: locks, verdicts, steps, commits, results.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use muster_core::{
    edit::{ConfigPart, Edit},
    engine::{ErrorKind, Job, JobBrief, Outcome, Stage},
    hooks::{HookPhase, OnUnreachable},
    model::{Cluster, CopyState},
    ops::{Op, StepKind},
};
use muster_master::{
    driver::Released,
    store::{decode, keys},
};

use super::{
    check::Checker,
    disk::Applied,
    event::{Delivery, Request},
    process::node_id,
    tracks::{Track, is_committed, is_partly_done, outcome},
    witness::{Said, pre_step},
    world::Simulation,
};

/// A job's scripts are gone this long after its end was published and its node is connected, in milliseconds.
const ENDED_WITHIN_MS: u64 = 15_000;

/// What the keys of the configuration's records begin with.
const CONFIGURATION: [&str; 9] = [
    keys::CLUSTER,
    keys::SECURITY_GROUP,
    keys::NODE,
    keys::INSTANCE,
    keys::EXPORT,
    keys::IMAGE,
    keys::CLIENT,
    keys::CLEANUP,
    keys::ROLL,
];

impl Simulation {
    /// After every event.
    pub(crate) fn check_all(&mut self) {
        if std::mem::take(&mut self.tracks.is_changed) {
            self.check_exclusive_locks();
            self.check_finished_hold_no_lock();
            self.check_blocked_hold_locks();
        }
        self.check_killed_stop();
        self.check_no_script_under_finished_job();
        self.check_guest_runs_once();
    }

    fn check_exclusive_locks(&mut self) {
        if let Some((one, other, name)) = self.tracks.conflict() {
            let what = format!("jobs {one} and {other} have both begun and hold {name}");
            self.context.violate(Checker::ExclusiveLockHasOneHolder, what);
        }
        let table = self.process.as_ref().map(|process| process.driver.engine().locks().check());
        if let Some(Err(what)) = table {
            self.context.violate(Checker::ExclusiveLockHasOneHolder, what);
        }
    }

    fn check_finished_hold_no_lock(&mut self) {
        let Some(process) = &self.process else { return };
        let locks = process.driver.engine().locks();
        let ended = self.tracks.jobs.iter().filter(|(_, track)| track.ended.is_some());
        let holder = ended.map(|(id, _)| *id).find(|id| locks.holds(*id) || locks.waits_for(*id).is_some());
        let mut deferred = process.driver.engine().jobs().filter(|job| job.is_deferred()).map(Job::id);
        if let Some(id) = holder.or_else(|| deferred.find(|id| locks.holds(*id))) {
            let what = format!("job {id} is over or deferred, and has locks");
            self.context.violate(Checker::FinishedJobHoldsNoLock, what);
        }
    }

    fn check_no_script_under_finished_job(&mut self) {
        let Some(process) = &self.process else { return };
        let now = self.context.now();
        for node in self.nodes.iter().filter(|node| node.reachable() && !node.lies) {
            let Some(link) = process.links.get(&node.id) else { continue };
            // Hook rule B4: a node that gets a job's post run late is not told to end that job's scripts.
            let is_late = |job: u64| {
                process.backlog.has(&node.name, job) || self.context.witness.late.contains(&(job, node.id))
            };
            for (job, call) in node.scripts().filter(|(job, _)| !is_late(*job)) {
                let ended = self.tracks.jobs.get(&job).and_then(|track| track.ended.as_ref());
                let Some((_, ended_ms)) = ended else { continue };
                if now > link.since_ms.max(node.reachable_since_ms).max(*ended_ms) + ENDED_WITHIN_MS {
                    let what = format!("{} runs {call}, whose job is over since {ended_ms}", node.name);
                    return self.context.violate(Checker::NoScriptUnderFinishedJob, what);
                }
            }
        }
    }

    /// A request reaches a node: a post script may start only when its job's commit can't be lost any more.
    pub(crate) fn see_delivery(&mut self, delivery: &Delivery) {
        let Request::Hooks(call) = &delivery.request else { return };
        if call.phase != HookPhase::Post || call.id.tells_of_end() {
            return;
        }
        let key = keys::job(call.id.job);
        let disk = self.disk.clone();
        let disk = disk.borrow();
        let text = disk.durable(&key).or_else(|| disk.durable_archived(&key));
        let job = text.and_then(|text| decode::<Job>(&key, text).ok());
        let is_late = call.env.get(muster_core::hooks::DELAY_VARIABLE).is_some();
        if is_late {
            self.context.witness.late.insert((call.id.job, super::process::node_id(&call.node)));
        }
        let is_durable = job.is_some_and(|job| {
            job.is_unlocked() || job.stage() == Some(&Stage::PostHooks) || is_late && job.committed
        });
        if !is_durable {
            let what = format!("{} reaches {} before its commit is durable", delivery.wire, call.node);
            self.context.violate(Checker::PostFollowsDurableCommit, what);
        }
    }

    /// Commits that the store has applied: each by the newest master.
    pub(crate) fn see_commits(&mut self, applied: &[Applied]) {
        for commit in applied {
            let last = self.tracks.last_master;
            if commit.incarnation < last {
                let what = format!("master {} commits in the term of master {last}", commit.incarnation);
                self.context.violate(Checker::EpochHasOneMaster, what);
            }
            self.tracks.last_master = last.max(commit.incarnation);
        }
    }

    /// What a flush has made durable.
    pub(crate) fn see_released(&mut self, released: &Released, applied: &[Applied]) {
        let mut allowed: BTreeSet<String> = BTreeSet::new();
        let before = self.those_ready(&released.jobs);
        for job in &released.jobs {
            if self.track(job) {
                allowed.extend(keys_of_edits(job));
            }
            allowed.extend(key_of_checked_replicas(job));
            allowed.extend(released.cluster.iter().flat_map(|cluster| keys_of_lost_replicas(job, cluster)));
            allowed
                .extend(released.cluster.iter().filter_map(|cluster| key_of_withdrawn_upload(job, cluster)));
        }
        // A new master clears the drained and offline marks of its node, in the commit that names it.
        if let Some(cluster) = &released.cluster
            && self.tracks.master_node.replace(cluster.master.clone()).as_ref() != Some(&cluster.master)
            && cluster.nodes.get(&cluster.master).is_some_and(|node| !node.drained && !node.offline)
        {
            allowed.insert(keys::node(&cluster.master));
        }
        self.check_begun(&before);
        self.check_repairs(&released.jobs);
        for id in &released.archived {
            if let Some(track) = self.tracks.jobs.get_mut(id) {
                track.is_archived = true;
            }
        }
        for key in applied.iter().flat_map(|commit| &commit.keys) {
            if !CONFIGURATION.iter().any(|prefix| key.starts_with(prefix)) {
                continue;
            }
            let cleanup = key.strip_prefix(keys::CLEANUP).and_then(|id| id.split('.').next()?.parse().ok());
            let of_cleanup =
                cleanup.and_then(|job: u64| self.tracks.jobs.get(&job)).is_some_and(|t| t.is_committed);
            let is_global = *key == keys::CLUSTER && !released.touched.is_empty();
            if !of_cleanup && !is_global && !allowed.contains(key) {
                let jobs: Vec<u64> = released.jobs.iter().map(Job::id).collect();
                let what = format!("{key} is changed, and none of the jobs {jobs:?} commits that");
                self.context.violate(Checker::FailureChangesNothing, what);
            }
        }
    }

    /// Follows one job; whether it is committed now and was not before.
    fn track(&mut self, job: &Job) -> bool {
        self.tracks.is_changed = true;
        let now = self.context.now();
        let id = job.id();
        self.track_undos(job);
        self.track_waits(job);
        self.see_plan(job);
        self.see_failed_switchover(job);
        let ended = outcome(job);
        let (asked, asked_depends) = self.clients.asked_for(job);
        let track = self.tracks.jobs.entry(id).or_insert_with(|| Track {
            locks: job.submission.locks(),
            has_begun: false,
            begun_ms: None,
            is_committed: false,
            asked_by: None,
            ended: None,
            over: None,
            is_blocked: false,
            is_archived: false,
            priority: asked,
            depends: asked_depends,
        });
        track.locks = job.submission.locks();
        track.has_begun = job.started_ms.is_some() && !job.is_unlocked();
        if job.started_ms.is_some() || job.deferral.is_some() {
            track.begun_ms.get_or_insert(now);
        }
        if job.stage() == Some(&Stage::PreHooks) {
            track.asked_by = job.masters.last().cloned();
        }
        track.is_blocked = job.is_blocked();
        let was_over = track.over;
        track.over = track.over.or(job.ending());
        let is_committed = is_committed(job);
        let is_new = is_committed && !track.is_committed;
        let was_committed = track.is_committed;
        track.is_committed |= is_committed;
        let before = track.ended.as_ref().map(|(outcome, _)| outcome.clone());
        let text = ended.map(|outcome| format!("{outcome:?}"));
        if let (None, Some(text)) = (&before, &text) {
            track.ended = Some((text.clone(), now));
            self.context.witness.ended_ms.insert(id, now);
            let kind = match ended {
                Some(Outcome::Error(error)) => error.kind.as_str(),
                Some(Outcome::Canceled) if job.killed => "killed",
                Some(Outcome::Success | Outcome::Canceled) | None => text,
            };
            let outcome = format!("{} {}", job.submission.op.row().op_id, kind.to_lowercase());
            *self.tracks.outcomes.entry(outcome).or_default() += 1;
        }
        let is_other = before.is_some() && before != text;
        if is_other || (was_over.is_some() && was_over != job.ending()) {
            let what = format!("job {id} ended as {before:?}, {was_over:?} and now is {text:?}");
            self.context.violate(Checker::ResultSurvives, what);
        }
        let is_without_success = matches!(ended, Some(Outcome::Error(_) | Outcome::Canceled));
        if is_without_success && (was_committed || job.committed) && !job.killed && !is_partly_done(job) {
            let what = format!("job {id} was committed and ended as {text:?}");
            self.context.violate(Checker::FailureChangesNothing, what);
        }
        if is_new && job.placement.as_ref().is_some_and(|it| it.denials > 0) {
            *self.tracks.outcomes.entry("placed after a denial".to_owned()).or_default() += 1;
        }
        if is_new {
            self.see_first_commit(job);
        }
        is_new
    }

    fn see_first_commit(&mut self, job: &Job) {
        self.check_verdict(job);
        self.check_steps(job);
        self.see_rollback(job);
        self.see_reinstallation(job);
        self.see_restore(job);
        self.see_upload(job);
    }

    fn check_verdict(&mut self, job: &Job) {
        let Some(prepared) = job.prepared().filter(|prepared| prepared.hook_prefix.is_some()) else { return };
        let track = self.tracks.jobs.get(&job.id());
        let begun_ms = track.and_then(|track| track.begun_ms);
        let master = track.and_then(|track| track.asked_by.clone());
        let hooks = job.submission.op.row().hooks_in(prepared.policy.version);
        let asks_master = hooks.and_then(|hooks| hooks.pre_on).is_some_and(|on| on.starts_with("the master"));
        if let Some(master) =
            master.as_ref().filter(|master| asks_master && !prepared.nodes.pre.contains(master))
        {
            let what = format!("job {} is committed, and the guard on {master} was not asked", job.id());
            self.context.violate(Checker::MasterWasAsked, what);
        }
        for name in &prepared.nodes.pre {
            // Not asked again after a restart (hook rule R6).
            if self.tracks.offline_ms.get(name).is_some_and(|offline_ms| Some(*offline_ms) >= begun_ms) {
                continue;
            }
            let node = node_id(name);
            if self.nodes[node].lies {
                // It may have told the next master something else.
                continue;
            }
            let round = job.deferral.as_ref().map_or(0, |it| it.round)
                + job.placement.as_ref().map_or(0, |it| it.denials);
            let place = (job.id(), pre_step(round), node);
            let is_required = Some(name) == master.as_ref() && prepared.policy.master_required;
            let may_be_silent = prepared.policy.unreachable == OnUnreachable::Allow && !is_required;
            let is_silent = self.context.witness.unreached.contains(&place);
            let said = self.context.witness.said.get(&place).copied();
            let is_allowed = match said {
                Some(Said::Allowed) => true,
                Some(Said::Lost) => may_be_silent,
                Some(Said::Denied) | None => may_be_silent && is_silent,
            };
            if !is_allowed {
                let what =
                    format!("job {} is committed, {name} said {said:?}, silent: {is_silent}", job.id());
                self.context.violate(Checker::CommitFollowsVerdict, what);
            }
        }
    }

    fn check_steps(&mut self, job: &Job) {
        let steps = job.prepared().map(|prepared| &prepared.plan.steps[..]).unwrap_or_default();
        for (index, step) in steps.iter().enumerate() {
            let must_be_done = match step.kind {
                StepKind::Undoable { .. }
                | StepKind::Harmless
                | StepKind::ChecksCopies { .. }
                | StepKind::Final => true,
                StepKind::Optional { .. } | StepKind::Attempted { .. } | StepKind::Kept { .. } => false,
            };
            if must_be_done && !self.context.witness.done.contains(&(job.id(), index.to_string())) {
                let what = format!("job {} is committed, step {index} was not carried out", job.id());
                self.context.violate(Checker::CommitFollowsSteps, what);
            }
        }
    }

    /// What a starting master finds: nothing that was told or finished is missing.
    pub(crate) fn see_loaded(&mut self, cluster: Option<&Cluster>, jobs: &[Job], finished: &[Arc<JobBrief>]) {
        if let Some(cluster) = cluster {
            self.check_configuration(cluster);
            self.see_offline(cluster);
        }
        let requests = jobs.iter().map(|job| (job.id(), &job.submission.request_id));
        let requests: BTreeMap<u64, &String> =
            requests.chain(finished.iter().map(|job| (job.id, &job.request_id))).collect();
        let disk = self.disk.clone();
        let disk = disk.borrow();
        let stored = |id: u64| disk.durable_archived(&keys::job(id));
        for job in self.clients.jobs.values() {
            if !requests.contains_key(job) && stored(*job).is_none() && !self.tracks.is_archived(*job) {
                let what = format!("job {job} was submitted and is not in the store");
                self.context.violate(Checker::SubmissionSurvives, what);
            }
        }
        let present: BTreeMap<u64, &Job> = jobs.iter().map(|job| (job.id(), job)).collect();
        let ended = self.tracks.jobs.iter().filter(|(_, track)| track.ended.is_some());
        for id in ended.map(|(id, _)| *id).collect::<Vec<_>>() {
            match present.get(&id) {
                Some(job) if !job.done() => {
                    let what = format!("job {id} was over and is not over in the store");
                    self.context.violate(Checker::ResultSurvives, what);
                }
                // It left something undone.
                Some(_) => {}
                None => self.check_archived(id, stored(id)),
            }
        }
        let mut seen: BTreeMap<&str, u64> = BTreeMap::new();
        for (id, request) in requests.into_iter().filter(|(_, request)| !request.is_empty()) {
            if let Some(first) = seen.insert(request, id) {
                let what = format!("request {request} is job {first} and job {id}");
                self.context.violate(Checker::RequestMakesOneJob, what);
            }
        }
        for job in jobs {
            self.track(job);
        }
        // The master may have died before it could tell of their end.
        for brief in finished {
            if self.tracks.jobs.get(&brief.id).is_none_or(|track| track.ended.is_none()) {
                let text = stored(brief.id);
                let job = text.and_then(|text| decode::<Job>(&keys::job(brief.id), text).ok());
                if let Some(job) = job {
                    self.track(&job);
                }
            }
        }
        let now = self.context.now();
        self.tracks.stopping_ms.values_mut().for_each(|since_ms| *since_ms = now);
    }
}

/// Returns the record in which a job marks the replicas that it finds out of sync, even if it then fails.
fn key_of_checked_replicas(job: &Job) -> Option<String> {
    job.prepared()?.plan.steps.iter().find_map(|step| {
        let StepKind::ChecksCopies { check } = &step.kind else { return None };
        Some(keys::instance(&check.instance))
    })
}

/// Returns the records of the replicas to which a job has failed to copy. They are marked stale before it commits.
fn keys_of_lost_replicas(job: &Job, cluster: &Cluster) -> Vec<String> {
    let lost = job.lost_replicas();
    let owners = cluster.instances.values().filter(|instance| {
        instance.replicas().any(|it| lost.contains(&it.volume.name) && it.state == CopyState::Stale)
    });
    owners.map(|instance| keys::instance(&instance.name)).collect()
}

/// Returns the record of the generation whose upload was denied or canceled, once it no longer waits for that upload.
fn key_of_withdrawn_upload(job: &Job, cluster: &Cluster) -> Option<String> {
    let Op::BackupUpload(upload) = &job.submission.op else { return None };
    let is_rejected = match job.phase.outcome()? {
        Outcome::Canceled => true,
        Outcome::Error(error) => error.kind == ErrorKind::Denied,
        Outcome::Success => false,
    };
    let export = upload.find(cluster).ok()?;
    (is_rejected && export.pending_upload().is_none()).then(|| keys::export(export.uuid))
}

/// The records that a job's commit may write.
fn keys_of_edits(job: &Job) -> BTreeSet<String> {
    let Some(prepared) = job.prepared() else { return BTreeSet::new() };
    let optional = prepared.plan.steps.iter().flat_map(|step| match &step.kind {
        StepKind::Optional { edits } => &edits[..],
        StepKind::Undoable { .. }
        | StepKind::Harmless
        | StepKind::ChecksCopies { .. }
        | StepKind::Attempted { .. }
        | StepKind::Kept { .. }
        | StepKind::Final => &[],
    });
    let touched: Vec<ConfigPart> = prepared.plan.edits.iter().chain(optional).map(Edit::touched).collect();
    touched.into_iter().filter_map(key_of).collect()
}

fn key_of(touched: ConfigPart) -> Option<String> {
    match touched {
        ConfigPart::Globals => Some(keys::CLUSTER.to_owned()),
        ConfigPart::Node(name) => Some(keys::node(&name)),
        ConfigPart::Instance(name) => Some(keys::instance(&name)),
        ConfigPart::Export(uuid) => Some(keys::export(uuid)),
        ConfigPart::Image(name) => Some(keys::image(&name)),
        ConfigPart::Trash(uuid) => Some(keys::trash(uuid)),
        ConfigPart::SecurityGroup(name) => Some(keys::security_group(&name)),
        ConfigPart::Client(name) => Some(keys::client(&name)),
        ConfigPart::Access(key) => Some(keys::access(&key)),
        ConfigPart::Cleanup(id) => Some(keys::cleanup(id)),
        ConfigPart::Group(uuid) => Some(keys::group(uuid)),
        ConfigPart::Network(uuid) => Some(keys::network(uuid)),
        ConfigPart::Pools => Some(keys::POOLS.to_owned()),
        ConfigPart::BackupSchedules => Some(keys::BACKUP_SCHEDULES.to_owned()),
        ConfigPart::Remotes => Some(keys::REMOTES.to_owned()),
        ConfigPart::BackupHistory(uuid) => Some(keys::backup_history(uuid)),
        ConfigPart::Unconfirmed => Some(keys::UNCONFIRMED.to_owned()),
        ConfigPart::Transition => Some(keys::TRANSITION.to_owned()),
        ConfigPart::Roll => Some(keys::ROLL.to_owned()),
        ConfigPart::ClusterTags => Some(keys::CLUSTER_TAGS.to_owned()),
        ConfigPart::All | ConfigPart::Destroyed => None,
    }
}
