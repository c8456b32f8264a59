//! The archive: what moves there, what is read from it, what it costs, and how its damage shows.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use super::{snapshot::examine, *};

fn put(key: &str, value: &str) -> Batch {
    Batch { puts: vec![(key.to_owned(), encode(&value))], ..Batch::default() }
}

fn archive(keys: &[String]) -> Batch {
    Batch { archives: keys.to_vec(), ..Batch::default() }
}

fn jobs(numbers: std::ops::RangeInclusive<u64>) -> Vec<(String, String)> {
    numbers.map(|number| (keys::job(number), encode(&format!("job {number}")))).collect()
}

fn new_file(folder: &Path) -> (PathBuf, SqliteStore) {
    let path = folder.join("cluster.db");
    let store = SqliteStore::create(&path, &[(keys::CLUSTER.to_owned(), encode(&"c"))].into()).unwrap();
    (path, store)
}

#[test]
fn all_stores_archive_alike() {
    let folder = tempfile::tempdir().unwrap();
    let (_, file) = new_file(folder.path());
    let memory = MemoryStore::new(file.load().unwrap());
    let mut stores: [Box<dyn Store>; 2] = [Box::new(file), Box::new(memory)];
    for store in &mut stores {
        store.commit(&Batch { puts: jobs(1..=5), ..Batch::default() }).unwrap();
        // The job's last state is written with the same commit that archives it.
        let mut batch = put(&keys::job(3), "the end");
        batch.archive(keys::job(3));
        batch.archive(keys::job(1));
        batch.archive(keys::job(99));
        batch.put(keys::NEXT_JOB.to_owned(), encode(&6));
        store.commit(&batch).unwrap();
        let live: Vec<String> =
            store.load().unwrap().into_keys().filter(|key| keys::job_id(key).is_some()).collect();
        assert_eq!(live, [2, 4, 5].map(keys::job));
        assert_eq!(store.archived(&keys::job(3)).unwrap(), Some(encode(&"the end")));
        assert_eq!(store.archived(&keys::job(2)).unwrap(), None);
        assert_eq!(store.archived_count(), 2);
        store.commit(&archive(&[2, 4, 5].map(keys::job))).unwrap();
        assert_eq!(store.archived(&keys::job(4)).unwrap(), Some(encode(&"job 4")));
        // A number that is given again after lost commits: the newer job counts.
        store.commit(&Batch::archiving(jobs(5..=5))).unwrap();
        assert_eq!(store.archived_count(), 5);
    }
}

/// Each record goes through another three of all that can be done to it.
#[test]
fn batches_that_are_applied_together_do_what_they_do_one_by_one() {
    const CHANGES: usize = 6;
    let batch_of = |turn: u32| {
        let mut batch = Batch::default();
        for number in 0..CHANGES.pow(3) {
            let key = keys::job(u64::try_from(number).unwrap());
            let change = number / CHANGES.pow(turn) % CHANGES;
            if matches!(change, 1 | 5) {
                batch.deletes.push(key.clone());
            }
            if matches!(change, 2 | 4 | 5) {
                batch.puts.push((key.clone(), encode(&turn)));
            }
            if matches!(change, 3 | 4) {
                batch.archives.push(key);
            }
        }
        batch
    };
    let folder = tempfile::tempdir().unwrap();
    let [(_, mut together), (_, mut one_by_one)] = ["a", "b"].map(|name| {
        fs::create_dir(folder.path().join(name)).unwrap();
        new_file(&folder.path().join(name))
    });
    let batches: Vec<Batch> = (0..3).map(batch_of).collect();
    for batch in &batches {
        one_by_one.apply(vec![batch.clone()], None).unwrap();
    }
    together.apply(batches, None).unwrap();
    assert_eq!(together.load().unwrap(), one_by_one.load().unwrap());
    assert_eq!(together.archived_count(), one_by_one.archived_count());
    for number in 0..CHANGES.pow(3) {
        let key = keys::job(u64::try_from(number).unwrap());
        assert_eq!(together.archived(&key).unwrap(), one_by_one.archived(&key).unwrap(), "{number}");
    }
}

