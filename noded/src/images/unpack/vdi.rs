//! Checks a VDI file, the format of VirtualBox.

use crate::{
    disk_data::image::is_zero,
    images::{
        bytes::{Bounded, SECTOR_BYTES, little_endian},
        error::Refusal,
    },
};

const VERSION_1_1: u64 = 0x0001_0001;
/// The types of an image that has no parent.
const DYNAMIC: u64 = 1;
const FIXED: u64 = 2;
/// This entry of the block map and the next one stand for zeros.
const DISCARDED: u64 = 0xffff_fffe;
/// 8 TiB with the usual blocks of 1 MiB.
const BLOCKS_MAX: u64 = 8 << 20;

pub(super) fn check(file: &Bounded<'_>) -> Result<(), Refusal> {
    let header = file.read(0, SECTOR_BYTES, "its header")?;
    let field = |offset: usize| little_endian(&header[offset..offset + 4]);
    if field(68) != VERSION_1_1 {
        return Err(Refusal::Unsupported(format!(
            "version {}.{} of VDI",
            field(68) >> 16,
            field(68) & 0xffff
        )));
    }
    // The two UUIDs identify the parent and its last modification.
    if ![DYNAMIC, FIXED].contains(&field(76)) || !is_zero(&header[424..456]) {
        return Err(Refusal::RefersTo("a parent disk"));
    }
    // QEMU would ignore this, and misplace all blocks.
    if field(380) != 0 {
        return Err(Refusal::Unsupported("extra data in VDI blocks".to_owned()));
    }
    let (map, data, disk_bytes) = (field(340), field(344), little_endian(&header[368..376]));
    let (block_bytes, blocks) = (field(376), field(384));
    if blocks > BLOCKS_MAX {
        return Err(Refusal::Corrupt("its block map is too large".to_owned()));
    }
    let map = file.read(map, 4 * blocks, "its block map")?;
    for (index, place) in (0..)
        .zip(map.as_chunks().0.iter().map(|entry| u64::from(u32::from_le_bytes(*entry))))
        .filter(|(_, place)| *place < DISCARDED)
    {
        let used = block_bytes.min(disk_bytes.saturating_sub(index * block_bytes));
        file.require(data + place * block_bytes, used, "a data block")?;
    }
    Ok(())
}
