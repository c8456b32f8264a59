//! The checksums of the chunks in which a generation's disk differs from its parent's.
//!
//! They describe the disk and not the image file, so pruning merges them without recomputing any.

use std::{
    fs::File,
    io::{BufRead, BufReader, BufWriter, Read, Write},
    path::PathBuf,
};

use muster_core::names::GenerationName;
use muster_host::failed;

use super::{
    Result,
    directory::{Directory, SUMS},
    error::{damaged, read_failed},
};
use crate::disk_data::{
    image::{bytes_u64, is_zero},
    sha256::Sha256,
    sparse,
};

pub(super) type Checksum = [u8; 32];
pub(super) const CHECKSUM_BYTES: u64 = 32;
/// The checksum of a chunk of zeros, so that holes need no records.
pub(super) const OF_ZEROS: Checksum = [0; 32];
const MAGIC: &str = "muster-sums 1";
const LINE_BYTES_MAX: u64 = 1024;
/// The chunk number of the last record, whose checksum is that of everything before it.
pub(super) const END: u64 = u64::MAX;

pub(super) fn checksum(chunk: &[u8]) -> Checksum {
    if is_zero(chunk) { OF_ZEROS } else { Sha256::digest(chunk) }
}

fn first_line(name: &GenerationName, index: usize, parent: Option<&GenerationName>) -> String {
    format!("{MAGIC} {} {}\n", name.file(index, SUMS), parent.map_or("-", GenerationName::as_str))
}

#[derive(Debug)]
pub(super) struct SumsReader {
    file: BufReader<File>,
    pub(super) path: PathBuf,
    pub(super) parent: Option<GenerationName>,
    hasher: Sha256,
    next: (u64, Checksum),
}

impl SumsReader {
    pub(super) fn open(directory: &Directory, name: &GenerationName, index: usize) -> Result<Self> {
        let (file, path) = directory.open(&name.file(index, SUMS))?;
        let (mut file, mut line) = (BufReader::new(file), Vec::new());
        (&mut file).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).map_err(read_failed(&path))?;
        let parent = String::from_utf8_lossy(&line)
            .split_whitespace()
            .last()
            .and_then(|it| GenerationName::parse(it).ok());
        if line != first_line(name, index, parent.as_ref()).as_bytes() {
            return Err(damaged(&path, "its first line is invalid"));
        }
        let mut reader =
            SumsReader { file, path, parent, hasher: Sha256::new_with_prefix(line), next: (END, OF_ZEROS) };
        reader.advance(0).map(|()| reader)
    }

    fn advance(&mut self, chunk_min: u64) -> Result<()> {
        let (mut number, mut sum) = ([0; 8], OF_ZEROS);
        self.file
            .read_exact(&mut number)
            .and_then(|()| self.file.read_exact(&mut sum))
            .map_err(read_failed(&self.path))?;
        self.next = (u64::from_be_bytes(number), sum);
        if self.next.0 < chunk_min || (self.next.0 == END && self.hasher.clone().finalize()[..] != sum) {
            return Err(damaged(&self.path, "it does not match its own checksum"));
        }
        self.hasher.update(number);
        self.hasher.update(sum);
        Ok(())
    }

    pub(super) fn stamp(&self) -> Option<String> {
        sparse::stamp(self.file.get_ref())
    }

    /// Returns the next record, if its chunk is before `end`.
    pub(super) fn next_before(&mut self, end: u64) -> Result<Option<(u64, Checksum)>> {
        let record = self.next;
        (record.0 < end).then(|| self.advance(record.0 + 1).map(|()| record)).transpose()
    }
}

#[derive(Debug)]
pub(super) struct SumsWriter {
    file: BufWriter<File>,
    path: PathBuf,
    hasher: Sha256,
}

impl SumsWriter {
    pub(super) fn new(
        (file, path): (File, PathBuf),
        name: &GenerationName,
        index: usize,
        parent: Option<&GenerationName>,
    ) -> Result<Self> {
        let mut writer = SumsWriter { file: BufWriter::new(file), path, hasher: Sha256::new() };
        writer.write(first_line(name, index, parent).as_bytes()).map(|()| writer)
    }

    /// Continues a file after its first `length` bytes, which [`SumsWriter::flush`] has returned.
    pub(super) fn resume(path: PathBuf, length: u64) -> Result<Self> {
        let (file, mut hasher) = (
            File::options().read(true).append(true).open(&path).map_err(failed("open", &path))?,
            Sha256::new(),
        );
        let (mut buffer, mut left) = (vec![0; 1 << 16], length);
        while left > 0 {
            let part = &mut buffer[..usize::try_from(left).unwrap_or(usize::MAX).min(1 << 16)];
            (&file).read_exact(part).map_err(read_failed(&path))?;
            hasher.update(&*part);
            left -= bytes_u64(part.len());
        }
        file.set_len(length).map_err(failed("truncate", &path))?;
        Ok(SumsWriter { file: BufWriter::new(file), path, hasher })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.hasher.update(bytes);
        Ok(self.file.write_all(bytes).map_err(failed("write", &self.path))?)
    }

    /// Appends a record. Chunks must ascend.
    pub(super) fn put(&mut self, (chunk, sum): (u64, Checksum)) -> Result<()> {
        self.write(&chunk.to_be_bytes())?;
        self.write(&sum)
    }

    /// Completes the file, and makes it durable.
    pub(super) fn finish(mut self) -> Result<()> {
        self.put((END, self.hasher.clone().finalize()))?;
        self.flush().map(drop)
    }

    /// Makes the records so far durable, and returns the length of the file.
    pub(super) fn flush(&mut self) -> Result<u64> {
        let flushed = self.file.flush().and_then(|()| self.file.get_ref().sync_all());
        Ok(flushed.and_then(|()| self.file.get_ref().metadata()).map_err(failed("write", &self.path))?.len())
    }
}