#[test]
fn an_archived_record_stays_archived_when_batches_are_joined() {
    let job = || keys::job(1);
    let mut batch = put(&job(), "ended");
    batch.archive(job());
    batch.delete(job());
    batch.extend(Batch { deletes: vec![job(), "a".to_owned()], ..Batch::default() });
    assert_eq!((&batch.deletes, &batch.archives), (&vec!["a".to_owned()], &vec![job()]));
    let mut store = MemoryStore::default();
    store.commit(&batch).unwrap();
    assert_eq!(store.archived(&job()).unwrap(), Some(encode(&"ended")));
    assert!(store.load().unwrap().is_empty() && !archive(&[job()]).is_empty());
}

#[test]
fn the_archive_is_there_after_a_restart_and_in_copies() {
    let folder = tempfile::tempdir().unwrap();
    let (path, mut store) = new_file(folder.path());
    store.commit(&Batch::archiving(jobs(1..=3))).unwrap();
    let copy = folder.path().join("copy.db");
    assert_eq!(snapshot(&path, &copy).unwrap().archived, 3);
    drop(store);
    for path in [&path, &copy] {
        let store = SqliteStore::open(path).unwrap();
        assert_eq!((store.archived_count(), store.load().unwrap().len()), (3, 1));
        assert_eq!(store.archived(&keys::job(2)).unwrap(), Some(encode(&"job 2")));
    }
}

#[test]
fn damage_in_the_archive_is_found_where_it_is_read_and_by_an_examination() {
    let folder = tempfile::tempdir().unwrap();
    let (path, mut store) = new_file(folder.path());
    store.commit(&Batch::archiving(jobs(1..=3))).unwrap();
    store.close().unwrap();
    // A copy has nothing in it but records: no bytes of those that were moved.
    let copy = folder.path().join("copy.db");
    snapshot(&path, &copy).unwrap();
    let path = copy;
    let whole = fs::read(&path).unwrap();
    let mut bytes = whole.clone();
    let at = bytes.windows(5).position(|window| window == b"job 2").unwrap();
    bytes[at] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let store = SqliteStore::open(&path).unwrap();
    assert_eq!(store.archived(&keys::job(1)).unwrap(), Some(encode(&"job 1")));
    let error = store.archived(&keys::job(2)).unwrap_err();
    assert!(matches!(&error, StoreError::DamagedRecord { key, .. } if *key == keys::job(2)), "{error}");
    drop(store);
    assert!(examine(&path).is_err());
    // One that was taken away shows in the sum, not in any record.
    fs::write(&path, whole).unwrap();
    let taken = format!("DELETE FROM archive WHERE key = '{}'", keys::job(2));
    rusqlite::Connection::open(&path).unwrap().execute_batch(&taken).unwrap();
    let error = examine(&path).unwrap_err().to_string();
    assert!(error.contains("2 archived records instead of 3"), "{error}");
    rusqlite::Connection::open(&path).unwrap().execute_batch("DROP TABLE archive").unwrap();
    let error = SqliteStore::open(&path).err().unwrap().to_string();
    assert!(error.contains("its table archive is missing"), "{error}");
}

/// Archived jobs of the size that real ones have.
fn fill(store: &mut SqliteStore, count: u64) {
    let body = "a line of a script's output, a node's name, a time in milliseconds; ".repeat(45);
    for first in (1..=count).step_by(1000) {
        let page = (first..first + 1000).map(|number| (keys::job(number), encode(&body)));
        store.commit(&Batch::archiving(page.collect())).unwrap();
    }
}

/// The quickest of some openings with all records read, as a start does them.
fn time_to_open(path: &Path) -> Duration {
    let once = || {
        let began = Instant::now();
        let store = SqliteStore::open(path).unwrap();
        assert!(store.load().unwrap().len() > 1000);
        began.elapsed()
    };
    (0..7).map(|_| once()).min().unwrap()
}

