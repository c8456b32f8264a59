//! `gnt-job list`, `list-fields` and `info`.

use muster_client::{Master, answer, lists};
use muster_proto::v1::{GetJobRequest, Job, JobStatus, ListJobsRequest};

use super::listing::Listing;
use crate::{
    args::{ConnectionFlags, JobQuery, JobStateFlags},
    commands::project,
    exit::Failure,
    output::{job_info, jobs as render, one_or_array, print, print_json},
};

pub(crate) async fn run(connection: &ConnectionFlags, query: JobQuery) -> Result<(), Failure> {
    let table = Listing {
        fields: render::FIELDS,
        default: render::DEFAULT,
        ganeti_default: render::DEFAULT,
        own: render::OWN,
    };
    match query {
        JobQuery::List { ids, project, states, list } => {
            let (master, mut selection) = table.open(connection, &list, &[]).await?;
            let mut jobs = summaries(&master, &ids, states).await?;
            project::retain(&master, &project, &mut jobs, |it| &it.project).await?;
            if list.output.is_none() && !list.json && jobs.iter().any(muster_client::words::is_deferred) {
                // One more column, for the scripts' reasons.
                let list = crate::args::ListFlags { output: Some("+waiting_for".to_owned()), ..list };
                selection = table.open(connection, &list, &[]).await?.1;
            }
            if selection.needs_context() {
                jobs = details(&master, &jobs.iter().map(|job| job.id).collect::<Vec<_>>()).await?;
            }
            print(&selection.render(&jobs)?)
        }
        JobQuery::ListFields(flags) => table.list_fields(connection, &flags).await,
        JobQuery::Info { ids, verbose, json } => {
            let jobs = details(&Master::connect(connection).await?, &ids).await?;
            if json.json {
                return print_json(&one_or_array(jobs.iter().map(render::job_json).collect(), ids.len()));
            }
            print(&jobs.iter().map(|job| job_info::render(job, verbose)).collect::<Vec<_>>().join("\n"))
        }
    }
}

/// Fetches jobs without their logs and results: those with the `ids` in that order, or all.
async fn summaries(master: &Master, ids: &[u64], states: JobStateFlags) -> Result<Vec<Job>, Failure> {
    let active = (states.pending || states.running) && !states.error && !states.finished && ids.is_empty();
    // A named job in another state is left out, but must not be reported as unknown.
    let statuses = if ids.is_empty() { statuses(states) } else { Vec::new() };
    let request = ListJobsRequest { active, ids: ids.to_vec(), statuses, ..Default::default() };
    let mut jobs = lists::jobs(master, request).await?;
    if !ids.is_empty() {
        let find = |id: &u64| {
            jobs.iter().find(|job| job.id == *id).cloned().ok_or_else(|| {
                Failure::Refused(format!(
                    "job {id} is not in the job list; if it is archived, use gnt-job info {id}"
                ))
            })
        };
        jobs = ids.iter().map(find).collect::<Result<_, _>>()?;
    }
    jobs.retain(|job| wanted(job, states));
    Ok(jobs)
}

async fn details(master: &Master, ids: &[u64]) -> Result<Vec<Job>, Failure> {
    let mut jobs = Vec::new();
    for id in ids {
        jobs.push(answer(master.jobs().get_job(GetJobRequest { id: *id })).await?);
    }
    Ok(jobs)
}

fn statuses(states: JobStateFlags) -> Vec<i32> {
    let all = (0..).map_while(|status| JobStatus::try_from(status).ok()).map(i32::from);
    all.filter(|status| wanted(&Job { status: *status, ..Job::default() }, states)).collect()
}

fn wanted(job: &Job, states: JobStateFlags) -> bool {
    let any = states.pending || states.running || states.error || states.finished;
    !any || match job.status() {
        JobStatus::Queued | JobStatus::Waiting => states.pending,
        JobStatus::Running | JobStatus::Canceling => states.running,
        JobStatus::Error => states.error || states.finished,
        JobStatus::Success | JobStatus::Canceled => states.finished,
        JobStatus::Unspecified => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_are_chosen_by_state() {
        let all: Vec<Job> = (1..=7).map(|status| Job { status, ..Job::default() }).collect();
        let chosen = |states: JobStateFlags| -> Vec<i32> {
            all.iter().filter(|job| wanted(job, states)).map(|job| job.status).collect()
        };
        let none = JobStateFlags::default();
        assert_eq!(chosen(none), [1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(chosen(JobStateFlags { pending: true, ..none }), [1, 2]);
        assert_eq!(chosen(JobStateFlags { running: true, ..none }), [3, 4]);
        assert_eq!(chosen(JobStateFlags { error: true, ..none }), [7]);
        assert_eq!(chosen(JobStateFlags { finished: true, ..none }), [5, 6, 7]);
        assert_eq!(chosen(JobStateFlags { pending: true, error: true, ..none }), [1, 2, 7]);
    }
}
