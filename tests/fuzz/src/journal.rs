//! A node's journal of calls after damage: each line is one call's record.

use muster_host::FormatError;
use muster_node::{CallId, CallStore, Journal, JournalError, StoreError, StoredCall};

/// Days after anything that was journaled.
const LATER_MS: u64 = 3_000_000_000_000;

/// What is there at the start. What is written is not read again.
struct Found(Vec<StoredCall>);

impl CallStore for Found {
    fn calls(&self) -> Result<Vec<StoredCall>, StoreError> {
        Ok(self.0.clone())
    }

    fn write_record(&self, _: &CallId, _: &str) -> Result<(), StoreError> {
        Ok(())
    }

    fn write_answer(&self, _: &CallId, _: &str) -> Result<(), StoreError> {
        Ok(())
    }

    fn read_answer(&self, _: &CallId) -> Result<Option<String>, StoreError> {
        Ok(None)
    }

    fn sync(&self, _: &CallId) -> Result<(), StoreError> {
        Ok(())
    }

    fn remove(&self, _: &CallId) -> Result<(), StoreError> {
        Ok(())
    }
}

pub(crate) fn read(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let call = |(number, record): (usize, &str)| {
        let id = CallId::parse(&format!("{number}/pre/1")).expect("it has the form of an id");
        // Every other call has an answer.
        let answer_bytes = (number % 2 == 0).then_some(1 << 40);
        StoredCall { id, record: record.to_owned(), answer_bytes }
    };
    let calls: Vec<StoredCall> = text.lines().enumerate().map(call).collect();
    let ids: Vec<CallId> = calls.iter().map(|call| call.id.clone()).collect();
    let mut journal = match Journal::open(Found(calls)) {
        Err(JournalError::Format(FormatError::Newer(_))) => return,
        opened => opened.expect("damage is no reason not to start"),
    };
    journal.lost();
    for id in &ids {
        // An answer that is gone is an error.
        drop(journal.withdraw(id, LATER_MS));
        journal.resume(id);
    }
    journal.prune(LATER_MS).expect("nothing fails here");
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let record = |digest: &str, is_withdrawn| {
        format!(
            r#"{{"version":1,"at_ms":1900000000000,"job":7,"digest":{digest},"output_dir":"/tmp/x","is_withdrawn":{is_withdrawn}}}"#
        )
    };
    vec![[record("\"ab\"", false), record("null", true), record("null", false)].join("\n").into_bytes()]
}
