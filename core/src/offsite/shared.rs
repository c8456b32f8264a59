//! Snapshots that hold the generations of several instances, so that one run of restic uploads them all.
//!
//! Each generation is a *member* of its snapshot. A member that expires loses its tags in the record's snapshot at once. Its
//! data goes when the snapshot is rewritten, or when the last member expires.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::{Catalog, Label, RemoteBackup, SnapshotId};

const FORMAT: &str = "muster=2";
const RECORD_VERSION: u32 = 2;

/// The content of `backup.json` in a shared snapshot: the record of each member, by its ID.
#[derive(Debug, Serialize, Deserialize)]
pub struct SharedRecord {
    version: u32,
    backups: BTreeMap<Uuid, Value>,
}

impl SharedRecord {
    /// Joins the records of the members.
    ///
    /// # Errors
    /// If one is not JSON.
    pub fn write<'a>(records: impl IntoIterator<Item = (Uuid, &'a str)>) -> serde_json::Result<String> {
        let mut backups = BTreeMap::new();
        for (id, text) in records {
            backups.insert(id, serde_json::from_str(text)?);
        }
        serde_json::to_string(&SharedRecord { version: RECORD_VERSION, backups })
    }

    /// Parses a record, if it is a shared one.
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str::<Self>(text).ok().filter(|it| it.version == RECORD_VERSION)
    }

    /// Returns the record of one member.
    ///
    /// # Errors
    /// If it has none.
    pub fn member(&self, id: Uuid) -> Result<String, String> {
        self.backups.get(&id).map(Value::to_string).ok_or_else(|| "the shared record lacks it".to_owned())
    }
}

/// The tags of a shared snapshot.
#[derive(Debug)]
pub struct SharedTags {
    /// The snapshot of data that a record declares complete; `None` for that snapshot itself.
    pub data: Option<SnapshotId>,
    /// The snapshot of data of which `data` is a copy with fewer members.
    pub replaces: Option<SnapshotId>,
    pub members: Vec<Label>,
}

fn search_tags(label: &Label) -> [String; 3] {
    [format!("name={}", label.name), format!("id={}", label.id), format!("owner={}", label.owner)]
}

impl SharedTags {
    /// Returns the values for restic's `--tag`.
    ///
    /// A record has the tags by which the manual of release 0.3.0 finds a backup. Its commands therefore fail on this
    /// format, instead of rebuilding an older backup.
    pub fn write(&self) -> Vec<String> {
        let mut own = match &self.data {
            None => format!("{FORMAT},kind=data"),
            Some(data) => {
                let sequence = self.members.iter().map(Label::raw_sequence).max().unwrap_or(0);
                format!("{FORMAT},kind=record,data={},sequence={sequence}", data.as_str())
            }
        };
        own.extend(self.replaces.iter().map(|id| format!(",replaces={}", id.as_str())));
        let member = |label: &Label| {
            format!("{},backup={}", search_tags(label).join(","), label.fields().replace(',', ";"))
        };
        [own].into_iter().chain(self.members.iter().map(member)).collect()
    }

    /// Parses the tags of a snapshot, if it is shared and every member can be read.
    pub(super) fn parse(tags: &[String]) -> Option<Self> {
        let value = |name: &str| tags.iter().find_map(|tag| tag.strip_prefix(name));
        let id = |text: &str| SnapshotId::try_from(text.to_owned()).ok();
        let data = match (value("muster=")?, value("kind=")?) {
            ("2", "data") => None,
            ("2", "record") => Some(id(value("data=")?)?),
            _ => return None,
        };
        let listed = tags.iter().filter_map(|tag| tag.strip_prefix("backup="));
        let members = listed.map(member_label).collect::<Option<Vec<_>>>()?;
        let owners = BTreeSet::from_iter(members.iter().map(|it| it.owner));
        let ids = BTreeSet::from_iter(members.iter().map(|it| it.id));
        let is_valid = !members.is_empty() && owners.len() == members.len() && ids.len() == members.len();
        is_valid.then(|| SharedTags { data, replaces: value("replaces=").and_then(id), members })
    }
}

