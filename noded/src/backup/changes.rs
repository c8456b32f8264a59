//! Finds the chunks of a disk that differ from a baseline of checksums.
//!
//! A dirty bitmap only saves reading. Without one, as after a migration or a restart, the result is the same.

use std::{
    fs::File,
    io,
    ops::{ControlFlow, Range},
    os::unix::fs::FileExt,
};

use super::{
    CHUNK, CHUNK_LEN, CountingSink, Result,
    error::check_cancel,
    sums::{CHECKSUM_BYTES, OF_ZEROS, checksum},
    view::View,
};
use crate::{
    backup::BackupError,
    cancel::Cancel,
    disk_data::{
        image::{CHUNK_BYTES_MAX, bytes_u64, read_data_from},
        sparse::SparseFile,
    },
    nbd::client::Extent,
};

/// The short form of a chunk of zeros.
const ZEROS: &[u8] = &[0];

/// A disk whose content does not change.
#[derive(Debug)]
pub(super) enum Source {
    Volume(SparseFile),
    Guest(View),
}

impl Source {
    /// Returns the kind and the end of the extent at an offset.
    fn extent(&mut self, offset: u64) -> io::Result<(Extent, u64)> {
        match self {
            Source::Guest(view) => view.extent(offset),
            Source::Volume(file) => Ok(match file.next_data(offset)? {
                data if data.start > offset => (Extent::Zeros, data.start),
                data => (Extent::Data, data.end),
            }),
        }
    }

    /// Does the same in whole chunks, up to `size`. A chunk of several kinds counts as data.
    fn chunks(&mut self, offset: u64, size: u64) -> Result<(Extent, u64)> {
        let (extent, end) = self.extent(offset).map_err(BackupError::Read)?;
        Ok(match end.clamp(offset + 1, size) {
            end if extent != Extent::Data && end - offset >= CHUNK => (extent, end / CHUNK * CHUNK),
            end => (Extent::Data, end.next_multiple_of(CHUNK)),
        })
    }

    /// Counts the bytes that [`Source::changes`] would read.
    pub(super) fn data_bytes(&mut self, size: u64, cancel: &Cancel) -> Result<u64> {
        let (mut position, mut sum) = (0, 0);
        while position < size {
            check_cancel(cancel)?;
            let (extent, end) = self.chunks(position, size)?;
            sum += if extent == Extent::Data { end - position } else { 0 };
            position = end;
        }
        Ok(sum)
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        match self {
            Source::Guest(view) => view.read(offset, buffer),
            Source::Volume(file) => file.read_at(offset, buffer),
        }
        .map_err(BackupError::Read)
    }

    /// Passes on the chunks in a range that differ from the baseline, or without one from zeros.
    pub(super) fn changes(
        mut self,
        range: Range<u64>,
        baseline: Option<&File>,
        sink: CountingSink<'_>,
    ) -> Result<()> {
        let (mut position, mut buffer) = (range.start, vec![0; CHUNK_BYTES_MAX]);
        while position < range.end {
            sink(position, &[], 0)?;
            let (extent, end) = self.chunks(position, range.end)?;
            if let (Extent::Zeros, Some(baseline)) = (extent, baseline) {
                zeroed(position / CHUNK..end / CHUNK, baseline, sink)?;
            }
            while extent == Extent::Data && position < end {
                let length = usize::try_from(end - position).unwrap_or(usize::MAX).min(CHUNK_BYTES_MAX);
                self.read(position, &mut buffer[..length])?;
                compare(position / CHUNK, &buffer[..length], baseline, sink)?;
                position += bytes_u64(length);
            }
            position = end;
        }
        // A read during which QEMU gives up the capture succeeds, and may return newer data. All later ones fail.
        self.read(0, &mut buffer[..CHUNK_LEN])
    }
}

fn compare(first: u64, data: &[u8], baseline: Option<&File>, sink: CountingSink<'_>) -> Result<()> {
    for (chunk, data) in (first..).zip(data.chunks(CHUNK_LEN)) {
        let mut before = OF_ZEROS;
        baseline
            .map_or(Ok(()), |file| file.read_exact_at(&mut before, chunk * CHECKSUM_BYTES))
            .map_err(BackupError::Read)?;
        let changed = match (before == OF_ZEROS, crate::disk_data::image::is_zero(data)) {
            (true, true) => &[],
            (false, true) => ZEROS,
            (false, false) if checksum(data) == before => &[],
            (_, false) => data,
        };
        sink(chunk * CHUNK, changed, data.len())?;
    }
    Ok(())
}

/// Passes on those chunks of a hole that had data before.
fn zeroed(chunks: Range<u64>, baseline: &File, sink: CountingSink<'_>) -> Result<()> {
    let mut result = Ok(());
    let read = read_data_from(
        baseline,
        chunks.start * CHECKSUM_BYTES,
        chunks.end * CHECKSUM_BYTES,
        |offset, table| {
            let mut had_data =
                (offset / CHECKSUM_BYTES..).zip(table.as_chunks().0).filter(|(_, sum)| **sum != OF_ZEROS);
            result = had_data.try_for_each(|(chunk, _)| sink(chunk * CHUNK, ZEROS, 0));
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        },
    );
    read.map_err(BackupError::Read).and(result)
}
