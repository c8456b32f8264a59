//! Writes a disk image from its data in order, and leaves the rest as holes.

use std::{io, ops::Range, os::unix::fs::FileExt};

use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
};

use crate::{
    cancel::ENDED,
    disk_data::{
        image::{CHUNK_BYTES_MAX, bytes_u64, data_runs, is_zero},
        sparse::SparseFile,
    },
    storage::{MIB, Space, StorageError},
    system::page_cache::{self, WriteBehind},
};

/// The most that is cleared between two chances to cancel.
const CLEAR_BYTES_MAX: u64 = 256 * MIB;

/// An error writing an image.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum ImageError {
    /// The sender does not keep to the order.
    #[error("image data at offset {offset} is out of order: data up to {position} was already received")]
    Order { offset: u64, position: u64 },
    /// Data beyond the end that was announced.
    #[error("image data up to offset {end} exceeds the image's length of {length}")]
    Beyond { end: u64, length: u64 },
    /// The image is larger than the disk.
    #[error("an image of {length} bytes does not fit on a disk of {disk} bytes")]
    TooLong { length: u64, disk: u64 },
    /// The file system is down to its reserve.
    #[error(transparent)]
    Full(StorageError),
    #[error("{ENDED}")]
    Cancelled,
    /// The file can't be written.
    #[error("could not write the image")]
    Write(#[source] io::Error),
}

/// A writer that assembles one image from its pieces in order. Their blocks of zeros become holes.
#[derive(Debug)]
pub(crate) struct ImageWriter {
    target: SparseFile,
    length: u64,
    position: u64,
    written: u64,
    behind: WriteBehind,
}

/// The kind of file that an image is written to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// A disk of so many bytes: it keeps its length, the image must fit.
    Disk(u64),
    /// A file of the image's own: it gets the image's length.
    File,
}

impl ImageWriter {
    /// Begins an image of `length` bytes. All that the file held before is gone, so that a repeat after a broken
    /// attempt gives the same. That may take long, and goes on while `proceed` returns true.
    ///
    /// # Errors
    /// When the image does not fit or the file can't be changed.
    pub(crate) fn begin(
        mut target: SparseFile,
        kind: Target,
        length: u64,
        proceed: &mut dyn FnMut() -> bool,
    ) -> Result<Self, ImageError> {
        match kind {
            Target::Disk(disk) if length > disk => return Err(ImageError::TooLong { length, disk }),
            Target::Disk(disk) => clear(&mut target, 0..disk, proceed)?,
            Target::File => [0, length]
                .into_iter()
                .try_for_each(|it| target.file().set_len(it))
                .map_err(ImageError::Write)?,
        }
        Ok(Self::resume(target, length, 0))
    }

    /// Continues an image of which everything before `position` was flushed. What follows must get the same data again.
    pub(crate) fn resume(target: SparseFile, length: u64, position: u64) -> Self {
        Self { target, length, position, written: 0, behind: WriteBehind::default() }
    }

    /// Writes a piece at its place, which must not lie before the end of the last one.
    ///
    /// # Errors
    /// When the piece is out of order or beyond the end, or the file can't be written.
    pub(crate) fn piece(&mut self, offset: u64, data: &[u8]) -> Result<(), ImageError> {
        if offset < self.position {
            return Err(ImageError::Order { offset, position: self.position });
        }
        let end = offset.saturating_add(bytes_u64(data.len()));
        if end > self.length {
            return Err(ImageError::Beyond { end, length: self.length });
        }
        // A sender that doesn't know its holes sends zeros: they need no place here.
        if !is_zero(data) {
            let (file, bytes) = (self.target.file(), bytes_u64(data.len()));
            if self.written == 0 || self.written / MIB != (self.written + bytes) / MIB {
                Space::check_reserve_for(file).map_err(ImageError::Full)?;
            }
            data_runs(offset, data)
                .try_for_each(|(offset, run)| file.write_all_at(run, offset))
                .and_then(|()| self.behind.wrote(file, bytes))
                .map_err(ImageError::Write)?;
            self.written += bytes;
        }
        self.position = end;
        Ok(())
    }

