//! Backups and restores of a store's file.

use std::{fs, path::Path};

use muster_core::{edit::ConfigPart, model::Cluster, ops};

use super::{files::beside, *};

fn cluster() -> Cluster {
    ops::examples::cluster()
}

/// Longer than a page of the file.
const KEYS: [&str; 1000] = ["a private key"; 1000];

/// A store with a cluster, as a master that was stopped leaves it.
fn stopped(path: &Path) -> SqliteStore {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let mut store = SqliteStore::create(path, &Records::new()).unwrap();
    let mut batch = records_of(Some(&cluster()), [&ConfigPart::All]);
    batch.put(keys::GENERATION.to_owned(), encode(&3));
    batch.put(keys::CLUSTER_KEYS.to_owned(), encode(&KEYS.as_slice()));
    store.commit(&batch).unwrap();
    store
}

fn any(_: &Cluster, _: &Records, known: &dyn Fn() -> Vec<String>) -> Result<String, String> {
    Ok(known().into_iter().next().unwrap_or_else(|| encode(&"new keys")))
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn a_restore_keeps_the_present_store_and_puts_the_backup_in_its_place() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("master/cluster.db");
    let file = folder.path().join("backup");
    let mut store = stopped(&path);
    snapshot(&path, &file).unwrap();
    let mut then = store.load().unwrap();
    // Whoever had the store of before is of the past.
    then.insert(keys::GENERATION.to_owned(), encode(&4));
    then.insert(keys::ACCESS_UNCONFIRMED.to_owned(), encode(&true));
    then.insert(keys::UNCONFIRMED.to_owned(), encode(&muster_core::model::Unconfirmed::all(&cluster())));
    for number in 1..=5 {
        store.commit(&Batch { puts: vec![("a".to_owned(), encode(&number))], ..Batch::default() }).unwrap();
    }
    let lock = DirectoryLock::take(path.parent().unwrap()).unwrap();
    let error = restore(&path, &file, "now", 0, any).unwrap_err();
    assert!(matches!(error, RestoreError::Store(StoreError::InUse { .. })), "{error}");
    drop(lock);
    let now = store.load().unwrap();
    drop(store);

    let restored = restore(&path, &file, "now", 0, any).unwrap();
    assert_eq!((restored.cluster, restored.archived), (cluster(), 0));
    let kept = restored.kept.unwrap();
    assert_eq!(kept, beside(&path, ".replaced-now"));
    assert_eq!(SqliteStore::open(&kept).unwrap().load().unwrap(), now);
    let store = SqliteStore::open(&path).unwrap();
    assert_eq!(store.load().unwrap(), then);
    drop(store);
    // The same again: the name that is taken is not taken twice.
    let kept = restore(&path, &file, "now", 0, any).unwrap().kept.unwrap();
    assert_eq!(kept, beside(&path, ".replaced-now.2"));
    fs::remove_file(&path).unwrap();
    assert_eq!(restore(&path, &file, "later", 0, any).unwrap().archived, 0);
    assert!(!names(path.parent().unwrap()).iter().any(|name| name.contains("cluster.db.restore")));
}

#[test]
fn what_is_no_whole_backup_is_refused_and_nothing_is_touched() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("master/cluster.db");
    let file = folder.path().join("backup");
    let mut store = stopped(&path);
    store.commit(&Batch::archiving(vec![(keys::job(1), encode(&"an archived job"))])).unwrap();
    snapshot(&path, &file).unwrap();
    drop(store);
    let whole = fs::read(&file).unwrap();
    let flipped = |text: &str| {
        let mut bytes = whole.clone();
        // Everywhere: SQLite leaves old bytes in the unused parts of pages.
        let found = |at: &usize| bytes[*at..].starts_with(text.as_bytes());
        let places: Vec<usize> = (0..bytes.len()).filter(found).collect();
        assert!(!places.is_empty(), "{text}");
        places.into_iter().for_each(|at| bytes[at] ^= 1);
        bytes
    };
    let newer = folder.path().join("newer");
    fs::write(&newer, &whole).unwrap();
    let connection = rusqlite::Connection::open(&newer).unwrap();
    let meta: String =
        connection.query_row("SELECT value FROM records WHERE key = 'meta'", [], |row| row.get(0)).unwrap();
    let meta = meta.replace(&format!("\"format\":{FORMAT_VERSION}"), "\"format\":99");
    let sum = format::checksum("meta", &meta);
    let write = "UPDATE records SET value = ?1, checksum = ?2 WHERE key = 'meta'";
    connection.execute(write, rusqlite::params![meta, sum]).unwrap();
    drop(connection);
    let none = folder.path().join("none");
    drop(SqliteStore::create(&none, &Records::new()).unwrap());

    let before = (names(path.parent().unwrap()), fs::read(&path).unwrap());
    for (bytes, reason) in [
        (Vec::new(), "it is not a Muster store"),
        (b"# a configuration file, longer than any header".to_vec(), "it is not a Muster store"),
        (whole[..whole.len() / 2].to_vec(), "it is damaged"),
        (whole[..4096].to_vec(), "it is damaged"),
        (flipped("192.0.2."), "is damaged"),
        (flipped("an archived job"), "its record job/00000000000000000001 is damaged"),
        (
            fs::read(&newer).unwrap(),
            &format!("it has format 99, but this program supports formats up to {FORMAT_VERSION}"),
        ),
        (fs::read(&none).unwrap(), "it contains no cluster"),
    ] {
        fs::write(&file, bytes).unwrap();
        let error = restore(&path, &file, "now", 0, any)
            .err()
            .unwrap_or_else(|| panic!("restored: {reason}"))
            .to_string();
        assert!(error.contains(&file.display().to_string()) && error.contains(reason), "{reason}: {error}");
        assert!(error.ends_with("the store was not changed"), "{error}");
    }
    fs::write(&file, &whole).unwrap();
    let error =
        restore(&path, &file, "now", 0, |_, _, _| Err("it is of another cluster".to_owned())).unwrap_err();
    assert!(error.to_string().contains("it is of another cluster"), "{error}");
    fs::remove_file(&file).unwrap();
    assert!(matches!(restore(&path, &file, "now", 0, any), Err(RestoreError::File(_))));
    assert_eq!((names(path.parent().unwrap()), fs::read(&path).unwrap()), before);
}

