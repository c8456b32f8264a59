//! The store's metadata record, and the checksums of records.

use muster_host::{hex_bytes, hex_of};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// SHA-256 of a record.
pub(super) type Checksum = [u8; 32];

/// A record's checksum. The key is in it, so that a value can't turn up under another key.
pub(super) fn checksum(key: &str, value: &str) -> Checksum {
    // No key contains a zero byte, so no two records have the same text here.
    Sha256::new().chain_update(key).chain_update([0]).chain_update(value).finalize().into()
}

/// The checksums of many records, by exclusive or: a record that is lost, or of another day than the rest, is found though its own
/// checksum is right.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Sum(Checksum);

impl Sum {
    fn mix(&mut self, checksum: &Checksum) {
        self.0.iter_mut().zip(checksum).for_each(|(byte, other)| *byte ^= other);
    }
}

impl From<Sum> for String {
    fn from(sum: Sum) -> String {
        hex_of(&sum.0)
    }
}

impl TryFrom<String> for Sum {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        let bytes = hex_bytes(&text).and_then(|bytes| bytes.try_into().ok());
        bytes.map(Sum).ok_or_else(|| format!("{text:?} is not a sum of checksums"))
    }
}

/// The store's metadata record, written with each commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Meta {
    pub(super) format: u32,
    /// How many commits it has seen.
    pub(super) commits: u64,
    /// How many live records it holds.
    records: u64,
    /// Over the live records.
    sum: Sum,
    /// How many records its archive holds.
    pub(super) archived: u64,
    /// The same sum over the archive. Kept with each commit and compared where the whole file is examined, never at a
    /// start.
    archive_sum: Sum,
}

impl Meta {
    pub(super) fn new(format: u32) -> Self {
        let (sum, archive_sum) = Default::default();
        Self { format, commits: 0, records: 0, sum, archived: 0, archive_sum }
    }

    pub(super) fn add(&mut self, checksum: &Checksum) {
        self.records += 1;
        self.sum.mix(checksum);
    }

    /// Saturates rather than underflows: in a damaged file a record more than were counted can be deleted.
    pub(super) fn remove(&mut self, checksum: &Checksum) {
        self.records = self.records.saturating_sub(1);
        self.sum.mix(checksum);
    }

    pub(super) fn add_archived(&mut self, checksum: &Checksum) {
        self.archived += 1;
        self.archive_sum.mix(checksum);
    }

    pub(super) fn remove_archived(&mut self, checksum: &Checksum) {
        self.archived = self.archived.saturating_sub(1);
        self.archive_sum.mix(checksum);
    }

    /// Compares with what was counted when all live records were read; else what is wrong.
    pub(super) fn check(&self, counted: &Meta) -> Result<(), String> {
        compare("records", (self.records, &self.sum), (counted.records, &counted.sum))
    }

    /// The same for the archive.
    pub(super) fn check_archive(&self, counted: &Meta) -> Result<(), String> {
        let written = (self.archived, &self.archive_sum);
        compare("archived records", written, (counted.archived, &counted.archive_sum))
    }
}

fn compare(what: &str, written: (u64, &Sum), counted: (u64, &Sum)) -> Result<(), String> {
    if written.0 != counted.0 {
        return Err(format!("{} {what} instead of {}", counted.0, written.0));
    }
    match written.1 == counted.1 {
        true => Ok(()),
        false => Err(format!("its {what} do not match their recorded checksum")),
    }
}
