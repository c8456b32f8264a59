//! Uploads generations: their segments in one snapshot, and then their records in another.
//!
//! restic saves a snapshot even if it could not read some files, and then exits with status 3. Only the record therefore
//! makes a backup. The same behaviour gives checkpoints, from which an interrupted upload continues, and lets the other
//! members of a shared snapshot go on when one fails.

use std::{
    io::{BufRead, BufReader},
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_core::{
    model::backup::Record,
    names::GenerationName,
    offsite::{Candidate, Kind, Label, PlannedSnapshot, SharedRecord, SharedTags, SnapshotId},
};
use muster_host::{error_chain, lock};
use serde::Deserialize;

use super::{
    download,
    fuse::{self, Round, View},
    process::read_error,
    restic::Restic,
    segments::{Disk, Stored},
};
use crate::{
    backup::{BackupError, Result, chain::Chain, directory::Directory, error::check_cancel, generations},
    cancel::Cancel,
    progress::{ProgressFn, copied_data},
    restic::DISKS,
    storage::MIB,
};

/// The time until the first checkpoint, and the longest between two. Each costs a pass over the index and all file names.
const FIRST_ROUND: Duration = Duration::from_secs(15);
const FIRST_SHARED_ROUND: Duration = Duration::from_secs(900);
const ROUND_MAX: Duration = Duration::from_secs(3600);
const ROUND_FACTOR: u32 = 4;
const INCOMPLETE: u8 = 3;

/// A line of `restic backup --json`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Report {
    bytes_done: u64,
    total_bytes_processed: u64,
    snapshot_id: Option<SnapshotId>,
}

/// The upload that one job has asked for.
pub(super) struct Request {
    pub(super) directory: Directory,
    pub(super) name: GenerationName,
    pub(super) label: Label,
    pub(super) cancel: Cancel,
}

/// Receives the result of a request, by its index. It is called at most once for each.
pub(super) type FinishFn<'a> = &'a mut dyn FnMut(usize, Result<()>);

/// A backup that is ready to become part of a snapshot.
#[derive(Clone)]
pub(super) struct Member {
    /// The index of its request.
    pub(super) index: usize,
    pub(super) label: Label,
    pub(super) disks: Arc<[Disk]>,
    pub(super) record: String,
    pub(super) cancel: Cancel,
}

impl Member {
    fn open(restic: &Restic<'_>, index: usize, request: &Request) -> Result<Self> {
        let Request { directory, name, label, cancel } = request;
        let (manifest, sizes) = generations::read_manifest(directory, name)?;
        let disk = |(index, mib)| {
            let chain = Chain::open(directory, name, index, mib)?;
            Disk::new(chain, mib * MIB, &restic.workspace.temporary, cancel)
        };
        let disks = sizes.into_iter().enumerate().map(disk).collect::<Result<Arc<[_]>>>()?;
        let record =
            Record::write(&manifest, disks.iter().map(Disk::summary).collect()).map_err(unwritable)?;
        Ok(Member { index, label: label.clone(), disks, record, cancel: cancel.clone() })
    }

    fn data_bytes(&self) -> u64 {
        self.disks.iter().map(Disk::data_bytes).sum()
    }
}

fn unwritable(error: serde_json::Error) -> BackupError {
    BackupError::Refused(format!("cannot write the record: {error}"))
}

/// Repeats an error for another member.
pub(super) fn duplicate(error: &BackupError) -> BackupError {
    if let BackupError::Restic { cause, message } = error {
        return BackupError::Restic { cause: *cause, message: message.clone() };
    }
    if let BackupError::Cancelled = error {
        BackupError::Cancelled
    } else {
        BackupError::Refused(error_chain(error))
    }
}

/// A snapshot of data that is being written.
pub(super) struct Snapshot<'a> {
    pub(super) restic: &'a Restic<'a>,
    /// Those that have not failed.
    pub(super) members: Vec<Member>,
    pub(super) is_shared: bool,
    pub(super) tell: ProgressFn<'a>,
}

