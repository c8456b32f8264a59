//! The outcome of a reconciler's job, with its error in one line.

use muster_core::engine::{Ending, Outcome};

use crate::driver::view::View;

/// Returns how a job ended, or `None` while it is at work. One that is already archived counts as a
/// success: if it was none, its reconciler finds the same need again.
pub(crate) fn outcome(view: &View, id: u64) -> Option<Result<(), String>> {
    let canceled = || Err("the job was canceled".to_owned());
    if let Some(present) = view.job(id) {
        return present.job.phase.outcome().map(|outcome| match outcome {
            Outcome::Success => Ok(()),
            Outcome::Canceled => canceled(),
            Outcome::Error(error) => Err(error.line()),
        });
    }
    Some(match view.finished_job(id) {
        Some(job) if job.ending == Some(Ending::Canceled) => canceled(),
        Some(job) => job.error.as_deref().map_or(Ok(()), |error| Err(error.line())),
        None => Ok(()),
    })
}
