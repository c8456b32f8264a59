//! `gnt-cluster balance`, `capacity` and `export-state`. With `--from`, the searches run in this process.

use std::{fs, path::Path, time::Duration};

use muster_client::{Master, answer, words::denial};
use muster_core::{
    ops::ClusterBalance,
    placement::{self, Model},
    text::counted,
};
use muster_host::{UserFile, error_chain};
use muster_proto::{
    convert::placement::{balance_plan, capacity_request},
    v1::{self, BalancePlan, Job},
};
use serde_json::json;
use tonic::{Response, Status};

use super::{confirm::confirm, hardware, operation, texts, workflow::Workflow};
use crate::{
    args::{BalanceFlags, CapacityFlags, ConnectionFlags, OperationFlags},
    exit::Failure,
    output::{jobs, note, placement as render, print, print_json, progress::Detail},
};

/// A cluster of 200,000 instances takes a third of this.
const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// The wait for a search on the master. An unoptimized build needs minutes for a large cluster.
const SEARCH_LIMIT: Duration = Duration::from_secs(900);

fn read_model(path: &Path) -> Result<Model, Failure> {
    let file = UserFile::read_or_stdin(path, FILE_BYTES_MAX)
        .map_err(|error| Failure::Refused(error_chain(&error)))?;
    placement::text::read(file.text()).map_err(|error| Failure::Refused(format!("{}, {error}", file.name())))
}

fn write_file(path: &Path, text: &str) -> Result<(), Failure> {
    fs::write(path, text)
        .map_err(|error| Failure::Refused(format!("cannot write {}: {error}", path.display())))
}

async fn searched<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Failure> {
    let late = |_| Status::deadline_exceeded(format!("the timeout is {} s", SEARCH_LIMIT.as_secs()));
    Ok(tokio::time::timeout(SEARCH_LIMIT, call).await.map_err(late)??.into_inner())
}

pub(super) async fn export_state(connection: &ConnectionFlags, file: Option<&Path>) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let text = answer(master.placement().export_state(v1::ExportStateRequest {})).await?.text;
    file.map_or_else(|| print(&text), |file| write_file(file, &text))
}

pub(super) async fn capacity(connection: &ConnectionFlags, flags: CapacityFlags) -> Result<(), Failure> {
    let request = v1::GetCapacityRequest {
        disk_template: flags.disk_template.map(|template| template.as_str().to_owned()),
        be_params: hardware::backend(&flags.be, flags.memory, flags.vcpus)?.to_map().into_iter().collect(),
        disk_mib: flags.disk_size,
        tags: texts(flags.tags),
        group: flags.source.node_group,
    };
    let capacity = match &flags.source.from {
        Some(path) => {
            let request = capacity_request(request).map_err(Status::from)?;
            placement::capacity(read_model(path)?, None, &request).map_err(Failure::Refused)?.into()
        }
        None => searched(Master::connect(connection).await?.placement().get_capacity(request)).await?,
    };
    if flags.output.json {
        print_json(&render::capacity_json(&capacity))
    } else {
        print(&render::capacity_text(&capacity))
    }
}

