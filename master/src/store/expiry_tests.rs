//! Deleting history: what goes, what stays, and that the file shrinks.

use std::{fs, path::Path};

use muster_core::{
    engine::{Dependency, Ending, Job, Submission},
    ops::ClusterVerify,
    upkeep::Horizon,
};
use muster_replica::Machine;
use rusqlite::Connection;

use super::{
    audit::{Counts, Entry, Ring},
    event_log::EventLog,
    expiry::{Limits, expired},
    snapshot::examine,
    *,
};

/// A job of 5 KB that has ended at the time of its number.
fn job(id: u64) -> Job {
    let submission = Submission::example(id, ClusterVerify {}.into());
    let mut job = Job::new(Submission { reason: "x".repeat(5000), ..submission });
    (job.submission.context.now_ms, job.ended_ms) = (id, Some(id));
    job
}

/// Creates a store with 1,000 finished jobs, of which only 5 and 1000 are listed.
fn history(path: &Path) -> SqliteStore {
    let mut store = SqliteStore::create(path, &Records::new()).unwrap();
    let mut batch = Batch::archiving((1..=1000).map(|id| (keys::job(id), encode(&job(id)))).collect());
    batch.puts.extend([5, 1000].map(|id| (keys::finished(id), encode(&job(id).brief()))));
    store.commit(&batch).unwrap();
    store
}

/// Deletes all that has expired, and returns the numbers of the jobs that are left.
fn expire(
    store: &mut SqliteStore,
    path: &Path,
    horizon: Option<Horizon>,
    bytes_max: Option<u64>,
) -> Vec<u64> {
    let mut next = Some(0);
    while let Some(first) = next {
        let (found, rest) = expired(path, Limits { horizon, bytes_max }, first).unwrap();
        store
            .commit(&Batch { purges: found.jobs.into_iter().map(keys::job).collect(), ..Batch::default() })
            .unwrap();
        next = rest;
    }
    (1..=1000).filter(|id| store.archived(&keys::job(*id)).unwrap().is_some()).collect()
}

#[test]
fn archived_jobs_expire_by_time_number_and_size_and_the_file_shrinks() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    let mut store = history(&path);
    let horizon = |next_job, before_ms| Some(Horizon { next_job, next_entry: 0, before_ms });
    assert_eq!(expire(&mut store, &path, None, None).len(), 1000);
    assert_eq!(expire(&mut store, &path, horizon(900, Some(300)), None)[..2], [5, 300]);
    assert_eq!(expire(&mut store, &path, horizon(400, Some(900)), None)[..2], [5, 400]);
    assert_eq!(expire(&mut store, &path, horizon(500, None), Some(1 << 30))[..2], [5, 500]);
    assert!(fs::metadata(&path).unwrap().len() > 2 << 20);
    let left = expire(&mut store, &path, None, Some(1 << 20));
    assert!(left[0] == 5 && left.len() > 50, "{left:?}");
    assert!(fs::metadata(&path).unwrap().len() <= 1 << 20);
    assert_eq!(expire(&mut store, &path, None, Some(1)), [5, 1000]);
    drop(store);
    examine(&path).unwrap();
}

#[test]
fn a_file_of_an_earlier_release_shrinks_at_its_next_opening() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    drop(history(&path));
    Connection::open(&path).unwrap().execute_batch("PRAGMA auto_vacuum = NONE; VACUUM").unwrap();
    let mut store = SqliteStore::open(&path).unwrap();
    expire(&mut store, &path, None, Some(1 << 20));
    drop(store);
    assert!(fs::metadata(&path).unwrap().len() > 5 << 20);
    let mut store = SqliteStore::open(&path).unwrap();
    assert!(fs::metadata(&path).unwrap().len() < 2 << 20);
    expire(&mut store, &path, None, Some(1));
    assert!(fs::metadata(&path).unwrap().len() < 1 << 17);
}

#[test]
fn a_deletion_from_the_archive_passes_through_the_raft_log() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    drop(history(&path));
    let entry =
        entry_of(FORMAT_VERSION, &Batch { purges: vec![keys::job(7), keys::job(2000)], ..Batch::default() });
    StoreMachine::open(&path, Default::default()).unwrap().apply(&[entry], b"position").unwrap();
    assert_eq!(examine(&path).unwrap().archived, 997);
}

#[test]
fn the_masters_jobs_neither_overwrite_nor_expire_those_of_clients() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    let mut store = SqliteStore::create(&path, &Records::new()).unwrap();
    let (mut counts, mut batch) = (Counts::default(), Batch::default());
    for (ring, count) in [(Ring::Jobs, 3), (Ring::Masters, 3), (Ring::Automatic, 600), (Ring::Masters, 1)] {
        counts.append(&mut batch, 1, vec![(ring, Entry::default()); count]);
    }
    store.commit(&batch).unwrap();
    let horizon = Some(Horizon { next_job: 0, next_entry: 600, before_ms: None });
    while let (found, Some(_)) = expired(&path, Limits { horizon, bytes_max: None }, 0).unwrap() {
        let mut batch = Batch::default();
        found.rings.into_iter().for_each(|(ring, position)| counts.expire(&mut batch, ring, position));
        store.commit(&batch).unwrap();
    }
    let log = EventLog::open(&path).unwrap();
    assert_eq!(
        [Ring::Jobs, Ring::Masters, Ring::Automatic].map(|ring| log.kept(ring)),
        [0..3, 2..4, 592..600]
    );
    assert_eq!(store.archived_count(), counts.stored());
    let has_missed = |cursor: &str| log.after(&Ring::EVENTS, cursor.parse().unwrap(), 1).unwrap().1;
    assert!(has_missed("500-1") && !has_missed("600-1"));
}

#[test]
fn a_copy_without_history_keeps_the_numbers_and_what_unfinished_jobs_need() {
    let folder = tempfile::tempdir().unwrap();
    let (path, copy) = (folder.path().join("cluster.db"), folder.path().join("copy.db"));
    let mut store = history(&path);
    let mut waiting = job(6);
    waiting.submission.depends = vec![Dependency { job: 5, endings: [Ending::Success].into() }];
    let (mut counts, mut batch) = (Counts::default(), Batch::default());
    counts.append(&mut batch, 1, vec![(Ring::Jobs, Entry::default()); 50]);
    batch.put(keys::job(6), encode(&waiting));
    batch.put(keys::CLUSTER_KEYS.to_owned(), encode(&"secret"));
    store.commit(&batch).unwrap();
    let Contents { records, archived, commits, .. } = snapshot_without_history(&path, &copy).unwrap();
    assert_eq!(
        Vec::from_iter(records.keys()),
        [keys::AUDIT, &keys::finished(5), &keys::job(6), keys::NEXT_JOB]
    );
    assert_eq!((archived, commits, &records[keys::NEXT_JOB]), (0, store.commits(), &encode(&1001)));
    assert_eq!(decode::<Counts>(keys::AUDIT, &records[keys::AUDIT]).unwrap().next_number(), 51);
    assert_eq!(SqliteStore::open(&copy).unwrap().archived(&keys::job(5)).unwrap(), Some(encode(&job(5))));
}
