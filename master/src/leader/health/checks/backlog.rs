//! Reports the post runs that wait for a node, and those that it will never get (hook rule B5).

use muster_core::{
    engine::{BACKLOG_RUNS_MAX, Backlog},
    hooks::timestamp,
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
