//! The log and the store's side, as the library tests them, and what is done with damaged files.

use std::{fs, path::Path};

use openraft::{
    Entry, EntryPayload, RaftLogReader, StorageError,
    storage::{IOFlushed, RaftLogStorage},
    testing::log::{StoreBuilder, Suite},
    type_config::TypeConfigExt,
};
use rusqlite::Connection;
use tempfile::TempDir;
use uuid::Uuid;

use super::store::TestStore;
use crate::{
    LogError,
    log::Log,
    snapshot_files::SnapshotFiles,
    store::{StateMachine, Store},
    types::{Data, LogId, MemberId, Types, Vote, leader_of},
};

struct Builder;

impl StoreBuilder<Types, Log, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, Log, StateMachine), StorageError<Types>> {
        let folder = tempfile::tempdir().unwrap();
        let log = Log::open(&folder.path().join("log.db")).unwrap();
        let store = Store::new(Box::new(TestStore::open(&folder.path().join("store.db"))));
        let machine = StateMachine::new(store, SnapshotFiles::new(folder.path()).unwrap()).unwrap();
        Ok((folder, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_library_accepts_the_storage() {
    Suite::test_all(Builder).await.unwrap();
}

async fn append(log: &mut Log, numbers: std::ops::Range<u64>) {
    let entries = numbers.map(|number| Entry {
        log_id: LogId::new(leader_of(1, Uuid::nil()), number),
        payload: EntryPayload::Normal(Data(vec![b'x'; 1000].into())),
    });
    let (sender, flushed) = Types::oneshot();
    log.append(entries, IOFlushed::signal(sender)).await.unwrap();
    flushed.await.unwrap().unwrap();
}

/// A closed log with 100 entries and a vote.
async fn written(path: &Path) {
    let mut log = Log::open(path).unwrap();
    log.save_vote(&Vote::new(1, MemberId(log.id()))).await.unwrap();
    append(&mut log, 0..50).await;
    append(&mut log, 50..100).await;
    log.close().await;
}

#[tokio::test]
async fn a_log_is_read_as_it_was_written() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log.db");
    written(&path).await;
    let mut log = Log::open(&path).unwrap();
    let id = log.id();
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(1, MemberId(id))));
    append(&mut log, 100..110).await;
    assert_eq!(log.try_get_log_entries(..).await.unwrap().len(), 110);
    assert_eq!(log.try_get_log_entries(95..105).await.unwrap().len(), 10);
    log.close().await;
    assert!(log.save_vote(&Vote::new(2, MemberId(id))).await.is_err(), "a closed log was written");
    assert_eq!(Log::open(&path).unwrap().id(), id);
}

#[tokio::test]
async fn a_log_without_its_end_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log.db");
    let aside = folder.path().join("aside");
    written(&path).await;
    // Closed, the file has no log of writes beside it.
    fs::copy(&path, &aside).unwrap();
    let mut log = Log::open(&path).unwrap();
    log.save_vote(&Vote::new(2, MemberId(log.id()))).await.unwrap();
    log.close().await;
    fs::copy(&aside, &path).unwrap();
    assert!(matches!(Log::open(&path), Err(LogError::Lost { .. })), "only a vote is missing");
    fs::remove_file(&path).unwrap();
    assert!(matches!(Log::open(&path), Err(LogError::Lost { .. })), "all of it is missing");
    crate::forget_log(folder.path()).unwrap();
    Log::open(&path).unwrap();
}

#[tokio::test]
async fn what_was_truncated_is_not_missing() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log.db");
    written(&path).await;
    let mut log = Log::open(&path).unwrap();
    append(&mut log, 100..120).await;
    log.truncate_after(Some(LogId::new(leader_of(1, Uuid::nil()), 80))).await.unwrap();
    log.close().await;
    let mut log = Log::open(&path).unwrap();
    assert_eq!(log.get_log_state().await.unwrap().last_log_id.unwrap().index(), 80);
    log.purge(LogId::new(leader_of(1, Uuid::nil()), 80)).await.unwrap();
    log.close().await;
    let mut log = Log::open(&path).unwrap();
    assert_eq!(log.get_log_state().await.unwrap().last_log_id.unwrap().index(), 80);
}

#[tokio::test]
async fn a_damaged_entry_is_found_and_the_file_named() {
    for damage in
        ["UPDATE log SET entry = zeroblob(1000) WHERE number = 40", "DELETE FROM log WHERE number = 40"]
    {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log.db");
        written(&path).await;
        Connection::open(&path).unwrap().execute(damage, []).unwrap();
        let error = Log::open(&path).err().unwrap();
        assert!(
            matches!(error, LogError::Damaged { .. }) && error.to_string().contains("entry 40"),
            "{damage}: {error}"
        );
        assert!(error.to_string().contains("log.db"), "{error}");
        let mut remains = Log::open_remains(&path).unwrap();
        let error = remains.try_get_log_entries(..).await.err().unwrap().to_string();
        assert!(error.contains("log.db"), "{error}");
        assert_eq!(remains.try_get_log_entries(41..).await.unwrap().len(), 59);
    }
}

#[test]
fn a_file_that_is_no_log_is_damaged() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log.db");
    fs::write(&path, "x".repeat(10_000)).unwrap();
    let error = Log::open(&path).err().unwrap();
    assert!(matches!(error, LogError::Damaged { .. }), "{error}");
}

#[test]
fn the_files_of_the_log_are_private() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    let _log = Log::open(&folder.path().join("log.db")).unwrap();
    for name in ["log.db", "log.db-wal"] {
        let mode = fs::metadata(folder.path().join(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
}
