//! Entries of the audit trail and events. Each is in the commit that records its cause, so it is written exactly once.

use muster_core::{
    engine::{Job, JobBrief},
    names::NodeName,
};
use muster_proto::convert::parameters::parameters;

use super::{Clock, Driver, Ids};
use crate::store::{
    Batch, Store,
    audit::{Counts, Entry, Ring},
    event::Event,
};

fn submission(brief: &JobBrief) -> Entry {
    let project = brief.project.as_ref();
    Entry {
        action: brief.row.op_id.to_owned(),
        target: brief.target.clone(),
        project: project.map(|it| it.name.to_string()).unwrap_or_default(),
        job: Some(brief.id),
        event: Some(Event::Job {
            project: project.map(|it| it.uuid),
            user: brief.user.clone(),
            dry_run: brief.dry_run,
        }),
        ..Entry::default()
    }
}

fn entry(job: &Job) -> Entry {
    let brief = job.brief();
    // Not the error's text, which can quote the output of an OS script.
    let parts = [
        brief.dry_run.then(|| "dry run".to_owned()),
        brief.error.as_ref().map(|error| error.kind.as_str().to_owned()),
        brief.caller.is_none().then(|| format!("submitted by {}", brief.user)),
        Some(parameters(&job.submission.op.redacted())).filter(|text| !text.is_empty()),
        (!brief.reason.is_empty()).then(|| format!("reason: {}", brief.reason)),
    ];
    Entry {
        caller: brief.caller.as_deref().cloned(),
        result: brief.ending.map_or("error", |it| it.as_str()).to_owned(),
        detail: Vec::from_iter(parts.into_iter().flatten()).join("; "),
        ..submission(&brief)
    }
}

impl<S: Store, C: Clock, I: Ids> Driver<S, C, I> {
    /// Records this master's start, before all its other events.
    pub(crate) fn log_takeover(&mut self, previous: &NodeName, epoch: u64) {
        let Some(cluster) = self.engine.cluster() else { return };
        let event = Event::Master { node: cluster.master.to_string(), previous: previous.to_string(), epoch };
        self.audit_entries.insert(0, (Ring::Masters, Entry { event: Some(event), ..Entry::default() }));
    }

    pub(super) fn log_submission(&mut self, id: u64) {
        self.audit_entries
            .extend(self.engine.job(id).map(|job| (Ring::Submissions, submission(&job.brief()))));
    }

    pub(super) fn audit_jobs(&mut self, ended: &[u64]) {
        let jobs = ended.iter().filter_map(|id| self.engine.job(*id));
        let ring = |job: &Job| if job.submission.is_by_master() { Ring::Automatic } else { Ring::Jobs };
        self.audit_entries.extend(jobs.map(|job| (ring(job), entry(job))));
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
