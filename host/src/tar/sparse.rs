//! Reads the maps of sparse files in a tar archive. A map is a list of alternating offsets and lengths.

use super::{
    archive::{Bounded, TarError},
    header::{BLOCK_BYTES, corrupt, decimal, number},
    members::Extent,
};

/// The limit on the numbers in all maps of an archive, which take some tens of MiB then.
pub(super) const MAP_NUMBERS_MAX: usize = 2 << 20;
/// The length of the largest 64-bit number.
const DIGITS_MAX: usize = 20;

pub(super) fn too_fragmented() -> TarError {
    TarError::Archive(format!("has sparse files with more than {} parts", MAP_NUMBERS_MAX / 2))
}

fn next_block(archive: &Bounded<'_>, position: &mut u64, map: &[u64]) -> Result<Vec<u8>, TarError> {
    if map.len() > MAP_NUMBERS_MAX {
        return Err(too_fragmented());
    }
    let block = archive.read(*position, BLOCK_BYTES, "the map of a sparse file")?;
    *position += BLOCK_BYTES;
    Ok(block)
}

/// Reads the map of GNU tar's own format, which starts in the header and continues in the blocks at `position`.
pub(super) fn gnu_map(
    archive: &Bounded<'_>,
    header: &[u8],
    position: &mut u64,
) -> Result<Vec<u64>, TarError> {
    let (mut map, mut entries, mut continues) = (Vec::new(), header[386..482].to_vec(), header[482] != 0);
    loop {
        // Only the last block has unused entries, which bounds this loop by the length of the map.
        for field in entries.as_chunks::<12>().0 {
            match field[0] {
                0 if continues => return Err(corrupt("an invalid map of a sparse file")),
                0 => break,
                _ => map.push(number(field)?),
            }
        }
        if !continues {
            return Ok(map);
        }
        let block = next_block(archive, position, &map)?;
        (entries, continues) = (block[..504].to_vec(), block[504] != 0);
    }
}

/// Reads the map of pax format 1.0 from the blocks at `position`: decimal lines, of which the first counts the extents.
pub(super) fn pax_map(archive: &Bounded<'_>, position: &mut u64) -> Result<Vec<u64>, TarError> {
    let (mut numbers, mut digits) = (Vec::new(), Vec::new());
    loop {
        for byte in next_block(archive, position, &numbers)? {
            if byte != b'\n' && digits.len() < DIGITS_MAX {
                digits.push(byte);
                continue;
            }
            if byte != b'\n' {
                return Err(corrupt("an invalid map of a sparse file"));
            }
            numbers.push(decimal(&digits)?);
            digits.clear();
            if u64::try_from(numbers.len() - 1).ok() == numbers[0].checked_mul(2) {
                return Ok(numbers.split_off(1));
            }
        }
    }
}

/// Turns the map of a file of `length` bytes into extents, whose data must fill the archive from `start` to `end`.
pub(super) fn extents(map: &[u64], length: u64, (start, end): (u64, u64)) -> Result<Vec<Extent>, TarError> {
    let invalid = || corrupt("an invalid map of a sparse file");
    let (mut extents, mut stored_at, mut covered) = (Vec::new(), start, 0);
    for pair in map.chunks(2) {
        let &[offset, bytes] = pair else { return Err(invalid()) };
        // Writers disagree on whether an extent is padded to a block, so only the last one may need it.
        if offset < covered || (bytes > 0 && !stored_at.is_multiple_of(BLOCK_BYTES)) {
            return Err(invalid());
        }
        covered = offset.checked_add(bytes).filter(|covered| *covered <= length).ok_or_else(invalid)?;
        extents.push(Extent { stored_at, offset, bytes });
        stored_at = stored_at.checked_add(bytes).ok_or_else(invalid)?;
    }
    if stored_at == end { Ok(extents) } else { Err(invalid()) }
}
