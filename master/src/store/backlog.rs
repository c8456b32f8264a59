//! The backlog of post runs as records: one for each run, each node's queue and each job's failures.

use std::sync::Arc;

use muster_core::{
    engine::{Backlog, BacklogPart, EffectRun, FailedRun, MissedRun},
    names::NodeName,
};

use super::{
    batch::{Batch, Records},
    cluster::{ClusterRecordError, with_prefix},
    keys,
    value::{decode, encode},
};

/// Returns the writes and deletions for the parts of the backlog that have changed.
pub fn backlog_records<'a>(backlog: &Backlog, changed: impl IntoIterator<Item = &'a BacklogPart>) -> Batch {
    let mut batch = Batch::default();
    for part in changed {
        let (key, value) = match part {
            BacklogPart::Run(job) => (keys::missed_run(*job), backlog.runs.get(job).map(encode)),
            BacklogPart::EffectRun(order) => {
                (keys::effect_run(*order), backlog.effect_runs.get(order).map(encode))
            }
            BacklogPart::Failure(job) => (keys::failed_run(*job), backlog.failures.get(job).map(encode)),
            BacklogPart::Node(name) => (keys::backlog(name), backlog.nodes.get(name).map(encode)),
        };
        match value {
            Some(value) => batch.puts.push((key, value)),
            None => batch.deletes.push(key),
        }
    }
    batch
}

/// Reads the backlog.
///
/// # Errors
/// When a record cannot be decoded, or has an invalid key.
pub fn backlog_from(records: &Records) -> Result<Backlog, ClusterRecordError> {
    let mut backlog = Backlog::default();
    for (key, text) in with_prefix(records, keys::MISSED_RUN) {
        let run: MissedRun = decode(key, text)?;
        backlog.runs.insert(run.job, Arc::new(run));
    }
    for (key, text) in with_prefix(records, keys::BACKLOG) {
        let name = NodeName::parse(&key[keys::BACKLOG.len()..]);
        backlog
            .nodes
            .insert(name.map_err(|_| ClusterRecordError::WrongKey(key.clone()))?, decode(key, text)?);
    }
    for (key, text) in with_prefix(records, keys::EFFECT_RUN) {
        let run: EffectRun = decode(key, text)?;
        backlog.effect_runs.insert(run.order, Arc::new(run));
    }
    for (key, text) in with_prefix(records, keys::FAILED_RUN) {
        let run: FailedRun = decode(key, text)?;
        backlog.failures.insert(run.job, run);
    }
    Ok(backlog)
}
