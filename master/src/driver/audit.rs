//! Entries of the audit trail. That of a job is in the commit that records the job's end, so it is written exactly once.

use muster_core::engine::Job;
use muster_proto::convert::parameters::parameters;

use super::{Clock, Driver, Ids};
use crate::store::{
    Batch, Store,
    audit::{Counts, Entry, Ring},
};

fn entry(job: &Job) -> Entry {
    let brief = job.brief();
    // Not the error's text, which can quote the output of an OS script.
    let parts = [
        brief.dry_run.then(|| "dry run".to_owned()),
        brief.error.map(|error| error.kind.as_str().to_owned()),
        brief.caller.is_none().then(|| format!("submitted by {}", brief.user)),
        Some(parameters(&job.submission.op.redacted())).filter(|text| !text.is_empty()),
        (!brief.reason.is_empty()).then(|| format!("reason: {}", brief.reason)),
    ];
    Entry {
        caller: brief.caller.as_deref().cloned(),
        action: brief.row.op_id.to_owned(),
        target: brief.target,
        project: brief.project.map(|it| it.name.into()).unwrap_or_default(),
        result: brief.ending.map_or("error", |it| it.as_str()).to_owned(),
        detail: Vec::from_iter(parts.into_iter().flatten()).join("; "),
        job: Some(brief.id),
        ..Entry::default()
    }
}

impl<S: Store, C: Clock, I: Ids> Driver<S, C, I> {
    pub(super) fn audit_jobs(&mut self, ended: &[u64]) {
        let jobs = ended.iter().filter_map(|id| self.engine.job(*id));
        self.audit_entries.extend(jobs.map(|job| (Ring::Jobs, entry(job))));
    }

    pub(super) fn write_audit(&mut self, batch: &mut Batch) {
        let entries = std::mem::take(&mut self.audit_entries);
        match self.engine.cluster() {
            Some(_) => self.audit.append(batch, self.clock.now().wall_ms, entries),
            // The trail ends with the cluster's store.
            None => self.audit = Counts::default(),
        }
    }
}
