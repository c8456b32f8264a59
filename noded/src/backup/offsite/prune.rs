//! Deletes backups from a remote, and frees their space.
//!
//! A shared snapshot that some members have left is *rewritten*: restic saves a view that has only the names of the others'
//! segments, and takes all their data from the old snapshot as the parent. Release 0.14 has no command for that.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{BufRead, BufReader},
};

use muster_core::{
    model::backup::Record,
    names::NodeName,
    offsite::{Catalog, Label, Reduction, Rewrite, SharedRecord, SnapshotId},
};
use muster_host::error_chain;
use uuid::Uuid;

use super::{
    process::read_error,
    restic::Restic,
    segments::{self, Disk, Names},
    upload::{Member, Snapshot},
};
use crate::{
    backup::{BackupError, Result, error::check_cancel},
    restic::DISKS,
    storage::MIB,
};

/// The snapshots on one command line.
const FORGET_BATCH: usize = 1000;
/// Each rewrite loads the index four times. Later prunes do the rest.
const REWRITES_MAX: usize = 4;

/// Fails unless these snapshots are gone. restic can exit with status 0 if the remote refuses a deletion.
fn require_gone(restic: &Restic<'_>, deleted: &BTreeSet<&SnapshotId>) -> Result<()> {
    let left = if deleted.is_empty() { BTreeSet::new() } else { restic.snapshot_files()? };
    match left.iter().find(|id| deleted.contains(id)) {
        None => Ok(()),
        Some(id) => Err(BackupError::Refused(format!(
            "the remote denies the deletion of snapshot {}: if that is intended, set --append-only yes",
            id.as_str()
        ))),
    }
}

fn forget(restic: &Restic<'_>, snapshots: &BTreeSet<&SnapshotId>) -> Result<()> {
    for batch in Vec::from_iter(snapshots.iter().map(|id| id.as_str())).chunks(FORGET_BATCH) {
        restic.run(&[&["forget"], batch].concat())?;
    }
    require_gone(restic, snapshots)
}

/// Lists the segments in a shared snapshot, by their disk's directory.
fn listed(restic: &Restic<'_>, data: &SnapshotId) -> Result<BTreeMap<String, Names>> {
    let (tick, mut disks) = (|| check_cancel(restic.cancel), BTreeMap::<_, Names>::new());
    let mut run = restic.start(&["ls", "--no-lock", data.as_str()], None, &tick)?;
    for line in BufReader::new(&mut run).lines() {
        let line = line.map_err(read_error)?;
        if let ["", DISKS, owner, disk, _, name] = Vec::from_iter(line.split('/'))[..] {
            disks.entry(format!("{owner}/{disk}")).or_default().extend(segments::parse_name(name));
        }
    }
    run.finish(&[0]).map(|_| disks)
}

/// Copies the remaining members of a snapshot to a new one. The old data stays until the next prune, for queued restores.
fn copy(restic: &Restic<'_>, rewrite: &Rewrite<'_>) -> Result<()> {
    let text = restic.run(&["dump", "--no-lock", rewrite.record.as_str(), Record::FILE])?;
    let shared =
        SharedRecord::parse(&text).ok_or_else(|| BackupError::Refused("its record is invalid".to_owned()))?;
    let (mut names, mut members) = (listed(restic, rewrite.data)?, Vec::new());
    let node = NodeName::parse("remote").expect("it is a valid name");
    for (index, &label) in rewrite.members.iter().enumerate() {
        let invalid = |why: String| BackupError::Refused(format!("backup {}: {why}", label.id));
        let record = shared.member(label.id).map_err(invalid)?;
        let (export, expected) =
            Record::parse(&record, &node, restic.remote.location.as_str()).map_err(invalid)?;
        let mut disks = Vec::new();
        for (number, (disk, expected)) in export.disks.iter().zip(&expected).enumerate() {
            let found = names.remove(&segments::directory(Some(label.owner), number)).unwrap_or_default();
            segments::require_all(&found, expected)?;
            disks.push(Disk::of_names(found, disk.size_mib.saturating_mul(MIB)));
        }
        let cancel = restic.cancel.clone();
        members.push(Member { index, label: label.clone(), disks: disks.into(), record, cancel });
    }
    let (mut snapshot, mut failure) = (Snapshot { restic, members, is_shared: true, tell: &|_| () }, Ok(()));
    let data = snapshot.save_data(Some(rewrite.data.clone()), &mut |_, result| failure = result);
    snapshot.save_record(failure.and(data)?, Some(rewrite.data.clone()))
}

/// Rewrites some shared snapshots, and returns warnings about those that stay as they are.
fn rewrite(restic: &Restic<'_>, cluster: Uuid) -> Result<Vec<String>> {
    let (catalog, mut warnings) = (restic.complete_catalog()?, Vec::new());
    let rewrites = catalog.rewrites(cluster);
    for rewrite in rewrites.iter().take(REWRITES_MAX) {
        match if rewrite.is_copied { Ok(()) } else { copy(restic, rewrite) } {
            Ok(()) => forget(restic, &[rewrite.record].into())?,
            Err(error) => {
                check_cancel(restic.cancel)?;
                let (id, why) = (rewrite.data.as_str(), error_chain(&error));
                warnings.push(format!("cannot free the data of deleted backups in snapshot {id}: {why}"));
            }
        }
    }
    Ok(warnings)
}

/// Deletes a catalog's backups with these labels, and other snapshots of data. Returns warnings.
pub(super) fn delete(
    restic: &Restic<'_>,
    (catalog, cluster): (&Catalog, Uuid),
    is_meant: impl Fn(&Label) -> bool,
    abandoned: Vec<&SnapshotId>,
) -> Result<Vec<String>> {
    let ([mut records, mut data], mut untagged) = (catalog.snapshots(&is_meant), BTreeSet::new());
    data.extend(abandoned);
    for reduction in catalog.reductions(&is_meant) {
        match reduction {
            Reduction::Forget(record) => drop(records.insert(record)),
            Reduction::Untag(record, tags) => {
                let mut words = vec!["tag", record.as_str()];
                words.extend(tags.iter().flat_map(|tag| ["--remove", tag]));
                restic.run(&words)?;
                untagged.insert(record);
            }
        }
    }
    require_gone(restic, &untagged)?;
    forget(restic, &records)?;
    forget(restic, &data)?;
    // Repacking writes before it deletes, so a full remote first needs the room of the packs that are wholly unused.
    restic.run(&["prune", "--max-repack-size=0"])?;
    let has_leavers = !untagged.is_empty() || !catalog.rewrites(cluster).is_empty();
    let warnings = if has_leavers { rewrite(restic, cluster)? } else { Vec::new() };
    restic.run(&["prune", "--cleanup-cache"])?;
    Ok(warnings)
}
