//! Finds the complete backups among a repository's snapshots, and chooses those to restore or to delete.
//!
//! The configuration has no copy of this list, so an empty cluster sees the same as the one that has uploaded them.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use uuid::Uuid;

use super::{Kind, Label, SnapshotId};
use crate::{
    retention::Retention,
    time_zone::{DAY_MS, TimeZone},
};

/// Pruning spares the data of an unfinished upload until its generation has this age.
const UNFINISHED_MS_MAX: u64 = 30 * DAY_MS;

/// A complete backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteBackup {
    pub label: Label,
    /// The snapshot with its record, or with the configuration.
    pub snapshot: SnapshotId,
    /// `None` for a configuration.
    pub data: Option<SnapshotId>,
}

/// Muster's snapshots in a repository.
#[derive(Debug, Default)]
pub struct Catalog {
    /// From the oldest.
    pub backups: Vec<RemoteBackup>,
    /// The records whose snapshot of data is gone.
    pub broken: Vec<(SnapshotId, Label)>,
    /// The number of snapshots of another format, which are left alone.
    pub unknown: u64,
    /// In the order of their upload.
    data: Vec<(SnapshotId, Label)>,
    /// Every snapshot that restic has read, including those of other programs.
    read: BTreeSet<SnapshotId>,
}

impl Catalog {
    /// Parses the output of `restic snapshots --json`.
    ///
    /// # Errors
    /// If it is not a list of snapshots.
    pub fn parse(json: &str) -> serde_json::Result<Self> {
        #[derive(Deserialize)]
        struct Snapshot {
            id: SnapshotId,
            /// Its first ID, if somebody has copied it from another repository or added a tag.
            original: Option<SnapshotId>,
            #[serde(default)]
            tags: Vec<String>,
        }
        let (mut catalog, mut records, mut ids) = (Catalog::default(), Vec::new(), BTreeMap::new());
        for Snapshot { id, original, tags } in
            serde_json::from_str::<Option<Vec<_>>>(json)?.unwrap_or_default()
        {
            catalog.read.insert(id.clone());
            match Label::parse(&tags) {
                Some((Kind::Data, label)) => {
                    ids.insert((label.id, original.unwrap_or_else(|| id.clone())), id.clone());
                    catalog.data.push((id, label));
                }
                Some((Kind::Record(data), label)) => records.push((id, label, data)),
                Some((Kind::Configuration, label)) => {
                    catalog.backups.push(RemoteBackup { label, snapshot: id, data: None })
                }
                None => catalog.unknown += u64::from(tags.iter().any(|tag| tag.starts_with("muster="))),
            }
        }
        for (snapshot, label, prefix) in records {
            let next = ids.range((label.id, prefix.clone())..).next();
            match next.filter(|((of, id), _)| *of == label.id && id.as_str().starts_with(prefix.as_str())) {
                Some((_, data)) => {
                    catalog.backups.push(RemoteBackup { label, snapshot, data: Some(data.clone()) })
                }
                None => catalog.broken.push((snapshot, label)),
            }
        }
        catalog.backups.sort_by_key(|it| (it.label.created_ms, it.label.generation, it.label.id));
        Ok(catalog)
    }

