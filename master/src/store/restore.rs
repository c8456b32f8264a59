//! Replaces the store with a backup while no master is running.
//!
//! ```text
//! FILE --copy--> cluster.db.restore --examine, migrate--> (bad: removed, nothing else was touched)
//! the cluster's keys, which a backup lacks --> cluster.db.restore
//! cluster.db, its log and note --rename--> cluster.db.replaced-DATE...
//! cluster.db.restore --rename--> cluster.db
//! ```
//!
//! A crash between the last two steps leaves no store: the next start reports that, and repeating the restore completes
//! it.

use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use muster_core::{
    engine::{Job, JobBrief},
    model::{Cluster, Unconfirmed},
};
use muster_host::{FileError, error_chain, failed};
use rusqlite::{Connection, OpenFlags};

use super::{
    batch::{Batch, Records, StoreError},
    cluster::{ClusterRecordError, cluster_from, jobs_from, with_prefix},
    files::{
        COMPANIONS, DirectoryLock, SUFFIX_RESTORE, beside, directory_of, publish, remove_leftovers,
        sync_directory,
    },
    keys,
    snapshot::{Contents, amend, examine, record},
    sqlite::{SqliteStore, check_magic},
    tables::read_error,
    upgrade::FORMAT,
    value::{decode, encode},
};

/// Names a store that another one has replaced, with the moment.
const SUFFIX_EARLIER: &str = ".replaced-";
/// Names under which a store that is replaced can be kept at one moment; more restores within a second are a loop.
const NAMES_MAX: u32 = 100;

