//! Gives the space of deleted records back to the file system.

use rusqlite::Connection;

use super::batch::Batch;

/// Must precede the first table of a file, or a `VACUUM`.
pub(super) const SHRINKABLE: &str = "PRAGMA auto_vacuum = INCREMENTAL";
/// The value of `auto_vacuum` in such a file.
const INCREMENTAL: u64 = 2;
/// Moves at most 32 MiB, which is more than one batch frees.
const RELEASE: &str = "PRAGMA incremental_vacuum(8192)";
/// Fewer deletions free pages that the next commits use again.
const DELETES_MIN: usize = 100;

fn pragma(connection: &Connection, name: &str) -> rusqlite::Result<u64> {
    let value: i64 = connection.pragma_query_value(None, name, |row| row.get(0))?;
    Ok(value.try_into().unwrap_or(0))
}

/// Returns the size of a file without its free pages.
pub(super) fn used_bytes(connection: &Connection) -> rusqlite::Result<u64> {
    let used = pragma(connection, "page_count")?.saturating_sub(pragma(connection, "freelist_count")?);
    Ok(used * pragma(connection, "page_size")?)
}

pub(super) fn is_freed_by(batch: &Batch) -> bool {
    !batch.purges.is_empty() || batch.deletes.len() >= DELETES_MIN
}

/// Cuts free pages off a shrinkable file, and leaves any other alone.
pub(super) fn release(connection: &Connection) -> rusqlite::Result<()> {
    // Each step frees one page.
    let mut vacuum = connection.prepare(RELEASE)?;
    let mut steps = vacuum.query([])?;
    while steps.next()?.is_some() {}
    // The file is truncated by a checkpoint. This kind waits for no reader.
    connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()))
}

/// Rewrites a file from before release 0.4.0 as a shrinkable one, if a quarter of it is free. That takes too long for a
/// running daemon, and is not worth the time of a start otherwise.
pub(super) fn convert(connection: &Connection) -> rusqlite::Result<()> {
    if pragma(connection, "auto_vacuum")? == INCREMENTAL
        || pragma(connection, "freelist_count")? * 4 < pragma(connection, "page_count")?
    {
        return Ok(());
    }
    connection.execute_batch(&format!("{SHRINKABLE}; VACUUM"))?;
    connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()))
}
