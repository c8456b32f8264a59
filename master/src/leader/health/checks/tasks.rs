//! Reports the background tasks of a daemon that are disabled or stalled.

use muster_core::{names::NodeName, text::duration, verify::VerifyCode};
use muster_proto::v1;

use super::findings::Findings;

/// The same limit as in the alert `MusterTaskStalled`.
const PASS_AGE_MS_MAX: u64 = 15 * 60_000;

pub(super) fn task_findings(node: &NodeName, daemon: &str, tasks: &[v1::TaskState], findings: &mut Findings) {
    for v1::TaskState { name, pass_age_ms, disabled } in tasks {
        if let Some(why) = disabled {
            let text = format!("the task {name} of its {daemon} daemon is disabled: {why}");
            findings.error("node", node, VerifyCode::NodeTask, text);
        } else if *pass_age_ms > PASS_AGE_MS_MAX {
            let age = duration(*pass_age_ms);
            let text = format!("the task {name} of its {daemon} daemon has been in one pass for {age}");
            findings.warning("node", node, VerifyCode::NodeTask, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_task_is_reported() {
        let tasks = [("pools", 60_000), ("recovery", 3_600_000)].map(|(name, pass_age_ms)| v1::TaskState {
            name: name.to_owned(),
            pass_age_ms,
            disabled: None,
        });
        let mut findings = Findings::default();
        task_findings(&NodeName::parse("node1").unwrap(), "master", &tasks, &mut findings);
        let expected = "node1 ENODETASK: the task recovery of its master daemon has been in one pass for 1 h";
        assert_eq!(findings.lines(), [expected]);
    }
}