/// An error in restoring a backup. Unless it states otherwise, nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The file is not a whole backup.
    #[error("cannot restore {file}: {reason}; the store was not changed")]
    Unusable {
        file: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// Files could not be read, copied or renamed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The directory can't be used: a master runs on it.
    #[error(transparent)]
    Store(#[from] StoreError),
}

#[derive(Debug)]
pub struct Restored {
    /// The cluster as the backup has it.
    pub cluster: Cluster,
    /// Jobs that are not finished.
    pub jobs: Vec<Job>,
    /// Finished jobs that are not archived.
    pub finished: Vec<Arc<JobBrief>>,
    pub archived: u64,
    /// Where the store of before is kept; none where there was none.
    pub kept: Option<PathBuf>,
}

/// Checks a backup and puts it into the place of the store. `find_keys` gives the cluster's keys, as they are to be in the store;
/// it sees the backup's records, may ask for the keys that lie here, the newest first, and may refuse the backup.
/// `seen` is the newest generation that is known. `moment` becomes part of the name under which
/// the present store is kept.
///
/// # Errors
/// When a master runs on the directory, or the backup is not whole.
pub fn restore(
    store: &Path,
    file: &Path,
    moment: &str,
    seen: u64,
    find_keys: impl FnOnce(&Cluster, &Records, &dyn Fn() -> Vec<String>) -> Result<String, String>,
) -> Result<Restored, RestoreError> {
    let _lock = DirectoryLock::take(directory_of(store))?;
    remove_leftovers(store)?;
    let copy = beside(store, SUFFIX_RESTORE);
    let restored = prepare(&copy, file).and_then(|(contents, found)| {
        let (cluster, (jobs, finished)) = found;
        let known = || {
            let stores = std::iter::once(store.to_owned()).chain(earlier_stores(store));
            let kept = stores.filter_map(|store| record(&store, keys::CLUSTER_KEYS));
            kept.chain(contents.records.get(keys::CLUSTER_KEYS).cloned()).collect()
        };
        let keys = find_keys(&cluster, &contents.records, &known)
            .map_err(|reason| RestoreError::Unusable { file: file.to_owned(), reason })?;
        let earlier = [record(store, keys::GENERATION), contents.records.get(keys::GENERATION).cloned()];
        let generation = earlier.into_iter().map(generation).max().unwrap_or_default().max(seen);
        let mut puts = vec![
            (keys::CLUSTER_KEYS.to_owned(), keys),
            (keys::GENERATION.to_owned(), encode(&(generation + 1))),
        ];
        puts.extend(lost_commit_records(&cluster));
        puts.extend(read_only_remotes(&cluster));
        puts.push((keys::ACCESS_UNCONFIRMED.to_owned(), encode(&true)));
        // Any of them may have been ended since.
        let sessions = with_prefix(&contents.records, keys::SESSION);
        // A backup lacks the copies that this record names, and a guard without its copy would deny every job.
        let origins = with_prefix(&contents.records, keys::HOOK_ORIGINS);
        let deletes = sessions.chain(origins).map(|(key, _)| key.clone()).collect();
        amend(&copy, &Batch { puts, deletes, ..Batch::default() })?;
        let kept = set_aside(store, moment)?;
        publish(&copy, store)?;
        Ok(Restored { cluster, jobs, finished, archived: contents.archived, kept })
    });
    if restored.is_err() {
        // The first error is the one to tell; the next start removes what is left.
        remove_leftovers(store).ok();
    }
    restored
}

/// Returns the records that hold the instances, void their write guards and suspend recovery in a store that may lack commits.
pub(crate) fn lost_commit_records(cluster: &Cluster) -> Vec<(String, String)> {
    let uses_recovery = cluster.instances.values().any(|instance| cluster.wants_recovery(instance));
    // A lost commit may have been a degrade permit.
    let has_guards =
        cluster.instances.values().any(|instance| instance.replicas().any(|it| it.guard.is_some()));
    let lost = (uses_recovery || has_guards).then_some(keys::COMMITS_LOST);
    let keys = lost.into_iter().chain(uses_recovery.then_some(keys::RECOVERY_SUSPENDED));
    let unconfirmed = (keys::UNCONFIRMED.to_owned(), encode(&Unconfirmed::all(cluster)));
    keys.map(|key| (key.to_owned(), encode(&true))).chain([unconfirmed]).collect()
}

/// Returns the record that keeps a restored cluster from writing to the remotes of an original that may still run.
fn read_only_remotes(cluster: &Cluster) -> Option<(String, String)> {
    let mut remotes = Arc::unwrap_or_clone(cluster.offsite.remotes.clone());
    remotes.values_mut().for_each(|remote| remote.is_read_only = true);
    (!remotes.is_empty()).then(|| (keys::REMOTES.to_owned(), encode(&remotes)))
}

type Found = (Cluster, (Vec<Job>, Vec<Arc<JobBrief>>));

/// What came of the cluster's history so far; a record that can't be read counts for nothing.
fn generation(record: Option<String>) -> u64 {
    record.and_then(|text| decode(keys::GENERATION, &text).ok()).unwrap_or_default()
}

/// Makes one file of the backup beside the store, and examines it.
fn prepare(copy: &Path, file: &Path) -> Result<(Contents, Found), RestoreError> {
    let unusable = |reason| RestoreError::Unusable { file: file.to_owned(), reason };
    // A large file that is no backup is not copied first. The copy names any other problem with it.
    if file.is_file()
        && let Err(error @ StoreError::NotAStore { .. }) = check_magic(file)
    {
        return Err(unusable(reason(error)));
    }
    copy_file(file, copy)?;
    // A file that was copied by hand may have its newest commits in the log beside it.
    let log = beside(file, "-wal");
    if log.exists() {
        copy_file(&log, &beside(copy, "-wal"))?;
    }
    let contents = check_magic(copy).and_then(|()| merge_log(copy)).and_then(|()| examine(copy));
    let contents = contents.and_then(|contents| migrated(copy, contents));
    let contents = contents.map_err(|error| unusable(reason(error)))?;
    let found = read(&contents.records).map_err(|error| unusable(error_chain(&error)))?;
    let found = found.ok_or_else(|| unusable("it contains no cluster".to_owned()))?;
    Ok((contents, found))
}

/// Migrates the copy of a backup that an older release made.
fn migrated(copy: &Path, contents: Contents) -> Result<Contents, StoreError> {
    if contents.format >= FORMAT.previous {
        return Ok(contents);
    }
    SqliteStore::open(copy)?.close()?;
    merge_log(copy)?;
    examine(copy)
}

fn read(records: &Records) -> Result<Option<Found>, ClusterRecordError> {
    let Some(cluster) = cluster_from(records)? else { return Ok(None) };
    super::backlog::backlog_from(records)?;
    Ok(Some((cluster, jobs_from(records)?)))
}

fn copy_file(from: &Path, to: &Path) -> Result<(), RestoreError> {
    let mut source = fs::File::open(from).map_err(failed("open", from))?;
    let mut options = OpenOptions::new();
    let mut target =
        options.write(true).create_new(true).mode(0o600).open(to).map_err(failed("create", to))?;
    io::copy(&mut source, &mut target).map_err(failed("copy", from))?;
    Ok(target.sync_all().map_err(failed("write", to))?)
}

fn merge_log(path: &Path) -> Result<(), StoreError> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(path, flags).map_err(|source| read_error(path, source))?;
    let merged = connection.query_row("PRAGMA journal_mode = DELETE", [], |row| row.get::<_, String>(0));
    let mode = merged.map_err(|source| read_error(path, source))?;
    connection.close().map_err(|(_, source)| read_error(path, source))?;
    match mode.as_str() {
        "delete" => Ok(()),
        _ => Err(StoreError::Damaged { path: path.to_owned(), what: format!("journal mode {mode}") }),
    }
}

