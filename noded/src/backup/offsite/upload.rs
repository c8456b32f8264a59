//! Uploads a generation: its segments in one snapshot, and then its record in another.
//!
//! restic saves a snapshot even if it could not read some files, and then exits with status 3. Only the record therefore
//! makes a backup. The same behaviour gives checkpoints, from which an interrupted upload continues.

use std::{
    io::{BufRead, BufReader},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use muster_core::{
    model::backup::Record,
    names::GenerationName,
    offsite::{Kind, Label, SnapshotId},
};
use muster_host::lock;
use serde::Deserialize;

use super::{
    download,
    fuse::{self, Round},
    process::read_error,
    restic::Restic,
    segments::Disk,
};
use crate::{
    backup::{BackupError, Result, chain::Chain, directory::Directory, error::check_cancel, generations},
    progress::{ProgressFn, copied_data},
    restic::DISKS,
    storage::MIB,
};

/// The time until the first checkpoint, and the longest between two. Each costs a pass over all file names.
const FIRST_ROUND: Duration = Duration::from_secs(15);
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

struct Upload<'a> {
    restic: &'a Restic<'a>,
    label: &'a Label,
    round: Arc<Mutex<Round>>,
    bytes: u64,
    begun: Instant,
    tell: ProgressFn<'a>,
}

impl Upload<'_> {
    /// Runs restic once. Returns its snapshot, and whether that has all segments.
    fn round(&self, parent: Option<&SnapshotId>, length: Duration) -> Result<(SnapshotId, bool)> {
        *lock(&self.round) = Round { length, ..Round::default() };
        let parent = parent.map_or("--force".to_owned(), |id| format!("--parent={}", id.as_str()));
        let words =
            ["backup", "--json", "--ignore-inode", &parent, "--tag", &self.label.tags(&Kind::Data), DISKS];
        let tick = || lock(&self.round).error.take().map_or_else(|| check_cancel(self.restic.cancel), Err);
        let (mut run, mut saved) = (self.restic.start(&words, None, &tick)?, None);
        for line in BufReader::new(&mut run).lines() {
            let report: Report = serde_json::from_str(&line.map_err(read_error)?).unwrap_or_default();
            if let Some(id) = report.snapshot_id {
                saved = Some((id, report.total_bytes_processed));
            } else if let done @ 1.. = report.bytes_done.min(self.bytes) {
                (self.tell)(copied_data(done, self.bytes, done / self.begun.elapsed().as_secs().max(1)));
            }
        }
        tick()?;
        let is_cut_short = lock(&self.round).is_cut_short;
        run.finish(if is_cut_short { &[0, INCOMPLETE] } else { &[0] })?;
        match saved {
            Some((id, bytes)) if is_cut_short || bytes == self.bytes => Ok((id, !is_cut_short)),
            Some((_, bytes)) => {
                Err(BackupError::Refused(format!("restic has saved {bytes} of {} bytes", self.bytes)))
            }
            None => Err(BackupError::Refused("restic has reported no snapshot".to_owned())),
        }
    }

    fn all_rounds(&self, mut parent: Option<SnapshotId>) -> Result<SnapshotId> {
        let mut length = FIRST_ROUND;
        // Each round reads at least one more segment.
        loop {
            match self.restic.while_locked(|| self.round(parent.as_ref(), length))? {
                (id, true) => return Ok(id),
                (id, false) => (parent, length) = (Some(id), ROUND_MAX.min(length * ROUND_FACTOR)),
            }
        }
    }
}

/// Uploads a generation, unless the remote has it.
///
/// restic stores no data that its index lists, even if that is lost. With `verifies`, the upload therefore reads all of the
/// generation, and then all of it back, before it writes the record.
pub(super) fn upload(
    restic: &Restic<'_>,
    (directory, name): (&Directory, &GenerationName),
    label: &Label,
    verifies: bool,
    tell: ProgressFn<'_>,
) -> Result<()> {
    let catalog = restic.writer_catalog(label)?;
    if !verifies && catalog.has(label.id) {
        return Ok(());
    }
    let (manifest, sizes) = generations::read_manifest(directory, name)?;
    let disk = |(index, mib)| {
        Disk::new(
            Chain::open(directory, name, index, mib)?,
            mib * MIB,
            &restic.workspace.temporary,
            restic.cancel,
        )
    };
    let disks = sizes.into_iter().enumerate().map(disk).collect::<Result<Vec<_>>>()?;
    let summaries = Vec::from_iter(disks.iter().map(|disk| (disk.bytes, disk.summary())));
    let record = Record::write(&manifest, summaries.iter().map(|(_, segments)| segments.clone()).collect())
        .map_err(|error| BackupError::Refused(format!("cannot write the record: {error}")))?;
    let bytes = disks.iter().map(Disk::data_bytes).sum();
    let upload = Upload { restic, label, round: Arc::default(), bytes, begun: Instant::now(), tell };
    let _mounted = fuse::mount(restic.scratch.path(), disks, upload.round.clone())?;
    let data = upload.all_rounds(catalog.parent(label).filter(|_| !verifies).cloned())?;
    if verifies {
        for (index, (length, segments)) in summaries.iter().enumerate() {
            let sink = &mut |_, _: &[u8], _| check_cancel(restic.cancel);
            download::read(restic.workspace, restic.remote, (data.clone(), index), *length, segments, sink)?;
        }
    }
    restic.save_text(Record::FILE, &record, &[label.tags(&Kind::Record(data))])
}
