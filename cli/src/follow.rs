//! Follows a job and reports its progress line by line, and with bars on a terminal.

use std::{collections::VecDeque, convert::Infallible, time::Duration};

use muster_client::{Master, Update, answer};
use muster_proto::v1::{Job, ListJobsRequest, job_event::Event};

use crate::{
    exit::Failure,
    output::progress::{Detail, Progress, bar, bars::Bars},
};

/// Between two queries for the progress of several jobs.
const POLL_PERIOD: Duration = Duration::from_secs(1);

/// The output for one job: lines, and a bar below them.
pub(crate) struct Reporter<'a> {
    id: u64,
    progress: Progress,
    bars: Option<&'a Bars>,
}

impl<'a> Reporter<'a> {
    pub(crate) fn new(id: u64, detail: Detail, bars: Option<&'a Bars>) -> Self {
        let progress = if bars.is_some() { Progress::beside_bar(detail) } else { Progress::new(detail) };
        Reporter { id, progress, bars }
    }

    /// Hands the new lines of an update to `tell`, and redraws the bars.
    pub(crate) fn report(
        &mut self,
        update: Update<'_>,
        mut tell: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.update_bar(&update);
        let lines = match update {
            Update::Anew => {
                self.progress.restart();
                Vec::new()
            }
            Update::Event(event) => self.progress.lines(event),
            Update::Quiet(job) if self.bars.is_some() && job.progress.is_some() => Vec::new(),
            Update::Quiet(job) => self.progress.doing(job).into_iter().collect(),
            Update::Away(limit) => vec![away(limit)],
        };
        if !lines.is_empty() {
            bar::erase();
        }
        lines.iter().try_for_each(|line| tell(line))?;
        if let Some(bars) = self.bars {
            bars.draw();
        }
        Ok(())
    }

    fn update_bar(&self, update: &Update<'_>) {
        let Some(bars) = self.bars else { return };
        match update {
            Update::Event(event) => match &event.event {
                Some(Event::Progress(step)) => bars.set(self.id, Some(step)),
                Some(Event::Hooks(_) | Event::Done(_)) => bars.set(self.id, None),
                Some(Event::Log(_) | Event::Status(_)) | None => {}
            },
            Update::Quiet(job) => bars.set(self.id, job.progress.as_ref()),
            Update::Anew | Update::Away(_) => bars.set(self.id, None),
        }
    }
}

/// Follows a job and hands each line of progress to `tell`, none of them twice; ends early when `tell` fails.
pub(crate) async fn follow(
    master: &Master,
    id: u64,
    detail: Detail,
    bars: Option<&Bars>,
    mut tell: impl FnMut(&str) -> Result<(), Failure>,
) -> Result<Job, Failure> {
    let mut reporter = Reporter::new(id, detail, bars);
    muster_client::follow(master, id, |update| reporter.report(update, &mut tell)).await
}

/// Keeps the bars of a command's other jobs up to date while one is followed. Runs until it is dropped.
pub(crate) async fn poll_progress(
    master: &Master,
    bars: Option<&Bars>,
    followed: u64,
    others: &VecDeque<u64>,
) -> Infallible {
    let Some(bars) = bars else {
        loop {
            std::future::pending::<()>().await;
        }
    };
    loop {
        tokio::time::sleep(POLL_PERIOD).await;
        // The follower reports a lost master.
        let listed =
            answer(master.jobs().list_jobs(ListJobsRequest { active: true, ..Default::default() })).await;
        let jobs = listed.map(|listed| listed.jobs).unwrap_or_default().into_iter();
        bars.set_listed(jobs.filter(|job| job.id == followed || others.contains(&job.id)), followed);
        bars.draw();
    }
}

/// What is told when the master is away.
pub(crate) fn away(limit: Duration) -> String {
    format!("warning: lost the connection to the master; retrying for up to {} s", limit.as_secs())
}
