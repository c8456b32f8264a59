//! The checks that the master schedules as jobs: when each is due, and how it last ended.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    backup_health::evidence::error_line,
    engine::{Ending, Job},
    hooks::HooksVersion,
    model::Cluster,
    names::{InstanceName, NodeName, RemoteName},
    ops::{BackupVerify, ClusterVerify, Op, Operation, RemoteCheck, Row},
    problems::{Finding, Owner},
    time_zone::DAY_MS,
    verify::VerifyCode,
};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// The site's own checks, in `cluster-verify-post.d`.
    Site,
    /// The backups that a node stores under a name.
    Backups(InstanceName, NodeName),
    /// All data of a remote. It sorts before [`Check::Remote`], which it includes.
    RemoteData(RemoteName),
    Remote(RemoteName),
}

impl Check {
    /// Whether jobs of this operation can be checks.
    pub fn is_row(row: &Row) -> bool {
        [ClusterVerify::ROW.op_id, BackupVerify::ROW.op_id, RemoteCheck::ROW.op_id].contains(&row.op_id)
    }

    /// Returns the check that an operation carries out in full.
    pub fn of(op: &Op) -> Option<Check> {
        if let Op::BackupVerify(BackupVerify { instance, node, generation: None }) = op {
            return Some(Check::Backups(instance.clone(), node.clone()));
        }
        if let Op::RemoteCheck(RemoteCheck { name, read_data, .. }) = op {
            return Some(if *read_data {
                Check::RemoteData(name.clone())
            } else {
                Check::Remote(name.clone())
            });
        }
        matches!(op, Op::ClusterVerify(_)).then_some(Check::Site)
    }

    pub fn op(&self) -> Op {
        let remote =
            |name: &RemoteName, read_data| RemoteCheck { name: name.clone(), read_data, accept_loss: false };
        match self {
            Check::Site => ClusterVerify {}.into(),
            Check::Backups(instance, node) => {
                BackupVerify { instance: instance.clone(), node: node.clone(), generation: None }.into()
            }
            Check::RemoteData(name) => remote(name, true).into(),
            Check::Remote(name) => remote(name, false).into(),
        }
    }

    /// Returns the node that reads the data.
    pub fn node<'a>(&'a self, cluster: &'a Cluster) -> Option<&'a NodeName> {
        match self {
            Check::Site => None,
            Check::Backups(_, node) => Some(node),
            Check::RemoteData(name) | Check::Remote(name) => Some(&cluster.offsite.remotes.get(name)?.node),
        }
    }

    /// Returns the parameter that schedules it.
    pub fn parameter(&self) -> &'static str {
        match self {
            Check::Site => "verify_every",
            Check::Backups(..) => "verify_backups_every",
            Check::RemoteData(_) => "read_remotes_every",
            Check::Remote(_) => "check_remotes_every",
        }
    }
}

/// Lists the checks that the settings ask for, each with its interval.
fn scheduled(cluster: &Cluster) -> BTreeMap<Check, u64> {
    let (upkeep, mut all) = (cluster.defaults.upkeep(), BTreeMap::new());
    if let (Some(every_ms), HooksVersion::V2) = (upkeep.verify_every.0, cluster.hooks.version) {
        all.insert(Check::Site, every_ms);
    }
    if let Some(every_ms) = upkeep.verify_backups_every.0 {
        // The present name covers the backups from before a rename.
        let names = BTreeMap::from_iter(cluster.instances.values().map(|it| (Some(it.uuid), &it.name)));
        let present = cluster.exports.values().filter(|it| !it.is_missing);
        let stored =
            BTreeSet::from_iter(present.map(|it| (*names.get(&it.owner).unwrap_or(&&it.instance), &it.node)));
        all.extend(
            stored.into_iter().map(|(name, node)| (Check::Backups(name.clone(), node.clone()), every_ms)),
        );
    }
    // A read-only remote belongs to another cluster, which checks it.
    for remote in cluster.offsite.remotes.values().filter(|it| !it.is_read_only) {
        all.extend(upkeep.read_remotes_every.0.map(|ms| (Check::RemoteData(remote.name.clone()), ms)));
        all.extend(upkeep.check_remotes_every.0.map(|ms| (Check::Remote(remote.name.clone()), ms)));
    }
    all
}

