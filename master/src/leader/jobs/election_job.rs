//! The job that reports an unrequested change of master, so that the site's hooks run as they do for a requested
//! failover.

use std::sync::Arc;

use muster_core::{
    engine::{Job, JobBrief, Now, Priority, Stage, Submission, elected},
    model::Cluster,
    names::NodeName,
    ops::{MasterFailover, Op, SubmitContext},
};
use uuid::Uuid;

/// Who asks for what nobody asked for.
const USER: &str = "muster-masterd";

/// The job that tells of it; `None` where this host was the master before, or where a job that makes it the master goes on.
/// `next_job` is the first number that is free.
pub(crate) fn job(
    cluster: &Cluster,
    local: &NodeName,
    jobs: &[Job],
    finished: &[Arc<JobBrief>],
    next_job: u64,
    now_ms: u64,
) -> Option<Job> {
    let op = Op::MasterFailover(MasterFailover { new_master: local.clone() });
    // One that has not left its pre scripts behind is refused now, and tells nobody.
    let is_asked =
        |job: &Job| job.submission.op == op && !matches!(job.stage(), None | Some(Stage::PreHooks));
    if cluster.master == *local || jobs.iter().any(is_asked) {
        return None;
    }
    let used = jobs.iter().map(Job::id).chain(finished.iter().map(|job| job.id)).max().unwrap_or(0);
    let submission = Submission {
        id: next_job.max(used + 1),
        uuid: Uuid::new_v4(),
        op,
        user: USER.to_owned(),
        reason: format!("{} is no longer the master", cluster.master),
        dry_run: false,
        request_id: String::new(),
        context: SubmitContext {
            now_ms,
            caller: Some(muster_core::access::Caller::system(USER).into()),
            ..SubmitContext::default()
        },
        depends: Vec::new(),
        priority: Priority::default(),
        parent: None,
    };
    Some(elected(cluster, submission, Now { wall_ms: now_ms, mono_ms: 0 }))
}
