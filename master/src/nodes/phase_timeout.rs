//! Terminates a hook phase that runs on a node for longer than the sum of its scripts' timeouts. A correct node would
//! have killed the scripts itself, so this one is misbehaving.

use std::time::Duration;

use muster_core::{
    engine::GlobalRun,
    hooks::{HookPolicy, OwnLimits, SCRIPTS_MAX},
};
use muster_proto::v1;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Code;

use super::{client::NodeClient, error::CallError, hooks::RunHooks, limits::words};

impl NodeClient {
    /// Returns once the run has taken longer than its scripts may, and has been ended. Which scripts there are is asked only
    /// after a while, as most runs are short.
    pub(super) async fn run_too_long(&self, run: &RunHooks) -> CallError {
        let began = Instant::now();
        let room = self.inner.shared.limits().scripts;
        let limit = loop {
            sleep(room).await;
            let listed = self.list_hooks().await;
            let limit = room + run.limit(&listed.clone().unwrap_or_default(), room / 6);
            // One that does not tell has the time of one script to do so.
            if listed.is_ok() || began.elapsed() >= limit {
                break limit;
            }
        };
        sleep_until(began + limit).await;
        tracing::warn!(node = %self.name(), call = run.call_id, "scripts ran for longer than their timeouts allow");
        let ended = self.end_job(run.job, std::slice::from_ref(&run.call_id)).await;
        let ended =
            ended.map_or_else(|error| format!("; they may still be running: {error}"), |_| String::new());
        let limit = words(limit);
        let text = format!(
            "its scripts did not finish within {limit}, which exceeds the sum of their timeouts{ended}"
        );
        CallError::refused(Code::DeadlineExceeded, text)
    }
}

impl RunHooks {
    /// How long its scripts may take, one after the other, each with some room: one that is killed has 2 s to end before.
    fn limit(&self, listed: &v1::ListHooksResponse, room: Duration) -> Duration {
        let own = (!self.prefix.is_empty()).then(|| (self.phase.directory(&self.prefix), &self.policy));
        let global = self.global.iter().flat_map(GlobalRun::directories);
        own.into_iter().chain(global).map(|(name, policy)| directory_limit(&name, policy, listed, room)).sum()
    }
}

fn directory_limit(
    name: &str,
    policy: &HookPolicy,
    listed: &v1::ListHooksResponse,
    room: Duration,
) -> Duration {
    let bounds = policy.limit_bounds(name);
    let directory = listed.directories.iter().find(|directory| directory.name == name);
    let scripts = directory.map(|directory| directory.scripts.as_slice()).unwrap_or_default();
    let limits = scripts.iter().take(SCRIPTS_MAX).map(|script| {
        let own = script.own_limits.unwrap_or_default();
        let own = OwnLimits { warn_ms: own.warn_timeout_ms, kill_ms: own.kill_timeout_ms };
        Duration::from_millis(bounds.applied(own).1) + room
    });
    // One that was removed while it runs is not listed any more.
    let sum = limits.sum::<Duration>().max(Duration::from_millis(bounds.kill_ms) + room);
    policy.budget_ms.map_or(sum, |budget_ms| sum.min(Duration::from_millis(budget_ms) + room))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_may_take_as_long_as_its_scripts_together() {
        let script = |kill_timeout_ms| v1::HookScript {
            own_limits: Some(v1::OwnLimits { kill_timeout_ms, warn_timeout_ms: None }),
            ..v1::HookScript::default()
        };
        let name = "node-add-pre.d".to_owned();
        let scripts = vec![script(None), script(Some(7_000))];
        let directory = v1::HookDirectory { name: name.clone(), scripts, ..v1::HookDirectory::default() };
        let listed =
            v1::ListHooksResponse { directories: vec![directory], ..v1::ListHooksResponse::default() };
        let policy = HookPolicy { kill_ms: 60_000, ..HookPolicy::default() };
        let limit_s =
            |name, policy| directory_limit(name, policy, &listed, Duration::from_secs(10)).as_secs();
        assert_eq!(limit_s(&name, &policy), 87);
        assert_eq!(limit_s("node-add-post.d", &policy), 70);
        assert_eq!(limit_s(&name, &HookPolicy { budget_ms: Some(20_000), ..policy.clone() }), 30);
    }
}
