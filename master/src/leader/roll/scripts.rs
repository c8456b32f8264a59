//! Runs `node-roll.d` on a node, and tells a reboot from a failure.
//!
//! The call has one ID for its whole job. The node's journal therefore keeps the scripts from running twice, whichever master
//! asks, and even after a power loss.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use muster_core::{
    calls::Output,
    engine::{DirectoryRun, Input},
    hooks::{NodeAnswer, Objection, ROLL_DIRECTORY, ROLL_PREFIX, ScriptOutcome},
    names::NodeName,
    ops::roll_env,
    text::{duration, visible_line},
};
use muster_host::wall_clock_ms;

use super::readiness::pause;
use crate::{
    leader::cluster_handle::ClusterHandle,
    nodes::{OnProgress, RunHooks},
};

/// How long after the scripts a reboot may begin: `systemctl reboot` returns at once.
const REBOOT_GRACE: Duration = Duration::from_secs(10);
/// The exit code of a shell whose command got SIGTERM, as all do when the host shuts down.
const EXIT_TERMINATED: u8 = 143;

/// Carries out [`muster_core::calls::HostCall::CheckScripts`].
pub(crate) async fn check_scripts(handle: &ClusterHandle, nodes: &[NodeName]) -> Result<Output, String> {
    let checks = nodes.iter().map(|node| async move {
        let listed = async { handle.nodes.node(node)?.list_hooks().await }
            .await
            .map_err(|error| format!("{node}: {error}"))?;
        let has_scripts =
            listed.directories.iter().any(|it| it.name == ROLL_DIRECTORY && !it.scripts.is_empty());
        if has_scripts { Ok(()) } else { Err(no_scripts(node)) }
    });
    try_join_all(checks).await.map(|_| Output::default())
}

fn no_scripts(node: &NodeName) -> String {
    format!("{node} has no executable script in {ROLL_DIRECTORY}")
}

/// One [`muster_core::calls::HostCall::RunScripts`].
pub(crate) struct ScriptRun<'a> {
    pub(crate) handle: &'a ClusterHandle,
    pub(crate) progress: &'a OnProgress,
    pub(crate) node: NodeName,
    pub(crate) boot_id: Option<String>,
    pub(crate) expect_reboot: bool,
    pub(crate) timeout_ms: u64,
}

impl ScriptRun<'_> {
    pub(crate) async fn run(self, job: u64) -> Result<Output, String> {
        let request = self.request(job).ok_or("its job has ended")?;
        let interruption = self.scripts(&request).await?;
        let result = match (self.has_rebooted().await?, interruption) {
            (true, _) => "ran its scripts and rebooted",
            (false, Some(why)) => return Err(format!("{why}, and the host has not rebooted")),
            (false, None) if self.expect_reboot => {
                return Err(format!("the host did not reboot within {}", duration(self.timeout_ms)));
            }
            (false, None) => "ran its scripts",
        };
        Ok(Output { result: [(self.node.to_string(), result.to_owned())].into(), ..Output::default() })
    }

    fn request(&self, id: u64) -> Option<RunHooks> {
        let run = RunHooks::as_step(&self.handle.view.job(id)?.job, "roll", ROLL_PREFIX)?;
        Some(RunHooks { env: roll_env(run.env, run.policy.version, &self.node), ..run })
    }

    /// Waits for the end of the scripts. Returns the interruption, if they ended in a way that only a reboot excuses.
    async fn scripts(&self, request: &RunHooks) -> Result<Option<String>, String> {
        let (started_ms, mut lost_since) = (wall_clock_ms(), None);
        let result = loop {
            let report = self.handle.nodes.run_hooks(&self.node, request, None).await;
            // What the scripts reported before a reboot is all that will be known of them.
            if lost_since.is_none() || matches!(report.answer, NodeAnswer::Answered(_)) {
                let run = DirectoryRun::new(
                    ROLL_DIRECTORY,
                    started_ms,
                    request.policy.clone(),
                    vec![report.clone()],
                );
                self.handle.answer(Input::DirectoryRan(request.job, Box::new(run))).await;
            }
            match report.answer {
                NodeAnswer::Answered(result) => break result,
                NodeAnswer::Lost => return Ok(Some("the node has lost track of the scripts".to_owned())),
                NodeAnswer::NotReached { .. } => {
                    self.await_return(*lost_since.get_or_insert_with(Instant::now)).await?
                }
            }
        };
        let is_empty = result.scripts.is_empty();
        let Some(script) = result.scripts.into_iter().find(|script| script.outcome != ScriptOutcome::Passed)
        else {
            return result.failure.or_else(|| is_empty.then(|| no_scripts(&self.node))).map_or(Ok(None), Err);
        };
        let is_interrupted = matches!(
            script.outcome,
            ScriptOutcome::Killed { .. }
                | ScriptOutcome::Ended
                | ScriptOutcome::Lost
                | ScriptOutcome::Failed { code: EXIT_TERMINATED }
        );
        let paths = [&script.stdout, &script.stderr]
            .into_iter()
            .filter(|it| it.total_bytes > 0)
            .map(|it| format!("; see {}", it.path))
            .collect::<String>();
        let text = Objection { node: self.node.clone(), script: Some(script), reason: None }.line() + &paths;
        let text = visible_line(&text);
        if is_interrupted { Ok(Some(text)) } else { Err(text) }
    }

    /// Watches the host until it has a new boot ID, or has stayed up for long enough.
    async fn has_rebooted(&self) -> Result<bool, String> {
        let patience = if self.expect_reboot { Duration::from_millis(self.timeout_ms) } else { REBOOT_GRACE };
        let began = Instant::now();
        loop {
            let mut states = self.handle.nodes.refresh_live(std::slice::from_ref(&self.node)).await;
            match states.remove(&self.node).and_then(Result::ok).filter(|state| !state.stopping) {
                Some(state) if Some(&state.boot_id) != self.boot_id.as_ref() => return Ok(true),
                Some(_) if began.elapsed() >= patience => return Ok(false),
                Some(_) => {
                    pause(self.progress, "the scripts have ended; watching for a reboot".to_owned()).await
                }
                None => self.await_return(began).await?,
            }
        }
    }

    async fn await_return(&self, since: Instant) -> Result<(), String> {
        if since.elapsed() >= Duration::from_millis(self.timeout_ms) {
            return Err(format!("{} did not return within {}", self.node, duration(self.timeout_ms)));
        }
        pause(self.progress, "waiting for the host to return".to_owned()).await;
        Ok(())
    }
}