#[test]
fn a_backup_holds_no_private_key_and_a_restore_keeps_or_makes_them() {
    let folder = tempfile::tempdir().unwrap();
    let (path, file) = (folder.path().join("master/cluster.db"), folder.path().join("backup"));
    drop(stopped(&path));
    let contents = snapshot(&path, &file).unwrap();
    assert!(!contents.records.contains_key(keys::CLUSTER_KEYS));
    let has_key = |path: &Path| {
        let bytes = fs::read(path).unwrap();
        bytes.windows(13).any(|window| window == b"a private key")
    };
    assert!(has_key(&path));
    assert!(!has_key(&file), "also not among what was deleted");
    let keys_of = |path: &Path| {
        let records = SqliteStore::open(path).unwrap().load().unwrap();
        records[keys::CLUSTER_KEYS].clone()
    };
    restore(&path, &file, "now", 0, any).unwrap();
    assert_eq!(keys_of(&path), encode(&KEYS.as_slice()), "those of the store that was there");
    // The process died between the two renames.
    fs::rename(&path, beside(&path, ".replaced-then")).unwrap();
    restore(&path, &file, "now", 0, any).unwrap();
    assert_eq!(keys_of(&path), encode(&KEYS.as_slice()), "those of the store that was set aside");
    let elsewhere = folder.path().join("other/cluster.db");
    restore(&elsewhere, &file, "now", 0, any).unwrap();
    assert_eq!(keys_of(&elsewhere), encode(&"new keys"));
}

#[test]
fn a_file_copied_by_hand_is_restored_with_the_log_beside_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("master/cluster.db");
    let mut store = stopped(&path);
    store.commit(&Batch { puts: vec![("a".to_owned(), encode(&1))], ..Batch::default() }).unwrap();
    let now = store.load().unwrap();
    let copy = folder.path().join("copy.db");
    for suffix in ["", "-wal"] {
        fs::copy(beside(&path, suffix), beside(&copy, suffix)).unwrap();
    }
    drop(store);
    restore(&path, &copy, "now", 0, any).unwrap();
    let mut restored = SqliteStore::open(&path).unwrap().load().unwrap();
    restored.insert(keys::GENERATION.to_owned(), now[keys::GENERATION].clone());
    assert!(restored.remove(keys::UNCONFIRMED).is_some());
    assert!(restored.remove(keys::ACCESS_UNCONFIRMED).is_some());
    assert_eq!(restored, now);
}

#[test]
fn what_a_killed_master_left_of_copies_is_removed() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cluster.db");
    drop(stopped(&path));
    let before = names(folder.path());
    for name in [
        "cluster.db.snapshot",
        "cluster.db.snapshot.new",
        "cluster.db.snapshot.new-journal",
        "cluster.db.restore",
    ] {
        fs::write(folder.path().join(name), "left behind").unwrap();
    }
    remove_leftovers(&path).unwrap();
    assert_eq!(names(folder.path()), before);
}

#[test]
fn a_backup_from_which_no_master_could_start_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (file, settings) = (folder.path().join("backup"), folder.path().join("masterd.toml"));
    let mut store = stopped(&folder.path().join("source/cluster.db"));
    let mut batch = Batch { deletes: vec![keys::CLUSTER_KEYS.to_owned()], ..Batch::default() };
    batch.put(format!("{}node1", keys::HOST_FACTS), encode(&"no facts"));
    store.commit(&batch).unwrap();
    store.backup(&file).unwrap();
    fs::write(&settings, format!("state_dir = {:?}", folder.path())).unwrap();
    let config = muster_host::Config::load(muster_host::Daemon::Master, Some(&settings)).unwrap();
    let error = muster_host::error_chain(&crate::daemon::restore::run(&config, &file, None).unwrap_err());
    assert!(error.contains("host_facts/node1"), "{error}");
    assert!(!config.store().exists());
}
