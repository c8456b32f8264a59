//! The format of a TPM's volume: two copies of `swtpm`'s state file, of which an interrupted write damages at most one.
//!
//! Each half of the volume starts with `MUSTRTPM`, the version and the state's length as little-endian `u32`, the state's
//! SHA-256, and the state.

use crate::disk_data::sha256::Sha256;

/// The distance between the copies. libtpms has less than 200 KiB of non-volatile memory.
pub(super) const COPY_BYTES: usize = 512 * 1024;
const MAGIC: &[u8; 8] = b"MUSTRTPM";
const VERSION: u32 = 1;

/// Returns one copy, in whole sectors; `None` if it does not fit.
pub(super) fn encode(state: &[u8]) -> Option<Vec<u8>> {
    let length = u32::try_from(state.len()).ok()?;
    let mut copy =
        [&MAGIC[..], &VERSION.to_le_bytes(), &length.to_le_bytes(), &Sha256::digest(state), state].concat();
    copy.resize(copy.len().next_multiple_of(4096), 0);
    (copy.len() <= COPY_BYTES).then_some(copy)
}

fn version(copy: &[u8]) -> Option<u32> {
    Some(u32::from_le_bytes(*copy.strip_prefix(MAGIC)?.first_chunk()?))
}

fn state(copy: &[u8]) -> Option<&[u8]> {
    let (length, rest) =
        copy.strip_prefix(MAGIC)?.strip_prefix(&VERSION.to_le_bytes())?.split_first_chunk()?;
    let (digest, rest) = rest.split_first_chunk()?;
    rest.get(..u32::from_le_bytes(*length).try_into().ok()?).filter(|state| Sha256::digest(state) == *digest)
}

/// Returns the state in a volume, with the index of the copy that has it; `None` for a new TPM.
///
/// # Errors
/// If it is damaged, or from a later release.
pub fn decode_tpm_state(volume: &[u8]) -> Result<Option<(usize, &[u8])>, String> {
    let copies = || volume.chunks(COPY_BYTES);
    let found = copies().enumerate().find_map(|(index, copy)| Some((index, state(copy)?)));
    // The guest has seen no state before its second copy is written.
    if found.is_some() || copies().skip(1).flatten().all(|byte| *byte == 0) {
        return Ok(found);
    }
    Err(match copies().filter_map(version).find(|version| *version > VERSION) {
        Some(newer) => format!("it has format {newer}, and this release reads {VERSION}: upgrade the node"),
        None => "both copies are damaged: restore a backup, or start the guest with tpm=false".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(copies: [&[u8]; 2]) -> Result<Option<(usize, Vec<u8>)>, String> {
        let volume = copies.map(|copy| [copy, &vec![0; COPY_BYTES - copy.len()]].concat()).concat();
        Ok(decode_tpm_state(&volume)?.map(|(index, state)| (index, state.to_vec())))
    }

    #[test]
    fn an_interrupted_write_leaves_the_old_or_the_new_state() {
        let [old, new] = [1, 2].map(|byte| encode(&[byte; 5000]).unwrap());
        let torn = [&new[..4096], &old[4096..]].concat();
        assert_eq!(decoded([&[], &[]]), Ok(None));
        assert_eq!(decoded([&torn, &[]]), Ok(None));
        assert_eq!(decoded([&torn, &old]), Ok(Some((1, vec![1; 5000]))));
        assert_eq!(decoded([&new, &torn]), Ok(Some((0, vec![2; 5000]))));
        assert!(decoded([&torn, &torn]).unwrap_err().contains("damaged"));
    }

    #[test]
    fn a_later_format_and_an_oversized_state_are_refused() {
        assert!(decoded([b"MUSTRTPM\x02"; 2].map(|it| &it[..])).unwrap_err().contains("format 2"));
        assert_eq!(encode(&vec![0; COPY_BYTES]), None);
    }
}