    /// Returns those of a repository's snapshot files that this list lacks.
    pub fn unread<'a>(&self, files: &'a BTreeSet<SnapshotId>) -> Vec<&'a SnapshotId> {
        files.iter().filter(|id| !self.read.contains(id)).collect()
    }

    /// Leaves out the snapshots of other clusters.
    #[must_use]
    pub fn of_cluster(mut self, cluster: Uuid) -> Self {
        self.backups.retain(|it| it.label.cluster == cluster);
        self.broken.retain(|(_, label)| label.cluster == cluster);
        self.data.retain(|(_, label)| label.cluster == cluster);
        self
    }

    /// Returns the snapshot whose segments an upload need not read: its own checkpoint, or else the instance's last one.
    pub fn parent(&self, new: &Label) -> Option<&SnapshotId> {
        let own = self.data.iter().filter(|(_, it)| it.owner == new.owner);
        own.max_by_key(|(_, it)| it.id == new.id).map(|(id, _)| id)
    }

    /// Returns the backups of one cluster that its retention does not keep.
    pub fn expired(&self, cluster: Uuid, retention: Retention) -> BTreeSet<Uuid> {
        let mut by_owner = BTreeMap::<_, Vec<_>>::new();
        for RemoteBackup { label, .. } in self.backups.iter().rev().filter(|it| it.label.cluster == cluster) {
            by_owner.entry(label.owner).or_default().push((label.id, label.created_ms));
        }
        let expired = by_owner.into_values().flat_map(|mut all| {
            all.dedup();
            let kept = retention.kept(&Vec::from_iter(all.iter().map(|it| it.1)), &TimeZone::default());
            all.into_iter().enumerate().filter(move |(index, _)| !kept.contains(index)).map(|(_, it)| it.0)
        });
        expired.collect()
    }

    /// Lists the snapshots with these labels: the records, and then the data, which must be deleted in this order.
    pub fn snapshots(&self, is_meant: impl Fn(&Label) -> bool) -> [BTreeSet<&SnapshotId>; 2] {
        let complete = self.backups.iter().filter(|it| is_meant(&it.label)).map(|it| &it.snapshot);
        let [broken, data] =
            [&self.broken, &self.data].map(|all| all.iter().filter(|it| is_meant(&it.1)).map(|it| &it.0));
        [complete.chain(broken).collect(), data.collect()]
    }

    /// Lists a cluster's checkpoints from which no upload will continue.
    pub fn abandoned(&self, cluster: Uuid, now_ms: u64) -> Vec<&SnapshotId> {
        let used = BTreeSet::from_iter(self.backups.iter().filter_map(|it| it.data.as_ref()));
        let newest = BTreeMap::from_iter(self.backups.iter().map(|it| (it.label.owner, it.label.created_ms)));
        let is_over = |it: &Label| {
            newest.get(&it.owner) >= Some(&it.created_ms)
                || now_ms.saturating_sub(it.created_ms) > UNFINISHED_MS_MAX
        };
        let unused = self.data.iter().filter(|(id, it)| it.cluster == cluster && !used.contains(id));
        unused.filter(|(_, it)| is_over(it)).map(|(id, _)| id).collect()
    }
}

/// A request for one backup of an instance.
#[derive(Debug, Clone, Copy)]
pub struct Wanted<'a> {
    /// The name of the instance, or the ID of the backup.
    pub name: &'a str,
    /// The instance that has this name now.
    pub owner: Option<Uuid>,
    /// Whether the backups of an earlier instance with the name will do.
    pub allows_namesake: bool,
    pub generation: Option<u32>,
}

impl Wanted<'_> {
    /// Lists the tags of which each candidate has one.
    pub fn tags(&self) -> Vec<String> {
        let key = if Uuid::try_parse(self.name).is_ok() { "id" } else { "name" };
        self.owner
            .iter()
            .map(|uuid| format!("owner={uuid}"))
            .chain([format!("{key}={}", self.name)])
            .collect()
    }

    /// Chooses among the backups that have those tags, by default the newest.
    ///
    /// # Errors
    /// If there is none, or the choice would be a guess.
    pub fn choose(&self, mut found: Vec<RemoteBackup>) -> Result<RemoteBackup, String> {
        let (name, is_own) = (self.name, |it: &RemoteBackup| Some(it.label.owner) == self.owner);
        found.retain(|it| {
            it.data.is_some() && self.generation.is_none_or(|number| it.label.generation == number)
        });
        if found.iter().any(is_own) {
            found.retain(is_own);
        }
        let what = self.generation.map_or("backup".to_owned(), |number| format!("generation {number}"));
        let newest = found.pop().ok_or_else(|| format!("it has no {what} of {name}"))?;
        let is_rival = |it: &RemoteBackup| {
            it.label.id != newest.label.id
                && (it.label.owner != newest.label.owner || self.generation.is_some())
        };
        if found.iter().any(is_rival) {
            Err(format!("the {what} of {name} is ambiguous: name a backup by its ID"))
        } else if self.owner.is_some() && !is_own(&newest) && !self.allows_namesake {
            Err(format!(
                "its {what} of {name} belongs to another instance of that name: name a backup by its ID"
            ))
        } else {
            Ok(newest)
        }
    }
}
