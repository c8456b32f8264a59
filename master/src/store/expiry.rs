//! Chooses the history that the retention lets go, on a separate connection and a part at a time.

use std::path::Path;

use muster_core::{engine::Job, upkeep::Horizon};
use rusqlite::params;

use super::{
    audit::Ring,
    batch::StoreError,
    event_log::EventLog,
    keys,
    reader::Reader,
    space,
    tables::{self, read_error},
    value::decode,
};

/// The jobs that are examined for one commit, and the entries of each ring that it deletes. Other commits wait for it.
const STEP: u16 = 250;

/// The limits of the history.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub horizon: Option<Horizon>,
    pub bytes_max: Option<u64>,
}

/// The history that one commit deletes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Expired {
    pub jobs: Vec<u64>,
    /// The position before which each of these rings is deleted.
    pub rings: Vec<(Ring, u64)>,
}

impl Expired {
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.rings.is_empty()
    }
}

/// Finds the next part to delete among the jobs from `first` on. Also returns where to continue, if there may be more.
///
/// # Errors
/// When the store can't be read.
pub fn expired(path: &Path, limits: Limits, first: u64) -> Result<(Expired, Option<u64>), StoreError> {
    let mut expired = Expired::default();
    let next = expire_jobs(path, limits, first, &mut expired.jobs)?;
    if let Some(horizon) = limits.horizon {
        let log = EventLog::open(path)?;
        for ring in Ring::EXPIRING {
            expired
                .rings
                .extend(log.last_expired(ring, horizon, STEP.into())?.map(|position| (ring, position)));
        }
    }
    let next = next.or((!expired.is_empty()).then_some(first));
    Ok((expired, next))
}

fn expire_jobs(
    path: &Path,
    limits: Limits,
    first: u64,
    jobs: &mut Vec<u64>,
) -> Result<Option<u64>, StoreError> {
    let store = Reader::open(path)?;
    let error = |source| read_error(path, source);
    let used = space::used_bytes(store.connection()).map_err(error)?;
    let mut excess = limits.bytes_max.map_or(0, |bytes_max| used.saturating_sub(bytes_max));
    let sql =
        "SELECT key, octet_length(value) FROM archive WHERE key >= ?1 AND key < ?2 ORDER BY key LIMIT ?3";
    let mut statement = store.connection().prepare(sql).map_err(error)?;
    let range = params![keys::job(first), format!("{}~", keys::JOB), STEP];
    let rows = statement.query_map(range, |row| Ok((row.get::<_, String>(0)?, row.get::<_, u32>(1)?)));
    let mut next = None;
    for row in rows.map_err(error)? {
        let (key, bytes) = row.map_err(error)?;
        let Some(id) = keys::job_id(&key) else { continue };
        let horizon = limits.horizon.filter(|it| id < it.next_job);
        if excess == 0 && horizon.is_none() {
            return Ok(None);
        }
        next = Some(id + 1);
        if store.record(&keys::finished(id))?.is_some() {
            continue;
        }
        if excess == 0
            && let Some(before_ms) = horizon.and_then(|it| it.before_ms)
        {
            // A job that has no readable time waits for the calendar.
            let text = tables::one(store.connection(), path, "archive", &key).ok().flatten();
            let job = text.and_then(|text| decode::<Job>(&key, &text).ok());
            match job.map(|job| (job.submission.context.now_ms, job.ended_ms)) {
                Some((_, Some(ended_ms))) if ended_ms < before_ms => {}
                // All later ones are younger, whatever their timestamps say.
                Some((submitted_ms, _)) if submitted_ms >= before_ms => return Ok(None),
                Some(_) | None => continue,
            }
        }
        jobs.push(id);
        excess = excess.saturating_sub(bytes.into());
    }
    Ok(next)
}
