//! Finds the complete backups among a repository's snapshots, and orders them.
//!
//! The configuration has no copy of this list, so an empty cluster sees the same as the one that has uploaded them.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use uuid::Uuid;

use super::{Claim, Kind, Label, SharedTags, SnapshotId, claim};
use crate::{hooks::timestamp, text::counted};

/// A complete backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteBackup {
    pub label: Label,
    /// The snapshot with its record, or with the configuration.
    pub snapshot: SnapshotId,
    /// `None` for a configuration.
    pub data: Option<SnapshotId>,
    /// Whether its writer had lost the remote to a take-over.
    pub is_superseded: bool,
    /// Its sequence number, which [`RemoteBackup::sort`] sets.
    pub sequence: u64,
    /// Whether its instance was in this cluster, and is no longer. Only the master's list for clients sets it.
    pub is_removed: bool,
}

impl RemoteBackup {
    /// Sorts backups from the oldest. One of release 0.3.0 has only its time, so the generation numbers correct that.
    pub fn sort(backups: &mut [RemoteBackup]) {
        let lineage = |it: &RemoteBackup| (it.label.owner, it.is_superseded);
        backups.sort_by_key(|it| (lineage(it), it.label.generation, it.label.raw_sequence()));
        for own in backups.chunk_by_mut(|one, other| lineage(one) == lineage(other)) {
            let mut successor = u64::MAX;
            for backup in own.iter_mut().rev() {
                backup.sequence = backup.label.sequence.unwrap_or(backup.label.created_ms.min(successor));
                successor = successor.min(backup.sequence);
            }
        }
        backups.sort_by_key(|it| (it.sequence, it.label.generation, it.label.id));
    }
}

/// A part of a remote's catalog, as a node reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// From the oldest.
    pub backups: Vec<RemoteBackup>,
    /// The backups that have a record, but no data.
    pub broken: Vec<Label>,
    /// Those that have data, but no record.
    pub unrecorded: Vec<Label>,
    /// The number of snapshots of another format.
    pub unknown: u64,
    /// The number of all the remote's snapshots that could not be read.
    pub unreadable: u64,
    /// The newest claim among those of the listed backups' clusters.
    pub claim: Option<Uuid>,
    /// The token of the next page; empty on the last.
    pub next_page: String,
}

/// A request for a part of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The most backups in it.
    pub size: u32,
    /// Empty for the first page.
    pub token: String,
}

/// The part of a catalog to list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// Only the backups that have one of these tags.
    pub tags: Vec<String>,
    /// Also the other backups of their owners.
    pub follows_owners: bool,
    /// Only the newest backup of each owner.
    pub newest_only: bool,
    /// `None` for the whole listing.
    pub page: Option<Page>,
}

impl Selection {
    /// Selects what a name or an ID can mean. `holder` is the instance that has the name now.
    pub fn named(name: &str, holder: Option<Uuid>) -> Self {
        let key = if Uuid::try_parse(name).is_ok() { "id" } else { "name" };
        let mut tags = vec![format!("{key}={name}")];
        tags.extend(holder.map(|uuid| format!("owner={uuid}")));
        Selection { tags, ..Selection::default() }
    }

    fn matches(&self, label: &Label) -> bool {
        let own =
            [format!("id={}", label.id), format!("owner={}", label.owner), format!("name={}", label.name)];
        self.tags.is_empty() || own.iter().any(|tag| self.tags.contains(tag))
    }
}

