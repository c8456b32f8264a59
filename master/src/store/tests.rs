//! The stores: what is kept, what is refused, and with which words.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use muster_core::{
    calls::{Call, Cleanup, NodeCall},
    certificates::ClientRole,
    edit::ConfigPart,
    model::{CleanupId, Client, Cluster, Node},
    names::{ClientName, ClusterName, NodeName},
    ops,
};
use muster_replica::Machine;
use uuid::Uuid;

use super::{batch::RESTORE, *};

fn put(key: &str, value: &str) -> Batch {
    Batch { puts: vec![(key.to_owned(), encode(&value))], ..Batch::default() }
}

fn delete(key: &str) -> Batch {
    Batch { deletes: vec![key.to_owned()], ..Batch::default() }
}

fn records(pairs: &[(&str, &str)]) -> Records {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), encode(value))).collect()
}

/// The names in a directory.
fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Changes one byte of the file, at the text, by one bit.
fn flip(path: &Path, text: &str) {
    let mut bytes = fs::read(path).unwrap();
    let at = bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

/// Changes the file as an operator's shell could.
fn with_shell(path: &Path, sql: &str) {
    rusqlite::Connection::open(path).unwrap().execute_batch(sql).unwrap();
}

#[test]
fn a_reopened_file_holds_what_was_committed() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    let mut store = SqliteStore::create(&path, &records(&[("a", "1"), ("b", "2")])).unwrap();
    store.commit(&put("c", "3")).unwrap();
    store.commit(&put("a", "one")).unwrap();
    store.commit(&delete("b")).unwrap();
    store.commit(&delete("never there")).unwrap();
    let mut both = delete("c");
    both.extend(put("c", "three"));
    store.commit(&both).unwrap();
    let expected = records(&[("a", "one"), ("c", "three")]);
    assert_eq!(store.load().unwrap(), expected);
    let commits = store.commits();
    drop(store);
    let store = SqliteStore::open(&path).unwrap();
    assert_eq!((store.load().unwrap(), store.commits()), (expected, commits));
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn all_stores_answer_alike() {
    let folder = tempfile::tempdir().unwrap();
    let file = SqliteStore::create(&folder.path().join("cluster.db"), &Records::new()).unwrap();
    let mut stores: [Box<dyn Store>; 2] = [Box::new(file), Box::new(MemoryStore::default())];
    for store in &mut stores {
        store.commit(&put("a", "1")).unwrap();
        store.commit(&put("b", "3")).unwrap();
        let loaded = store.load().unwrap();
        assert_eq!((loaded["a"].clone(), loaded["b"].clone(), loaded.len()), (encode(&"1"), encode(&"3"), 2));
    }
}

#[test]
fn batches_are_joined_in_their_order() {
    let mut batch = put("a", "1");
    batch.extend(delete("a"));
    assert_eq!(batch, delete("a"));
    batch.extend(put("a", "2"));
    batch.put("b".to_owned(), encode(&"3"));
    batch.delete("b".to_owned());
    let mut store = MemoryStore::new(records(&[("b", "old")]));
    store.commit(&batch).unwrap();
    assert_eq!(store.load().unwrap(), records(&[("a", "2")]));
}

#[test]
fn a_flipped_bit_is_found_and_the_record_named() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    drop(SqliteStore::create(&path, &records(&[("node/node1", "an address"), ("z", "other")])).unwrap());
    flip(&path, "an address");
    let error = SqliteStore::open(&path).unwrap().load().unwrap_err();
    let path = path.display();
    let expected = format!("record node/node1 of the store {path} is damaged: {RESTORE}");
    assert_eq!(error.to_string(), expected);
}

#[test]
fn the_stores_record_of_itself_is_checked_too() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    drop(SqliteStore::create(&path, &records(&[("a", "1")])).unwrap());
    flip(&path, "\"commits\"");
    let error = SqliteStore::open(&path).err().unwrap();
    assert!(matches!(error, StoreError::DamagedRecord { ref key, .. } if key == "meta"), "{error}");
}

#[test]
fn a_torn_file_is_found() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    let big = "x".repeat(100_000);
    drop(SqliteStore::create(&path, &records(&[("a", &big), ("b", "2")])).unwrap());
    let length = fs::metadata(&path).unwrap().len();
    fs::OpenOptions::new().write(true).open(&path).unwrap().set_len(length / 2).unwrap();
    let error = SqliteStore::open(&path).and_then(|store| store.load()).unwrap_err();
    assert!(matches!(error, StoreError::Damaged { .. }), "{error}");
    assert!(error.to_string().ends_with("muster-masterd --restore FILE"), "{error}");
}

