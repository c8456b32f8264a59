//! Store formats, and the migration of records from each to the next.
//!
//! | format | release | |
//! |---|---|---|
//! | 2 | 5759b74 | one master, no Raft log; the CA in files beside the store |
//! | 1 | 8560023 | Raft; the number was reset |
//! | 3 | 0.2.0 | instances have lists of disks and NICs, and parameters; log entries and messages carry the format |
//! | 4 | 0.3.0 | new calls, edits and optional fields, which an older master would drop or fail to read |
//! | 5 | 0.4.0 | the records of format 4 open unchanged; log entries can delete from the archive |
//! | 6 | 0.5.0 | the records of format 5 open unchanged |
//!
//! A format's number is the cluster's [`Level`]. A store that is older than the previous level is migrated to that level when it
//! is opened. It then keeps that format until the first log entry of the current one, which a running master commits. So this
//! release's types must read and write the previous format: a new field is optional, and left out while it is unset.
//!
//! The same steps convert live and archived records, backups and log entries. A step therefore sees one record at a time, and
//! must give the same result on every host. It works on JSON, because the types of its day will change.

mod before_raft;
mod file;
mod first_raft;
mod json;

use muster_core::{
    engine::Job,
    model::{Export, Instance},
};
use muster_host::Level;
use serde::{Serialize, de::DeserializeOwned};

pub(super) use self::file::upgrade_file;
use super::{
    batch::Batch,
    keys,
    value::{ValueError, decode, encode},
};

/// The newest format.
pub const FORMAT_VERSION: u32 = Level::CURRENT.number;
/// The format of release 5759b74.
pub const FORMAT_BEFORE_RAFT: u32 = 2;
/// The format of release 8560023, whose log entries do not name it.
pub(super) const FORMAT_FIRST_RAFT: u32 = 1;
/// The first format whose log entries can delete archived records.
pub(super) const FORMAT_FIRST_PURGES: u32 = 5;

/// A function that converts a record's value, given its key and value.
pub(super) type Convert = fn(&str, &str) -> Result<String, ValueError>;

/// The migration from one format to the next.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) from: u32,
    /// `None` if the records stay as they are.
    pub(super) convert: Option<Convert>,
}

/// The formats that a program knows.
#[derive(Debug, Clone, Copy)]
pub(super) struct Format {
    /// The newest one.
    pub(super) version: u32,
    /// The oldest one that it writes.
    pub(super) previous: u32,
    /// In the order of the releases.
    pub(super) steps: &'static [Step],
}

pub(super) const FORMAT: Format = Format {
    version: FORMAT_VERSION,
    previous: Level::PREVIOUS.number,
    steps: &[
        Step { from: FORMAT_BEFORE_RAFT, convert: Some(before_raft::convert) },
        Step { from: FORMAT_FIRST_RAFT, convert: Some(first_raft::convert) },
        Step { from: 3, convert: None },
        Step { from: 4, convert: None },
        Step { from: 5, convert: None },
    ],
};

impl Format {
    /// Returns the formats up to `version`, whose conversions end there.
    pub(super) fn up_to(&self, version: u32) -> Format {
        Format { version, ..*self }
    }

    fn conversions(&self, from: u32) -> impl Iterator<Item = Convert> {
        let steps = self.steps.iter().skip_while(move |step| step.from != from);
        steps.take_while(|step| step.from != self.version).filter_map(|step| step.convert)
    }

    /// Converts a value of format `from` to this format.
    pub(super) fn upgrade_value(&self, from: u32, key: &str, value: String) -> Result<String, ValueError> {
        if self.conversions(from).next().is_none() {
            return Ok(value);
        }
        let value = self.conversions(from).try_fold(value, |value, convert| convert(key, &value))?;
        Ok(reencode(key, &value).unwrap_or(value))
    }

    /// Converts a batch of format `from` to this format.
    pub(super) fn upgrade_batch(&self, from: u32, mut batch: Batch) -> Result<Batch, ValueError> {
        for (key, value) in &mut batch.puts {
            *value = self.upgrade_value(from, key, std::mem::take(value))?;
        }
        Ok(batch)
    }
}

/// Brings a record of a numerous kind into the exact form of [`encode`], which is the fastest to decode. Returns `None` for other
/// kinds, and for a record that can't be decoded: its reader reports that.
fn reencode(key: &str, value: &str) -> Option<String> {
    fn as_type<T: Serialize + DeserializeOwned>(key: &str, value: &str) -> Option<String> {
        decode::<T>(key, value).ok().map(|data| encode(&data))
    }
    match key {
        _ if key.starts_with(keys::INSTANCE) => as_type::<Instance>(key, value),
        _ if key.starts_with(keys::EXPORT) => as_type::<Export>(key, value),
        _ if key.starts_with(keys::JOB) => as_type::<Job>(key, value),
        _ => None,
    }
}

/// Converts a value of release 5759b74 to the current format, as a migration does. For the fuzzer.
pub fn upgrade_before_raft(key: &str, value: &str) -> Result<String, ValueError> {
    let value = FORMAT.upgrade_value(FORMAT_BEFORE_RAFT, key, value.to_owned())?;
    file::describe_calls(key, value, None)
}
