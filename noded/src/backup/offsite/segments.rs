//! Cuts a disk into segments, whose file names have a digest of their content.
//!
//! The digests come from the generation's checksums, so no data is read for them.

use std::{collections::BTreeMap, fs::File, io::Write, os::unix::fs::FileExt, path::Path};

use muster_core::{
    backup_health::evidence::BACKUP_DAMAGED,
    model::Export,
    offsite::{Segments, SnapshotId},
};
use muster_host::{failed, hex_of};
use uuid::Uuid;

use crate::{
    backup::{
        BackupError, CHUNK, CHUNK_LEN, CountingSink, Result,
        chain::{self, Chain},
        error::check_cancel,
        layer::windows,
        sums::{Checksum, OF_ZEROS, checksum},
    },
    cancel::Cancel,
    disk_data::{image::bytes_u64, sha256::Sha256},
    restic::DISKS,
};

const CHUNKS: u64 = 64;
pub(in crate::backup) const SEGMENT: u64 = CHUNKS * CHUNK;
/// An entry of the table has a chunk's checksum, its offset and its layer.
const ENTRY_BYTES: usize = 32 + 8 + size_of::<usize>();
/// The segments of one GiB share a directory.
pub(super) const PER_DIRECTORY: u64 = 256;

/// The digests of a disk's segments, by their numbers.
pub(in crate::backup) type Names = BTreeMap<u64, Checksum>;

pub(super) fn file_name(number: u64, digest: &Checksum) -> String {
    format!("{number:08}-{}", hex_of(digest))
}

/// Returns the number and the digest of a segment, if the name is exactly that of one.
pub(super) fn parse_name(name: &str) -> Option<(u64, Checksum)> {
    let (number, hex) = name.split_once('-')?;
    let (number, mut digest) = (number.parse().ok()?, Checksum::default());
    for (index, byte) in digest.iter_mut().enumerate() {
        *byte = u8::from_str_radix(hex.get(2 * index..2 * index + 2)?, 16).ok()?;
    }
    (file_name(number, &digest) == name).then_some((number, digest))
}

/// Returns the path of a segment in the directory of its disk.
pub(super) fn relative_path(number: u64, digest: &Checksum) -> String {
    format!("{:06}/{}", number / PER_DIRECTORY, file_name(number, digest))
}

/// Returns the directory of a disk below [`DISKS`]. Only a shared snapshot names the owner.
pub(super) fn directory(owner: Option<Uuid>, index: usize) -> String {
    owner.map(|uuid| format!("{uuid}/")).unwrap_or_default() + &Export::disk_name(index)
}

/// Returns the length of a segment: less at the end of the disk, and 0 beyond it.
pub(in crate::backup) fn length(number: u64, disk_bytes: u64) -> u64 {
    disk_bytes.saturating_sub(number.saturating_mul(SEGMENT)).min(SEGMENT)
}

/// Returns a buffer with the length of a segment.
pub(in crate::backup) fn zeros(number: u64, disk_bytes: u64) -> Vec<u8> {
    vec![0; usize::try_from(length(number, disk_bytes)).expect("a segment has 4 MiB")]
}

/// Stores [`Names`] as the names of the files.
pub(in crate::backup) mod as_text {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    use super::{Names, file_name, parse_name};

    pub(in crate::backup) fn serialize<S: Serializer>(names: &Names, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(names.iter().map(|(number, digest)| file_name(*number, digest)))
    }

    pub(in crate::backup) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Names, D::Error> {
        let parse = |name: &String| {
            parse_name(name).ok_or_else(|| D::Error::custom(format!("{name:?} is no segment")))
        };
        Vec::<String>::deserialize(from)?.iter().map(parse).collect()
    }
}

fn digest(sums: &[Checksum]) -> Checksum {
    Sha256::digest(sums.as_flattened())
}

fn summary<'a>(all: impl ExactSizeIterator<Item = (&'a u64, &'a Checksum)>) -> Segments {
    let (count, mut hasher) = (bytes_u64(all.len()), Sha256::new());
    all.for_each(|(number, digest)| hasher.update(file_name(*number, digest) + "\n"));
    Segments { count, sha256: hex_of(&hasher.finalize()), owner: None }
}

pub(super) fn damaged(why: &str) -> BackupError {
    BackupError::Refused(format!("{BACKUP_DAMAGED}: {why}"))
}

/// Fails unless a disk has exactly the segments of its record.
pub(in crate::backup) fn require_all(found: &Names, expected: &Segments) -> Result<()> {
    match summary(found.iter()) {
        all if all.count == expected.count && all.sha256 == expected.sha256 => Ok(()),
        all if all.count < expected.count => {
            Err(damaged(&format!("a segment is missing: the disk has {} of {}", all.count, expected.count)))
        }
        _ => Err(damaged("its segments are not those that were uploaded")),
    }
}

/// One disk on a remote.
pub(in crate::backup) struct Stored {
    pub(in crate::backup) snapshot: SnapshotId,
    pub(in crate::backup) index: usize,
    pub(in crate::backup) bytes: u64,
    pub(in crate::backup) segments: Segments,
}

impl Stored {
    /// Returns its directory in the snapshot.
    pub(super) fn path(&self) -> String {
        format!("{DISKS}/{}", directory(self.segments.owner, self.index))
    }
}

