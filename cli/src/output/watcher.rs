//! Output of `gnt-cluster watcher`. The sentences about the pause are Ganeti's.

use std::collections::BTreeMap;

use muster_proto::v1::{WaitingInstance, WatcherInfo};
use serde_json::{Value, json};

use super::text::{counted, duration, rfc3339, visible_line};

pub(crate) const CONTINUED: &str = "The watcher is no longer paused.";

pub(crate) fn pause_text(info: &WatcherInfo) -> String {
    match info.paused_until_ms {
        Some(until_ms) => format!("The watcher is paused until {}.", time(until_ms)),
        None => "The watcher is not paused.".to_owned(),
    }
}

pub(crate) fn info_text(info: &WatcherInfo) -> String {
    let default = if info.restarts_by_default {
        "Automatic restarts are on by default."
    } else {
        "Automatic restarts are off by default; to enable them, run: gnt-cluster modify -B on_failure=restart"
    };
    let mut lines = vec![pause_text(info), default.to_owned()];
    if !info.waiting.is_empty() {
        lines.push("Waiting for a restart:".to_owned());
    }
    lines.extend(info.waiting.iter().flat_map(waiting_lines));
    if info.waiting_omitted > 0 {
        lines.push(format!("  and {} more", info.waiting_omitted));
    }
    lines.extend(recovery_lines(info));
    lines.iter().map(|line| format!("{}\n", visible_line(line))).collect()
}

fn recovery_lines(info: &WatcherInfo) -> Vec<String> {
    let suspended = "Recovery is suspended because the store may lack commits; to end that, run: gnt-cluster watcher continue";
    let mut lines = Vec::from_iter(info.recovery_suspended.then(|| suspended.to_owned()));
    lines.extend((!info.node_recoveries.is_empty()).then(|| "Recovery:".to_owned()));
    lines.extend(
        BTreeMap::from_iter(&info.node_recoveries)
            .iter()
            .map(|(name, state)| format!("  node {name} {state}")),
    );
    lines.extend(
        BTreeMap::from_iter(&info.instance_recoveries)
            .iter()
            .map(|(name, state)| format!("  instance {name}: {state}")),
    );
    lines
}

fn waiting_lines(instance: &WaitingInstance) -> Vec<String> {
    let restart = instance.restart.clone().unwrap_or_default();
    let attempts = (restart.attempts > 0).then(|| format!("{} so far", counted(restart.attempts, "attempt")));
    let next = restart
        .next_attempt_in_ms
        .map(|ms| format!("next attempt in {}", duration(ms.div_ceil(1000).max(1).saturating_mul(1000))));
    let facts: Vec<String> = [attempts, next, restart.waiting_for].into_iter().flatten().collect();
    let mut lines = vec![format!("  {} on {}: {}", instance.name, instance.primary, facts.join("; "))];
    lines.extend(restart.last_failure.map(|failure| format!("    last failure: {failure}")));
    lines.extend(restart.last_job.map(|job| format!("    last job: {job}")));
    lines
}

pub(crate) fn json(info: &WatcherInfo) -> Value {
    let waiting = info.waiting.iter().map(|instance| {
        let restart = instance.restart.clone().unwrap_or_default();
        json!({
            "name": instance.name,
            "pnode": instance.primary,
            "attempts": restart.attempts,
            "last_job": restart.last_job,
            "last_failure": restart.last_failure,
            "next_attempt_in_ms": restart.next_attempt_in_ms,
            "waiting_for": restart.waiting_for,
        })
    });
    json!({
        "paused": info.paused_until_ms.is_some(),
        "paused_until": info.paused_until_ms.map(time),
        "restarts_by_default": info.restarts_by_default,
        "waiting": waiting.collect::<Vec<_>>(),
        "waiting_omitted": info.waiting_omitted,
        "recovery_suspended": info.recovery_suspended,
        "node_recoveries": info.node_recoveries,
        "instance_recoveries": info.instance_recoveries,
    })
}

/// Formats a time in whole seconds.
fn time(ms: u64) -> String {
    rfc3339(ms - ms % 1000)
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::RestartInfo;

    use super::*;

    #[test]
    fn info_lists_the_waiting_instances() {
        let restart = Some(RestartInfo {
            attempts: 2,
            last_job: Some(7),
            last_failure: Some("denied\x1b".to_owned()),
            next_attempt_in_ms: Some(8_200),
            waiting_for: None,
        });
        let waiting = vec![WaitingInstance { name: "web1".to_owned(), primary: "node2".to_owned(), restart }];
        let info = WatcherInfo {
            paused_until_ms: Some(1_500),
            restarts_by_default: true,
            waiting,
            waiting_omitted: 3,
            ..WatcherInfo::default()
        };
        let expected = [
            "The watcher is paused until 1970-01-01T00:00:01Z.",
            "Automatic restarts are on by default.",
            "Waiting for a restart:",
            "  web1 on node2: 2 attempts so far; next attempt in 9 s",
            "    last failure: denied\\u{1b}",
            "    last job: 7",
            "  and 3 more",
        ];
        assert_eq!(info_text(&info).lines().collect::<Vec<_>>(), expected);
    }
}
