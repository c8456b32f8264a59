//! Finds and reads the data of a file or a block device, without touching its holes.

use std::{
    fs::{self, File},
    io,
    ops::Range,
    os::unix::fs::{FileExt, MetadataExt},
    sync::Arc,
};

use rustix::fs::{SeekFrom, major, minor};

use crate::{
    disk_data::image::{CHUNK_BYTES_MAX, bytes_u64, is_zero, seek},
    system::page_cache::{self, CACHED_BYTES_MAX},
};

/// The most extents that are counted for an estimate; two system calls each.
const EXTENTS_MAX: usize = 1_000_000;

/// The source of the knowledge where a file has data.
#[derive(Debug)]
enum Map {
    /// The file system.
    Seek,
    /// Ascending ranges, from the pool.
    Listed(Vec<Range<u64>>),
    /// None: anything may be data.
    Unknown,
}

/// An open file or device. What it calls a hole has read as zeros at some time since it was opened.
#[derive(Debug)]
pub(crate) struct SparseFile {
    file: File,
    map: Map,
    /// The last offset that was looked up, and the first data from there on.
    last: Option<(u64, Range<u64>)>,
    /// The span of the reads whose pages are still cached, and their sum.
    cached: (Range<u64>, u64),
    /// A reference by which its volume sees that it is open.
    _use: Option<Arc<()>>,
}

impl SparseFile {
    pub(crate) fn new(file: File) -> Self {
        let map = if file.metadata().is_ok_and(|it| it.is_file()) { Map::Seek } else { Map::Unknown };
        SparseFile { file, map, last: None, cached: (0..0, 0), _use: None }
    }

    /// Opens a device that has data only in these ascending ranges.
    pub(crate) fn with_data(file: File, data: Vec<Range<u64>>) -> Self {
        SparseFile { file, map: Map::Listed(data), last: None, cached: (0..0, 0), _use: None }
    }

    /// Holds a reference until the file is closed.
    pub(crate) fn holding(mut self, reference: Arc<()>) -> Self {
        self._use = Some(reference);
        self
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    pub(crate) fn knows_holes(&self) -> bool {
        !matches!(self.map, Map::Unknown)
    }

    /// Returns the first data at or after an offset. It is empty, and at `u64::MAX`, if there is none.
    pub(crate) fn next_data(&mut self, offset: u64) -> io::Result<Range<u64>> {
        let data = match (&self.last, &self.map) {
            (Some((from, data)), _) if (*from..data.end).contains(&offset) => Some(data.clone()),
            (_, Map::Unknown) => Some(0..u64::MAX),
            (_, Map::Listed(all)) => all.get(all.partition_point(|it| it.end <= offset)).cloned(),
            (_, Map::Seek) => match seek(&self.file, SeekFrom::Data(offset))? {
                // A guest may have trimmed it between the two calls.
                Some(start) => {
                    Some(start..seek(&self.file, SeekFrom::Hole(start))?.unwrap_or(u64::MAX).max(start + 1))
                }
                None => None,
            },
        };
        let data = data.unwrap_or(u64::MAX..u64::MAX);
        self.last = Some((offset, data.clone()));
        Ok(data.start.max(offset)..data.end)
    }

    /// Returns the first data in a range, widened to multiples of `unit` within it.
    pub(crate) fn data_in(&mut self, range: Range<u64>, unit: u64) -> io::Result<Option<Range<u64>>> {
        let data = self.next_data(range.start)?;
        let widened = || {
            (data.start / unit * unit).max(range.start)
                ..data.end.min(range.end).next_multiple_of(unit).min(range.end)
        };
        Ok((data.start < range.end).then(widened))
    }

    /// Counts the bytes that [`Pieces`] would read. Returns `None` if that fails or would take long.
    pub(crate) fn data_bytes(&mut self, length: u64, unit: u64) -> Option<u64> {
        let (mut position, mut sum) = (0, 0);
        for _ in 0..EXTENTS_MAX {
            let Some(data) = self.data_in(position..length, unit).ok()? else { return Some(sum) };
            (position, sum) = (data.end, sum + data.end - data.start);
        }
        None
    }

    /// Lists the parts of a range that may be other than zeros, in multiples of `unit`. Without a map it reads the range.
    /// Also returns the number of bytes that it has read.
    pub(crate) fn nonzero(&mut self, range: Range<u64>, unit: u64) -> io::Result<(Vec<Range<u64>>, u64)> {
        let (mut found, mut position) = (Vec::new(), range.start);
        if self.knows_holes() {
            while let Some(data) = self.data_in(position..range.end, unit)? {
                position = data.end;
                push_merged(&mut found, data);
            }
            return Ok((found, 0));
        }
        // QEMU writes past the page cache, which must not answer.
        page_cache::evict(&self.file, range.clone());
        let mut buffer = vec![0; usize::try_from(unit).unwrap_or(CHUNK_BYTES_MAX)];
        while position < range.end {
            let block = position..range.end.min(position + unit);
            let data = &mut buffer[..usize::try_from(block.end - block.start).unwrap_or(CHUNK_BYTES_MAX)];
            self.read_at(position, data)?;
            position = block.end;
            if !is_zero(data) {
                push_merged(&mut found, block);
            }
        }
        Ok((found, range.end - range.start))
    }

    pub(crate) fn read_at(&mut self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)?;
        let ((span, bytes), length) = (&mut self.cached, bytes_u64(buffer.len()));
        *span = if *bytes == 0 { offset } else { span.start.min(offset) }..span.end.max(offset + length);
        *bytes += length;
        if *bytes >= CACHED_BYTES_MAX {
            self.evict();
        }
        Ok(())
    }

