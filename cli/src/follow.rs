//! Follows a job and reports its progress line by line.

use muster_client::{Master, Update};
use muster_proto::v1::Job;

use crate::{
    exit::Failure,
    output::progress::{Detail, Progress},
};

/// Follows a job and hands each line of progress to `tell`, none of them twice; ends early when `tell` fails.
pub(crate) async fn follow(
    master: &Master,
    id: u64,
    detail: Detail,
    mut tell: impl FnMut(&str) -> Result<(), Failure>,
) -> Result<Job, Failure> {
    let mut progress = Progress::new(detail);
    let told = |told: Update<'_>| {
        let lines = match told {
            Update::Anew => {
                progress.restart();
                Vec::new()
            }
            Update::Event(event) => progress.lines(event),
            Update::Quiet(job) => progress.doing(job).into_iter().collect(),
            Update::Away(limit) => vec![away(limit)],
        };
        lines.iter().try_for_each(|line| tell(line))
    };
    muster_client::follow(master, id, told).await
}

/// What is told when the master is away.
pub(crate) fn away(limit: std::time::Duration) -> String {
    format!("warning: lost the connection to the master; retrying for up to {} s", limit.as_secs())
}