/// Muster's snapshots in a repository.
#[derive(Debug, Default)]
pub struct Catalog {
    /// From the oldest.
    pub backups: Vec<RemoteBackup>,
    /// The records whose snapshot of data is gone.
    pub broken: Vec<(SnapshotId, Label)>,
    /// In the order of their upload.
    pub(super) data: Vec<(SnapshotId, Label)>,
    pub(super) claims: Vec<Claim>,
    /// The `backup` tags of each shared snapshot. The lists above have an entry for each of its members.
    pub(super) shared: BTreeMap<SnapshotId, Vec<String>>,
    /// The snapshot of data that has been rewritten, by the record of its copy.
    pub(super) replaces: BTreeMap<SnapshotId, SnapshotId>,
    /// The tags of the snapshots of another format, which are left alone.
    unknown: Vec<Vec<String>>,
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
            let original = original.unwrap_or_else(|| id.clone());
            if let Some(SharedTags { data, replaces, members }) = SharedTags::parse(&tags) {
                for label in members {
                    if let Some(data) = &data {
                        records.push((id.clone(), label, data.clone()));
                    } else {
                        ids.insert((label.id, original.clone()), id.clone());
                        catalog.data.push((id.clone(), label));
                    }
                }
                catalog.replaces.extend(replaces.map(|old| (id.clone(), old)));
                catalog.shared.insert(id, tags.into_iter().filter(|it| it.starts_with("backup=")).collect());
                continue;
            }
            match Label::parse(&tags) {
                Some((Kind::Data, label)) => {
                    ids.insert((label.id, original), id.clone());
                    catalog.data.push((id, label));
                }
                Some((Kind::Record(data), label)) => match Claim::parse(&label, &tags) {
                    Some(claim) => catalog.claims.push(claim),
                    None => records.push((id, label, data)),
                },
                Some((Kind::Configuration, label)) => catalog.add(label, id, None),
                None if tags.iter().any(|tag| tag.starts_with("muster=")) => catalog.unknown.push(tags),
                None => {}
            }
        }
        for (snapshot, label, prefix) in records {
            let next = ids.range((label.id, prefix.clone())..).next();
            match next.filter(|((of, id), _)| *of == label.id && id.as_str().starts_with(prefix.as_str())) {
                Some((_, data)) => catalog.add(label, snapshot, Some(data.clone())),
                None => catalog.broken.push((snapshot, label)),
            }
        }
        for backup in &mut catalog.backups {
            backup.is_superseded = claim::is_superseded(&catalog.claims, &backup.label);
        }
        RemoteBackup::sort(&mut catalog.backups);
        catalog.drop_deleted_members();
        Ok(catalog)
    }

    /// Drops the members of shared data that its record does not list. They are deleted backups, not unfinished uploads.
    fn drop_deleted_members(&mut self) {
        let mut recorded = BTreeMap::<_, BTreeSet<Uuid>>::new();
        for backup in &self.backups {
            if let Some(data) = backup.data.as_ref().filter(|id| self.shared.contains_key(*id)) {
                recorded.entry(data).or_default().insert(backup.label.id);
            }
        }
        self.data.retain(|(id, label)| recorded.get(id).is_none_or(|ids| ids.contains(&label.id)));
    }

    fn add(&mut self, label: Label, snapshot: SnapshotId, data: Option<SnapshotId>) {
        self.backups.push(RemoteBackup {
            label,
            snapshot,
            data,
            is_superseded: false,
            sequence: 0,
            is_removed: false,
        });
    }

    /// Returns those of a repository's snapshot files that this list lacks.
    pub fn unread<'a>(&self, files: &'a BTreeSet<SnapshotId>) -> Vec<&'a SnapshotId> {
        files.iter().filter(|id| !self.read.contains(id)).collect()
    }

    /// Whether a backup is complete, and part of the lineage.
    pub fn has(&self, id: Uuid) -> bool {
        self.backups.iter().any(|it| it.label.id == id && !it.is_superseded)
    }

    /// Returns the snapshot whose segments an upload need not read: its own checkpoint, or else the instance's last one.
    pub fn parent(&self, new: &Label) -> Option<&SnapshotId> {
        self.parents(new).first().copied()
    }

    /// Returns the newest configuration of the cluster with this name or UUID.
    ///
    /// # Errors
    /// If there is none, or several clusters have the name.
    pub fn configuration(&self, cluster: &str) -> Result<&RemoteBackup, String> {
        let saved = self.backups.iter().filter(|it| it.data.is_none() && !it.is_superseded);
        let newest = BTreeMap::from_iter(saved.map(|it| (it.label.cluster, it)));
        let is_meant =
            |it: &&RemoteBackup| it.label.name == cluster || it.label.cluster.to_string() == cluster;
        let describe = |it: &RemoteBackup| {
            let count = self
                .backups
                .iter()
                .filter(|other| other.label.cluster == it.label.cluster && other.data.is_some())
                .count();
            let Label { name, cluster, created_ms, .. } = &it.label;
            format!(
                "{cluster} ({name}, saved at {}, with {})",
                timestamp(*created_ms),
                counted(count, "backup")
            )
        };
        match Vec::from_iter(newest.values().copied().filter(is_meant))[..] {
            [only] => Ok(only),
            _ if newest.is_empty() => Err("the remote has no configuration".to_owned()),
            ref meant => {
                let problem = if meant.is_empty() { "no cluster has" } else { "several clusters have" };
                let all = Vec::from_iter(newest.values().copied().map(describe));
                Err(format!("{problem} the name {cluster}: specify {}", all.join(", or ")))
            }
        }
    }

    /// Lists a part of it, given the number of snapshots that it lacks.
    pub fn list(&self, selection: &Selection, unreadable: usize) -> Listing {
        let parts = self.data.iter().chain(&self.broken).map(|(_, label)| label);
        let labels = self.backups.iter().map(|it| &it.label).chain(parts);
        let matching = Vec::from_iter(labels.filter(|it| selection.matches(it)));
        let owners = BTreeSet::from_iter(matching.iter().map(|it| it.owner));
        let is_selected = |label: &Label| {
            if selection.follows_owners { owners.contains(&label.owner) } else { selection.matches(label) }
        };
        let mut backups = Vec::from_iter(self.backups.iter().filter(|it| is_selected(&it.label)).cloned());
        let mut seen = BTreeSet::from_iter(backups.iter().map(|it| it.label.id));
        let mut incomplete = |all: &[(SnapshotId, Label)]| {
            let selected = all.iter().map(|(_, label)| label).filter(|it| is_selected(it));
            let own = selected.filter(|it| !claim::is_superseded(&self.claims, it));
            Vec::from_iter(own.filter(|it| seen.insert(it.id)).cloned())
        };
        let broken = incomplete(&self.broken);
        let unrecorded = incomplete(&self.data);
        if selection.newest_only {
            let newest = BTreeMap::from_iter(
                backups.drain(..).filter(|it| !it.is_superseded).map(|it| (it.label.owner, it)),
            );
            backups.extend(newest.into_values());
        }
        let is_meant = |tags: &&Vec<String>| {
            selection.tags.is_empty() || tags.iter().any(|it| selection.tags.contains(it))
        };
        let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
        let newest_claim = matching.last().and_then(|it| claim::newest(&self.claims, it.cluster));
        Listing {
            backups,
            broken,
            unrecorded,
            unknown: count(self.unknown.iter().filter(is_meant).count()),
            unreadable: count(unreadable),
            claim: newest_claim.map(|it| it.id),
            next_page: String::new(),
        }
    }
}