/// A segment that has been downloaded, with the checksums of its chunks.
pub(in crate::backup) struct Segment {
    pub(super) number: u64,
    pub(super) data: Vec<u8>,
    sums: Vec<Checksum>,
}

impl Segment {
    pub(in crate::backup) fn new(number: u64, data: Vec<u8>) -> Self {
        Segment { number, sums: data.chunks(CHUNK_LEN).map(checksum).collect(), data }
    }

    pub(in crate::backup) fn data(&self) -> &[u8] {
        &self.data
    }

    /// Returns the digest for its name. One of only zeros has no file, and none.
    pub(in crate::backup) fn digest(&self) -> Option<Checksum> {
        self.sums.iter().any(|sum| *sum != OF_ZEROS).then(|| digest(&self.sums))
    }

    /// Fails unless it has the digest in its name.
    pub(super) fn check(&self, named: &Checksum) -> Result<()> {
        if digest(&self.sums) != *named {
            return Err(damaged(&format!("segment {} does not match its checksum", self.number)));
        }
        Ok(())
    }

    /// Passes on its chunks, if it has the digest in its name.
    pub(super) fn pass_on(&self, named: &Checksum, sink: CountingSink<'_>) -> Result<()> {
        self.check(named)?;
        let offsets = (self.number * SEGMENT..).step_by(CHUNK_LEN);
        for ((chunk, sum), offset) in self.data.chunks(CHUNK_LEN).zip(&self.sums).zip(offsets) {
            sink(offset, if *sum == OF_ZEROS { &[] } else { chunk }, chunk.len())?;
        }
        Ok(())
    }
}

/// One disk of a generation.
pub(in crate::backup) struct Disk {
    pub(in crate::backup) bytes: u64,
    /// The digest of each segment that is not all zeros, and its position in the table.
    pub(in crate::backup) segments: BTreeMap<u64, (Checksum, u64)>,
    /// Its files, and the table with the places of its chunks. In memory, that would take 768 MiB for each TiB.
    source: Option<(Chain, File)>,
}

impl Disk {
    /// Reads a chain's metadata, and keeps the table in a nameless file in `directory`.
    pub(in crate::backup) fn new(
        mut chain: Chain,
        bytes: u64,
        directory: &Path,
        cancel: &Cancel,
    ) -> Result<Self> {
        let mut table = tempfile::tempfile_in(directory).map_err(failed("write to", directory))?;
        let mut segments = BTreeMap::new();
        for window in 0..windows(bytes) {
            check_cancel(cancel)?;
            let mut chunks = chain.window(window)?;
            while let Some(number) = chunks.first_key_value().map(|(chunk, _)| chunk / CHUNKS) {
                let (mut sums, mut entries) = (Vec::new(), Vec::new());
                for chunk in number * CHUNKS..number * CHUNKS + length(number, bytes) / CHUNK {
                    let chain::Stored { depth, offset, sum } = chunks.remove(&chunk).unwrap_or_default();
                    sums.push(sum);
                    entries.extend([&sum[..], &offset.to_ne_bytes(), &depth.to_ne_bytes()].concat());
                }
                table.write_all(&entries).map_err(failed("write to", directory))?;
                segments.insert(number, (digest(&sums), bytes_u64(segments.len())));
            }
        }
        chain.close_checksums();
        Ok(Disk { bytes, segments, source: Some((chain, table)) })
    }

    /// Returns a disk that cannot be read, for a snapshot whose parent has all these segments.
    pub(super) fn of_names(names: Names, bytes: u64) -> Self {
        Disk {
            bytes,
            segments: names.into_iter().map(|(number, digest)| (number, (digest, 0))).collect(),
            source: None,
        }
    }

    pub(super) fn summary(&self) -> Segments {
        summary(self.segments.iter().map(|(number, (digest, _))| (number, digest)))
    }

    pub(super) fn data_bytes(&self) -> u64 {
        self.segments.keys().map(|number| length(*number, self.bytes)).sum()
    }

    /// Reads one of its segments, and checks every chunk.
    pub(in crate::backup) fn read(&self, number: u64) -> Result<Vec<u8>> {
        let Some((chain, table)) = &self.source else {
            return Err(damaged(&format!("restic lacks the data of segment {number}")));
        };
        let count = usize::try_from(length(number, self.bytes) / CHUNK).expect("a segment has 64 chunks");
        let (mut data, mut entries) = (vec![0; count * CHUNK_LEN], vec![[0; ENTRY_BYTES]; count]);
        let position = self.segments[&number].1 * CHUNKS * bytes_u64(ENTRY_BYTES);
        table.read_exact_at(entries.as_flattened_mut(), position).map_err(BackupError::Read)?;
        for ((entry, data), chunk) in entries.iter().zip(data.chunks_mut(CHUNK_LEN)).zip(number * CHUNKS..) {
            let stored = chain::Stored {
                sum: std::array::from_fn(|at| entry[at]),
                offset: u64::from_ne_bytes(std::array::from_fn(|at| entry[32 + at])),
                depth: usize::from_ne_bytes(std::array::from_fn(|at| entry[40 + at])),
            };
            if stored.sum != OF_ZEROS {
                chain.read_chunk(chunk, &stored, data)?;
            }
        }
        if (number * SEGMENT).is_multiple_of(crate::system::page_cache::CACHED_BYTES_MAX) {
            chain.evict();
        }
        Ok(data)
    }
}
