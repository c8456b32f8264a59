//! Cluster-wide checks: failed cleanups and undos, blocked jobs, the epoch, the master address and the number of
//! master candidates.

use muster_core::{
    model::Cluster,
    text::{counted, on_node},
    uuids::with_names,
    verify::VerifyCode,
};

use super::{certificates::key_findings, findings::Findings, versions::candidate_findings};
use crate::leader::state::LeaderState;

/// With so many master candidates one may be lost, and another is the master within seconds.
const CANDIDATES_MIN: usize = 3;

pub(super) fn cluster_findings(term: &LeaderState, cluster: &Cluster, findings: &mut Findings) {
    for (id, cleanup) in &cluster.cleanups {
        if let Some(error) = &cleanup.last_error {
            let (what, tries) = (&cleanup.what, counted(cleanup.attempts, "time"));
            let error = with_names(error, None, Some(cluster));
            let text = format!("{what} (job {}) failed {tries}: {error}", id.job);
            findings.error("cluster", &cluster.name, VerifyCode::Cleanup, text);
            findings.last().depends_on = cleanup.call.node().cloned();
        }
    }
    for view in term.handle.view.jobs() {
        if let Some(call) = view.job.blocked_call() {
            let (id, what) = (view.job.id(), on_node(&call.text(), call.node()));
            let what = with_names(&what, None, Some(cluster));
            let text = format!(
                "job {id} was killed and is blocked: no node confirmed that this step has stopped: {what}; to \
                 abandon the job, run `gnt-job repair {id}`"
            );
            findings.error("cluster", &cluster.name, VerifyCode::Blocked, text);
        }
        for undo in view.job.failed_undos.iter().filter(|undo| !undo.repaired) {
            let text = format!(
                "job {id} could not undo: {}: {}; to retry, run `gnt-job repair {id}`",
                undo.what,
                undo.error,
                id = view.job.id()
            );
            findings.error("cluster", &cluster.name, VerifyCode::Undo, text);
        }
    }
    if let Some(why) = term.handle.why_no_jobs() {
        findings.error("cluster", &cluster.name, VerifyCode::ClusterEpoch, why);
    }
    if let (Some(address), Some(why)) = (&cluster.master_address, term.address.problem()) {
        let text = format!("does not have the master address {address}: {why}");
        findings.error("node", &cluster.master, VerifyCode::NodeNetwork, text);
    }
    candidate_findings(term, cluster, findings);
    key_findings(term, cluster, findings);
}

/// What a cluster of this size could have and has not.
pub(super) fn advice(term: &LeaderState, cluster: &Cluster) -> Option<String> {
    let (candidates, nodes) = (term.candidate.copies().len(), cluster.nodes.len());
    (candidates < CANDIDATES_MIN && nodes >= CANDIDATES_MIN).then(|| {
        format!(
            "this cluster has {}; with {CANDIDATES_MIN}, another host takes over automatically if the master fails; to add one: \
             gnt-node modify --master-candidate yes NODE",
            counted(u64::try_from(candidates).unwrap_or(u64::MAX), "master candidate")
        )
    })
}