#[test]
fn commits_lost_from_the_log_show_in_the_counter() {
    let folder = tempfile::tempdir().unwrap();
    let (path, copy) = (folder.path().join("cluster.db"), folder.path().join("copy.db"));
    let mut store = SqliteStore::create(&path, &records(&[("a", "0")])).unwrap();
    for number in 1..=9 {
        store.commit(&put("a", &format!("value {number}"))).unwrap();
    }
    for suffix in ["", "-wal"] {
        fs::copy(files::beside(&path, suffix), files::beside(&copy, suffix)).unwrap();
    }
    // SQLite ends its reading of the log at the first damaged page: all that came later is gone without an error.
    flip(&files::beside(&copy, "-wal"), "value 5");
    let copy = SqliteStore::open(&copy).unwrap();
    assert_eq!(copy.load().unwrap(), records(&[("a", "value 4")]));
    assert_eq!((copy.commits(), store.commits()), (4, 9));
}

#[test]
fn a_record_that_was_taken_away_or_put_back_is_found() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    let mut store = SqliteStore::create(&path, &records(&[("a", "1"), ("b", "2")])).unwrap();
    let copy = folder.path().join("copy.db");
    store.backup(&copy).unwrap();
    store.commit(&put("a", "newer")).unwrap();
    drop(store);
    with_shell(&path, "DELETE FROM records WHERE key = 'b'");
    let error = SqliteStore::open(&path).unwrap().load().unwrap_err().to_string();
    assert!(error.contains("1 records instead of 2"), "{error}");
    let attach = format!(
        "ATTACH '{}' AS old; INSERT OR REPLACE INTO records SELECT * FROM old.records",
        copy.display()
    );
    with_shell(&path, &format!("{attach} WHERE key <> 'meta'"));
    let error = SqliteStore::open(&path).unwrap().load().unwrap_err().to_string();
    assert!(error.contains("do not match their recorded checksum"), "{error}");
}

#[test]
fn what_is_no_store_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    assert!(matches!(SqliteStore::open(&path).err().unwrap(), StoreError::File(_)));
    fs::write(&path, "").unwrap();
    assert!(matches!(SqliteStore::open(&path).err().unwrap(), StoreError::NotAStore { .. }));
    fs::write(&path, "x".repeat(8192)).unwrap();
    assert!(matches!(SqliteStore::open(&path).err().unwrap(), StoreError::NotAStore { .. }));
    fs::remove_file(&path).unwrap();
    with_shell(&path, "CREATE TABLE other (a TEXT)");
    assert!(matches!(SqliteStore::open(&path).err().unwrap(), StoreError::NotAStore { .. }));
}

#[test]
fn a_second_daemon_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().join("master");
    let first = DirectoryLock::take(&directory).unwrap();
    let error = DirectoryLock::take(&directory).err().unwrap();
    assert!(
        matches!(error, StoreError::InUse { .. }) && error.to_string().contains("second master"),
        "{error}"
    );
    drop(first);
    assert!(DirectoryLock::take(&directory).is_ok());
}

#[test]
fn an_operator_can_look_into_the_store_of_a_running_master() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    let mut store = SqliteStore::create(&path, &Records::new()).unwrap();
    store.commit(&put(keys::CLUSTER, "c")).unwrap();
    let looking =
        rusqlite::Connection::open_with_flags(&path, rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap();
    let sql = "SELECT value FROM records WHERE key = 'cluster'";
    let value: String = looking.query_row(sql, [], |row| row.get(0)).unwrap();
    assert_eq!(value, store.load().unwrap()[keys::CLUSTER]);
    store.commit(&put("a", "1")).unwrap();
}

