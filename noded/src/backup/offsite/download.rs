//! Reads a disk from a remote, as the tar stream of its segments. It needs no local space, and writes nothing there.

use std::{cell::RefCell, collections::BTreeMap, io::Read};

use muster_core::{
    backup_health::evidence::BACKUP_DAMAGED,
    model::Export,
    offsite::{RemoteAccess, Segments, SnapshotId},
};

use super::{
    process::read_error,
    restic::Restic,
    segments::{self, SEGMENT},
};
use crate::{
    backup::{
        BackupError, CHUNK_LEN, CountingSink, Result,
        sums::{OF_ZEROS, checksum},
    },
    cancel::Cancel,
    restic::{DISKS, Workspace},
};

fn damaged(why: &str) -> BackupError {
    BackupError::Refused(format!("{BACKUP_DAMAGED}: {why}"))
}

/// Passes on the segments in an archive. Each is checked before its use, and their completeness at the end.
fn unpack(archive: impl Read, disk_bytes: u64, expected: &Segments, sink: CountingSink<'_>) -> Result<()> {
    let (mut archive, mut found, mut data) = (tar::Archive::new(archive), BTreeMap::new(), Vec::new());
    // A raw iterator does not load extended headers, whose size has no bound.
    for entry in archive.entries().map_err(read_error)?.raw(true) {
        let mut entry = entry.map_err(read_error)?;
        if !entry.header().entry_type().is_file() {
            continue;
        }
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let name = path.rsplit('/').next().unwrap_or_default();
        let is_next = |number: &u64| {
            found.keys().next_back() < Some(number)
                && entry.size() > 0
                && entry.size() == segments::length(*number, disk_bytes)
        };
        let number = segments::number_of(name)
            .filter(is_next)
            .ok_or_else(|| damaged(&format!("{path:?} is not the next segment of the disk")))?;
        data.resize(usize::try_from(entry.size()).expect("a segment has 4 MiB"), 0);
        entry.read_exact(&mut data).map_err(read_error)?;
        let sums = Vec::from_iter(data.chunks(CHUNK_LEN).map(checksum));
        let digest = segments::digest(&sums);
        if name != segments::file_name(number, &digest) {
            return Err(damaged(&format!("segment {number} does not match its checksum")));
        }
        found.insert(number, digest);
        for ((chunk, sum), offset) in
            data.chunks(CHUNK_LEN).zip(sums).zip((number * SEGMENT..).step_by(CHUNK_LEN))
        {
            sink(offset, if sum == OF_ZEROS { &[] } else { chunk }, chunk.len())?;
        }
    }
    match segments::summary(found.iter()) {
        all if all == *expected => Ok(()),
        all if all.count < expected.count => {
            Err(damaged(&format!("a segment is missing: the disk has {} of {}", all.count, expected.count)))
        }
        _ => Err(damaged("its segments are not those that were uploaded")),
    }
}

pub(in crate::backup) fn data_bytes(segments: &Segments, length: u64) -> u64 {
    segments.count.saturating_mul(SEGMENT).min(length)
}

/// Passes on a disk from its start.
pub(in crate::backup) fn read(
    workspace: &Workspace,
    remote: &RemoteAccess,
    (snapshot, index): (SnapshotId, usize),
    length: u64,
    expected: &Segments,
    sink: CountingSink<'_>,
) -> Result<()> {
    let (state, never) = (RefCell::new((0, sink)), Cancel::default());
    // The sink ends a canceled copy, and tells the target that this node is alive.
    let tick = || {
        let (position, sink) = &mut *state.borrow_mut();
        sink(*position, &[], 0)
    };
    let (restic, path) =
        (Restic::new(workspace, remote, &never)?, format!("/{}/{}", DISKS, Export::disk_name(index)));
    // With its cache, a drill could pass on metadata that the remote has lost.
    let mut run =
        restic.start(&["dump", "--no-lock", "--no-cache", snapshot.as_str(), &path], None, &tick)?;
    let unpacked = unpack(&mut run, length, expected, &mut |offset, data, read| {
        let (position, sink) = &mut *state.borrow_mut();
        *position = offset + crate::disk_data::image::bytes_u64(read);
        sink(offset, data, read)
    });
    // If restic has failed, its error explains the short archive.
    let rest = std::io::copy(&mut (&mut run).take(SEGMENT), &mut std::io::sink());
    if unpacked.is_ok() || (rest.is_ok() && run.has_ended()) {
        run.finish(&[0])?;
    }
    unpacked
}

/// Unpacks an archive without a daemon, for the fuzz target. Returns whether it is complete.
pub fn unpack_segments(
    archive: &[u8],
    disk_bytes: u64,
    expected: &Segments,
    data: &mut dyn FnMut(u64, &[u8]),
) -> bool {
    let mut sink = |offset, bytes: &[u8], _| {
        data(offset, bytes);
        Ok(())
    };
    unpack(archive, disk_bytes, expected, &mut sink).is_ok()
}
