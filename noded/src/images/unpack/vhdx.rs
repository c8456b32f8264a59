//! Checks a VHDX file, the format of Hyper-V. `qemu-img` verifies the checksums of its headers.

use uuid::{Uuid, uuid};

use crate::images::{
    bytes::{Bounded, SECTOR_BYTES, little_endian},
    error::Refusal,
};

const REGION_TABLE: u64 = 192 * 1024;
const TABLE_BYTES: u64 = 64 * 1024;
const ENTRY_BYTES: usize = 32;

/// Regions.
const BLOCK_TABLE: Uuid = uuid!("2dc27766-f623-4200-9d64-115e9bfd4a08");
const METADATA: Uuid = uuid!("8b7ca206-4790-4b9a-b8fe-575f050f886e");
/// Items of the metadata.
const FILE_PARAMETERS: Uuid = uuid!("caa16737-fa36-4d43-b3b6-33f0aa44e76b");
const DISK_SIZE: Uuid = uuid!("2fa54224-cd1b-4876-b211-5dbed83bf4b8");
const LOGICAL_SECTOR_SIZE: Uuid = uuid!("8141bf1d-a96f-4709-ba47-f233a8faab5f");

const HAS_PARENT: u64 = 2;
const MIB: u64 = 1 << 20;
/// After the blocks of this many sectors, the block table has one entry for a bitmap.
const CHUNK_SECTORS: u64 = 1 << 23;
/// The state of a block that has data.
const FULLY_PRESENT: u64 = 6;
/// 4 TiB with the smallest blocks, and more than the format allows with the usual ones.
const BLOCKS_MAX: u64 = 4 << 20;

/// Returns what follows the identifier in one of the first `count` entries.
fn find(entries: &[u8], count: u64, id: Uuid) -> Result<&[u8], Refusal> {
    let mut entries = entries.as_chunks::<ENTRY_BYTES>().0.iter().zip(0..count);
    let found = entries.find_map(|(entry, _)| entry.strip_prefix(&id.to_bytes_le()));
    found.ok_or_else(|| Refusal::Corrupt(format!("its VHDX tables lack the entry {id}")))
}

pub(super) fn check(file: &Bounded<'_>) -> Result<(), Refusal> {
    let regions = file.read(REGION_TABLE, TABLE_BYTES, "its region table")?;
    let region =
        |id| find(&regions[16..], little_endian(&regions[8..12]), id).map(|entry| little_endian(&entry[..8]));
    let metadata = region(METADATA)?;
    let items = file.read(metadata, TABLE_BYTES, "its metadata")?;
    let item = |id, bytes| {
        let entry = find(&items[32..], little_endian(&items[10..12]), id)?;
        file.read(metadata + little_endian(&entry[..4]), bytes, "its metadata")
            .map(|value| little_endian(&value))
    };
    let parameters = item(FILE_PARAMETERS, 8)?;
    let (block_bytes, flags) = (parameters & 0xffff_ffff, parameters >> 32);
    if flags & HAS_PARENT != 0 {
        return Err(Refusal::RefersTo("a parent disk"));
    }
    let sector_bytes = item(LOGICAL_SECTOR_SIZE, 4)?;
    if sector_bytes != SECTOR_BYTES {
        return Err(Refusal::Foreign {
            what: "a VHDX disk whose sectors do not have 512 bytes",
            advice: "get an image for such sectors",
        });
    }
    if !(MIB..=256 * MIB).contains(&block_bytes) {
        return Err(Refusal::Corrupt(format!("its blocks have {block_bytes} bytes")));
    }
    check_blocks(file, region(BLOCK_TABLE)?, block_bytes, item(DISK_SIZE, 8)?)
}

/// Checks that all blocks lie within the file.
fn check_blocks(file: &Bounded<'_>, table: u64, block_bytes: u64, disk_bytes: u64) -> Result<(), Refusal> {
    let (blocks, chunk_blocks) =
        (disk_bytes.div_ceil(block_bytes), CHUNK_SECTORS * SECTOR_BYTES / block_bytes);
    if !(1..=BLOCKS_MAX).contains(&blocks) {
        return Err(Refusal::Corrupt(format!("its disk has {disk_bytes} bytes")));
    }
    let table = file.read(table, 8 * (blocks + (blocks - 1) / chunk_blocks), "its block table")?;
    let entries = (1_u64..)
        .zip(table.as_chunks::<8>().0)
        .filter(|(number, _)| !number.is_multiple_of(chunk_blocks + 1));
    for (index, entry) in (0..).zip(entries.map(|(_, entry)| little_endian(entry))) {
        if entry & 7 == FULLY_PRESENT {
            file.require(
                entry & !(MIB - 1),
                block_bytes.min(disk_bytes - index * block_bytes),
                "a data block",
            )?;
        }
    }
    Ok(())
}
