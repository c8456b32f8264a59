//! Reads the header and the tables of a qcow2 file, as described in QEMU's specification of the format.
//!
//! QEMU reads zeros beyond the end of a file, and `qemu-img check` accepts a last cluster that is cut short. A truncated
//! image would therefore be converted without an error, unless [`check_tables`] refused it.

use miniz_oxide::inflate::decompress_to_vec_with_limit;

use super::{
    bytes::{Bounded, ReadAt, SECTOR_BYTES, big_endian},
    error::Refusal,
    zstd,
};
use crate::disk_data::image::bytes_u64;

pub(super) const MAGIC: &[u8] = b"QFI\xfb";

/// Bits of the field `incompatible_features`.
const CORRUPT: u64 = 1 << 1;
const DATA_FILE: u64 = 1 << 2;
const ZSTD: u64 = 1 << 3;
const EXTENDED_L2: u64 = 1 << 4;
const KNOWN_FEATURES: u64 = 0x1f;

/// Bits of table entries.
const OFFSET: u64 = 0x00ff_ffff_ffff_fe00;
const COMPRESSED: u64 = 1 << 62;
const ALL_ZEROS: u64 = 1;

/// QEMU's limit on the L1 table. That on the refcount table is lower.
const TABLE_BYTES_MAX: u64 = 32 * 1024 * 1024;
const SUBCLUSTERS: u64 = 32;

/// The fields of a header that locate an image's data.
pub(super) struct Layout {
    pub(super) virtual_bytes: u64,
    cluster_bits: u64,
    has_subclusters: bool,
    uses_zstd: bool,
    /// The offset and length of each table.
    l1: (u64, u64),
    refcounts: (u64, u64),
}

impl Layout {
    /// Parses the start of a file, and refuses an image that depends on other files or on a key.
    pub(super) fn parse(head: &[u8]) -> Result<Self, Refusal> {
        let field = |offset: usize, bytes: usize| {
            let (length, needed) = (bytes_u64(head.len()), bytes_u64(offset + bytes));
            let truncated = Refusal::Truncated { length, what: "its header", needed };
            head.get(offset..offset + bytes).map(big_endian).ok_or(truncated)
        };
        let features = match field(4, 4)? {
            2 => 0,
            3 => field(72, 8)?,
            version => return Err(Refusal::Unsupported(format!("version {version} of qcow2"))),
        };
        if field(8, 8)? != 0 {
            return Err(Refusal::RefersTo("a backing file"));
        }
        if features & DATA_FILE != 0 {
            return Err(Refusal::RefersTo("an external data file"));
        }
        if field(32, 4)? != 0 {
            return Err(Refusal::Encrypted);
        }
        if features & CORRUPT != 0 {
            return Err(Refusal::Corrupt("QEMU has marked it as corrupt".to_owned()));
        }
        if features & !KNOWN_FEATURES != 0 {
            return Err(Refusal::Unsupported(format!(
                "the qcow2 features {:#x}",
                features & !KNOWN_FEATURES
            )));
        }
        let (cluster_bits, virtual_bytes) = (field(20, 4)?, field(24, 8)?);
        if !(9..=21).contains(&cluster_bits) {
            return Err(Refusal::Corrupt(format!("its clusters have 2^{cluster_bits} bytes")));
        }
        if virtual_bytes == 0 {
            return Err(Refusal::Corrupt("its disk has 0 bytes".to_owned()));
        }
        let l1 = (field(40, 8)?, field(36, 4)? * 8);
        let refcounts = (field(48, 8)?, field(56, 4)? << cluster_bits);
        if l1.1.max(refcounts.1) > TABLE_BYTES_MAX {
            return Err(Refusal::Corrupt("its tables are too large".to_owned()));
        }
        Ok(Layout {
            virtual_bytes,
            cluster_bits,
            has_subclusters: features & EXTENDED_L2 != 0,
            uses_zstd: features & ZSTD != 0,
            l1,
            refcounts,
        })
    }