impl Snapshot<'_> {
    /// Returns the tags of the data, or those of the record that names this data.
    fn tags(&self, data: Option<SnapshotId>, replaces: Option<SnapshotId>) -> Vec<String> {
        if !self.is_shared {
            return vec![self.members[0].label.tags(&data.map_or(Kind::Data, Kind::Record))];
        }
        SharedTags { data, replaces, members: self.members.iter().map(|it| it.label.clone()).collect() }
            .write()
    }

    /// Runs restic once. Its snapshot has all segments unless the round says otherwise.
    fn round(&self, parent: Option<&SnapshotId>, round: &Arc<Mutex<Round>>) -> Result<SnapshotId> {
        let members = self.members.iter().map(|it| (it.label.owner.to_string(), it.disks.clone())).collect();
        let view = View { members, is_shared: self.is_shared };
        let _mounted = fuse::mount(self.restic.scratch.path(), view, round.clone())?;
        let parent = parent.map_or("--force".to_owned(), |id| format!("--parent={}", id.as_str()));
        let tags = self.tags(None, None);
        let mut words = vec!["backup", "--json", "--ignore-inode", &parent, DISKS];
        words.extend(tags.iter().flat_map(|tags| ["--tag", tags]));
        let tick = || {
            let mut round = lock(round);
            for (position, _) in self.members.iter().enumerate().filter(|(_, it)| it.cancel.is_cancelled()) {
                round.failures.entry(position).or_insert(BackupError::Cancelled);
            }
            if round.failures.len() == self.members.len() { Err(BackupError::Cancelled) } else { Ok(()) }
        };
        let bytes = self.members.iter().map(Member::data_bytes).sum();
        let (mut run, mut saved) = (self.restic.start(&words, None, &tick)?, None);
        for line in BufReader::new(&mut run).lines() {
            let report: Report = serde_json::from_str(&line.map_err(read_error)?).unwrap_or_default();
            if let Some(id) = report.snapshot_id {
                saved = Some((id, report.total_bytes_processed));
            } else if let done @ 1.. = report.bytes_done.min(bytes) {
                (self.tell)(copied_data(done, bytes));
            }
        }
        tick()?;
        let is_complete = lock(round).is_complete();
        run.finish(if is_complete { &[0] } else { &[0, INCOMPLETE] })?;
        match saved {
            Some((id, saved)) if !is_complete || saved == bytes => Ok(id),
            Some((_, saved)) => {
                Err(BackupError::Refused(format!("restic has saved {saved} of {bytes} bytes")))
            }
            None => Err(BackupError::Refused("restic has reported no snapshot".to_owned())),
        }
    }

    /// Saves all segments of the members that do not fail. Those that do are passed to `fail`, and leave.
    pub(super) fn save_data(
        &mut self,
        mut parent: Option<SnapshotId>,
        fail: FinishFn<'_>,
    ) -> Result<SnapshotId> {
        let mut length = if self.members.len() > 1 { FIRST_SHARED_ROUND } else { FIRST_ROUND };
        // Each round reads at least one more segment, or loses a member.
        loop {
            let round = Arc::new(Mutex::new(Round { length, ..Round::default() }));
            let saved = self.restic.while_locked(|| self.round(parent.as_ref(), &round));
            let round = std::mem::take(&mut *lock(&round));
            let is_complete = round.is_complete();
            for (position, error) in round.failures.into_iter().rev() {
                fail(self.members.remove(position).index, Err(error));
            }
            if self.members.is_empty() {
                return Err(BackupError::Cancelled);
            }
            if is_complete {
                return saved;
            }
            (parent, length) = (Some(saved?), ROUND_MAX.min(length * ROUND_FACTOR));
        }
    }

    /// Declares the data complete.
    pub(super) fn save_record(&self, data: SnapshotId, replaces: Option<SnapshotId>) -> Result<()> {
        let record = if self.is_shared {
            SharedRecord::write(self.members.iter().map(|it| (it.label.id, it.record.as_str())))
                .map_err(unwritable)?
        } else {
            self.members[0].record.clone()
        };
        self.restic.save_text(Record::FILE, &record, &self.tags(Some(data), replaces))
    }

    fn read_back(&self, data: &SnapshotId) -> Result<()> {
        for member in &self.members {
            for (index, disk) in member.disks.iter().enumerate() {
                let mut segments = disk.summary();
                segments.owner = self.is_shared.then_some(member.label.owner);
                let stored = Stored { snapshot: data.clone(), index, bytes: disk.bytes, segments };
                let sink = &mut |_, _: &[u8], _| check_cancel(self.restic.cancel);
                download::read(self.restic.workspace, self.restic.remote, &stored, 0, sink)?;
            }
        }
        Ok(())
    }
}

/// Uploads the generations that the remote lacks, and reports the result of each. They have the same cluster and claim.
///
/// restic stores no data that its index lists, even if that is lost. With `verifies`, the upload therefore reads all of each
/// generation, and then all of it back, before it writes the record.
pub(super) fn upload(
    restic: &Restic<'_>,
    requests: &[Request],
    verifies: bool,
    tell: ProgressFn<'_>,
    finish: FinishFn<'_>,
) {
    let finish = &mut |index: usize, result: Result<()>| {
        let Request { directory, name, .. } = &requests[index];
        finish(index, result.map_err(|error| directory.blame(name, error)));
    };
    let catalog = match restic.writer_catalog(&Vec::from_iter(requests.iter().map(|it| &it.label))) {
        Ok(catalog) => catalog,
        Err(error) => return (0..requests.len()).for_each(|index| finish(index, Err(duplicate(&error)))),
    };
    let mut ready = Vec::new();
    for (index, request) in requests.iter().enumerate() {
        if !verifies && catalog.has(request.label.id) {
            finish(index, Ok(()));
            continue;
        }
        match Member::open(restic, index, request) {
            Ok(member) => ready.push(member),
            Err(error) => finish(index, Err(error)),
        }
    }
    let candidates = ready.iter().map(|it| Candidate {
        label: &it.label,
        data_bytes: it.data_bytes(),
        record_bytes: it.record.len(),
    });
    for PlannedSnapshot { members, parent, is_shared } in catalog.plan_snapshots(&Vec::from_iter(candidates))
    {
        let members = members.into_iter().map(|it| ready[it].clone()).collect();
        let mut snapshot = Snapshot { restic, members, is_shared, tell };
        let result = snapshot.save_data(parent.filter(|_| !verifies), finish).and_then(|data| {
            if verifies {
                snapshot.read_back(&data)?;
            }
            snapshot.save_record(data, None)
        });
        for member in &snapshot.members {
            finish(member.index, result.as_ref().copied().map_err(duplicate));
        }
    }
}
