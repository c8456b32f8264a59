//! Reports the post runs that wait for a node, and those that it will never get (hook rule B5), and those of effects that are late or
//! have failed (O5).

use std::collections::BTreeMap;

use muster_core::{
    engine::{BACKLOG_RUNS_MAX, Backlog},
    hooks::timestamp,
    model::Cluster,
    text::counted,
    verify::VerifyCode,
};

use super::findings::Findings;

const CODE: VerifyCode = VerifyCode::NodeHookBacklog;
/// Dropped runs are reported for this long. The metrics keep counting them.
const DROPPED_REPORTED_MS: u64 = 7 * 24 * 3_600_000;

pub(super) fn backlog_findings(backlog: &Backlog, now_ms: u64, findings: &mut Findings) {
    for (node, of_node) in &backlog.nodes {
        if let Some(oldest) = backlog.oldest(node) {
            let text = format!(
                "has {} waiting for redelivery (at most {BACKLOG_RUNS_MAX} are kept); the oldest is of job {}, committed {}",
                counted(of_node.jobs.len(), "post hook run"),
                oldest.job,
                timestamp(oldest.committed_ms)
            );
            findings.warning("node", node, CODE, text);
        }
        if of_node.dropped > 0 && now_ms.saturating_sub(of_node.dropped_ms) < DROPPED_REPORTED_MS {
            let text = format!(
                "will never get {}: its backlog overflowed, or it could not run them; the last, of job {}, was dropped {}; \
                 `gnt-hooks run` repeats a script of a job",
                counted(of_node.dropped, "post hook run"),
                of_node.dropped_job,
                timestamp(of_node.dropped_ms)
            );
            findings.warning("node", node, CODE, text);
        }
    }
}

/// Runs normally wait for seconds.
const LATE_AFTER_MS: u64 = 60_000;

pub(super) fn effect_run_findings(
    cluster: &Cluster,
    backlog: &Backlog,
    now_ms: u64,
    findings: &mut Findings,
) {
    let mut by_script: BTreeMap<&str, Vec<(u64, &str)>> = BTreeMap::new();
    for record in backlog.failures.values() {
        for (script, failure) in &record.scripts {
            by_script.entry(script).or_default().push((record.job, &failure.text));
        }
    }
    for (script, failures) in by_script {
        let Some((job, why)) = failures.last() else { continue };
        let text =
            format!("{script} has failed for {}, last for job {job}: {why}", counted(failures.len(), "job"));
        findings.warning("cluster", &cluster.name, VerifyCode::HookPost, text);
    }
    if let Some(first) =
        backlog.next_effect_run().filter(|run| now_ms.saturating_sub(run.queued_ms) >= LATE_AFTER_MS)
    {
        let text = format!(
            "has {} of effects waiting, the first for job {} since {}: see gnt-hooks post list",
            counted(backlog.effect_runs.len(), "post run"),
            first.job,
            timestamp(first.queued_ms)
        );
        findings.warning("cluster", &cluster.name, VerifyCode::HookPost, text);
    }
}
