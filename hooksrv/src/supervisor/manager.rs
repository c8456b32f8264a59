//! Supervisor management in the daemon: starts supervisors, finds those of a previous daemon, and kills their leftover
//! processes.

use std::path::Path;
use std::sync::Arc;

use muster_core::hooks::{HookResult, ScriptResult};
use muster_host::{ProcessId, await_without_argument, end_remains, error_chain};
use muster_node::{CallContext, CallError, CallId, CallRegistry, LostCall, Work, blocking};

use super::{
    follow::{self, RunReport, Supervisor},
    pool::Pool,
    request::{SupervisorProgram, SupervisorRequest, VERSION},
    run_dir::{LockedReport, RunDir, RunOwner, SupervisorError},
};
use crate::{
    output::CallOutput,
    run::{HookRequest, HookRunner, Plan},
};

/// The call registry for hook runs.
pub type HookCalls = CallRegistry<ScriptResult, HookResult>;

/// The supervisors of a node's hook runs.
#[derive(Debug)]
pub struct HookSupervisors {
    runner: Arc<HookRunner>,
    pool: Pool,
}

impl HookSupervisors {
    /// Supervisors that run what the runner plans.
    pub fn new(runner: Arc<HookRunner>, program: SupervisorProgram) -> Arc<Self> {
        Arc::new(HookSupervisors { runner, pool: Pool::new(program) })
    }

    pub fn runner(&self) -> &Arc<HookRunner> {
        &self.runner
    }

    /// Opens the registry of hook calls. Runs of an earlier daemon that go on are followed; what is left of others is
    /// ended before this returns.
    ///
    /// # Errors
    /// When the journal can't be read, or it can't be told whether a run goes on.
    pub async fn open_calls(self: &Arc<Self>, journal: &Path) -> Result<HookCalls, CallError> {
        CallRegistry::open_with(journal, async |lost| self.resume(lost).await).await
    }

    /// The work of a new call: starts its supervisor and follows it.
    pub(crate) fn work(self: &Arc<Self>, plan: Plan, request: HookRequest) -> Work<ScriptResult, HookResult> {
        let supervisors = Arc::clone(self);
        Box::new(move |context| {
            Box::pin(async move {
                // The supervisor holds the plan's set and trees as well, but only once it has begun.
                let _in_use = plan.in_use();
                let id = context.id().clone();
                let request = SupervisorRequest {
                    version: VERSION,
                    call: id.clone(),
                    plan,
                    request,
                    config: supervisors.runner.config_for_supervisor(),
                    program: supervisors.pool.program.clone(),
                    is_rest: false,
                };
                let run = KeptRun { id, run_dir: request.run_dir() };
                match supervisors.start(&request).await {
                    Ok((supervisor, output)) => run.follow(supervisors, supervisor, &context, output).await,
                    // Nothing ran: that is an answer (R3).
                    Err(error) => Some(failure(error_chain(&error))),
                }
            })
        })
    }

    /// Creates a run's directory and hands the run to a supervisor.
    ///
    /// # Errors
    /// Nothing runs then.
    async fn start(&self, request: &SupervisorRequest) -> Result<(Supervisor, CallOutput), SupervisorError> {
        let not_started = |source| SupervisorError::Start { program: self.pool.program.path.clone(), source };
        let line = request.line().map_err(not_started)?;
        let (runner, call, run_dir) = (Arc::clone(&self.runner), request.call.clone(), request.run_dir());
        let created = tokio::task::spawn_blocking(move || {
            let output = runner.create_output(&call)?;
            run_dir.make_report().map(|()| output)
        });
        let output = created.await.map_err(|error| not_started(error.into()))??;
        Ok((Supervisor::Own(self.pool.start(&line).await.map_err(not_started)?), output))
    }

    /// A lost call's work, if its supervisor has run it to the end or still does; else what is left of it is ended.
    async fn resume(
        self: &Arc<Self>,
        lost: LostCall,
    ) -> Result<Option<Work<ScriptResult, HookResult>>, CallError> {
        let dir = lost.output_dir.unwrap_or_else(|| self.runner.output_dir(&lost.id));
        let run = KeptRun { id: lost.id, run_dir: RunDir::new(dir) };
        let run_dir = run.run_dir.clone();
        let owner = blocking(move || run_dir.look()).await?;
        let supervisor = match owner.map_err(|error| CallError::Lost(error.into()))? {
            RunOwner::Supervisor(process) => Supervisor::Inherited(process),
            RunOwner::Nothing => {
                blocking(move || run.end_scripts(None)).await?;
                return Ok(None);
            }
            RunOwner::Free(report) => return blocking(move || run.result_or_remains(&report)).await,
        };
        if lost.job.is_none() {
            run.end(supervisor).await?;
            return Ok(None);
        }
        let (supervisors, output) = (Arc::clone(self), self.runner.spare_output(&run.id));
        Ok(Some(Box::new(move |context| {
            Box::pin(async move { run.follow(supervisors, supervisor, &context, output).await })
        })))
    }
}

