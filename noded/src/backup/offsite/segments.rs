//! Cuts a disk into segments, whose file names have a digest of their content.
//!
//! The digests come from the generation's checksums, so no data is read for them.

use std::{collections::BTreeMap, fs::File, io::Write, os::unix::fs::FileExt, path::Path};

use muster_core::offsite::Segments;
use muster_host::{failed, hex_of};

use crate::{
    backup::{
        BackupError, CHUNK, CHUNK_LEN, Result,
        chain::{Chain, Stored},
        error::check_cancel,
        layer::windows,
        sums::{Checksum, OF_ZEROS},
    },
    cancel::Cancel,
    disk_data::{image::bytes_u64, sha256::Sha256},
};

const CHUNKS: u64 = 64;
pub(super) const SEGMENT: u64 = CHUNKS * CHUNK;
/// An entry of the table has a chunk's checksum, its offset and its layer.
const ENTRY_BYTES: usize = 32 + 8 + size_of::<usize>();

pub(super) fn file_name(number: u64, digest: &Checksum) -> String {
    format!("{number:08}-{}", hex_of(digest))
}

pub(super) fn number_of(file_name: &str) -> Option<u64> {
    file_name.split_once('-')?.0.parse().ok()
}

/// Returns the length of a segment: less at the end of the disk, and 0 beyond it.
pub(super) fn length(number: u64, disk_bytes: u64) -> u64 {
    disk_bytes.saturating_sub(number.saturating_mul(SEGMENT)).min(SEGMENT)
}

pub(super) fn digest(sums: &[Checksum]) -> Checksum {
    Sha256::digest(sums.as_flattened())
}

pub(super) fn summary<'a>(all: impl ExactSizeIterator<Item = (&'a u64, &'a Checksum)>) -> Segments {
    let (count, mut hasher) = (bytes_u64(all.len()), Sha256::new());
    all.for_each(|(number, digest)| hasher.update(file_name(*number, digest) + "\n"));
    Segments { count, sha256: hex_of(&hasher.finalize()) }
}

/// One disk of a generation.
pub(super) struct Disk {
    chain: Chain,
    pub(super) bytes: u64,
    /// The digest of each segment that is not all zeros, and its position in the table.
    pub(super) segments: BTreeMap<u64, (Checksum, u64)>,
    /// The places of their chunks. In memory, they would take 768 MiB for each TiB.
    table: File,
}

impl Disk {
    /// Reads a chain's metadata, and keeps the table in a nameless file in `directory`.
    pub(super) fn new(mut chain: Chain, bytes: u64, directory: &Path, cancel: &Cancel) -> Result<Self> {
        let mut table = tempfile::tempfile_in(directory).map_err(failed("write to", directory))?;
        let mut segments = BTreeMap::new();
        for window in 0..windows(bytes) {
            check_cancel(cancel)?;
            let mut chunks = chain.window(window)?;
            while let Some(number) = chunks.first_key_value().map(|(chunk, _)| chunk / CHUNKS) {
                let (mut sums, mut entries) = (Vec::new(), Vec::new());
                for chunk in number * CHUNKS..number * CHUNKS + length(number, bytes) / CHUNK {
                    let Stored { depth, offset, sum } = chunks.remove(&chunk).unwrap_or_default();
                    sums.push(sum);
                    entries.extend([&sum[..], &offset.to_ne_bytes(), &depth.to_ne_bytes()].concat());
                }
                table.write_all(&entries).map_err(failed("write to", directory))?;
                segments.insert(number, (digest(&sums), bytes_u64(segments.len())));
            }
        }
        Ok(Disk { chain, bytes, segments, table })
    }

    pub(super) fn summary(&self) -> Segments {
        summary(self.segments.iter().map(|(number, (digest, _))| (number, digest)))
    }

    pub(super) fn data_bytes(&self) -> u64 {
        self.segments.keys().map(|number| length(*number, self.bytes)).sum()
    }

    /// Reads one of its segments, and checks every chunk.
    pub(super) fn read(&self, number: u64) -> Result<Vec<u8>> {
        let count = usize::try_from(length(number, self.bytes) / CHUNK).expect("a segment has 64 chunks");
        let (mut data, mut entries) = (vec![0; count * CHUNK_LEN], vec![[0; ENTRY_BYTES]; count]);
        let position = self.segments[&number].1 * CHUNKS * bytes_u64(ENTRY_BYTES);
        self.table.read_exact_at(entries.as_flattened_mut(), position).map_err(BackupError::Read)?;
        for ((entry, data), chunk) in entries.iter().zip(data.chunks_mut(CHUNK_LEN)).zip(number * CHUNKS..) {
            let stored = Stored {
                sum: std::array::from_fn(|at| entry[at]),
                offset: u64::from_ne_bytes(std::array::from_fn(|at| entry[32 + at])),
                depth: usize::from_ne_bytes(std::array::from_fn(|at| entry[40 + at])),
            };
            if stored.sum != OF_ZEROS {
                self.chain.read_chunk(chunk, &stored, data)?;
            }
        }
        if (number * SEGMENT).is_multiple_of(crate::system::page_cache::CACHED_BYTES_MAX) {
            self.chain.evict();
        }
        Ok(data)
    }
}
