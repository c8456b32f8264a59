//! The migration mechanism, tried with a made-up next format. The formats of real releases are tested on their own files, in
//! `tests/it/upgrade`.

use std::path::Path;

use muster_host::{ClusterLevel, Level, old_state};
use muster_replica::Machine;

use super::{
    upgrade::{Format, Step},
    *,
};

/// A format whose values are in upper case.
const NEXT: Format = Format {
    version: FORMAT_VERSION + 1,
    previous: FORMAT_VERSION,
    steps: &[Step { from: 1, convert: None }, Step { from: FORMAT_VERSION, convert: Some(upper_case) }],
};

fn upper_case(key: &str, value: &str) -> Result<String, ValueError> {
    if value == "unreadable" { decode(key, value) } else { Ok(value.to_uppercase()) }
}

/// The same for a release that no longer writes this one's format.
const LATER: Format = Format { previous: NEXT.version, ..NEXT };

fn put(key: &str, value: &str) -> Batch {
    Batch { puts: vec![(key.to_owned(), value.to_owned())], ..Batch::default() }
}

/// Makes a store with a live record, more archived ones than a page, and a position.
fn old_store(path: &Path) {
    let mut store = SqliteStore::create(path, &Records::new()).unwrap();
    let archived = (0..70).map(|number| (keys::job(number), "archived".to_owned()));
    store.apply(vec![put("a", "live"), Batch::archiving(archived.collect())], Some(b"7")).unwrap();
}

#[test]
fn live_and_archived_records_are_migrated_and_the_older_program_refuses_the_result() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    old_store(&path);
    let store = SqliteStore::open_as(&path, &LATER).unwrap();
    assert_eq!(store.load().unwrap()["a"], "LIVE");
    for number in 0..70 {
        assert_eq!(store.archived(&keys::job(number)).unwrap().unwrap(), "ARCHIVED");
    }
    drop(store);
    let error = SqliteStore::open(&path).err().unwrap();
    let is_newer = |error: &StoreError| matches!(error, StoreError::Newer { found, known: FORMAT_VERSION, .. } if *found == NEXT.version);
    assert!(is_newer(&error), "{error}");
    // Neither its tables nor the rest of its record of itself are looked at.
    rusqlite::Connection::open(&path).unwrap().execute_batch("DROP TABLE position").unwrap();
    assert!(is_newer(&stored_format(&path).unwrap_err()));
}

/// Candidates are upgraded one after the other: one that has been is not ahead of the others in the log.
#[test]
fn m10_an_upgrade_leaves_the_position_alone() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    old_store(&path);
    assert_eq!(SqliteStore::open_as(&path, &LATER).unwrap().position().unwrap().unwrap(), b"7");
}

#[test]
fn a_migration_that_fails_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    old_store(&path);
    let last = Batch::archiving(vec![(keys::job(99), "unreadable".to_owned())]);
    SqliteStore::open(&path).unwrap().commit(&last).unwrap();
    let error = SqliteStore::open_as(&path, &LATER).err().unwrap();
    assert!(error.to_string().contains(&keys::job(99)), "{error}");
    let store = SqliteStore::open(&path).unwrap();
    assert_eq!(store.load().unwrap()["a"], "live");
    assert_eq!(store.archived(&keys::job(0)).unwrap().unwrap(), "archived");
}

#[test]
fn the_snapshot_and_entries_of_an_older_leader_are_migrated() {
    let folder = tempfile::tempdir().unwrap();
    let (path, received) = (folder.path().join("cluster.db"), folder.path().join("received.db"));
    old_store(&received);
    let mut machine = StoreMachine::open_as(&path, LATER, Default::default()).unwrap();
    Machine::install(&mut machine, &received, b"8").unwrap();
    let of_8560023 = lz4_flex::block::compress_prepend_size(&postcard::to_vec(&put("b", "older")).unwrap());
    machine.apply(&[of_8560023, entry_of(FORMAT_VERSION, &put("c", "old"))], b"9").unwrap();
    drop(machine);
    let records = SqliteStore::open_as(&path, &LATER).unwrap().load().unwrap();
    assert_eq!(records.into_values().collect::<Vec<_>>(), ["LIVE", "OLDER", "OLD"]);
}