#[test]
fn a_copy_of_a_running_store_can_be_opened() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    let copy = folder.path().join("copy.db");
    assert!(snapshot(&path, &copy).is_err());
    let mut store = SqliteStore::create(&path, &Records::new()).unwrap();
    store.commit(&put("a", "1")).unwrap();
    let contents = snapshot(&path, &copy).unwrap();
    let then = store.load().unwrap();
    assert_eq!((contents.format, contents.commits, &contents.records), (FORMAT_VERSION, 1, &then));
    store.commit(&put("a", "2")).unwrap();
    let opened = SqliteStore::open(&copy).unwrap();
    assert_eq!((opened.load().unwrap(), opened.commits()), (then, 1));
    drop(opened);
    snapshot(&path, &copy).unwrap();
    assert_eq!(SqliteStore::open(&copy).unwrap().load().unwrap(), store.load().unwrap());
    assert_eq!(fs::metadata(&copy).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn an_entry_that_claims_to_be_large_takes_no_memory() {
    let folder = tempfile::tempdir().unwrap();
    let mut machine = StoreMachine::open(&folder.path().join("one.db"), Default::default()).unwrap();
    let mut entry = entry_of(FORMAT_VERSION, &put("a", "1"));
    // The size follows the magic number and the format.
    entry[8..12].copy_from_slice(&u32::MAX.to_le_bytes());
    let error = machine.apply(&[entry], b"at 1").unwrap_err();
    assert!(
        error.to_string().starts_with("an entry of the Raft log is damaged: UncompressedSizeTooLarge"),
        "{error}"
    );
}

#[test]
fn each_copy_is_made_of_the_same_entries_and_stands_where_it_says() {
    let folder = tempfile::tempdir().unwrap();
    let [one, two] = ["one.db", "two.db"].map(|name| folder.path().join(name));
    let mut first = StoreMachine::open(&one, Default::default()).unwrap();
    assert_eq!(first.position().unwrap(), None);
    first
        .apply(&[entry_of(FORMAT_VERSION, &put("a", "1")), entry_of(FORMAT_VERSION, &put("b", "2"))], b"at 2")
        .unwrap();
    let copy = first.snapshot().unwrap();
    first.apply(&[entry_of(FORMAT_VERSION, &delete("a"))], b"at 3").unwrap();
    assert_eq!(copy.position(), b"at 2");
    let received = folder.path().join("received.db");
    copy.write_to(&received).unwrap();
    let mut second = StoreMachine::open(&two, Default::default()).unwrap();
    second.apply(&[entry_of(FORMAT_VERSION, &put("old", "1"))], b"at 1").unwrap();
    second.install(&received, b"at 2").unwrap();
    second.apply(&[entry_of(FORMAT_VERSION, &delete("a"))], b"at 3").unwrap();
    drop(second);
    let mut second = StoreMachine::open(&two, Default::default()).unwrap();
    assert_eq!(second.position().unwrap().unwrap(), b"at 3");
    assert_eq!(Reader::open(&two).unwrap().load().unwrap(), records(&[("b", "2")]));
    assert_eq!(Reader::open(&one).unwrap().load().unwrap(), records(&[("b", "2")]));
}

/// Keeps a cluster's records in a file of this host alone.
struct Alone(PathBuf);

impl StoreFactory for Alone {
    fn found(&mut self, _first: &Batch) -> Result<Box<dyn Store + Send>, StoreError> {
        Ok(Box::new(SqliteStore::create(&self.0, &Records::new())?))
    }

    fn end(&mut self) -> Result<(), StoreError> {
        remove_store(&self.0, &[])
    }
}

#[test]
fn nothing_is_on_disk_before_there_is_a_cluster_nor_after_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    let mut store = MasterStore::new(Box::new(Alone(path.clone())), None);
    store.commit(&put(&keys::job(1), "init, denied")).unwrap();
    store.commit(&Batch::archiving(vec![(keys::job(3), encode(&"archived"))])).unwrap();
    assert!(names(folder.path()).is_empty());

    // Leftovers of another store must not leak into the new one.
    fs::write(folder.path().join("cluster.db-wal"), "left behind").unwrap();
    fs::write(folder.path().join("cluster.db.new"), "left behind").unwrap();
    store.commit(&put(keys::CLUSTER, "c")).unwrap();
    store.commit(&put("node/node1", "n")).unwrap();
    let all = records(&[(keys::CLUSTER, "c"), ("node/node1", "n"), (&keys::job(1), "init, denied")]);
    let kept = Reader::open(&path).unwrap();
    assert_eq!(kept.load().unwrap(), all);
    assert_eq!(kept.archived(&keys::job(3)).unwrap(), Some(encode(&"archived")));

    let mut end = delete(keys::CLUSTER);
    end.extend(put(&keys::job(2), "destroy"));
    store.commit(&end).unwrap();
    assert!(names(folder.path()).is_empty());
    let jobs = records(&[(&keys::job(1), "init, denied"), (&keys::job(2), "destroy")]);
    assert_eq!(store.load().unwrap(), jobs);
    store.commit(&put(keys::CLUSTER, "another")).unwrap();
    assert!(path.exists());
}

