//! Changes of the job filters. They are not jobs, because a filter could then reject its own removal.

use muster_core::engine::{FilterRule, Input, JOB_FILTERS_MAX, JobFilter};
use uuid::Uuid;

use super::{Clock, Driver, Ids};
use crate::store::{Store, encode, keys};

/// A callback for all filters, once they are durable.
pub type FiltersReply = Box<dyn FnOnce(Result<Vec<FilterRule>, FilterRefusal>) + Send>;

/// A change of one filter.
#[derive(Debug)]
pub enum FilterChange {
    /// Adds or replaces it, with the present watermark and time.
    Put(FilterRule),
    Delete(Uuid),
}

/// The reason why a filter is not changed.
#[derive(Debug, thiserror::Error)]
pub enum FilterRefusal {
    #[error("{0}")]
    Invalid(String),
    #[error("there is no job filter {0}")]
    Unknown(Uuid),
    #[error("a cluster can have at most {JOB_FILTERS_MAX} job filters")]
    Full,
}

impl<S: Store, C: Clock, I: Ids> Driver<S, C, I> {
    pub(super) fn job_filters(&mut self, change: Option<FilterChange>, reply: FiltersReply) {
        let changed = change.map_or(Ok(()), |change| self.change_filters(change));
        let rules = changed.map(|()| self.engine.job_filters().iter().map(|it| it.rule().clone()).collect());
        self.released.replies.push(Box::new(move || reply(rules)));
    }

    /// Drops the filters of a destroyed cluster, which would otherwise apply to the next one.
    pub(super) fn drop_orphaned_filters(&mut self) {
        if self.engine.cluster().is_none() && !self.engine.job_filters().is_empty() {
            self.set_filters(Vec::new());
        }
    }

    fn change_filters(&mut self, change: FilterChange) -> Result<(), FilterRefusal> {
        let (FilterChange::Put(FilterRule { uuid, .. }) | FilterChange::Delete(uuid)) = change;
        let before = self.engine.job_filters();
        let mut filters = Vec::from_iter(before.iter().filter(|it| it.rule().uuid != uuid).cloned());
        match change {
            FilterChange::Put(_) if filters.len() >= JOB_FILTERS_MAX => return Err(FilterRefusal::Full),
            FilterChange::Put(rule) => {
                let rule =
                    FilterRule { watermark: self.next_job - 1, created_ms: self.clock.now().wall_ms, ..rule };
                filters.push(JobFilter::try_from(rule).map_err(FilterRefusal::Invalid)?);
            }
            FilterChange::Delete(_) if filters.len() == before.len() => {
                return Err(FilterRefusal::Unknown(uuid));
            }
            FilterChange::Delete(_) => {}
        }
        self.set_filters(filters);
        Ok(())
    }

    fn set_filters(&mut self, filters: Vec<JobFilter>) {
        self.writes.put(keys::JOB_FILTERS.to_owned(), encode(&filters));
        self.input(Input::JobFilters(filters));
    }
}