#[test]
fn m10_the_store_keeps_its_format_until_the_first_entry_of_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().join("master");
    std::fs::create_dir(&directory).unwrap();
    let (path, copy) = (directory.join("cluster.db"), old_state(&directory).join("cluster.db"));
    old_store(&path);
    let level = ClusterLevel::default();
    let mut machine = StoreMachine::open_as(&path, NEXT, level.clone()).unwrap();
    machine.apply(&[entry_of(FORMAT_VERSION, &put("b", "old"))], b"8").unwrap();
    assert_eq!((level.number(), copy.exists()), (FORMAT_VERSION, false));
    assert_eq!(Reader::open(&path).unwrap().record("b").unwrap().unwrap(), "old");

    let entries = [entry_of(FORMAT_VERSION, &put("c", "last")), entry_of(NEXT.version, &put("d", "new"))];
    machine.apply(&entries, b"10").unwrap();
    assert_eq!(level.number(), NEXT.version);
    drop(machine);
    let values = |store: SqliteStore| Vec::from_iter(store.load().unwrap().into_values());
    assert_eq!(values(SqliteStore::open_as(&path, &NEXT).unwrap()), ["LIVE", "OLD", "LAST", "new"]);
    assert_eq!(values(SqliteStore::open(&copy).unwrap()), ["live", "old", "last"]);
}

#[test]
fn backups_keep_the_previous_format_until_the_level_is_raised() {
    let folder = tempfile::tempdir().unwrap();
    let (path, copy) = (folder.path().join("cluster.db"), folder.path().join("copy.db"));
    let mut machine = StoreMachine::open(&path, Default::default()).unwrap();
    machine.apply(&[entry_of(Level::PREVIOUS.number, &put("a", "1"))], b"1").unwrap();
    for take in [snapshot, snapshot_without_history] {
        assert_eq!(take(&path, &copy).unwrap().format, Level::PREVIOUS.number);
    }
}

#[test]
fn an_entry_of_a_newer_format_or_with_more_fields_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut machine = StoreMachine::open(&folder.path().join("cluster.db"), Default::default()).unwrap();
    let mut newer = entry_of(FORMAT_VERSION, &put("a", "1"));
    newer[4] += 1;
    let error = machine.apply(&[newer], b"1").unwrap_err().to_string();
    assert!(error.contains(&format!("has format version {}", NEXT.version)), "{error}");
    assert!(error.contains(&format!("up to {FORMAT_VERSION}")), "{error}");
    let longer = lz4_flex::block::compress_prepend_size(&postcard::to_vec(&(put("a", "1"), true)).unwrap());
    assert!(machine.apply(&[longer], b"1").unwrap_err().to_string().contains("1 unknown bytes"));
}

#[test]
fn records_of_5759b74_are_converted_whatever_their_operation_and_phase() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/releases/5759b74/records.txt");
    let (mut operations, mut records) = (std::collections::BTreeSet::new(), Records::new());
    for line in std::fs::read_to_string(path).unwrap().lines() {
        let (key, old) = line.split_once(' ').unwrap();
        let converted = upgrade_before_raft(key, old);
        let new = converted.unwrap_or_else(|error| panic!("{}: {line}", muster_host::error_chain(&error)));
        if key.starts_with(keys::JOB) {
            let job: muster_core::engine::Job = decode(key, &new).unwrap();
            let old: serde_json::Value = serde_json::from_str(old).unwrap();
            assert_eq!(job.log.len(), old["data"]["log"].as_array().unwrap().len());
            operations.insert(job.submission.op.row().op_id);
        } else {
            records.insert(key.to_owned(), new);
        }
    }
    assert!(operations.len() > 40, "{operations:?}");
    let cluster = cluster_from(&records).unwrap().unwrap();
    assert_eq!((cluster.instances.len(), cluster.exports.len()), (3, 1));
    assert!(!cluster.cleanups.is_empty());
}
