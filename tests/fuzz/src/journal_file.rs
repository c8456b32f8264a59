//! A node's journal file after damage. What can be read stays readable, and so does a record that is appended.

use std::fs;

use muster_node::{CallId, CallStore, FileStore};

fn contents(store: &FileStore) -> Vec<(CallId, String, Option<String>)> {
    let calls = store.calls().expect("the file is readable").into_iter();
    calls.map(|call| (call.id.clone(), call.record, store.read_answer(&call.id).expect("the same"))).collect()
}

fn id(text: &str) -> CallId {
    CallId::parse(text).expect("it has the form of an ID")
}

pub(crate) fn read(data: &[u8]) {
    let dir = tempfile::tempdir().expect("there is a temporary directory");
    fs::write(dir.path().join("journal"), data).expect("it is writable");
    let store = match FileStore::open(dir.path()) {
        Ok(store) => store,
        // Only a header can name a newer version.
        Err(error) => return assert!(data.starts_with(b"{"), "{error}"),
    };
    store.write_record(&id("9/pre/1"), "{}").expect("it is writable");
    let before = contents(&store);
    assert!(before.contains(&(id("9/pre/1"), "{}".to_owned(), None)));
    drop(store);
    assert_eq!(contents(&FileStore::open(dir.path()).expect("it opened before")), before);
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let dir = tempfile::tempdir().expect("there is a temporary directory");
    let store = FileStore::open(dir.path()).expect("it is writable");
    let written = ["1/pre/1", "1/post/1", "2/0/1"].into_iter().map(id).try_for_each(|call| {
        store.write_record(&call, r#"{"version":1,"job":1}"#)?;
        store.write_answer(&call, r#"{"scripts":[]}"#)
    });
    written.and_then(|()| store.remove(&id("1/post/1"))).expect("it is writable");
    let mut bytes = fs::read(dir.path().join("journal")).expect("it was written");
    bytes.truncate(bytes.iter().position(|byte| *byte == 0).map_or(bytes.len(), |end| end + 8));
    vec![bytes]
}