pub(super) async fn balance(connection: &ConnectionFlags, flags: BalanceFlags) -> Result<(), Failure> {
    let request = v1::PlanBalanceRequest {
        only_violations: flags.only_violations,
        max_copied_mib: flags.max_copied,
        max_steps: flags.max_steps,
        group: flags.source.node_group.clone(),
        seed: flags.seed,
        with_end_state: flags.state_out.is_some(),
        weigh_load: flags.load,
    };
    let (plan, master) = match &flags.source.from {
        Some(_) if flags.operation.submit => {
            return Err(Failure::Usage(
                "a plan for a file cannot be run: omit --submit or --from".to_owned(),
            ));
        }
        Some(path) => {
            let plan =
                placement::balance(&read_model(path)?, &(&request).into()).map_err(Failure::Refused)?;
            (balance_plan(plan, request.with_end_state), None)
        }
        None => {
            let master = Master::connect(connection).await?;
            (searched(master.placement().plan_balance(request)).await?, Some(master))
        }
    };
    flags.plan_out.iter().try_for_each(|path| write_file(path, &render::plan_file(&plan)))?;
    flags.state_out.iter().try_for_each(|path| write_file(path, &plan.end_state))?;
    let operation = &flags.operation;
    if !operation.json && !operation.print_jobid {
        print(&render::plan_text(&plan))?;
    }
    let mut run = Run::default();
    let mut result = Ok(());
    if let Some(master) = master.filter(|_| !plan.steps.is_empty() && !operation.dry_run) {
        let question = format!(
            "This runs {}; instances that cannot migrate live are restarted.",
            counted(plan.steps.len(), "job")
        );
        confirm(&question, flags.force, operation)?;
        result = run.carry_out(&master, &plan, operation).await;
    }
    if operation.json {
        let mut whole = render::plan_json(&plan);
        let submitted = run.ids().iter().skip(run.ended.len()).map(|id| json!({ "id": id }));
        whole["jobs"] = run.ended.iter().map(jobs::job_json).chain(submitted).collect();
        whole["parent_job"] = json!(run.workflow.as_ref().map(|workflow| workflow.parent));
        print_json(&whole)?;
    } else if operation.submit && !operation.print_jobid {
        print(&run.ids().iter().map(|id| format!("JobID: {id}\n")).collect::<String>())?;
    }
    result
}

/// The jobs of a plan so far.
#[derive(Default)]
struct Run {
    /// `None` if no plan was submitted.
    workflow: Option<Workflow>,
    ended: Vec<Job>,
}

impl Run {
    fn ids(&self) -> &[u64] {
        self.workflow.as_ref().map_or(&[], |workflow| &workflow.ids)
    }

    /// Submits the plan and, unless `--submit` is given, follows it.
    async fn carry_out(
        &mut self,
        master: &Master,
        plan: &BalancePlan,
        given: &OperationFlags,
    ) -> Result<(), Failure> {
        let reason = Some(given.reason.clone().unwrap_or_else(|| "gnt-cluster balance".to_owned()));
        let flags = OperationFlags { reason, ..given.clone() };
        let op = ClusterBalance::try_from(plan).map_err(Status::from)?;
        let workflow = self.workflow.insert(Workflow::start(master, op.into(), &flags).await?);
        if flags.submit {
            return Ok(());
        }
        if let Err(failure) = follow_steps(master, plan, workflow, &mut self.ended, &flags).await {
            note(&format!("the plan continues in the master; gnt-job cancel {} stops it", workflow.parent));
            return Err(failure);
        }
        workflow.finish(master, &flags).await?;
        let (done, all) = (self.ended.iter().filter(|job| denial::succeeded(job)).count(), plan.steps.len());
        if done == all {
            return Ok(());
        }
        // The later steps never ran.
        workflow.ids.truncate(self.ended.len());
        note(denial::end_texts(&self.ended).trim_end());
        note(&format!("stopped after {done} of {all} steps; run gnt-cluster balance again for a new plan"));
        Err(Failure::Told)
    }
}

/// Follows the steps, up to the end of a batch in which one fails.
async fn follow_steps(
    master: &Master,
    plan: &BalancePlan,
    workflow: &mut Workflow,
    ended: &mut Vec<Job>,
    flags: &OperationFlags,
) -> Result<(), Failure> {
    let detail = if flags.verbose { Detail::Everything } else { Detail::Brief };
    let mut batch = None;
    for (number, step) in (1..).zip(&plan.steps) {
        if batch.replace(step.batch) != Some(step.batch) && !ended.iter().all(denial::succeeded) {
            break;
        }
        if number == workflow.ids.len() && number < plan.steps.len() {
            // That job runs the rest of a long plan.
            workflow.expand_last(master, flags).await?;
        }
        let Some(&id) = workflow.ids.get(number - 1) else { break };
        if workflow.parent != id {
            note(&format!("step {number} of {}: {}, job {id}", plan.steps.len(), step.instance));
        }
        ended.push(operation::follow_labeled(true, master, id, detail, None).await?);
    }
    Ok(())
}