fn node(name: &str) -> Node {
    let name = NodeName::parse(name).unwrap();
    let ip = "192.0.2.1".parse().unwrap();
    let uuid = Uuid::from_u128(5);
    Node {
        uuid,
        name,
        primary_ip: ip,
        secondary_ip: ip,
        port: 1811,
        offline: false,
        drained: false,
        hooks_only: false,
        master_candidate: false,
        group: Uuid::nil(),
        tags: Default::default(),
        fingerprints: vec![],
        out_of_service: None,
    }
}

fn cluster() -> Cluster {
    let mut cluster = Cluster { name: ClusterName::parse("dev").unwrap(), ..ops::examples::cluster() };
    let name = ClientName::parse("monitor").unwrap();
    let client = Client {
        name: name.clone(),
        uuid: Uuid::from_u128(6),
        role: ClientRole::Reader,
        is_gateway: false,
        fingerprint: "ab".repeat(32),
        created_ms: 7,
        project: None,
    };
    cluster.clients.insert(name, client);
    let call = Call::Node(
        NodeName::parse("node1").unwrap(),
        NodeCall::DiskRemove { disk: Uuid::from_u128(8).into() },
    );
    let cleanup = Cleanup {
        call,
        what: "remove sda of web1".to_owned(),
        once: false,
        attempts: 2,
        last_error: Some("busy".to_owned()),
        copy_of: Some(Uuid::from_u128(9)),
        trash: Some(Uuid::from_u128(10)),
    };
    cluster.cleanups.insert(CleanupId { job: 3, index: 1 }, cleanup);
    cluster
}

#[test]
fn a_configuration_comes_back_from_its_records() {
    let cluster = cluster();
    assert!(!cluster.nodes.is_empty() && !cluster.instances.is_empty());
    let batch = records_of(Some(&cluster), [&ConfigPart::All]);
    let records: Records = batch.puts.into_iter().collect();
    assert_eq!(cluster_from(&records).unwrap(), Some(cluster));
    assert_eq!(cluster_from(&Records::new()).unwrap(), None);
}

#[test]
fn a_commit_writes_what_was_touched_and_no_more() {
    let mut cluster = cluster();
    let name = NodeName::parse("a-new-node").unwrap();
    cluster.nodes.insert(name.clone(), node("a-new-node"));
    let touched = [ConfigPart::Node(name.clone()), ConfigPart::Node(NodeName::parse("gone").unwrap())];
    let batch = records_of(Some(&cluster), &touched);
    let keys: Vec<&str> = batch.puts.iter().map(|(key, _)| key.as_str()).collect();
    assert_eq!((keys, batch.deletes), (vec!["cluster", "node/a-new-node"], vec!["node/gone".to_owned()]));
    assert!(records_of(Some(&cluster), []).is_empty());
    assert_eq!(records_of(None, [&ConfigPart::Destroyed]), delete("cluster"));
}

#[test]
fn records_that_do_not_fit_together_are_refused() {
    let name = NodeName::parse("node9").unwrap();
    let alone: Records = [(keys::node(&name), encode(&node("node9")))].into();
    let error = cluster_from(&alone).unwrap_err();
    assert_eq!(error.to_string(), "record node/node9 exists, but the cluster record is missing");
    let batch = records_of(Some(&cluster()), [&ConfigPart::All]);
    let mut moved: Records = batch.puts.into_iter().collect();
    moved.insert(keys::node(&name), encode(&node("node8")));
    assert_eq!(
        cluster_from(&moved).unwrap_err().to_string(),
        "record node/node9 contains an object with another name"
    );
    moved.insert(keys::node(&name), "{\"version\":1}".to_owned());
    assert!(matches!(cluster_from(&moved).unwrap_err(), ClusterRecordError::Value(_)));
}

#[test]
fn jobs_are_in_the_order_of_their_numbers() {
    let keys: Vec<String> = [1, 2, 10, u64::MAX].map(keys::job).into();
    assert!(keys.is_sorted());
    assert_eq!(keys.iter().map(|key| keys::job_id(key)).collect::<Vec<_>>(), [1, 2, 10, u64::MAX].map(Some));
    assert_eq!(keys::job_id("node/1"), None);
}