    fn evict(&mut self) {
        if let (span, 1..) = std::mem::take(&mut self.cached) {
            page_cache::evict(&self.file, span);
        }
    }

    /// Reads the data in a range, widened to multiples of `unit`.
    pub(crate) fn pieces(self, range: Range<u64>, unit: u64) -> Pieces {
        Pieces { source: self, rest: range, unit, yields_holes: false, buffer: vec![0; CHUNK_BYTES_MAX] }
    }
}

impl Drop for SparseFile {
    fn drop(&mut self) {
        self.evict();
    }
}

/// Appends a range that starts no earlier than the last one, and joins the two if they touch.
pub(crate) fn push_merged(ranges: &mut Vec<Range<u64>>, range: Range<u64>) {
    match ranges.last_mut() {
        Some(last) if last.end >= range.start => last.end = last.end.max(range.end),
        Some(_) | None => ranges.push(range),
    }
}

/// Returns a text that changes with every write by this host, or `None` if the kernel has none for this file.
pub(crate) fn stamp(file: &File) -> Option<String> {
    let found = file.metadata().ok()?;
    if found.is_file() {
        let times = [found.mtime(), found.mtime_nsec(), found.ctime(), found.ctime_nsec()];
        return Some(format!("{} {} {} {times:?}", found.dev(), found.ino(), found.len()));
    }
    // Writes count only once they have left the page cache.
    file.sync_data().ok()?;
    let read = |name| {
        fs::read_to_string(format!("/sys/dev/block/{}:{}/{name}", major(found.rdev()), minor(found.rdev())))
            .ok()
    };
    read("queue/iostats").filter(|it| it.trim() == "1")?;
    let (stat, boot) = (read("stat")?, fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?);
    let (written, discarded) = (stat.split_whitespace().nth(6)?, stat.split_whitespace().nth(13)?);
    // The counters start anew with each activation, which has a sequence number of its own.
    Some(format!("{boot} {} {written} {discarded}", read("diskseq")?))
}

/// A reader of a file's data, in order and in pieces of at most [`CHUNK_BYTES_MAX`].
#[derive(Debug)]
pub(crate) struct Pieces {
    source: SparseFile,
    rest: Range<u64>,
    unit: u64,
    yields_holes: bool,
    buffer: Vec<u8>,
}

impl Pieces {
    /// Yields the zeros of the holes too, without reading them.
    pub(crate) fn with_holes(self) -> Self {
        Pieces { yields_holes: true, ..self }
    }

    pub(crate) fn next(&mut self) -> io::Result<Option<(u64, &[u8])>> {
        let data = self.source.data_in(self.rest.clone(), self.unit)?;
        let hole = self.rest.start..data.as_ref().map_or(self.rest.end, |it| it.start);
        let is_hole = self.yields_holes && !hole.is_empty();
        let Some(range) = (if is_hole { Some(hole) } else { data }) else { return Ok(None) };
        let length = usize::try_from(range.end - range.start).unwrap_or(usize::MAX).min(CHUNK_BYTES_MAX);
        let piece = &mut self.buffer[..length];
        match is_hole {
            true => piece.fill(0),
            false => self.source.read_at(range.start, piece)?,
        }
        self.rest.start = range.start + bytes_u64(length);
        Ok(Some((range.start, piece)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const LENGTH: u64 = 2 << 40;

    fn sample() -> File {
        let file = tempfile::tempfile().unwrap();
        file.set_len(LENGTH).unwrap();
        file.write_all_at(&[1; 4096], MIB + 8192).unwrap();
        file.write_all_at(&vec![2; (2 << 20) + 4096], LENGTH - 2 * MIB - 4096).unwrap();
        file
    }

    fn spans(mut pieces: Pieces) -> Vec<(u64, usize)> {
        std::iter::from_fn(|| pieces.next().unwrap().map(|(offset, data)| (offset, data.len()))).collect()
    }

    #[test]
    fn only_data_is_read_and_counted() {
        let last = LENGTH - 2 * MIB - 4096;
        let exact = [(MIB + 8192, 4096), (last, 1 << 20), (last + MIB, 1 << 20), (last + 2 * MIB, 4096)];
        assert_eq!(spans(SparseFile::new(sample()).pieces(0..LENGTH, 1)), exact);
        let widened = [MIB, LENGTH - 3 * MIB, LENGTH - 2 * MIB, LENGTH - MIB].map(|offset| (offset, 1 << 20));
        assert_eq!(spans(SparseFile::new(sample()).pieces(0..LENGTH, MIB)), widened);
        let mut file = SparseFile::new(sample());
        assert_eq!([1, MIB].map(|unit| file.data_bytes(LENGTH, unit)), [Some(2 * MIB + 8192), Some(4 * MIB)]);
        let with_holes = spans(file.pieces(0..2 * MIB, 1).with_holes());
        assert_eq!(with_holes.iter().map(|(_, length)| length).sum::<usize>(), 2 << 20);
    }

    #[test]
    fn a_device_without_a_map_is_searched_for_zeros() {
        let (unit, mut file) = (64 * 1024, SparseFile::new(sample()));
        let expected = Vec::from_iter(Some(MIB..MIB + unit));
        assert_eq!(file.nonzero(0..4 * MIB, unit).unwrap(), (expected.clone(), 0));
        (file.map, file.last) = (Map::Unknown, None);
        assert_eq!(file.nonzero(0..4 * MIB, unit).unwrap(), (expected, 4 * MIB));
    }

    #[test]
    fn a_write_changes_the_stamp() {
        let file = sample();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        let before = stamp(&file).unwrap();
        assert_eq!(stamp(&file).as_ref(), Some(&before));
        file.write_all_at(&[3], MIB + 8192).unwrap();
        assert_ne!(stamp(&file), Some(before));
    }
}