#[test]
fn a_start_reads_nothing_of_the_archive() {
    let folder = tempfile::tempdir().unwrap();
    let (path, mut store) = new_file(folder.path());
    store.commit(&Batch { puts: jobs(900_000..=903_000), ..Batch::default() }).unwrap();
    let without = folder.path().join("without.db");
    snapshot(&path, &without).unwrap();
    fill(&mut store, 20_000);
    assert_eq!(store.archived_count(), 20_000);
    let full = folder.path().join("with.db");
    snapshot(&path, &full).unwrap();
    drop(store);
    let path = full;
    let (with, without) = (time_to_open(&path), time_to_open(&without));
    println!(
        "open and load: {without:?} without archive, {with:?} with 20,000 archived jobs, {} bytes",
        fs::metadata(&path).unwrap().len()
    );
    // Not a time but the cause of it: every page of the archive can be spoilt, and a start does not see it.
    let mut bytes = fs::read(&path).unwrap();
    let marker = b"a line of a script's output";
    let mut spoilt = 0;
    for page in bytes.chunks_mut(4096) {
        if page.windows(marker.len()).any(|window| window == marker) {
            page.fill(0x5a);
            spoilt += 1;
        }
    }
    assert!(spoilt > 10_000, "{spoilt} pages hold the archive");
    fs::write(&path, bytes).unwrap();
    let store = SqliteStore::open(&path).unwrap();
    assert_eq!(store.load().unwrap().len(), 3002);
    let error = store.archived(&keys::job(17)).unwrap_err().to_string();
    assert!(error.contains("with.db") && error.contains("--restore"), "{error}");
}

#[test]
fn failed_logins_overwrite_only_each_other_in_the_audit_trail() {
    use audit::{Counts, Entry, Ring, Trail};

    let folder = tempfile::tempdir().unwrap();
    let (path, mut store) = new_file(folder.path());
    let mut counts = Counts::default();
    for (ring, count) in [
        (Ring::Jobs, 1),
        (Ring::Refusals, 1),
        (Ring::FailedLogins, 10_000),
        (Ring::Actions, 1),
        (Ring::FailedLogins, 50),
    ] {
        let mut batch = Batch::default();
        counts.append(&mut batch, 0, vec![(ring, Entry::default()); count]);
        store.commit(&batch).unwrap();
    }
    let reader = Reader::open(&path).unwrap();
    let mut trail = Trail::open(&reader).unwrap();
    let numbers = std::iter::from_fn(|| trail.next_entry().unwrap()).map(|entry| entry.number);
    assert!(numbers.eq((53..=10_053).rev().chain([2, 1])));
    assert_eq!([store.archived_count(), counts.stored()], [10_003; 2]);
}

#[test]
fn events_are_merged_in_order_and_expire_by_ring() {
    use audit::{Counts, Entry, Ring};
    use event_log::{Cursor, EventLog};

    let folder = tempfile::tempdir().unwrap();
    let (path, mut store) = new_file(folder.path());
    let mut counts = Counts::default();
    for (ring, count) in [
        (Ring::Problems, 1),
        (Ring::Masters, 1_000),
        (Ring::Actions, 1),
        (Ring::Problems, 1),
        (Ring::Masters, 5),
    ] {
        let mut batch = Batch::default();
        counts.append(&mut batch, 1, vec![(ring, Entry::default()); count]);
        store.commit(&batch).unwrap();
    }
    let log = EventLog::open(&path).unwrap();
    let after = |rings: &[Ring], cursor: &str| {
        let cursor: Cursor = cursor.parse().unwrap();
        assert_eq!(log.diverges(cursor).unwrap(), None);
        let (entries, expired) = log.after(rings, cursor, 3).unwrap();
        (Vec::from_iter(entries.iter().map(|it| it.number)), expired)
    };
    assert_eq!(after(&Ring::EVENTS, "0"), (vec![1, 7, 8], true));
    assert_eq!(after(&Ring::EVENTS, "5-1"), (vec![7, 8, 9], true));
    assert_eq!(after(&Ring::EVENTS, "7-1"), (vec![8, 9, 10], false));
    assert_eq!(after(&Ring::EVENTS, "1000-1"), (vec![1001, 1003, 1004], false));
    assert_eq!(after(&[Ring::Problems], "0"), (vec![1, 1003], false));
    assert_eq!(log.tail(&Ring::EVENTS, 0, |_| true).unwrap().to_string(), "1008-1");
    assert_eq!(log.tail(&Ring::EVENTS, 9, |it| it.number == 1003).unwrap().to_string(), "1001-1");
    assert_eq!(store.archived_count(), counts.stored());
}