/// What is wrong with a file, without the path of the copy and without the advice to restore a backup.
fn reason(error: StoreError) -> String {
    match error {
        StoreError::NotAStore { .. } => "it is not a Muster store".to_owned(),
        StoreError::Newer { found, known, .. } => {
            format!("it has format {found}, but this program supports formats up to {known}")
        }
        StoreError::DamagedRecord { key, .. } => format!("its record {key} is damaged"),
        StoreError::Damaged { what, .. } => format!("it is damaged ({what})"),
        StoreError::Open { source, .. } => format!("it is damaged ({source})"),
        StoreError::File(_)
        | StoreError::Sqlite { .. }
        | StoreError::InUse { .. }
        | StoreError::NoLog { .. }
        | StoreError::Replica(_)
        | StoreError::Commit(_)
        | StoreError::Value(_) => error_chain(&error),
    }
}

/// The stores that were set aside earlier, the newest first; the last may have died before it was done.
fn earlier_stores(store: &Path) -> Vec<PathBuf> {
    let name = beside(store, SUFFIX_EARLIER);
    let begin = name.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let entries = fs::read_dir(directory_of(store)).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let is_store =
        |name: &String| name.starts_with(&begin) && !COMPANIONS.iter().any(|suffix| name.ends_with(suffix));
    let mut names: Vec<String> = names.filter(is_store).collect();
    names.sort_unstable_by(|one, other| other.cmp(one));
    names.into_iter().map(|name| directory_of(store).join(name)).collect()
}

/// A moment as part of a file's name.
pub(crate) fn moment(now_ms: u64) -> String {
    let seconds = i64::try_from(now_ms / 1000).unwrap_or(0);
    let now = time::OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(time::OffsetDateTime::UNIX_EPOCH);
    let format = time::macros::format_description!("[year][month][day]T[hour][minute][second]Z");
    now.format(format).unwrap_or_else(|_| seconds.to_string())
}

/// Gives the present store another name, its companions with it. The main file goes first: without its log it would be an
/// older store, and would be taken for the present one.
pub(crate) fn set_aside(store: &Path, moment: &str) -> Result<Option<PathBuf>, StoreError> {
    let parts = || [""].into_iter().chain(COMPANIONS);
    if !parts().any(|suffix| beside(store, suffix).exists()) {
        return Ok(None);
    }
    let names = (1..=NAMES_MAX).map(|number| match number {
        1 => beside(store, &format!("{SUFFIX_EARLIER}{moment}")),
        number => beside(store, &format!("{SUFFIX_EARLIER}{moment}.{number}")),
    });
    let free = |name: &PathBuf| !parts().any(|suffix| beside(name, suffix).exists());
    let none = || failed("find an unused name to keep", store)(io::ErrorKind::AlreadyExists);
    let kept = names.into_iter().find(free).ok_or_else(none)?;
    for suffix in parts() {
        let (from, to) = (beside(store, suffix), beside(&kept, suffix));
        match fs::rename(&from, &to) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                return Err(failed("rename", &from)(source).into());
            }
            Ok(()) | Err(_) => {}
        }
    }
    sync_directory(store)?;
    Ok(Some(kept))
}
