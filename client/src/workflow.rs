//! Submits workflows: operations whose job runs other jobs, and ends after them.

use std::time::Duration;

use muster_core::ops::FollowUp;
use muster_proto::v1::{Dependency, SubmitRequest};

use crate::{Error, Master, old_master};

/// The jobs that a workflow's submission has created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Submitted {
    Parent(u64),
    /// The jobs themselves, in order, because the master is older than 0.3.0.
    Jobs(Vec<u64>),
}

/// Submits a workflow. A master that does not know workflows gets `jobs` instead, ordered by dependencies.
///
/// # Errors
/// Those of [`crate::submit`].
pub async fn submit(
    master: &Master,
    request: SubmitRequest,
    jobs: &[FollowUp],
    away_for: impl FnMut(Duration),
) -> Result<Submitted, Error> {
    if old_master::is_old(master).await? {
        let submit = |request| crate::submit(master, request, |_| {});
        return submit_stages(request, jobs, submit).await.map(Submitted::Jobs);
    }
    crate::submit(master, request, away_for).await.map(Submitted::Parent)
}

/// Submits the stages with the options of `common`, and stops after one in which a job is refused.
async fn submit_stages<F: Future<Output = Result<u64, Error>>>(
    mut common: SubmitRequest,
    jobs: &[FollowUp],
    mut submit: impl FnMut(SubmitRequest) -> F,
) -> Result<Vec<u64>, Error> {
    let jobs = if common.dry_run { FollowUp::dry_runs(jobs) } else { jobs.to_vec() };
    let (stages, mut ids) = (Vec::from_iter(FollowUp::stages(&jobs)), Vec::new());
    for stage in stages {
        let (first, mut refusal) = (ids.len(), None);
        for (index, job) in (first..).zip(stage) {
            let operation = Some(job.op.clone().into());
            let mut request = SubmitRequest { operation, dry_run: job.dry_run, ..common.clone() };
            if !request.request_id.is_empty() {
                request.request_id += &format!("-{index}");
            }
            match submit(request).await {
                Ok(id) => ids.push(id),
                Err(Error::Refused(why)) => refusal = refusal.or(Some(why)),
                Err(error) => return Err(error),
            }
        }
        if let Some(why) = refusal {
            return Err(Error::Refused(format!(
                "{why}; {} of {} jobs were submitted",
                ids.len(),
                jobs.len()
            )));
        }
        common.depends =
            ids[first..].iter().map(|job| Dependency { job: *job, endings: Vec::new() }).collect();
    }
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use muster_core::ops::ClusterVerify;

    use super::*;

    /// Submits stages of two jobs and one, numbered from 1. Returns the dependencies of each request too.
    async fn run(dry_run: bool, refused: u64) -> (Result<Vec<u64>, Error>, Vec<Vec<u64>>) {
        let jobs = [0, 0, 1].map(|stage| FollowUp { stage: Some(stage), ..FollowUp::new(ClusterVerify {}) });
        let (mut id, mut depends) = (0, Vec::new());
        let submit = |request: SubmitRequest| {
            assert_eq!(request.dry_run, dry_run);
            depends.push(request.depends.iter().map(|it| it.job).collect());
            id += 1;
            ready(if id == refused { Err(Error::Refused("no".to_owned())) } else { Ok(id) })
        };
        (submit_stages(SubmitRequest { dry_run, ..Default::default() }, &jobs, submit).await, depends)
    }

    #[tokio::test]
    async fn an_old_master_gets_the_stages_as_dependencies() {
        assert_eq!(run(false, 0).await, (Ok(vec![1, 2, 3]), vec![vec![], vec![], vec![1, 2]]));
        assert_eq!(run(true, 0).await.0, Ok(vec![1, 2]));
        assert_eq!(run(false, 1).await.0, Err(Error::Refused("no; 1 of 3 jobs were submitted".to_owned())));
    }
}