    /// Returns the part of the file that an L2 entry maps to the disk at `position`, as an offset and a length.
    fn data(&self, entry: &[u8], position: u64) -> (u64, u64) {
        let (descriptor, cluster) = (big_endian(&entry[..8]), 1 << self.cluster_bits);
        if descriptor & COMPRESSED != 0 {
            let offset_bits = 62 - (self.cluster_bits - 8);
            let offset = descriptor & ((1 << offset_bits) - 1);
            let sectors = ((descriptor & (COMPRESSED - 1)) >> offset_bits) + 1;
            return (offset, sectors * SECTOR_BYTES - offset % SECTOR_BYTES);
        }
        let stored = if self.has_subclusters {
            let allocated = big_endian(&entry[12..16]);
            u64::from(u64::BITS - allocated.leading_zeros()) * (cluster / SUBCLUSTERS)
        } else if descriptor & ALL_ZEROS != 0 || descriptor & OFFSET == 0 {
            0
        } else {
            cluster
        };
        (descriptor & OFFSET, stored.min(self.virtual_bytes.saturating_sub(position)))
    }

    /// Checks compressed data whose last sector extends beyond the file, which is fine if the data itself does not.
    /// QEMU cannot tell: the zeros that it reads there often decompress to a whole cluster.
    fn check_last_compressed(&self, file: &Bounded<'_>, (offset, bytes): (u64, u64)) -> Result<(), Refusal> {
        let data = file.read(offset, file.length - offset, "a data cluster")?;
        let is_complete = if self.uses_zstd {
            zstd::starts_with_whole_frame(&data)
        } else {
            decompress_to_vec_with_limit(&data, 2 << self.cluster_bits).is_ok()
        };
        if is_complete { Ok(()) } else { file.require(offset, bytes, "a data cluster") }
    }
}

/// Checks that all tables and data clusters of a qcow2 file lie within its `length` bytes.
///
/// # Errors
/// When the header is refused, or the file is truncated.
pub fn check_tables(file: &impl ReadAt, length: u64) -> Result<(), Refusal> {
    let layout = Layout::parse(&file.bytes_at(0, length.min(SECTOR_BYTES))?)?;
    let file = Bounded { file, length };
    let table = |(offset, bytes): (u64, u64), what| file.read(offset, bytes, what);
    let cluster = 1_u64 << layout.cluster_bits;
    for entry in table(layout.refcounts, "its refcount table")?.as_chunks::<8>().0 {
        let offset = big_endian(entry) & !(SECTOR_BYTES - 1);
        file.require(offset, if offset == 0 { 0 } else { cluster }, "a refcount block")?;
    }
    let entry_bytes = if layout.has_subclusters { 16 } else { 8 };
    let entries = cluster / bytes_u64(entry_bytes);
    // Entries that share one table must not make this read more than the file's length.
    let mut tables_left = length / cluster;
    let mut last_compressed = None;
    for (l1_index, entry) in (0_u64..).zip(table(layout.l1, "its L1 table")?.as_chunks::<8>().0) {
        let offset = big_endian(entry) & OFFSET;
        if offset == 0 {
            continue;
        }
        let l2 = table((offset, cluster), "an L2 table")?;
        tables_left =
            tables_left.checked_sub(1).ok_or_else(|| Refusal::Corrupt("its L2 tables overlap".to_owned()))?;
        for (index, entry) in (l1_index * entries..).zip(l2.chunks_exact(entry_bytes)) {
            let (offset, bytes) = layout.data(entry, index.saturating_mul(cluster));
            let ends_in_partial_sector =
                offset < length && (1..SECTOR_BYTES).contains(&(offset + bytes).saturating_sub(length));
            if ends_in_partial_sector && big_endian(&entry[..8]) & COMPRESSED != 0 {
                last_compressed = last_compressed.max(Some((offset, bytes)));
            } else {
                file.require(offset, bytes, "a data cluster")?;
            }
        }
    }
    last_compressed.map_or(Ok(()), |place| layout.check_last_compressed(&file, place))
}