    /// Puts everything so far on stable storage, and returns the offset at which it ends.
    ///
    /// # Errors
    /// When the file can't be synced.
    pub(crate) fn flush(&self) -> Result<u64, ImageError> {
        self.target.file().sync_all().map_err(ImageError::Write)?;
        page_cache::evict_all(self.target.file());
        Ok(self.position)
    }

    /// Flushes the image, and returns the bytes of its pieces that were not all zeros.
    ///
    /// # Errors
    /// When the file can't be synced.
    pub(crate) fn end(self) -> Result<u64, ImageError> {
        self.flush().map(|_| self.written)
    }
}

/// A writer that replaces parts of a disk. No part may be cleared or replaced after data was written to it.
pub(crate) struct Patcher {
    target: SparseFile,
    behind: WriteBehind,
}

impl Patcher {
    pub(crate) fn new(target: SparseFile) -> Self {
        Patcher { target, behind: WriteBehind::default() }
    }

    pub(crate) fn clear(&mut self, range: Range<u64>) -> Result<(), ImageError> {
        clear(&mut self.target, range, &mut || true)
    }

    /// Writes data, whose blocks of zeros become holes. It may use the reserve, because half an update is worse.
    pub(crate) fn replace(&mut self, offset: u64, data: &[u8]) -> Result<(), ImageError> {
        let mut position = offset;
        for (start, run) in data_runs(offset, data) {
            self.clear(position..start)?;
            let (file, bytes) = (self.target.file(), bytes_u64(run.len()));
            file.write_all_at(run, start)
                .and_then(|()| self.behind.wrote(file, bytes))
                .map_err(ImageError::Write)?;
            position = start + bytes;
        }
        self.clear(position..offset + bytes_u64(data.len()))
    }

    /// Puts all changes on stable storage.
    pub(crate) fn end(self) -> Result<(), ImageError> {
        self.target.file().sync_all().map_err(ImageError::Write)?;
        page_cache::evict_all(self.target.file());
        Ok(())
    }
}

/// Makes a range of a file or a device read as zeros. Its holes do so already.
fn clear(
    target: &mut SparseFile,
    range: Range<u64>,
    proceed: &mut dyn FnMut() -> bool,
) -> Result<(), ImageError> {
    let mut position = range.start;
    while position < range.end
        && let Some(data) = target.data_in(position..range.end, 1).map_err(ImageError::Write)?
    {
        if !proceed() {
            return Err(ImageError::Cancelled);
        }
        position = data.end.min(data.start + CLEAR_BYTES_MAX);
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match fallocate(target.file(), flags, data.start, position - data.start) {
            Err(Errno::OPNOTSUPP) => overwrite(target, data.start..position),
            punched => punched.map_err(Into::into),
        }
        .map_err(ImageError::Write)?;
    }
    Ok(())
}