/// A run with a supervisor.
#[derive(Debug, Clone)]
struct KeptRun {
    id: CallId,
    run_dir: RunDir,
}

impl KeptRun {
    /// Follows the run to its end; none if that is unknown, and nothing of the run is left then.
    async fn follow(
        self,
        supervisors: Arc<HookSupervisors>,
        mut supervisor: Supervisor,
        context: &CallContext<ScriptResult>,
        output: CallOutput,
    ) -> Option<HookResult> {
        let tell = |script: &ScriptResult| context.keep(script.clone());
        let mut told = RunReport::default();
        let followed =
            follow::follow(&self.run_dir, &mut supervisor, context.cancel(), &mut told, tell).await;
        if let Err(error) = followed {
            tracing::error!(call = %self.id, error = error_chain(&error), "cannot monitor a hook run; terminating it");
            // That a script was started can't be ruled out.
            told.begun = true;
        }
        let ended = context.ended().clone();
        let (result, is_whole) = match told.into_result() {
            Ok(result) => (Some(result), true),
            Err(told) => (self.end_lost(&supervisor, *told).await, false),
        };
        let was_signaled = context.cancel().is_cancelled() || !is_whole;
        // Not waited for: the answer is on its way meanwhile.
        tokio::spawn(async move {
            if let Some(worker) = supervisor.release(was_signaled).await {
                supervisors.pool.put(worker);
            }
            drop(supervisors);
            ended.cancelled().await;
            self.forget(output).await;
        });
        result
    }

    /// Ends what a supervisor left that reported no end.
    async fn end_lost(&self, supervisor: &Supervisor, told: RunReport) -> Option<HookResult> {
        if !supervisor.kill().await {
            tracing::error!(call = %self.id, "a supervisor survived SIGKILL");
        }
        if !told.begun {
            let why = "the run's supervisor exited before the first script; see the node daemon's log for the cause";
            return Some(failure(why.to_owned()));
        }
        let run = self.clone();
        if let Err(error) = blocking(move || run.end_scripts(told.process)).await {
            tracing::error!(call = %self.id, error = error_chain(&error), "cannot terminate a lost hook run");
        }
        None
    }

    /// Leaves only the output of a run that is answered.
    async fn forget(self, output: CallOutput) {
        let forgotten = blocking(move || {
            self.remove_report();
            output.close();
        });
        if let Err(error) = forgotten.await {
            tracing::warn!(
                error = error_chain(&error),
                "cannot remove the report of a hook run; it will be removed with the run's output"
            );
        }
    }

    /// Ends a run that nobody waits for.
    async fn end(self, supervisor: Supervisor) -> Result<(), CallError> {
        if !supervisor.end().await {
            tracing::error!(call = %self.id, "a supervisor survived SIGKILL");
        }
        blocking(move || {
            self.end_scripts(None);
            self.remove_report();
        })
        .await
    }

    /// The work of a run that its supervisor has finished; else ends what is left of it. Blocks.
    fn result_or_remains(self, report: &LockedReport) -> Option<Work<ScriptResult, HookResult>> {
        let told = RunReport::read(&self.run_dir, &report.0).unwrap_or_else(|error| {
            tracing::error!(call = %self.id, error = error_chain(&error), "cannot read the report of a hook run");
            RunReport::default()
        });
        match told.into_result() {
            Ok(result) => Some(Box::new(move |context| {
                Box::pin(async move {
                    for script in &result.scripts {
                        context.keep(script.clone());
                    }
                    let ended = context.ended().clone();
                    tokio::spawn(async move {
                        ended.cancelled().await;
                        let _stays_as_long_as_its_output = blocking(move || self.remove_report()).await;
                    });
                    Some(result)
                })
            })),
            Err(told) => {
                // First, and under its lock: a supervisor that was started and comes to it later runs nothing.
                self.remove_report();
                self.end_scripts(told.process);
                None
            }
        }
    }

    /// Ends the scripts that a dead supervisor left. Blocks.
    fn end_scripts(&self, process: Option<ProcessId>) {
        if !await_without_argument(self.run_dir.dir().as_os_str()) {
            tracing::error!(call = %self.id, "a process of a lost hook run has neither executed its script nor exited");
        }
        if let Err(error) = end_remains(process.as_ref(), Some(self.run_dir.dir())) {
            tracing::error!(call = %self.id, %error, "cannot kill the processes of a lost call");
        }
    }

    fn remove_report(&self) {
        if let Err(error) = self.run_dir.remove_report() {
            tracing::warn!(
                call = %self.id, error = error_chain(&error),
                "cannot remove the report of a hook run; it will be removed with the run's output"
            );
        }
    }
}

fn failure(why: String) -> HookResult {
    HookResult { failure: Some(why), ..HookResult::default() }
}