/// Whether the configuration records damage that a check would only find again. That is a problem of its own.
fn has_known_damage(cluster: &Cluster, check: &Check) -> bool {
    match check {
        Check::Site | Check::Remote(_) => false,
        Check::Backups(name, node) => {
            cluster.exports_named(name.as_str(), node).iter().any(|it| it.is_damaged || it.is_missing)
        }
        Check::RemoteData(name) => {
            cluster.offsite.remotes.get(name).is_some_and(|it| it.state.damage.is_some())
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Attempt {
    check: Check,
    job: u64,
    at_ms: u64,
    error: Option<String>,
    /// Whether it has left evidence of damage in the configuration.
    found_damage: bool,
}

/// The last attempt of each scheduled check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckLog {
    /// Sorted by check.
    attempts: Vec<Attempt>,
    /// The log has seen the ends of all jobs with lower numbers.
    pub next_job: u64,
}

impl CheckLog {
    fn last(&self, check: &Check) -> Option<&Attempt> {
        self.attempts.binary_search_by(|it| it.check.cmp(check)).ok().map(|index| &self.attempts[index])
    }

    /// Takes note of finished jobs, and forgets the checks that are no longer scheduled.
    ///
    /// A user's check counts if it has passed. Its failure may be a mere mistake, and the user has seen it.
    pub fn record<'a>(&mut self, cluster: &Cluster, jobs: impl IntoIterator<Item = &'a Job>) {
        let mut attempts = BTreeMap::from_iter(self.attempts.drain(..).map(|it| (it.check.clone(), it)));
        for job in jobs {
            let (Some(check), brief) = (Check::of(&job.submission.op), job.brief()) else { continue };
            let has_passed = brief.ending == Some(Ending::Success);
            let is_newer = attempts.get(&check).is_none_or(|last| last.job < brief.id);
            if brief.dry_run || !is_newer || !(has_passed || job.submission.is_by_master()) {
                continue;
            }
            let why =
                brief.error.map_or_else(|| "the job was canceled".to_owned(), |it| error_line(&it.line()));
            let attempt = Attempt {
                check: check.clone(),
                job: brief.id,
                at_ms: brief.ended_ms.unwrap_or(brief.submitted_ms),
                error: (!has_passed).then_some(why),
                found_damage: !has_passed && has_known_damage(cluster, &check),
            };
            if let Check::RemoteData(name) = &check {
                let included = Check::Remote(name.clone());
                attempts.insert(included.clone(), Attempt { check: included, ..attempt.clone() });
            }
            attempts.insert(check, attempt);
        }
        let scheduled = scheduled(cluster);
        self.attempts = attempts.into_values().filter(|it| scheduled.contains_key(&it.check)).collect();
    }

    /// Lists the checks that are due, the longest overdue first. One that has never run counts from `began_ms`.
    pub fn due(&self, cluster: &Cluster, began_ms: u64, now_ms: u64) -> Vec<Check> {
        let mut due = Vec::new();
        for (check, every_ms) in scheduled(cluster) {
            let (last_ms, pause_ms) = match (self.last(&check), &check) {
                (Some(last), _) if last.error.is_some() && !last.found_damage => {
                    (last.at_ms, every_ms.min(DAY_MS))
                }
                (Some(last), _) => (last.at_ms, every_ms),
                (None, Check::RemoteData(name) | Check::Remote(name)) => {
                    (cluster.offsite.remotes[name].added_ms, every_ms)
                }
                (None, Check::Site | Check::Backups(..)) => (began_ms, every_ms),
            };
            if is_due(last_ms, pause_ms, now_ms) {
                due.push((last_ms.min(now_ms), check));
            }
        }
        due.sort();
        due.into_iter().map(|(_, check)| check).collect()
    }

    /// Reports the checks that have failed. That of a remote is in its state instead, as for any job.
    pub fn findings(&self, cluster: &Cluster) -> Vec<Finding> {
        let mut findings = Vec::new();
        for Attempt { check, job, error, found_damage, .. } in &self.attempts {
            let Some(error) = error else { continue };
            match check {
                Check::Site => {
                    let text = format!("the site's scheduled checks have failed (job {job}): {error}");
                    let finding = Finding::warning(
                        "cluster",
                        cluster.name.to_string(),
                        VerifyCode::ClusterVerify,
                        text,
                    );
                    findings.push(Finding { error: true, ..finding });
                }
                // Once the damaged backups are removed, nothing is left to report.
                Check::Backups(name, node) if !found_damage || has_known_damage(cluster, check) => {
                    let text = format!(
                        "the scheduled check of its backups on {node} has failed (job {job}): {error}; to repeat it, run \
                         gnt-backup verify -n {node} {name}"
                    );
                    let owner = cluster.instances.get(name).map(|it| Owner {
                        instance: it.uuid,
                        project: it.project,
                        project_name: cluster.project_name(it.project).to_owned(),
                    });
                    let finding =
                        Finding::warning("instance", name.to_string(), VerifyCode::InstanceVerify, text);
                    findings.push(Finding {
                        error: *found_damage,
                        owner,
                        depends_on: Some(node.clone()),
                        ..finding
                    });
                }
                Check::Backups(..) | Check::RemoteData(_) | Check::Remote(_) => {}
            }
        }
        findings
    }
}

/// Whether a pause has passed. A time from a clock that was far ahead must not suspend a check.
pub fn is_due(last_ms: u64, pause_ms: u64, now_ms: u64) -> bool {
    last_ms + pause_ms <= now_ms || last_ms > now_ms + DAY_MS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        engine::{JobPhase, MASTER_USER, Outcome, Submission},
        ops::examples,
        params::{Overrides, UpkeepParams},
    };

    fn cluster() -> Cluster {
        let mut cluster = examples::with_remote();
        cluster.defaults.upkeep = Overrides::from_pairs(UpkeepParams::ADVISED).unwrap();
        cluster.hooks.version = HooksVersion::V1;
        cluster
    }

    fn day(cluster: &Cluster, day: u64) -> u64 {
        cluster.offsite.remotes[&examples::remote_name()].added_ms + day * DAY_MS
    }

    fn due(log: &CheckLog, cluster: &Cluster, at: u64) -> String {
        let due = log.due(cluster, day(cluster, 0), day(cluster, at));
        Vec::from_iter(BTreeSet::from_iter(due.iter().map(Check::parameter))).join(" ")
    }

    fn job(id: u64, check: &Check, user: &str, outcome: Outcome, at_ms: u64) -> Job {
        let mut job = Job::new(Submission { user: user.to_owned(), ..Submission::example(id, check.op()) });
        (job.phase, job.ended_ms) = (JobPhase::Done { outcome, prepared: None }, Some(at_ms));
        job
    }

    #[test]
    fn each_check_is_due_after_its_interval_and_reading_a_remote_checks_it_too() {
        let (cluster, mut log) = (cluster(), CheckLog::default());
        assert_eq!(due(&log, &cluster, 6), "");
        assert_eq!(due(&log, &cluster, 7), "check_remotes_every");
        assert_eq!(due(&log, &cluster, 90), "check_remotes_every read_remotes_every verify_backups_every");
        let read = Check::RemoteData(examples::remote_name());
        log.record(&cluster, [&job(1, &read, "alice", Outcome::Success, day(&cluster, 90))]);
        assert_eq!(due(&log, &cluster, 96), "verify_backups_every");
        assert_eq!(due(&log, &cluster, 10), "check_remotes_every read_remotes_every", "the clock was ahead");
        assert_eq!(due(&CheckLog::default(), &examples::with_remote(), 900), "", "an upgraded cluster");
    }

    #[test]
    fn a_failed_check_is_reported_and_repeated_daily_until_one_passes() {
        let (cluster, mut log) = (cluster(), CheckLog::default());
        let check = Check::Backups(examples::instance_name("web1"), examples::node_name("node2"));
        let is_due =
            |log: &CheckLog, at| log.due(&cluster, day(&cluster, 0), day(&cluster, at)).contains(&check);
        log.record(&cluster, [&job(1, &check, "alice", Outcome::Canceled, day(&cluster, 30))]);
        assert!(is_due(&log, 30) && log.findings(&cluster).is_empty());
        log.record(&cluster, [&job(2, &check, MASTER_USER, Outcome::Canceled, day(&cluster, 30))]);
        assert!(!is_due(&log, 30) && is_due(&log, 31));
        assert_eq!(log.findings(&cluster)[0].code, VerifyCode::InstanceVerify);
        log.record(&cluster, [&job(3, &check, "alice", Outcome::Success, day(&cluster, 30))]);
        assert!(!is_due(&log, 59) && is_due(&log, 60) && log.findings(&cluster).is_empty());
    }
}