/// Writes zeros only where there is something else, which keeps a thin volume thin.
fn overwrite(target: &mut SparseFile, range: Range<u64>) -> io::Result<()> {
    let (mut buffer, zeros, mut behind) =
        (vec![0; CHUNK_BYTES_MAX], vec![0; CHUNK_BYTES_MAX], WriteBehind::default());
    for offset in range.clone().step_by(CHUNK_BYTES_MAX) {
        let data =
            &mut buffer[..usize::try_from(range.end - offset).unwrap_or(usize::MAX).min(CHUNK_BYTES_MAX)];
        target.read_at(offset, data)?;
        for (offset, run) in data_runs(offset, data) {
            target.file().write_all_at(&zeros[..run.len()], offset)?;
            behind.wrote(target.file(), bytes_u64(run.len()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{fs::File, ops::ControlFlow, os::unix::fs::MetadataExt};

    use super::*;
    use crate::disk_data::image::read_data_from;

    fn start(file: File, kind: Target, length: u64) -> Result<ImageWriter, ImageError> {
        ImageWriter::begin(SparseFile::new(file), kind, length, &mut || true)
    }

    fn data_of(file: &File, length: u64) -> Vec<(u64, Vec<u8>)> {
        let mut pieces = Vec::new();
        read_data_from(file, 0, length, |offset, bytes| {
            pieces.push((offset, bytes));
            ControlFlow::Continue(())
        })
        .unwrap();
        pieces
    }

    #[test]
    fn holes_are_neither_read_nor_written() {
        let source = tempfile::tempfile().unwrap();
        source.set_len(64 * MIB).unwrap();
        source.write_all_at(b"first", 0).unwrap();
        source.write_all_at(&vec![7; usize::try_from(3 * MIB).unwrap()], 32 * MIB).unwrap();
        let pieces = data_of(&source, 64 * MIB);
        let total: usize = pieces.iter().map(|(_, bytes)| bytes.len()).sum();
        assert!(total < usize::try_from(5 * MIB).unwrap(), "{total} bytes were read");
        assert!(pieces.iter().all(|(_, bytes)| bytes.len() <= CHUNK_BYTES_MAX));

        let copy = tempfile::tempfile().unwrap();
        let mut writer = start(copy.try_clone().unwrap(), Target::File, 64 * MIB).unwrap();
        for (offset, bytes) in &pieces {
            writer.piece(*offset, bytes).unwrap();
        }
        let written = writer.end().unwrap();
        let mut content = vec![0; usize::try_from(64 * MIB).unwrap()];
        copy.read_exact_at(&mut content, 0).unwrap();
        assert_eq!(&content[..5], b"first");
        assert_eq!(content[usize::try_from(35 * MIB).unwrap() - 1], 7);
        assert!((3 * MIB..5 * MIB).contains(&written), "{written:?}");
        let used = copy.metadata().unwrap().blocks() * 512;
        assert!(used < 5 * MIB, "{used} bytes are used");
    }

    #[test]
    fn a_repeat_leaves_nothing_of_the_broken_attempt() {
        let disk = tempfile::tempfile().unwrap();
        disk.set_len(2 * MIB).unwrap();
        let begin = || start(disk.try_clone().unwrap(), Target::Disk(2 * MIB), MIB).unwrap();
        begin().piece(100, b"broken off").unwrap();
        let mut writer = begin();
        writer.piece(0, b"whole").unwrap();
        let written = writer.end().unwrap();
        let mut content = vec![1; usize::try_from(2 * MIB).unwrap()];
        disk.read_exact_at(&mut content, 0).unwrap();
        let mut expected = vec![0; content.len()];
        expected[..5].copy_from_slice(b"whole");
        assert_eq!(content, expected);
        assert_eq!(written, 5);
    }

    #[test]
    fn data_out_of_place_is_refused() {
        let disk = tempfile::tempfile().unwrap();
        disk.set_len(10).unwrap();
        let clone = || disk.try_clone().unwrap();
        assert!(matches!(start(clone(), Target::Disk(10), 11), Err(ImageError::TooLong { .. })));
        let mut writer = start(clone(), Target::Disk(10), 10).unwrap();
        writer.piece(4, b"ab").unwrap();
        assert!(matches!(writer.piece(5, b"c"), Err(ImageError::Order { offset: 5, position: 6 })));
        assert!(matches!(writer.piece(9, b"cd"), Err(ImageError::Beyond { end: 11, length: 10 })));
        assert!(matches!(writer.piece(u64::MAX, b"cd"), Err(ImageError::Beyond { .. })));
    }

    #[test]
    fn zeros_that_are_sent_take_no_place() {
        let file = tempfile::tempfile().unwrap();
        let mut writer = start(file.try_clone().unwrap(), Target::File, MIB).unwrap();
        writer.piece(0, &vec![0; CHUNK_BYTES_MAX]).unwrap();
        assert_eq!(writer.end().unwrap(), 0);
        assert_eq!(file.metadata().unwrap().blocks(), 0);
    }

    #[test]
    fn an_empty_image_is_one() {
        let file = tempfile::tempfile().unwrap();
        assert_eq!(data_of(&file, 0), vec![]);
        let writer = start(file, Target::File, 0).unwrap();
        assert_eq!(writer.end().unwrap(), 0);
    }

    #[test]
    fn a_volume_that_is_known_to_be_blank_is_not_cleared() {
        let disk = tempfile::tempfile().unwrap();
        disk.write_all_at(b"witness", 0).unwrap();
        let blank = SparseFile::with_data(disk.try_clone().unwrap(), Vec::new());
        ImageWriter::begin(blank, Target::Disk(7), 7, &mut || true).unwrap();
        assert_eq!(data_of(&disk, 7), [(0, b"witness".to_vec())]);
    }
}
