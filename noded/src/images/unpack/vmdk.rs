//! Checks a VMDK file that is one sparse extent with an embedded descriptor: monolithicSparse or streamOptimized.

use crate::images::{
    bytes::{Bounded, SECTOR_BYTES, little_endian},
    error::Refusal,
};

pub(super) const MAGIC: &[u8] = b"KDMV";

/// The value of the directory's offset that refers to the footer.
const IN_FOOTER: u64 = u64::MAX;
/// The length of the descriptor that QEMU reads after the header, wherever the header says that it is.
const DESCRIPTOR_SECTORS: u64 = 20;
const DESCRIPTOR_SECTORS_MAX: u64 = 2048;
const TABLE_ENTRIES: u64 = 512;
/// Four times the format's largest disk, with the usual grains of 64 KiB.
const TABLES_MAX: u64 = 1 << 18;
const GRAIN_SECTORS_MAX: u64 = 1 << 21;
/// Lower entries of a table stand for zeros.
const FIRST_GRAIN_SECTOR: u64 = 2;
/// The header of a compressed grain: its sector on the disk, and its length.
const MARKER_BYTES: u64 = 12;

const EXTENTS: Refusal = Refusal::RefersTo("the other files of a VMDK disk");

fn bytes(sectors: u64) -> u64 {
    sectors.saturating_mul(SECTOR_BYTES)
}

pub(super) fn check(file: &Bounded<'_>) -> Result<(), Refusal> {
    let mut header = file.read(0, SECTOR_BYTES, "its header")?;
    // Without a capacity, QEMU opens the extents that the descriptor lists.
    if little_endian(&header[12..20]) == 0 {
        return Err(EXTENTS);
    }
    let (start, sectors) = (little_endian(&header[28..36]), little_endian(&header[36..44]));
    check_no_parent(&descriptor(file, 1, DESCRIPTOR_SECTORS)?)?;
    let text = if start == 0 { String::new() } else { descriptor(file, start, sectors)? };
    check_no_parent(&text)?;
    check_single_extent(&text)?;
    if little_endian(&header[56..64]) == IN_FOOTER {
        let footer = file.length.next_multiple_of(SECTOR_BYTES).saturating_sub(2 * SECTOR_BYTES);
        header = file.read(footer, SECTOR_BYTES, "its footer")?;
        if !header.starts_with(MAGIC) {
            return Err(Refusal::Corrupt(
                "its VMDK footer is missing, so it is probably truncated".to_owned(),
            ));
        }
    }
    check_grains(file, &header)
}

/// Reads a descriptor, in lower case.
fn descriptor(file: &Bounded<'_>, start: u64, sectors: u64) -> Result<String, Refusal> {
    file.require(bytes(start), 1, "its descriptor")?;
    let length = bytes(sectors.min(DESCRIPTOR_SECTORS_MAX)).min(file.length - bytes(start));
    let data = file.read(bytes(start), length, "its descriptor")?;
    Ok(String::from_utf8_lossy(data.split(|byte| *byte == 0).next().unwrap_or_default()).to_ascii_lowercase())
}

fn value<'a>(descriptor: &'a str, key: &str) -> Option<&'a str> {
    let mut pairs = descriptor.lines().filter_map(|line| line.split_once('='));
    pairs.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim().trim_matches('"'))
}

fn check_no_parent(descriptor: &str) -> Result<(), Refusal> {
    // QEMU finds this key anywhere, even in a comment.
    let names_parent = descriptor.split("parentfilenamehint").skip(1).any(|rest| !rest.starts_with("=\"\""));
    if names_parent || value(descriptor, "parentcid").is_some_and(|id| id != "ffffffff") {
        return Err(Refusal::RefersTo("a parent disk"));
    }
    Ok(())
}

/// Refuses a part of a split disk, which has no descriptor of its own.
fn check_single_extent(descriptor: &str) -> Result<(), Refusal> {
    let is_extent =
        |line: &&str| matches!(line.split_whitespace().next(), Some("rw" | "rdonly" | "noaccess"));
    match (value(descriptor, "createtype"), descriptor.lines().filter(is_extent).count()) {
        (Some("monolithicsparse" | "streamoptimized"), 0 | 1) => Ok(()),
        _ => Err(EXTENTS),
    }
}

/// Checks that all tables and grains lie within the file.
fn check_grains(file: &Bounded<'_>, header: &[u8]) -> Result<(), Refusal> {
    let (capacity, grain) = (little_endian(&header[12..20]), little_endian(&header[20..28]));
    let (entries, is_compressed) = (little_endian(&header[44..48]), little_endian(&header[77..79]) != 0);
    if capacity == 0 || entries != TABLE_ENTRIES || !(1..=GRAIN_SECTORS_MAX).contains(&grain) {
        let what =
            format!("a VMDK disk of {capacity} sectors, in tables of {entries} grains of {grain} sectors");
        return Err(Refusal::Unsupported(what));
    }
    let tables = capacity.div_ceil(TABLE_ENTRIES * grain);
    if tables > TABLES_MAX {
        return Err(Refusal::Corrupt("its tables are too large".to_owned()));
    }
    let directory = file.read(bytes(little_endian(&header[56..64])), 4 * tables, "its grain directory")?;
    // Entries that share one table must not make this read more than the file's length.
    let mut tables_left = file.length / (4 * TABLE_ENTRIES);
    // The sector of the last grain in the file, and its index on the disk.
    let mut last = (0, 0);
    for (index, sector) in (0..)
        .zip(directory.as_chunks().0.iter().map(|entry| u64::from(u32::from_le_bytes(*entry))))
        .filter(|(_, sector)| *sector != 0)
    {
        let table = file.read(bytes(sector), 4 * TABLE_ENTRIES, "a grain table")?;
        tables_left = tables_left
            .checked_sub(1)
            .ok_or_else(|| Refusal::Corrupt("its grain tables overlap".to_owned()))?;
        last = table
            .as_chunks()
            .0
            .iter()
            .map(|entry| u64::from(u32::from_le_bytes(*entry)))
            .zip(index * TABLE_ENTRIES..)
            .fold(last, Ord::max);
    }
    match last {
        (..FIRST_GRAIN_SECTOR, _) => Ok(()),
        (sector, _) if is_compressed => {
            let marker = file.read(bytes(sector), MARKER_BYTES, "a grain")?;
            file.require(bytes(sector), MARKER_BYTES + little_endian(&marker[8..]), "a grain")
        }
        (sector, index) => {
            file.require(bytes(sector), bytes(grain.min(capacity.saturating_sub(index * grain))), "a grain")
        }
    }
}