fn member_label(text: &str) -> Option<Label> {
    Label::parse_fields(&Vec::from_iter(text.split(';').map(str::to_owned)))
}

/// A change to a shared record of which only some members are deleted.
#[derive(Debug, PartialEq, Eq)]
pub enum Reduction<'a> {
    Untag(&'a SnapshotId, Vec<String>),
    /// Another record lists exactly the other members. restic leaves both if it is killed while it removes tags.
    Forget(&'a SnapshotId),
}

/// A shared snapshot of data that some of its members have left.
#[derive(Debug)]
pub struct Rewrite<'a> {
    pub data: &'a SnapshotId,
    pub record: &'a SnapshotId,
    pub members: Vec<&'a Label>,
    /// Whether an interrupted prune has made the copy already.
    pub is_copied: bool,
}

impl Catalog {
    /// Groups the members of the shared records, by the record and its data.
    fn shared_records(&self) -> BTreeMap<(&SnapshotId, Option<&SnapshotId>), Vec<&Label>> {
        let complete = self.backups.iter().map(|it| (&it.snapshot, it.data.as_ref(), &it.label));
        let mut records = BTreeMap::<_, Vec<_>>::new();
        for (record, data, label) in complete.chain(self.broken.iter().map(|(id, it)| (id, None, it))) {
            if self.shared.contains_key(record) {
                records.entry((record, data)).or_default().push(label);
            }
        }
        records
    }

    /// Lists the changes that delete these backups from the records in which others stay. Their order matters.
    pub fn reductions(&self, is_meant: impl Fn(&Label) -> bool) -> Vec<Reduction<'_>> {
        let mut records = Vec::from_iter(self.shared_records());
        records.sort_by_key(|(_, members)| members.iter().any(|it| is_meant(it)));
        let (mut remaining, mut reductions) = (BTreeSet::new(), Vec::new());
        for ((record, data), members) in records {
            let (dropped, kept): (Vec<&Label>, Vec<&Label>) =
                members.into_iter().partition(|it| is_meant(it));
            let is_first = remaining.insert((data, BTreeSet::from_iter(kept.iter().map(|it| it.id))));
            if dropped.is_empty() || kept.is_empty() {
                continue;
            }
            if !is_first {
                reductions.push(Reduction::Forget(record));
                continue;
            }
            // Two members can have one name.
            let needed = BTreeSet::from_iter(kept.into_iter().flat_map(search_tags));
            let mut tags = Vec::from_iter(dropped.iter().flat_map(|it| search_tags(it)));
            tags.retain(|tag| !needed.contains(tag));
            let is_dropped = |tag: &&String| {
                let label = tag.strip_prefix("backup=").and_then(member_label);
                label.is_some_and(|label| dropped.contains(&&label))
            };
            tags.extend(self.shared[record].iter().filter(is_dropped).cloned());
            reductions.push(Reduction::Untag(record, tags));
        }
        reductions
    }

    /// Lists a cluster's shared snapshots that hold the data of deleted backups, from the one with the most of those.
    pub fn rewrites(&self, cluster: Uuid) -> Vec<Rewrite<'_>> {
        let mut rewrites = Vec::new();
        for ((record, data), members) in self.shared_records() {
            let Some(data) = data.filter(|_| members.iter().all(|it| it.cluster == cluster)) else {
                continue;
            };
            let count = self.shared.get(data).map_or(0, Vec::len);
            if members.len() < count {
                let has_copy = |label: &&Label| {
                    let is_copy = |it: &RemoteBackup| self.replaces.get(&it.snapshot) == Some(data);
                    self.backups.iter().any(|it| it.label.id == label.id && is_copy(it))
                };
                let is_copied = members.iter().all(has_copy);
                rewrites.push((count - members.len(), Rewrite { data, record, members, is_copied }));
            }
        }
        rewrites.sort_by_key(|(dropped, _)| Reverse(*dropped));
        rewrites.into_iter().map(|(_, rewrite)| rewrite).collect()
    }
}
