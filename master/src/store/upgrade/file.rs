//! The migration of a store's file, within one transaction.

use std::path::Path;

use muster_core::{
    calls::{Call, Cleanup},
    engine::Job,
    model::Cluster,
    text::on_node,
    uuids::with_names,
};
use rusqlite::{Transaction, params};

use super::{
    super::{
        batch::{Batch, Records, StoreError},
        cluster::{cluster_from, with_prefix},
        format::Meta,
        keys, tables,
        value::{ValueError, decode, encode},
    },
    FORMAT_BEFORE_RAFT, Format,
};

/// Archived records that are converted at once: each may hold megabytes of output.
const PAGE: i64 = 32;
/// Records of release 5759b74 that Raft has replaced.
const OBSOLETE: [&str; 2] = ["epoch", "office"];

/// Converts all records to `format`, and returns the live ones. The position in the log stays: each host migrates its own copy, and
/// none is ahead of the others for it.
pub(in super::super) fn upgrade_file(
    transaction: &Transaction<'_>,
    path: &Path,
    meta: &mut Meta,
    format: &Format,
) -> Result<Records, StoreError> {
    let error = |source| tables::sqlite_error("migrate", path, source);
    let (from, old) = (meta.format, tables::load(transaction, path, meta)?);
    meta.format = format.version;
    if format.conversions(from).next().is_none() {
        return Ok(old);
    }
    let convert =
        |(key, value): (String, String)| Ok((key.clone(), format.upgrade_value(from, &key, value)?));
    let mut records = old.into_iter().map(convert).collect::<Result<Records, ValueError>>()?;
    let mut batch = Batch::default();
    let mut cluster = None;
    if from == FORMAT_BEFORE_RAFT {
        transaction.execute_batch(tables::POSITION).map_err(error)?;
        tables::put_position(transaction, &muster_replica::first_position()).map_err(error)?;
        // If this fails, so does the caller's check of the records.
        cluster = cluster_from(&records).ok().flatten();
        batch = complete_before_raft(&mut records, cluster.as_ref())?;
    }
    convert_archive(transaction, path, meta, |key, value| {
        let value = format.upgrade_value(from, key, value)?;
        if from == FORMAT_BEFORE_RAFT { describe_calls(key, value, cluster.as_ref()) } else { Ok(value) }
    })?;
    batch.puts.extend(records);
    tables::apply(transaction, meta, &batch).map_err(error)?;
    tables::load(transaction, path, meta)
}

/// Converts the archive, a page at a time. A damaged record stays as it is: it did not stop the old release either.
fn convert_archive(
    transaction: &Transaction<'_>,
    path: &Path,
    meta: &mut Meta,
    convert: impl Fn(&str, String) -> Result<String, ValueError>,
) -> Result<(), StoreError> {
    let error = |source| tables::sqlite_error("migrate", path, source);
    let sql = "SELECT key, value, checksum FROM archive WHERE key > ?1 ORDER BY key LIMIT ?2";
    let mut after = String::new();
    loop {
        let mut page = Vec::new();
        tables::each_row(transaction, path, sql, params![after, PAGE], |row| {
            page.push(row);
            Ok(())
        })?;
        let last = page.last().map(|row| row.as_ref().map_or_else(Clone::clone, |(key, ..)| key.clone()));
        match last {
            None => return Ok(()),
            // A key that is not text would be read for ever.
            Some(key) if key <= after => {
                return Err(StoreError::DamagedRecord { path: path.to_owned(), key });
            }
            Some(key) => after = key,
        }
        for row in page {
            match row {
                Ok((key, value, sum)) => {
                    tables::replace_archived(transaction, meta, (&key, &sum), &convert(&key, value)?)
                        .map_err(error)?;
                }
                Err(key) => tracing::warn!(key, "an archived record is damaged and was not migrated"),
            }
        }
    }
}

/// Adds what release 5759b74 did not store. Returns the deletions and the moves to the archive that go with it.
fn complete_before_raft(records: &mut Records, cluster: Option<&Cluster>) -> Result<Batch, ValueError> {
    let mut batch = Batch { deletes: OBSOLETE.map(str::to_owned).into(), ..Batch::default() };
    records.retain(|key, _| !OBSOLETE.contains(&key.as_str()));
    for (key, value) in records.iter_mut() {
        *value = describe_calls(key, std::mem::take(value), cluster)?;
    }
    // Finished jobs move to the archive, and leave what lists show of them.
    let mut next_job: u64 = records.get(keys::NEXT_JOB).map_or(Ok(1), |text| decode(keys::NEXT_JOB, text))?;
    for (key, text) in with_prefix(records, keys::JOB) {
        let job: Job = decode(key, text)?;
        next_job = next_job.max(job.id().saturating_add(1));
        if job.done() && job.failed_undos.iter().all(|undo| undo.repaired) {
            batch.put(keys::finished(job.id()), encode(&job.brief()));
            batch.archive(key.clone());
        }
    }
    records.insert(keys::NEXT_JOB.to_owned(), encode(&next_job));
    // Epochs of generation 1 are above all that the nodes have seen.
    records.insert(keys::GENERATION.to_owned(), encode(&1_u64));
    Ok(batch)
}

/// Fills in the descriptions of cleanups and failed undos, and brings jobs into the exact form that [`encode`] gives them.
pub(super) fn describe_calls(
    key: &str,
    value: String,
    cluster: Option<&Cluster>,
) -> Result<String, ValueError> {
    let describe = |call: &Call, job: Option<&Job>| {
        let plan = job.and_then(Job::prepared).map(|prepared| &prepared.plan);
        on_node(&with_names(&call.text(), plan, cluster), call.node())
    };
    if key.starts_with(keys::CLEANUP) {
        let cleanup: Cleanup = decode(key, &value)?;
        return Ok(encode(&Cleanup { what: describe(&cleanup.call, None), ..cleanup }));
    }
    if !key.starts_with(keys::JOB) {
        return Ok(value);
    }
    let mut job: Job = decode(key, &value)?;
    for index in 0..job.failed_undos.len() {
        job.failed_undos[index].what = describe(&job.failed_undos[index].call, Some(&job));
    }
    Ok(encode(&job))
}
